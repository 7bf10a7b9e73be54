#!/usr/bin/env bash
# Redis 7.2's own tests of strings, numbers, collections, expiry, scans, transactions, channels and scripts. Needs `tclsh`.
# `skipped.txt` has the tests that cannot pass, by reason.
#   cargo build --features lua && tests/redis/units.sh
. "$(dirname "$0")/swarm.sh"

SKIPPED=$PWD/tests/redis/skipped.txt
repository redis/redis 7.2.6
cp -r "$SOURCE/runtest" "$SOURCE/tests" "$WORK"
cd "$WORK"
# There are no functions to remove before each file, nor to run what scripts run.
sed -i '/r function flush/d' tests/support/server.tcl
sed -i 's/^foreach is_eval {0 1}/foreach is_eval 1/' tests/unit/scripting.tcl
# Collections have no settings for their encodings.
sed -i -E '/memory_usage/d' tests/unit/type/hash.tcl
# shellcheck disable=SC2016 # The variable is Tcl's.
sed -i '/^proc r {args} {/a if {[regexp {^config [gs]et ((hash|list|z?set|stream)-|sanitize|save)} $args]} {return {0 0}}' \
    tests/test_helper.tcl
./runtest --host 127.0.0.1 --port "$PORT" --clients 1 --singledb --ignore-encoding --ignore-digest --durable \
    --tags "-slow -needs:debug -needs:repl -needs:config-maxmemory" --skipfile "$SKIPPED" \
    --single unit/type/string --single unit/type/incr --single unit/type/hash --single unit/expire --single unit/scan \
    --single unit/type/list --single unit/type/list-2 --single unit/type/list-3 --single unit/type/set \
    --single unit/type/zset --single unit/type/stream --single unit/multi --single unit/pubsub --single unit/scripting "$@"
