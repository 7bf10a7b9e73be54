#!/usr/bin/env bash
# Many nodes and many clients on this machine.
#   benches/room.sh [PART...]     all by default: start restarts crowd flood large
#   VALUE_BYTES=100 WRITERS=8 benches/room.sh large
set -euo pipefail
cd "$(dirname "$0")/.."
. benches/nodes.bash
ulimit -n "$(ulimit -Hn)"

since() { awk -v from="$1" -v to="$EPOCHREALTIME" 'BEGIN { printf "%.1f s", to - from }'; }
summary() { grep -oE '"(connections|operations|failed|p99|max)":[0-9]+' "$1" | xargs; }
until_spare() { until rt status 2>/dev/null | grep -q 'any one node may stop'; do sleep 0.2; done; }
sockets() { for pid in "${pids[@]}"; do find "/proc/$pid/fd" -lname 'socket:*'; done 2>/dev/null | wc -l; }

start() {
    echo "== 50 nodes at once, ten times"
    for _ in {1..10}; do
        local began=$EPOCHREALTIME
        start_nodes 50
        echo "all alive after $(since "$began"); swarms created: $(cat "$work"/node*.log | grep -c 'created the swarm')"
        stop_nodes
    done
}

durable() {
    "$bin" --runtime-dir "$work/run" up --data-dir "$work/node$1" "${@:2}" >"$work/node$1.log" 2>&1 &
    pids[$1]=$!
    disown
}

restarts() {
    echo "== 600 busy clients, while each of three nodes restarts (times in µs)"
    for i in 0 1 2; do durable $i; done
    until_spare
    rt bench --op mixed --clients 600 --connections 600 --seconds 30 --format json >"$work/bench" &
    local bench=$! began
    until [ "$(sockets)" -ge 1800 ]; do sleep 0.5; done
    for i in 0 1 2; do
        began=$EPOCHREALTIME
        kill "${pids[i]}"
        while [ -e "/proc/${pids[i]}" ]; do sleep 0.1; done
        durable $i
        until_spare
        echo "node $i is back after $(since "$began")"
        sleep 3
    done
    kill -0 $bench || echo "the clients ended too early"
    wait $bench || true
    summary "$work/bench"
    stop_nodes
}

crowd() {
    echo "== 10,000 clients of ten nodes"
    start_nodes 10
    until_spare
    local began=$EPOCHREALTIME clients=() before
    for i in {1..4}; do
        ${CROWD:-cargo bench --quiet --bench crowd --} "$work/run" 2500 >"$work/crowd$i" &
        clients+=($!)
    done
    until [ "$(cat "$work"/crowd? | grep -c connected)" = 4 ]; do kill -0 "${clients[@]}"; sleep 0.5; done
    echo "connected after $(since "$began"); $(sockets) sockets; peak memory of each node, MB: $(peaks)"
    before=$(cpu)
    sleep 10
    awk -v before="$before" -v after="$(cpu)" 'BEGIN { printf "the nodes use %.2f cores\n", (after - before) / 10 }'
    began=$EPOCHREALTIME
    durable 10
    until grep -q 'joined the swarm' "$work/node10.log"; do sleep 0.1; done
    rt put greeting hello >/dev/null
    echo "one more node has joined, and one more client has written, after $(since "$began")"
    wait "${clients[@]}"
    grep -h read "$work"/crowd?
    stop_nodes
}

flood() {
    echo "== 30 s of strangers at the only node, while members and clients come and go"
    start_nodes 1 --port 7399
    (
        held=()
        for ((count = 0, SECONDS = 0; SECONDS < 30; count++)); do
            old=${held[count % 2000]:-}
            [ -z "$old" ] || exec {old}>&-
            exec {new}<>/dev/tcp/127.0.0.1/7399
            held[count % 2000]=$new
        done
        echo "$count connections"
    ) &
    local strangers=$! rounds=0 failed=0
    while kill -0 $strangers 2>/dev/null; do
        "$bin" --runtime-dir "$work/run" up --in-memory >"$work/member$rounds.log" 2>&1 &
        until grep -qs 'joined the swarm' "$work/member$rounds.log"; do sleep 0.05; done
        rt put key $rounds >/dev/null || failed=$((failed + 1))
        kill $!
        wait $!
        [ "$(rt get key)" = $rounds ] || failed=$((failed + 1))
        rounds=$((rounds + 1))
    done
    echo "$rounds members joined and left; $failed of $((2 * rounds)) clients failed; peak memory, MB: $(peaks)"
    stop_nodes
}

waits() { ${WAITS:-cargo bench --quiet --bench waits --} "$@"; }

# Runs a command in this shell, and prints how long other requests waited meanwhile.
watched() {
    local input watcher
    printf '%s: ' "$1"
    mkfifo "$work/watched"
    waits "$work/run" <"$work/watched" &
    watcher=$!
    exec {input}>"$work/watched"
    sleep 1
    "${@:2}" >/dev/null {input}>&-
    # What is no longer needed is freed afterwards, and the allocator returns it within 10 s.
    sleep 12
    exec {input}>&-
    wait $watcher
    rm "$work/watched"
}

snapshots() { find "$work"/node$1/ -name '*.state' -size +1000M 2>/dev/null || true; }
roomy() { durable "$@" --partitions 1 --memory-limit 6GiB; }

overwrite_until_saved() {
    local before
    before=$(snapshots 0)
    while [ "$(snapshots 0)" = "$before" ]; do
        # Large values make the log long enough for a snapshot.
        rt bench --keys 1 --value-size 50000 --clients 1 --seconds 2 --keep --prefix bench/ &
        rt bench "$@" --clients 1 --seconds 2 --keep --prefix bench/
        wait $!
    done
}

copy_to_two() {
    roomy 1
    roomy 2
    until_spare
}

move_to_a_fourth() {
    roomy 3 --weight 65536
    until [ -n "$(snapshots 3)" ] && [ "$(snapshots '?' | wc -l)" = 3 ]; do sleep 0.5; done
}

large() {
    local bytes=${VALUE_BYTES:-20000}
    local data=(--keys $((2 ** 30 / (bytes + 12) + 1)) --value-size "$bytes")
    echo "== 1 GiB in one partition, in values of $bytes bytes"
    # Builds it, if necessary, before anything is measured.
    waits >/dev/null
    roomy 0
    until rt put watched value >/dev/null 2>&1; do sleep 0.2; done
    rt bench --op get "${data[@]}" --seconds 1 --keep --prefix bench/ --timeout 60s >/dev/null
    # A snapshot that has begun is not watched from its start.
    while compgen -G "$work/node0/*/*.state.*" >/dev/null; do sleep 0.5; done
    rt status | grep keys
    if [ -n "${WRITERS:-}" ]; then
        "$bin" --runtime-dir "$work/run" bench "${data[@]}" --clients "$WRITERS" --seconds 3600 --keep --prefix bench/ >/dev/null &
        # After the four nodes, to be stopped with them.
        pids[4]=$!
        disown
    fi
    watched "nothing else" true
    watched "overwritten and saved" overwrite_until_saved "${data[@]}"
    watched "copied to two nodes" copy_to_two
    watched "backed up" rt backup "$work/backup"
    watched "moved to a fourth node" move_to_a_fourth
    stop_nodes
}

[ $# -gt 0 ] || set -- start restarts crowd flood large
for part; do "$part"; done
