# shellcheck shell=bash
# What `files` and `backups` share. Such a script calls itself for each system and round, with PEERS_SYSTEM set, in a network
# namespace that has only loopback. There it prints its figures with `timed`.
export LC_ALL=C

fail() {
    echo "benches/peers/${0##*/}: $*" >&2
    exit 2
}

check_numbers() {
    local number
    for number in "$@"; do
        [[ $number =~ ^[1-9][0-9]*$ ]] || fail "$number is no positive whole number"
    done
}

# Finds the binary, and makes the directory `$scratch` for the input.
prepare() {
    local program
    for program in ip curl; do
        command -v $program >/dev/null || fail "$program is missing: apt-get install iproute2 curl"
    done
    unshare --net true 2>/dev/null || fail "it makes network namespaces, and needs root"
    ROUNDTABLE_BIN=${ROUNDTABLE_BIN:-$("$(dirname "$0")/../../.ci/dist")}
    export ROUNDTABLE_BIN
    scratch=$(mktemp -d "${PEERS_TMP:-/var/tmp}/roundtable-${0##*/}.XXXXXX")
    trap 'rm -rf "$scratch"' EXIT
}

# `is_installed PROGRAM SYSTEM` says so if the system is skipped.
is_installed() {
    command -v "$1" >/dev/null && return
    echo "skipped: $2 is not installed" >&2
    return 1
}

# `compare ROUNDS HEADER SYSTEM...` measures the systems in turn, and prints their medians as a table.
compare() {
    local rounds=$1 header=$2 round system column
    shift 2
    for round in $(seq "$rounds"); do
        for system in "$@"; do
            echo "round $round of $rounds: $system" >&2
            # The servers end with these namespaces.
            PEERS_SYSTEM=$system PEERS_SCRATCH=$scratch/servers \
                unshare --net --pid --mount-proc --kill-child "$0" | xargs >>"$scratch/$system"
            rm -r "$scratch/servers"
        done
    done
    median() { cut -d ' ' -f "$2" "$scratch/$1" | sort -n | sed -n "$(((rounds + 1) / 2))p"; }
    echo "| seconds (of CPU) | $header |"
    echo "| | $header |" | sed -E 's/[^|]+/---/g'
    for system in "$@"; do
        printf '| %s |' "$system"
        for column in $(seq 1 2 "$(head -n 1 "$scratch/$system" | wc -w)"); do
            printf ' %s (%s) |' "$(median "$system" "$column")" "$(median "$system" $((column + 1)))"
        done
        echo
    done
}

# Begins a system's round, in an empty directory below `$scratch`.
enter() {
    binary=$(realpath "$ROUNDTABLE_BIN")
    unset "${!ROUNDTABLE_@}"
    mkdir "$PEERS_SCRATCH"
    cd "$PEERS_SCRATCH" || exit
    export HOME=$PWD XDG_STATE_HOME=$PWD ROUNDTABLE_RUNTIME_DIR=$PWD/run
    ip link set lo up
}

roundtable() { "$binary" "$@" 2>>log; }

# `start_roundtable DIRECTORY` starts three nodes with HTTP ports, and waits until each has its replicas.
start_roundtable() {
    local node
    (umask 077 && od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >token)
    : >log
    for node in 1 2 3; do
        "$binary" up --data-dir "$1/$node" --http "127.0.0.1:748$node" --http-token-file token >>log 2>&1 &
        wait_for curl -fsS "http://127.0.0.1:748$node/readyz"
    done
    wait_for grep -q 'any one node may stop' log
}

wait_for() {
    local end=$((SECONDS + 120))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || fail "$PEERS_SYSTEM has not started: $(tail -n 5 log)"
        sleep 0.05
    done
}

# The clock ticks of CPU that the servers and clients have used, also those that have ended.
ticks() {
    { cat /proc/[0-9]*/stat 2>/dev/null || true; } | sed 's/.*) //' | awk '{ sum += $12 + $13 + $14 + $15 } END { print sum }'
}

# Prints the seconds that a command takes, and the seconds of CPU meanwhile. Its output goes into the file `output`.
timed() {
    rm -f output
    sync
    local used began ended
    used=$(ticks) began=$EPOCHREALTIME
    "$@" >output || fail "$PEERS_SYSTEM has failed at: $*"
    ended=$EPOCHREALTIME
    awk -v began="$began" -v ended="$ended" -v used=$(($(ticks) - used)) -v hertz="$(getconf CLK_TCK)" \
        'BEGIN { printf "%.2f %.2f\n", ended - began, used / hertz }'
}
