# shellcheck shell=bash
# What the tests in this folder share: hosts on a LAN, each a network namespace. They need root, iproute2, jq and nftables.
# The test runs in namespaces of its own, so its hosts and processes end with it.
set -euo pipefail
shopt -s inherit_errexit
[ $$ = 1 ] || exec unshare --net --pid --kill-child --mount-proc "$0" "$@"

root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
work=$(mktemp -d)
export TMPDIR=$work
unset "${!ROUNDTABLE_@}" "${!XDG_@}"
# shellcheck disable=SC2034 # for the tests
qemu=(qemu-aarch64 -cpu cortex-a72 -L /usr/aarch64-linux-gnu)

clean_up() {
    local status=$? host
    for host in $(ip netns list | cut -d ' ' -f 1); do crash "$host"; done
    [ $status = 0 ] || tail -n 30 "$work"/*.log >&2 || true
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 1' INT TERM

mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
ip link add lan type bridge
ip link set lan up

fail() { echo "FAILED: $*" >&2 && exit 1; }

# Waits until a command succeeds, for at most `patience` seconds.
eventually() {
    local deadline=$((SECONDS + ${patience:-120}))
    until "$@" >"$work/last-try.log" 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "timed out: $*"
        sleep 0.2
    done
}

# `add_host NAME ADDRESS...` takes the words of `ip address add`.
add_host() {
    ip netns add "$1"
    ip link add "$1" type veth peer name eth0 netns "$1"
    ip link set "$1" master lan up
    ip -n "$1" address add "${@:2}" dev eth0
    ip -n "$1" link set lo up
    ip -n "$1" link set eth0 up
}

# `on HOST COMMAND...` runs a program for Linux there, with the host's own home and runtime directory.
on() {
    mkdir -p "$work/$1"
    HOME=$work/$1 XDG_RUNTIME_DIR=$work/$1 ip netns exec "$@"
}

# `under_wine HOST PROGRAM...` runs a program for Windows there.
under_wine() { WINE_NETNS=$1 "$root/.ci/wine" "${@:2}"; }

# `on_windows HOST PROGRAM...` does so on the host's own machine, whose programs share their files and their user.
on_windows() { WINE_MACHINE=$work/$1.windows under_wine "$@"; }

is_down() { [ -z "$(ip netns pids "$1")" ]; }

# Ends all processes of a host with SIGKILL.
crash() {
    # A process may have ended since it was listed.
    ip netns pids "$1" | xargs --no-run-if-empty kill -KILL 2>/dev/null || true
    eventually is_down "$1"
}

# `launch HOST COMMAND...` starts a command in the background. It reads what `enter` types, and `has_said` searches its
# output. When it ends, the output gets the line "exit code N".
launch() {
    local host=$1
    shift
    [ ! -e "$work/$host.log" ] || cat "$work/$host.log" >>"$work/$host-before.log"
    rm -f "$work/$host".{in,log}
    mkfifo "$work/$host.in"
    touch "$work/$host.log"
    # Open for writing too, the pipe has no end between two lines.
    { "$@" && echo "exit code 0" || echo "exit code $?"; } <>"$work/$host.in" >>"$work/$host.log" 2>&1 &
}

enter() { timeout 60 tee "$work/$1.in" <<<"$2" >/dev/null; }

has_said() { grep -qE -- "$2" "$work/$1.log"; }

# `ask HOST LINE ANSWERS` types a line, and prints the first later line of the output that matches the pattern.
ask() {
    local seen
    seen=$(wc -l <"$work/$1.log")
    enter "$1" "$2"
    eventually said_after "$1" "$seen" "$3"
    said_after "$1" "$seen" "$3"
}

said_after() { grep -E -m 1 -- "$3" <(tail -n "+$(($2 + 1))" "$work/$1.log"); }
