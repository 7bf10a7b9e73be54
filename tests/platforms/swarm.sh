#!/usr/bin/env bash
# A swarm of two nodes on this Linux and one on another system, the guest, survives a SIGKILL of each.
# Each node is killed in turn, while one client writes and another holds a lock that this node granted. Every
# acknowledged write must survive, also for a client that reaches only the guest. Then all nodes crash, and only the
# guest's disk can bring the last writes back.
#   tests/platforms/swarm.sh ROUNDTABLE wine PEER      the guest is examples/peer for Windows
#   tests/platforms/swarm.sh ROUNDTABLE qemu PROGRAM   the guest is roundtable for 64-bit Arm
source "$(dirname "$0")/hosts.sh"
linux=$(realpath "$1") system=$2 guest=$(realpath "$3")

declare -A address=([oak]=192.168.77.1 [elm]=192.168.77.2 [guest]=192.168.77.3) id=()
for host in oak elm guest; do add_host "$host" "${address[$host]}/24"; done
add_host near 192.168.77.8/24
# This client has a route only to the guest, which must serve or relay each of its requests.
add_host behind 192.168.77.9 peer "${address[guest]}"

# `client HOST COMMAND...` runs a command of roundtable there.
client() { on "$1" "$linux" --server "$ticket" --server "${address[guest]}:7400" --server "${address[elm]}:7400" --timeout 30s "${@:2}"; }
json() { client near --format json "$@"; }

start() {
    # A node that is killed keeps its replicas, however long a round takes.
    local up=(up --data-dir "$work/$1.data" --replace-after 1h --lan ${ticket:+--join "$ticket"})
    case $1/$system in
    guest/wine) launch guest under_wine guest "$guest" --data-dir "Z:$work/guest.data" "$ticket" ;;
    guest/qemu) launch guest on guest "${qemu[@]}" "$guest" "${up[@]}" ;;
    *) launch "$1" on "$1" "$linux" "${up[@]}" ;;
    esac
}

# With its own client, the guest reads the last acknowledged write, and adds 1 to a counter.
lines=0
guest_reads_and_writes() {
    local key value found count
    IFS=$'\t' read -r key value < <(tail -n 1 "$work/acknowledged")
    case $system in
    wine)
        eventually has_said guest 'is ready'
        found=$(ask guest "/get $key" .)
        count=$(ask guest "a line" .)
        ;;
    qemu)
        found=$(on guest "${qemu[@]}" "$guest" --timeout 30s get "$key")
        count=$(on guest "${qemu[@]}" "$guest" --timeout 30s incr lines)
        ;;
    esac
    [ "$found" = "$value" ] || fail "the guest has read \"$found\", and not \"$value\""
    [ "${count#that was line }" = $((++lines)) ] || fail "the guest has counted \"$count\", and not $lines"
}

# Each node has a vote in every partition, and leads some.
is_whole() {
    json members | jq --exit-status '.alive == 3 and .any_one_node.may_stop and all(.members[]; .leads > 0)' &&
        json status "$(id_of guest)" | jq --exit-status '.replicas | length == 32 and all(.voters | length == 3)'
}

id_of() { json members | jq --exit-status --raw-output ".members[] | select(.addresses | index(\"/ip4/${address[$1]}/tcp/7400\")).node"; }

# Writes keys until it is told to stop, and notes those that were acknowledged. No write may fail.
write_keys() {
    local key=0
    until [ -e "$work/stop" ]; do
        client "$1" put "key/$2/$((++key))" "value $key of $2" >/dev/null
        printf 'key/%s/%s\tvalue %s of %s\n' "$2" $key $key "$2" >>"$work/acknowledged"
    done
}
start_writing() { rm -f "$work/stop" && write_keys "$@" & writer=$!; }
stop_writing() { touch "$work/stop" && { wait "$writer" || fail "a write has failed"; }; }
written() { wc -l <"$work/acknowledged"; }
has_written() { [ "$(written)" -ge "$1" ]; }
await_writes() { eventually has_written $(($(written) + $1)); }

has_all_keys() {
    client "$1" export key/ | jq --raw-output '[.key, .value] | @tsv' | sort >"$work/found"
    sort "$work/acknowledged" | diff - "$work/found" || fail "the keys differ from the acknowledged writes"
}

# Prints a name whose partition has this leader.
led_by() {
    local name
    for name in "$1"-{1..200}; do
        [ "$(json where "$name" | jq --raw-output .leader)" != "${id[$1]}" ] || { echo "$name" && return; }
    done
    fail "$1 leads none of 200 names"
}

token_of() { client "$1" lock "$2" --wait 0s -- printenv ROUNDTABLE_LOCK_TOKEN; }
is_refused() {
    local status=0
    token_of "$@" 2>>"$work/refused.log" || status=$?
    [ $status = 8 ] || fail "a second client got the exit code $status for a lock that is held"
}

# Kills a node while a client writes, and while another holds a lock that this node has granted.
survives_a_kill_of() {
    local victim=$1 through=$2 lock token
    lock=$(led_by "$victim")
    # shellcheck disable=SC2016 # for the inner shell
    launch near client near lock "$lock" --lease 60s -- sh -c 'echo "token $ROUNDTABLE_LOCK_TOKEN" && read -r line'
    eventually has_said near '^token '
    token=$(sed -n 's/^token //p' "$work/near.log")
    is_refused behind "$lock"

    start_writing "$through" "$victim"
    await_writes 10
    crash "$victim"
    await_writes 30
    stop_writing
    has_all_keys "$through"
    [ "$victim" = guest ] || guest_reads_and_writes

    is_refused "$through" "$lock"
    [ "$(ask near release '^exit code')" = "exit code 0" ] || fail "the holder has lost its lock"
    [ "$(token_of "$through" "$lock")" -gt "$token" ] || fail "the next holder has no higher token"

    start "$victim"
    eventually is_whole
    [ "$(id_of "$victim")" = "${id[$victim]}" ] || fail "$victim came back as another node"
    has_all_keys behind
    guest_reads_and_writes
    echo "survived a kill of $victim: $(written) writes are there, and the lock had one holder"
}

start oak
eventually has_said oak 'created the swarm'
ticket=$(on oak "$linux" ticket)
start elm
start guest
eventually is_whole
for host in oak elm guest; do id[$host]=$(id_of "$host"); done
touch "$work/acknowledged"

# Without one of the others, each write needs the guest for its quorum.
survives_a_kill_of oak behind
survives_a_kill_of elm behind
survives_a_kill_of guest near

# Elm misses some writes, and oak stays down. So only the guest's disk can bring them back.
crash elm
start_writing behind disk
await_writes 30
stop_writing
crash guest
crash oak
start guest
start elm
eventually client behind get lines
has_all_keys behind
guest_reads_and_writes
echo "the guest's disk has brought back what the other node had missed"

start oak
eventually is_whole
[ "$(json verify | jq .equal)" = 32 ] || fail "the replicas are not equal"
echo "all replicas are equal, with $(written) writes"
