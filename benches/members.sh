#!/usr/bin/env bash
# What a member costs as the swarm grows, with real nodes on this machine.
#   benches/members.sh idle [SIZE...]      links, CPU, traffic and memory of an idle member; 3 10 30 100 200 by default
#   benches/members.sh kills [SIZE COUNT]  kills 20 of 200 nodes, each when the replicas of the last one are rebuilt
# ROUNDTABLE_BEFORE names another program, to measure it in turn.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=/dev/null
. benches/nodes.bash
alone "$0" "$@"
: "${work:?}" "${bin:?}"
ulimit -n "$(ulimit -Hn)"

# `start_nodes` asks every member, which would cost more than the start.
launch() {
    local count=$1 i
    shift
    for ((i = 0; i < count; i++)); do
        mkdir -p "$work/node$i"
        TMPDIR=$work/node$i "$bin" --runtime-dir "$work/run" up --in-memory --port 0 "$@" >"$work/node$i.log" 2>&1 &
        pids+=($!)
        disown
    done
    until [ "$(rt ring --format json 2>/dev/null | jq '.members | length')" = "$count" ]; do sleep 0.5; done
}

deaths() { cat "$work"/node*.log | grep -o '[^ ]* is dead' | sort -u | wc -l || true; }

measure() {
    local label=$1 count=$2 began=$SECONDS ready used sent
    launch "$count"
    ready=$((SECONDS - began))
    sleep 40
    used=$(cpu) sent=$(moved)
    sleep 20
    used=$(awk "BEGIN { print $(cpu) - $used }") sent=$(($(moved) - sent))
    for pid in "${pids[@]}"; do cat "/proc/$pid/status"; done | awk -v label="$label" -v count="$count" \
        -v links="$(ss -Htn state established | wc -l)" -v used="$used" -v sent="$sent" -v ready="$ready" \
        -v deaths="$(deaths)" '/^RssAnon/ { memory += $2 } END {
            printf "%s\t%d\t%.1f\t%.2f\t%d\t%.1f\t%d\t%d\n", label, count, links / count, used * 5 / count,
                sent / 20 / count, memory / 1024 / count, ready, deaths }'
    stop_nodes
}

idle() {
    local now=$bin count
    [ $# -gt 0 ] || set -- 3 10 30 100 200
    printf 'program\tmembers\tlinks\t%% of a core\tbytes/s\tMiB\tone ring after s\tdeclared dead\n'
    for count; do
        bin=$now measure now "$count"
        # With all links, 200 nodes are too many for one machine.
        if [ -n "${ROUNDTABLE_BEFORE:-}" ] && [ "$count" -le 100 ]; then bin=$ROUNDTABLE_BEFORE measure before "$count"; fi
    done
}

# Whether every partition has three voters that live.
is_whole() { rt members --format json 2>/dev/null | jq -e ".alive == $1 and .any_one_node.may_stop" >/dev/null; }

kills() {
    local count=${1:-200} victims=${2:-20} i node log writer
    launch "$count" --partitions 256 --replace-after 1s
    until is_whole "$count"; do sleep 1; done
    for ((i = 0; i < 10000; i++)); do echo "{\"key\":\"before/$i\",\"value\":\"$i\"}"; done | rt import - >/dev/null
    echo "declared dead before the first kill: $(deaths)"
    for ((i = 0; ; i++)); do
        if rt put "during/$i" "$i" >/dev/null 2>&1; then echo "during/$i"; else echo "during/$i" >&2; fi
        sleep 0.1
    done >"$work/acknowledged" 2>"$work/failed" &
    writer=$!
    for ((i = 1; i <= victims; i++)); do
        node=$(rt members --format json | jq -r '[.members[] | select(.state == "alive")] | max_by(.leads) | .node')
        log=$(basename "$(grep -l "^node $node" "$work"/node*.log)" .log)
        kill -9 "${pids[${log#node}]}"
        unset "pids[${log#node}]"
        until is_whole $((count - i)); do sleep 3; done
        echo "$log is replaced after $SECONDS s"
    done
    kill "$writer"
    { seq -f 'before/%g' 0 9999 && cat "$work/acknowledged"; } | sort >"$work/expected"
    rt scan --keys-only | sort | comm -13 - "$work/expected" >"$work/lost"
    echo "$(wc -l <"$work/expected") keys acknowledged, $(wc -l <"$work/lost") lost; $(wc -l <"$work/failed") puts failed;" \
        "$(deaths) members declared dead"
    [ ! -s "$work/lost" ]
}

"${@:-idle}"
