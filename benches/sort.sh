#!/usr/bin/env bash
# Sorts records of 100 bytes with GNU sort, with a plain Rust program in memory, and on 1, 3 and 5 nodes of this
# machine; also while a node is killed, and with nine of ten keys, or whole records, equal. Every result is compared
# with that of GNU sort. Fails if one differs, if a node exceeds its memory budget, or if it holds more than twice its
# share (a fifth, with five nodes) of the data. Then sorts the records from file to file, as lines and as a table;
# fails if the lines take more CPU than GNU sort on one node, or 1.8 times as much on three, or if the table takes more
# than 1.5 times the CPU of the lines. With one node, the command sorts a file by itself.
#   benches/sort.sh [MEGABYTES]     1000 by default; needs about ten times as much space in TMPDIR
# As root on Linux, it runs in a separate network namespace, so that it counts only its own traffic.
set -euo pipefail
cd "$(dirname "$0")/.."
. benches/nodes.bash
alone "$0" "$@"
megabytes=${1:-1000}
# MiB of memory for sorts, per node; GNU sort gets as much.
budget=256
rustc --edition 2024 -O benches/sort.rs -o "$work/plain"

failures=()
fail() { failures+=("$*"); }
number() { awk "BEGIN { printf \"%$1\", ($2) }"; }

# Runs a command; sets `took` to its seconds and `used` to its CPU seconds.
measure() {
    local TIMEFORMAT='%R %U %S' user system
    read -r took user system < <({ time "$@" >/dev/null 2>"$work/errors"; } 2>&1)
    used=$(number .2f "$user + $system")
}
checksum() { sha256sum | cut -d' ' -f1; }
row() { printf '| %-42s | %7s | %12s | %6s | %11s | %8s | %7s | %4s | %6s | %s |\n' "$@"; }
# Arguments: name, bytes over the network, memory, share of runs, share of the output, and whether the result is the
# same.
report() {
    row "$1" "$(number .1f "$took")" "$(number .1f "$used / $megabytes * 1000")" "$(number .2f "$used / $gnu")" \
        "$(number .0f "($used > $plain) ? 100 - 100 * $plain / $used : 0") %" "$2" "$3" "$4" "$5" "$6"
}

# Sorts the file $2 with the baselines; $1 names the data.
baselines() {
    local name=$1 file=$2
    measure bash -c 'LC_ALL=C exec sort --parallel=2 -S "$1"M -T "$2" -o "$2/gnu" "$3"' _ "$budget" "$work" "$file"
    gnu=$used gnu_took=$took
    expected=$(checksum <"$work/gnu")
    rm "$work/gnu"
    measure bash -c 'exec "$1" sort "$2" >"$3"' _ "$work/plain" "$file" "$work/mine"
    plain=$used
    [ "$(checksum <"$work/mine")" = "$expected" ] || fail "the plain program differs from GNU sort"
    rm "$work/mine"
    report "$name: Rust, in memory" - - - - same
    took=$gnu_took used=$gnu
    report "$name: GNU sort --parallel=2" - "$budget MiB" - - same
}

# Prints, for each node, the bytes of its runs, or of its blocks.
held() {
    local node
    for node in "$work"/node*/; do
        # Unquoted, because it is a pattern. It may match nothing.
        { du -sb "$node"roundtable-blocks-*/$1 2>/dev/null || true; } | awk '{ sum += $1 } END { printf "%.0f\n", sum }'
    done
}
runs() { held runs; }
blocks() { held '[0-9a-f]*'; }
# The greatest of the input's numbers, as a multiple of the share $1.
greatest() { sort -n | tail -1 | awk -v share="$1" '{ printf "%.2f", $1 / share }'; }

# Sorts the dataset `records` on the running nodes. $1 names the row; after $2 seconds, if given, a node is killed.
ours() {
    local name=$1 kill_after=${2:-} nodes=${#pids[@]} bytes=$((megabytes * 1000000)) lost=0
    local before went had peak limit copies runs output result=same
    reset_peaks
    before=$(cpu) went=$(moved) had=$(blocks)
    ( while :; do runs; sleep 0.2; done >"$work/runs" ) &
    local watcher=$!
    if [ -n "$kill_after" ]; then
        ( sleep "$kill_after"; cpu_of "${pids[2]}" >"$work/lost"; kill -9 "${pids[2]}" ) &
        local killer=$!
    fi
    measure rt sort records --output sorted
    [ ! -s "$work/errors" ] || fail "$name: $(cat "$work/errors")"
    went=$(number '.2f GB' "($(moved) - $went) / 1e9")
    if [ -n "$kill_after" ]; then
        wait "$killer"
        pids=("${pids[@]:0:2}" "${pids[@]:3}")
        lost=$(cat "$work/lost")
    fi
    used=$(number .2f "$used + $(cpu) + $lost - $before")
    kill "$watcher"
    wait "$watcher" 2>/dev/null || true

    peak=$(peaks | tr ' ' '\n' | sort -n | tail -1)
    limit=$((idle + budget * 1048576 / 1000000))
    [ "$peak" -le "$limit" ] || fail "$name: a node took $peak MB of memory, more than $limit MB"
    copies=$((nodes < 3 ? nodes : 3))
    runs=$(greatest "$(number d "$bytes / $nodes")" <"$work/runs")
    output=$(paste <(blocks) <(echo "$had") | awk '{ printf "%.0f\n", $1 - $2 }' | greatest "$(number d "$bytes * $copies / $nodes")")
    if [ -n "$kill_after" ]; then
        # The nodes that take over have more than their share, and blocks are being moved.
        output=-
    elif [ "$(number d "$runs > 2 || $output > 2")" = 1 ]; then
        fail "$name: a node holds $runs times its share of the runs, and $output times that of the output"
    fi
    [ "$(rt dataset get sorted | checksum)" = "$expected" ] || { result=DIFFERS; fail "$name: the result differs from GNU sort's"; }
    report "$name" "$went" "$peak MB" "$runs" "$output" "$result"
}
# Starts $1 nodes with the records of the file $2.
start() {
    start_nodes "$1" --job-memory "${budget}MiB"
    idle=$(peaks | tr ' ' '\n' | sort -n | tail -1)
    rt dataset put records "$2" >/dev/null
}

echo "$megabytes MB in records of 100 bytes; GNU sort and each node may use $budget MiB. CPU: of all nodes and the command."
echo "Not sorting: CPU beyond that of sorting in memory. Runs, output: the most that a node has of them, in shares."
echo
row "" seconds "CPU s per GB" "of GNU" "not sorting" network memory runs output result
row --- --: --: --: --: --: --: --: --: ---
"$work/plain" make $((megabytes * 1000000)) >"$work/records"
baselines random "$work/records"
for nodes in 1 3 5; do
    start "$nodes" "$work/records"
    ours "$nodes node(s)"
    stop_nodes
done
start 5 "$work/records"
ours "5 nodes, kill -9 in the middle" "$(number .1f "$took / 2")"
stop_nodes

# Sorts a file into a file on the running nodes. $1 names the row; the rest are arguments of `sort`.
from_file() {
    local name=$1 before went result=same
    shift
    before=$(cpu) went=$(moved)
    measure rt sort "$@" --output "$work/sorted"
    used=$(number .2f "$used + $(cpu) - $before")
    [ "$(checksum <"$work/sorted")" = "$expected" ] || { result=DIFFERS; fail "$name: the result differs from GNU sort's"; }
    rm -f "$work/sorted"
    report "$name" "$(number '.2f GB' "($(moved) - $went) / 1e9")" - - - "$result"
}
start_nodes 1 --job-memory "${budget}MiB"
from_file "1 node (idle), a file of lines" "$work/records"
[ "$(number d "$used > $gnu")" = 0 ] || fail "a file took $used s of CPU on one node, and $gnu s with GNU sort"
stop_nodes
start_nodes 3 --job-memory "${budget}MiB"
from_file "3 nodes, a file of lines" "$work/records"
[ "$(number d "$used > 1.8 * $gnu")" = 0 ] || fail "a file took $used s of CPU on three nodes, and $gnu s with GNU sort"
lines=$used
# Rows of 100 bytes: a name, an amount with a decimal comma, and a text in quotes.
awk -v rows=$((megabytes * 10000)) 'BEGIN {
    for (row = 0; row < rows; row++) printf "n%09d;%07d,%02d;\"%075d\"\n", row, rand() * 1e7, rand() * 100, row
}' >"$work/table.csv"
expected=$(LC_ALL=C sort -S "$budget"M -T "$work" -t ';' -k 2,2 "$work/table.csv" | checksum)
from_file "3 nodes, a table by its numbers" "$work/table.csv" --no-header --by 2 --numeric
[ "$(number d "$used > 1.5 * $lines")" = 0 ] || fail "a table took $used s of CPU, lines $lines s"
rm "$work/table.csv"
stop_nodes

for kind in skewed equal; do
    "$work/plain" "$kind" $((megabytes * 1000000)) >"$work/records"
    if [ "$kind" = skewed ]; then name="90 % of keys equal"; else name="90 % of records equal"; fi
    baselines "$name" "$work/records"
    start 5 "$work/records"
    ours "5 nodes"
    stop_nodes
done
if [ ${#failures[@]} -gt 0 ]; then
    printf '\nFAILED: %s' "${failures[@]}"
    echo
    exit 1
fi
