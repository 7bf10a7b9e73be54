#!/usr/bin/env bash
# Runs a command for many inputs: with xargs, with GNU parallel, and on three nodes of this machine. One command
# computes for 50 ms, on all processors; the other sleeps for 50 ms, 12 at a time. Then it kills a node during a job.
# Fails if an output lacks an input or has it twice, if computing takes more than 1.15 times as long as with xargs, or
# sleeping more than 1.3 times the ideal.
#   benches/commands.sh [INPUTS]     1000 by default; needs GNU parallel
set -euo pipefail
cd "$(dirname "$0")/.."
. benches/nodes.bash
inputs=${1:-1000}
processors=$(nproc)
parallel --version | grep GNU >/dev/null || { echo "needs GNU parallel" >&2; exit 1; }

failures=()
number() { awk "BEGIN { printf \"%$1\", ($2) }"; }
row() { printf '| %-36s | %7s | %8s |\n' "$@"; }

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
    base=${base:-$took}
    row "$name" "$(number .2f "$took")" "$(number .2f "$took / $base")"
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

echo "$inputs inputs on $processors processors. Relative: to xargs for computing, and to the ideal for sleeping."
echo
row "" seconds relative
row --- --: --:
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

if [ ${#failures[@]} -gt 0 ]; then
    printf '\nFAILED: %s' "${failures[@]}"
    echo
    exit 1
fi
