#!/usr/bin/env bash
# redis-py's own tests of pipelines, transactions, channels, scripts and locks.
#   cargo build --features lua && tests/redis/python.sh
. "$(dirname "$0")/swarm.sh"

python_with redis-py redis==7.4.1 pytest==8.4.2 pytest-asyncio==1.3.0 numpy==2.3.5 coverage==7.12.0
repository redis/redis-py v7.4.1
cat >"$WORK/skipped.py" <<'END'
NAMES = {
    # BITFIELD.
    "test_pipeline_with_bitfield",
    # MONITOR, CLIENT LIST and CLIENT KILL.
    "test_watch_exec_no_unwatch",
    "test_watch_reset_unwatch",
    "test_connection_error_raised_when_connection_dies",
    # It dials a fixed port instead of the server.
    "test_channel_subscribe",
}


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if item.name not in NAMES]
END
cd "$SOURCE"
url=redis://127.0.0.1:$PORT/0
PYTHONPATH=$WORK "$PYTHON" -m pytest --quiet -p skipped -p no:cacheprovider --redis-url="$url" --redis-mod-url="$url" \
    -m "not onlycluster and not redismod" tests/test_pipeline.py tests/test_pubsub.py \
    tests/test_scripting.py tests/test_lock.py "$@"
