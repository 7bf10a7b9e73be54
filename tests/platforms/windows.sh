#!/usr/bin/env bash
# The command line on three Windows machines under Wine: README's commands, a swarm that is made, backed up and restored,
# and locks whose holders are killed or hang.
# The command of the killed or suspended holder has started a detached process.
#   tests/platforms/windows.sh ROUNDTABLE ROUNDTABLE.exe
source "$(dirname "$0")/hosts.sh"
linux=$(realpath "$1") windows=$(realpath "$2")
export WINEPATH=Z:${windows%/*} ROUNDTABLE_TIMEOUT=60s
cd "$work"

machines=(oak elm ash) number=0
for host in "${machines[@]}" linux; do add_host "$host" "192.168.77.$((++number))/24"; done

# `rt HOST ARGUMENT...` runs the command line there.
rt() { on_windows "$1" "$windows" "${@:2}"; }

# `prints PATTERN COMMAND...`: the command succeeds, and prints a matching line.
prints() {
    local output
    output=$("${@:2}") || fail "${*:2} has exited with $?: $output"
    grep -qE -- "$1" <<<"${output//$'\r'/}" || fail "${*:2} has printed: $output"
}

# `refuses CODE PATTERN COMMAND...`: the command exits with that code, and says why.
refuses() {
    local output status=0
    output=$("${@:3}" 2>&1) || status=$?
    [[ $status = "$1" && $output =~ $2 ]] || fail "${*:3} has exited with $status: $output"
}

is_whole() { rt "$1" members --format json | jq --exit-status '.alive == 3 and .any_one_node.may_stop'; }

# Wine runs each program in a process of Linux. This pattern matches the command line up to its first argument.
program='^[^ ]*roundtable(\.exe)? +'
runs() { pgrep --full -- "$program$1"; }
is_gone() { ! runs "$1"; }

quick_start() {
    local terminal node
    prints 'survive|still' rt oak demo --once
    for terminal in 1 2 3; do
        launch "terminal$terminal" rt oak up
        eventually has_said "terminal$terminal" '(created|joined) the swarm'
    done
    eventually is_whole oak
    prints '^version [0-9]+$' rt oak put greeting hello
    prints '^one machine at a time' rt oak lock nightly -- cmd /c echo one machine at a time runs this
    pkill -KILL --oldest --full "${program}up"
    prints '^hello$' rt oak get greeting

    # Wine turns this signal into Ctrl-C.
    pkill -INT --full "${program}up"
    for terminal in 2 3; do eventually has_said "terminal$terminal" '^exit code 0'; done
    for terminal in 1 2; do rt oak up --background; done
    prints '^hello$' rt oak get greeting
    for node in $(rt oak members --format json | jq --raw-output '.members[] | select(.state == "alive").node'); do
        rt oak stop "$node"
    done
    eventually is_gone up
    echo "the quick start works"
}

what_refuses() {
    local page words
    refuses 1 'Task Scheduler' rt oak service install
    refuses 2 'offers no commands' rt oak up --program thumb=thumb.exe
    for page in --help 'help up' man; do
        read -ra words <<<"$page"
        rt oak "${words[@]}" >page
        if grep -E 'systemd|service install|--program' page; then fail "$page names what Windows lacks"; fi
    done
}

# Oak has a node. The two others join it by codes.
invite_the_others() {
    local host code
    launch invite rt oak invite --count 2
    eventually has_said invite 'within ten minutes'
    for host in elm ash; do
        read -r code
        rt "$host" up --background --new --join "$code" </dev/null
    done < <(sed -En 's/^ +([0-9]+-[a-z]+-[a-z]+)$/\1/p' invite.log)
    eventually has_said invite '^exit code 0'
    eventually is_whole ash
}

use_the_swarm() {
    local shard user
    seq 500000 >large
    seq 1000 | jq --compact-output '{key: "row/\(.)", value: "grüße \(.)"}' >rows.jsonl
    rt oak import rows.jsonl
    rt elm dataset put large large
    prints '^grüße 7$' rt ash get row/7
    refuses 3 '' rt ash get nothing
    prints '--join "@FILE"' rt oak ticket --save swarm.ticket
    # Windows PowerShell would garble all but ASCII.
    rt oak put face 'ü😀'
    prints '"\\u00fc\\ud83d\\ude00"' rt ash export face
    prints '"\\u00fc\\ud83d\\ude00"' rt ash export face --atomic
    MSYSTEM=MINGW64 prints '"ü😀"' rt ash export face
    refuses 42 '' rt ash lock codes -- cmd /c exit 42
    echo 'Write-Output done' >job.ps1
    refuses 126 'powershell -File' rt ash lock codes -- '.\job.ps1'
    prints '^leads$' rt elm elect leader -- cmd /c echo leads

    rt oak put menu soup
    launch watch rt ash watch --count 2 menu -- roundtable get menu
    eventually has_said watch soup
    rt oak put menu stew
    eventually has_said watch 'stew.*exit code 0'
    prints '^registered$' rt oak register web 192.168.77.1:80 -- cmd /c echo registered
    launch shards rt elm shards mail --count 2 -- cmd /c 'echo shard %ROUNDTABLE_SHARD% && roundtable watch idle'
    for shard in 0 1; do eventually has_said shards "^shard $shard"; done
    eventually runs 'watch idle'
    # A console sends Ctrl-C to all its processes. Here the commands miss it, so the pool must kill them.
    pkill -INT --full "${program}shards"
    eventually has_said shards '^exit code'
    is_gone 'watch idle' >/dev/null || fail "the commands have outlived the pool"

    launch ann rt oak chat ann
    launch bob rt elm chat bob
    for user in ann bob; do eventually has_said $user "^you are $user"; done
    enter ann 'grüße from oak'
    eventually has_said bob 'grüße from oak'
    for user in ann bob; do [ "$(ask $user /quit '^exit code')" = "exit code 0" ] || fail "$user could not leave the chat"; done
    echo "three machines have made a swarm, and used it"
}

# The holder's command starts a node that leaves its console and tries to leave its job. The next holder must find both gone.
lose_holder_by() {
    local holder
    launch holder rt oak lock printer --lease 5s -- \
        cmd /c 'roundtable up --background --swarm stray --in-memory && roundtable watch nothing'
    eventually runs "$child"
    eventually runs "$daemon"
    holder=$(runs 'lock printer')
    kill "-$1" "$holder"
    # shellcheck disable=SC2016 # for the inner shell
    on linux "$linux" --server "$ticket" lock printer --wait 2m -- sh -c '! pgrep --list-full --full "$0"' "$program($child|$daemon)" ||
        fail "after SIG$1, the command has outlived its lease"
    if [ "$1" = STOP ]; then
        kill -CONT "$holder"
        eventually has_said holder '^exit code 9$'
    fi
    echo "after SIG$1 for a holder, its command is gone in time"
}

keep_locks() {
    ticket=$(rt oak ticket) child='watch nothing' daemon='up --swarm=stray'
    lose_holder_by KILL
    lose_holder_by STOP

    # A command that fails may have been killed.
    refuses 42 '' rt oak lock printer -- cmd /c 'roundtable up --background --swarm stray --in-memory && exit 42'
    is_gone "$daemon" || fail "the daemon of a command that has failed runs without the lock"

    mkdir WindowsApps
    cp "$windows" WindowsApps/store.exe
    rt oak lock printer -- '.\WindowsApps\store.exe' version 2>warned >/dev/null
    grep -q 'Microsoft Store' warned || fail "a program from the Store got no warning"
    rt oak lock printer -- roundtable version 2>warned >/dev/null
    [ ! -s warned ] || fail "another program got a warning: $(<warned)"

    # A command may run for many leases, and the daemon of one that succeeds stays.
    prints '^done$' rt oak lock printer --lease 2s -- cmd /c 'ping -n 8 127.0.0.1 >nul & echo done'
    rt oak lock printer -- roundtable up --background --swarm stray --in-memory
    prints '^version' rt oak put --swarm stray still there
    rt oak leave --swarm stray --discard-data
}

back_up_and_restore() {
    local host
    rt elm backup swarm.backup
    for host in "${machines[@]}"; do crash "$host" && rm -rf "$host.windows"; done
    rt oak up --background --lan
    rt oak restore swarm.backup
    invite_the_others
    rt ash export row/ | jq --compact-output '{key, value}' | sort | diff - <(sort rows.jsonl) || fail "the keys differ"
    rt ash dataset get large | cmp - large || fail "the dataset differs"
    rt elm verify
    echo "the restored swarm has all data"
}

quick_start
what_refuses
rt oak up --background --lan --new
# A datagram of this size ends libp2p's discovery on Windows, and the codes below need discovery.
ip -n linux route add 224.0.0.0/4 dev eth0
on linux bash -c 'dd if=/dev/zero bs=5000 count=1 status=none >/dev/udp/224.0.0.251/5353'
invite_the_others
use_the_swarm
keep_locks
back_up_and_restore
