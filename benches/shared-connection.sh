#!/usr/bin/env bash
# MULTIs of ioredis over one connection and over twenty, to one of three nodes whose syncs take 5 ms longer than the disk's.
# Each MULTI has an INCR and an EXPIRE of one of 10,000 keys. Needs a C compiler, jq, and Node.js 20 or later.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=/dev/null
. benches/nodes.bash
: "${work:?}"

npm install --prefix "$work" --silent --ignore-scripts ioredis@6.2.0
cc -shared -fPIC -o "$work/faults.so" tests/it/storage/lab/disk_faults.c
echo 'sync-slow 5' >"$work/fault"
ON_DISK=1 LD_PRELOAD=$work/faults.so ROUNDTABLE_FAULT=$work/fault ROUNDTABLE_FAULT_DIR=$work/node \
    start_nodes 3 --format json --port 0 --redis 0
deadline=$((SECONDS + 60))
until rt ring --format json 2>/dev/null | jq '[.members[].holds] | min > 0 and min == max' | grep -q true; do
    [ $SECONDS -lt $deadline ] || { echo "the nodes have not copied all partitions within a minute:" && cat "$work"/*.log && exit 1; } >&2
    sleep 0.2
done

cd "$work"
node --input-type=module - "$(jq -rR 'fromjson? | select(.event == "redis").address' node0.log)" <<'END'
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";

const DURATION_MS = 3000;
const now = () => performance.now();

// Returns how long one MULTI took.
async function visit(connection) {
    const [began, key] = [now(), `visits/${Math.floor(Math.random() * 10_000)}`];
    for (const [error] of await connection.multi().incr(key).expire(key, 600).exec()) {
        if (error) throw error;
    }
    return now() - began;
}

// Begins so many a second, whether or not the earlier ones have ended.
async function offer(connections, rate) {
    const [began, visits] = [now(), []];
    for (let due = 0; due < DURATION_MS; due += 1000 / rate) {
        if (began + due > now()) await sleep(began + due - now());
        visits.push(visit(connections[visits.length % connections.length]));
    }
    const times = (await Promise.all(visits)).sort((one, other) => one - other);
    return [(times.length * 1000) / (now() - began), times[times.length >> 1]];
}

// Returns the rate of so many callers that never pause.
async function saturate(connections, callers) {
    const began = now();
    let count = 0;
    const call = async (_, caller) => {
        for (; now() - began < DURATION_MS; count++) await visit(connections[caller % connections.length]);
    };
    await Promise.all(Array.from({ length: callers }, call));
    return (count * 1000) / (now() - began);
}

const all = Array.from({ length: 20 }, () => new Redis(`redis://${process.argv[2]}`));
await saturate(all, 20); // warms up
console.log("| connections | of 300/s offered | their median, ms | 20 callers, per s | 200 callers, per s |");
console.log("|---|---|---|---|---|");
for (const count of [1, 20, 1, 20, 1, 20]) {
    const used = all.slice(0, count);
    const row = [count, ...(await offer(used, 300)), await saturate(used, 20), await saturate(used, 200)];
    console.log(`| ${row.map(Math.round).join(" | ")} |`);
}
all.forEach((connection) => connection.disconnect());
END
