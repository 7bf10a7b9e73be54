#!/usr/bin/env bash
# Builds the Dockerfile, and runs containers of the image in a Docker engine of its own, in a network namespace. They must
# form one swarm through mDNS alone, pass their health check, and move their data when they are told to stop. The image
# must also work as another user, read-only, and with a swarm of another name.
#
# It needs no registry: it makes the base images of FROM from Debian's archive and this machine's Rust toolchain. buildah
# builds the image, because the engine has no way out. Needs root on Debian 12, and Debian's buildah, docker.io, iproute2
# and mmdebstrap. Takes about half an hour on two cores.
#
#   tests/docker.sh                       WORK=/var/tmp/roundtable-docker keeps the base images between runs
#   ROUNDTABLE_BIN=... tests/docker.sh    this program takes the place of the build stage
set -euo pipefail
cd "$(dirname "$0")/.."

kept=${WORK:-}
WORK=${WORK:-$(mktemp -d /var/tmp/roundtable-docker.XXXXXX)}
mkdir -p "$WORK"
NAMESPACE=rtd$$
RUST_IMAGE=$(sed -n 's/^FROM \(rust:[^ ]*\) AS build$/\1/p' Dockerfile)
[ -n "$RUST_IMAGE" ] || { echo "no FROM rust:... in the Dockerfile" >&2; exit 1; }

B() { buildah --root "$WORK/store" --runroot "$WORK/run" --storage-driver vfs "$@"; }
D() { /usr/bin/docker --host "unix://$WORK/engine/socket" "$@"; }
say() { printf '== %s\n' "$*"; }
clean_up() {
    if [ -n "${engine:-}" ]; then
        for container in $(D ps --all --quiet); do D rm --force "$container" >/dev/null || true; done
        kill "$engine" || true
        wait "$engine" || true
    fi
    ip netns del "$NAMESPACE" 2>/dev/null || true
    rm -rf "$WORK/engine" "$WORK/context" "$WORK/host"
    [ -n "$kept" ] || rm -rf "$WORK"
}
trap clean_up EXIT
eventually() { # eventually COMMAND...: within 60 s
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            echo "timed out: $*" >&2
            tail -n 10 "$WORK/engine/log" >&2
            for container in $(D ps --all --quiet); do D logs --tail 20 "$container" >&2; done
            exit 1
        fi
        sleep 0.5
    done
}

say "base images"
if ! B inspect --type image docker.io/library/debian:bookworm-slim >/dev/null 2>&1; then
    mmdebstrap --quiet --variant=apt bookworm "$WORK/base.tar"
    c=$(B from scratch)
    B add "$c" "$WORK/base.tar" / >/dev/null
    B config --cmd /bin/bash --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$c"
    B commit --rm "$c" docker.io/library/debian:bookworm-slim >/dev/null
fi
if [ -z "${ROUNDTABLE_BIN:-}" ] && ! B inspect --type image "docker.io/library/$RUST_IMAGE" >/dev/null 2>&1; then
    c=$(B from --pull=never docker.io/library/debian:bookworm-slim)
    B run --isolation chroot "$c" -- sh -c \
        'apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates gcc libc6-dev make'
    mkdir -p "$WORK/rust"
    cp -aL "$(rustc --print sysroot)/." "$WORK/rust/"
    B add "$c" "$WORK/rust" /usr/local/rust >/dev/null
    B config --env PATH=/usr/local/rust/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$c"
    B commit --rm "$c" "docker.io/library/$RUST_IMAGE" >/dev/null
    rm -rf "$WORK/rust"
fi

say "build"
context=.
if [ -n "${ROUNDTABLE_BIN:-}" ]; then
    context=$WORK/context
    install -D -s "$ROUNDTABLE_BIN" "$context/roundtable"
    sed -n '/^FROM debian/,$ { s|^COPY --from=build [^ ]*|COPY roundtable|; p }' Dockerfile >"$context/Dockerfile"
fi
# Chroot isolation shares this machine's network, so a registry mirror in cargo's configuration works there as well.
mkdir -p "$WORK/cargo"
[ ! -f "${CARGO_HOME:-$HOME/.cargo}/config.toml" ] || cp "${CARGO_HOME:-$HOME/.cargo}/config.toml" "$WORK/cargo/"
B bud --format docker --isolation chroot --pull=never --layers=false \
    --volume "$WORK/cargo:/root/.cargo" --volume /etc/ssl/certs:/etc/ssl/certs:ro -t roundtable:ci "$context"

say "an engine in a network namespace"
mkdir "$WORK/engine"
ip netns add "$NAMESPACE"
ip -n "$NAMESPACE" link set lo up
echo '{}' >"$WORK/engine/daemon.json"
# `ip netns exec` would hide the control groups. Mounts end with the engine.
nsenter --net="/run/netns/$NAMESPACE" unshare --mount dockerd --config-file "$WORK/engine/daemon.json" \
    --host "unix://$WORK/engine/socket" --data-root "$WORK/engine/data" --exec-root "$WORK/engine/run" \
    --pidfile "$WORK/engine/pid" --storage-driver vfs --iptables=false >"$WORK/engine/log" 2>&1 &
engine=$!
eventually D info
B push --quiet localhost/roundtable:ci "docker-archive:$WORK/engine/image.tar:roundtable:ci"
D load --quiet --input "$WORK/engine/image.tar"

# A shared secret of 256 bits, as a user would distribute it.
ROUNDTABLE_SECRET=$(head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n')
export ROUNDTABLE_SECRET
start() { D run --detach --env ROUNDTABLE_SECRET --name "$1" --hostname "$1" "${@:2}" >/dev/null; }
on() { D exec "$1" roundtable "${@:2}"; }
alive() { [ "$(on "$1" members --format json | sed -n 's/.*"alive":\([0-9]*\).*/\1/p')" = "$2" ]; }
is_healthy() { [ "$(D inspect --format '{{.State.Health.Status}}' "$1")" = healthy ]; }

say "without a volume, a node refuses to start"
refusal=$(D run --rm roundtable:ci 2>&1) && exit 1
grep -q -- --in-memory <<<"$refusal"

say "three containers on one bridge"
for node in one two three; do start "$node" roundtable:ci up --lan --in-memory; done
for node in one two three; do eventually alive "$node" 3; done
on one put greeting hello --timeout 30s
[ "$(on two get greeting)" = hello ]
on two members

say "the health check passes, also after a new secret"
on one secret rotate --timeout 30s >/dev/null
for node in one two three; do eventually on "$node" status && eventually is_healthy "$node"; done

say "an orphan is reaped"
D exec one sh -c '(sleep 0.1 &); sleep 1; ! grep -qs "^State:.Z" /proc/[0-9]*/status'

say "docker stop moves the data"
D stop --time 60 one >/dev/null
[ "$(D inspect --format '{{.State.ExitCode}}' one)" = 0 ]
eventually alive two 2
[ "$(on three get greeting)" = hello ]
D rm --force one two three >/dev/null

say "another user, read-only, with a swarm of another name and a directory of the host"
install -d -m 0700 -o 1000 "$WORK/host"
start strict --user 1000 --read-only --volume "$WORK/host:/data" roundtable:ci up --lan --expect 1 --swarm shop
eventually is_healthy strict
on strict put greeting kept
on strict backup all.rtb
[ -s "$WORK/host/all.rtb" ]
D restart strict >/dev/null
eventually on strict status
[ "$(on strict get greeting)" = kept ]
say "passed"
