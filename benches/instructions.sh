#!/usr/bin/env bash
# Counts the instructions of a put, a get and a lock with callgrind: in three nodes in memory, and in their client.
#   benches/instructions.sh [OPERATION...]    those of `roundtable bench --op`; put get lock by default
# ROUNDTABLE_BIN names another program, and CLIENTS other numbers than "1 64".
# PROFILES names a directory that gets the counts by function, for callgrind_annotate.
#
# Each figure is the difference between a long and a short run, so connecting and filling the store don't count.
# Nor do heartbeats: what idle nodes use in the same time is subtracted. The kernel's work is not counted.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=/dev/null
. benches/nodes.bash
alone "$0" "$@"
: "${work:?}" "${bin:?}"
[ $# -gt 0 ] || set -- put get lock

# rustix asks for the vDSO with prctl, and crashes because valgrind has unmapped it. Without prctl, it reads /proc.
callgrind=(strace -D -f --seccomp-bpf -o /dev/null -e trace=prctl -e inject=prctl:error=EINVAL valgrind -q --tool=callgrind)
# Callgrind counts `rep stosb` once for each byte, so zeroing a buffer would seem to take a quarter of a get.
export GLIBC_TUNABLES=glibc.cpu.x86_rep_stosb_threshold=1000000000:glibc.cpu.x86_rep_movsb_threshold=1000000000
program=("$bin" --runtime-dir "$work/run" --threads 1)

wait_for_line() {
    local deadline=$((SECONDS + 120))
    until grep -qs "$1" "$2"; do
        [ $SECONDS -lt $deadline ] || { echo "no node said \"$1\":" && cat "$2" && exit 1; } >&2
        sleep 0.2
    done
}

tell_nodes() {
    printf '%s\n' "${pids[@]}" | xargs -P 0 -n 1 callgrind_control "$1" >/dev/null 2>&1
}

total() { awk '/^summary:/ { sum += $2 } END { printf "%.0f", sum; exit !sum }' "$@"; }

# Runs a command. Prints its seconds, and the nodes' instructions meanwhile.
count_nodes() {
    local began
    rm -f "$work"/counts/node*.*
    began=$(date +%s.%N)
    tell_nodes --zero
    "$@" >"$work/output"
    echo "$(date +%s.%N) $began" | awk '{ printf "%f ", $1 - $2 }'
    tell_nodes --dump
    total "$work"/counts/node*.*
}

# Prints seconds, the nodes' instructions, the client's instructions, and operations.
count_run() {
    count_nodes "${callgrind[@]}" --callgrind-out-file="$work/counts/client" "${program[@]}" \
        bench --keys 200 --keep --prefix bench/ --timeout 60s --format json "$@"
    echo " $(total "$work/counts/client") $(jq .operations "$work/output")"
}

mkdir "$work/counts"
for node in 1 2 3; do
    "${callgrind[@]}" --callgrind-out-file="$work/counts/node$node" "${program[@]}" up --in-memory --port 0 >"$work/$node.log" 2>&1 &
    pids+=($!)
    disown
    wait_for_line 'the swarm' "$work/$node.log"
done
wait_for_line 'any one node may stop' "$work/3.log"
# Meanwhile the leaders move to their owners, and valgrind translates the code.
rt bench --op mixed --keys 200 --keep --prefix bench/ --seconds 5 --timeout 60s >/dev/null
idle=$(count_nodes sleep 10 | awk '{ printf "%.0f", $2 / $1 }')

printf 'operation\tclients\tnodes\tclient\tper second\n'
for operation; do
    for clients in ${CLIENTS:-1 64}; do
        for seconds in 2 12; do
            count_run --op "$operation" --clients "$clients" --seconds $seconds
        done >"$work/runs"
        paste -s "$work/runs" | awk -v label="$operation\t$clients" -v idle="$idle" '{
            seconds = $5 - $1; nodes = $6 - $2 - idle * seconds; client = $7 - $3; operations = $8 - $4
            printf "%s\t%d\t%d\t%d\n", label, nodes / operations, client / operations, operations / seconds
        }'
        if [ -n "${PROFILES-}" ]; then
            mkdir -p "$PROFILES/$operation-$clients"
            cp "$work"/counts/{client,node*.*} "$PROFILES/$operation-$clients"
        fi
    done
done
echo "The idle nodes take $idle instructions a second."
