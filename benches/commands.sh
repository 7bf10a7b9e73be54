#!/usr/bin/env bash
# Runs a command for many inputs: with xargs, with GNU parallel, and on three nodes of this machine. One command
# computes for 50 ms, on all processors; the other sleeps for 50 ms, 12 at a time. Then it kills a node during a job.
# Last, a client reads beside the sleeping command and one that waits for 1.1 s, with and without 2,000 idle processes.
# Fails if an output lacks an input or has it twice, if computing takes more than 1.15 times as long as with xargs, or
# sleeping more than 1.3 times the ideal; if idle processes cost more than 10 %, or if the p99 of gets is more than
# twice that beside xargs.
#   benches/commands.sh [INPUTS]     1000 by default; needs GNU parallel
set -euo pipefail
cd "$(dirname "$0")/.."
. benches/nodes.bash
inputs=${1:-1000}
processors=$(nproc)
parallel --version | grep GNU >/dev/null || { echo "needs GNU parallel" >&2; exit 1; }

failures=()
reader=
export XDG_STATE_HOME=$work/state
number() { awk "BEGIN { printf \"%$1\", ($2) }"; }
row() { printf '| %-40s | %7s | %8s | %12s |\n' "$@"; }

# Writes the script $1, which runs the command $2 and prints its argument.
script() {
    # shellcheck disable=SC2016 # the script expands it
    printf '#!/bin/sh\n%s\necho "$1"\n' "$2" >"$work/$1"
    chmod +x "$work/$1"
}
# Writes the script `compute`, with a loop of $1 rounds.
looping() { script compute "i=0; while [ \$i -lt $1 ]; do i=\$((i + 1)); done"; }

# Runs a command over the inputs, and prints its row, named $1. Sets `took` to its seconds; `base` is the row's unit.
measure() {
    local name=$1 TIMEFORMAT=%R
    shift
    took=$({ time "$@" <"$work/inputs" >"$work/output" 2>"$work/errors"; } 2>&1) || failures+=("$name: $(cat "$work/errors")")
    # Only xargs doesn't keep the order.
    [ "$1" != xargs ] || sort -n -o "$work/output" "$work/output"
    cmp -s "$work/inputs" "$work/output" || failures+=("$name: the output is not the input")
    p99=
    if [ -n "$reader" ]; then
        wait "$reader"
        p99=$(sed -E 's/.*"p99":([0-9]+).*/\1/' "$work/gets")
        grep -q '"failed":0[,}]' "$work/gets" || failures+=("$name: gets failed")
        reader=
    fi
    base=${base:-$took}
    row "$name" "$(number .2f "$took")" "$(number .2f "$took / $base")" "$p99"
}
# As `measure`, and sets `p99` to that of a client's gets during the first $1 seconds.
reading() {
    rt bench --op get --clients 1 --keys 100 --seconds "$1" --format json >"$work/gets" &
    reader=$!
    measure "${@:2}"
}
# Runs the script $1 with xargs, $2 at a time, and on the nodes; then on the nodes beside idle processes. A client reads
# for $3 seconds of each run.
crowded() {
    local usual alone i
    base=
    reading "$3" "$1, gets: xargs" xargs -P "$2" -n 1 "$work/$1"
    usual=$p99
    reading "$3" "$1, gets: 3 nodes" rt job run "$1" --input -
    alone=$took
    for ((i = 0; i < 2000; i++)); do
        sleep 600 >/dev/null 2>&1 &
        pids+=($!) # They end with the nodes.
        disown
    done
    reading "$3" "$1, gets: 3 nodes, idle processes" rt job run "$1" --input -
    base=$alone at_most 1.1 "$1 beside idle processes"
    [ "$p99" -le $((2 * usual)) ] || failures+=("$1: the p99 of gets is $p99 us, more than twice $usual us")
    stop_nodes
}
at_most() { [ "$(number d "$took <= $1 * $base")" = 1 ] || failures+=("$2 took $took s, more than $1 times $base s"); }
# Starts three nodes that offer the script $1, with further arguments of `up`.
offer() {
    start_nodes 3 --program "$1=$work/$1 {}" "${@:2}"
    rt job run count --keys '' >/dev/null 2>&1
}

seq "$inputs" >"$work/inputs"
looping 200000
used=$({ TIMEFORMAT=%U; time "$work/compute" >/dev/null; } 2>&1)
looping "$(number d "200000 * 0.05 / $used")"
script sleep 'sleep 0.05'
script wait 'sleep 1.1'

echo "$inputs inputs on $processors processors. Relative: to the ideal for sleeping, otherwise to xargs."
echo
row "" seconds relative "get p99 (us)"
row --- --: --: --:
base=
measure "computing: xargs" xargs -P "$processors" -n 1 "$work/compute"
measure "computing: GNU parallel" parallel --keep-order --jobs "$processors" "$work/compute"
offer compute
measure "computing: 3 nodes" rt job run compute --input -
at_most 1.15 computing
stop_nodes

base=$(number .3f "$inputs * 0.05 / 12")
measure "sleeping: xargs" xargs -P 12 -n 1 "$work/sleep"
measure "sleeping: GNU parallel" parallel --keep-order --jobs 12 "$work/sleep"
offer sleep --program-slots 4
measure "sleeping: 3 nodes" rt job run sleep --input -
at_most 1.3 sleeping
(sleep "$(number .2f "$took / 2")" && kill -9 "${pids[0]}") &
measure "sleeping: 3 nodes, one killed" rt job run sleep --input -
wait
pids=("${pids[@]:1}")
stop_nodes

offer sleep --program-slots 4
crowded sleep 12 "$(number d "$inputs * 0.05 / 12 + 0.99")"
offer wait --program-slots 20
crowded wait 60 "$(number d "$inputs * 1.1 / 60 + 0.99")"

if [ ${#failures[@]} -gt 0 ]; then
    printf '\nFAILED: %s' "${failures[@]}"
    echo
    exit 1
fi
