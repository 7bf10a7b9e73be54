# Shared by the scripts in benches: starts nodes on this machine and measures them. Source it in the root of the
# repository.
#
# `work`: a directory that is removed at exit. `pids`: the running nodes. `rt`: runs a command as their client.

bin=${ROUNDTABLE_BIN:-$(.ci/dist)}
work=$(mktemp -d)
chmod 700 "$work"
original_tmpdir=${TMPDIR-}
export TMPDIR=$work
pids=()

finish() {
    [ ${#pids[@]} = 0 ] || kill -9 "${pids[@]}" 2>/dev/null || true
    # A killed node's last writes may arrive during the removal.
    until rm -rf "$work" 2>/dev/null; do sleep 0.1; done
}
trap finish EXIT

rt() { "$bin" --runtime-dir "$work/run" "$@"; }

# Starts $1 nodes, with further arguments of `up`; each has its own temporary directory. They keep their data in memory,
# or with ON_DISK=1 in that directory.
start_nodes() {
    local count=$1 i storage=(--in-memory)
    shift
    for ((i = 0; i < count; i++)); do
        mkdir -p "$work/node$i"
        [ -z "${ON_DISK-}" ] || storage=(--data-dir "$work/node$i/data")
        TMPDIR=$work/node$i "$bin" --runtime-dir "$work/run" up "${storage[@]}" "$@" >"$work/node$i.log" 2>&1 &
        pids+=($!)
        disown
    done
    local deadline=$((SECONDS + 20 * count))
    until rt members --format json 2>/dev/null | grep -q "\"alive\":$count,"; do
        [ $SECONDS -lt $deadline ] || { echo "the nodes formed no swarm in time:" && cat "$work"/node*.log && exit 1; } >&2
        sleep 0.2
    done
}
stop_nodes() {
    kill -9 "${pids[@]}"
    local pid
    for pid in "${pids[@]}"; do
        while [ -e "/proc/$pid" ]; do sleep 0.1; done
    done
    pids=()
    rm -rf "$work/run" "$work"/node*/
}

# User and system time of all running nodes, in seconds.
cpu() { cpu_of "${pids[@]}"; }
cpu_of() {
    local sum=0 pid
    for pid in "$@"; do
        [ -r "/proc/$pid/stat" ] && sum=$((sum + $(cut -d' ' -f14,15 "/proc/$pid/stat" | tr ' ' '+')))
    done
    awk -v ticks="$sum" -v hz="$(getconf CLK_TCK)" 'BEGIN { printf "%.2f", ticks / hz }'
}
# The peak memory of each running node, in MB, since it started or since the last reset.
peaks() {
    local pid
    for pid in "${pids[@]}"; do
        awk '/VmHWM/ { printf "%d ", $2 * 1024 / 1000000 }' "/proc/$pid/status" 2>/dev/null || true
    done
}
reset_peaks() {
    local pid
    for pid in "${pids[@]}"; do echo 5 >"/proc/$pid/clear_refs"; done
}
# Bytes sent over loopback so far; in a separate network namespace, only the nodes and the command send.
moved() { awk '$1 == "lo:" { print $2 }' /proc/net/dev; }

# Continues in a separate network namespace, if that is allowed, so that all counted traffic is ours.
alone() {
    [ "$(id -u)" = 0 ] && [ -z "${BENCH_ALONE:-}" ] && unshare -n true 2>/dev/null || return 0
    trap - EXIT
    rm -rf "$work"
    if [ -n "$original_tmpdir" ]; then TMPDIR=$original_tmpdir; else unset TMPDIR; fi
    BENCH_ALONE=1 exec unshare -n -- bash -c 'ip link set lo up; exec "$@"' _ "$@"
}
