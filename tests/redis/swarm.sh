# shellcheck shell=bash disable=SC2034 # the suites use the ports
# Starts three nodes that answer Redis clients, for the suites in this folder; they end with the script.
# Sets PORT and OTHER (the ports of two nodes), CACHE (what suites download stays there) and PYTHON.
# Needs the binary: `cargo build`, or BIN=...
set -euo pipefail
cd "$(dirname "$0")/../.."

BIN=$(realpath "${BIN:-${CARGO_TARGET_DIR:-target}/debug/roundtable}")
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/roundtable-redis
WORK=$(mktemp -d /tmp/roundtable-redis.XXXXXX)
mkdir -p "$CACHE"
pids=()
clean_up() {
    kill "${pids[@]}" 2>/dev/null || true
    wait
    rm -rf "$WORK"
}
trap clean_up EXIT

for i in 0 1 2; do
    env -i PATH="$PATH" "$BIN" --runtime-dir "$WORK/run" --format json up --in-memory --port 0 --redis 0 \
        >"$WORK/log$i" 2>&1 &
    pids+=($!)
done
until [ "$(grep -lE '"event":"(created|joined)"' "$WORK"/log? 2>/dev/null | wc -l)" = 3 ]; do
    [ $SECONDS -lt 60 ] || { echo "the nodes formed no swarm within a minute:" && cat "$WORK"/log? && exit 1; } >&2
    sleep 0.1
done
PORT=$(grep -oE '"address":"127.0.0.1:[0-9]+","event":"redis"' "$WORK/log0" | grep -oE ':[0-9]+' | tr -d :)
OTHER=$(grep -oE '"address":"127.0.0.1:[0-9]+","event":"redis"' "$WORK/log1" | grep -oE ':[0-9]+' | tr -d :)

# A virtual environment with exactly these packages.
python_with() {
    local name=$1
    shift
    PYTHON=$CACHE/$name/bin/python
    [ -x "$PYTHON" ] || python3 -m venv "$CACHE/$name"
    "$PYTHON" -m pip install --quiet --disable-pip-version-check "$@"
}

# A repository at this commit or tag. Git's `url.*.insteadOf` can name a copy of it.
repository() {
    local name=$1 version=$2
    SOURCE=$CACHE/$(basename "$name")-$version
    [ -d "$SOURCE/.git" ] || {
        rm -rf "$SOURCE"
        git clone --quiet "https://github.com/$name" "$SOURCE"
    }
    git -C "$SOURCE" checkout --quiet "$version"
}
