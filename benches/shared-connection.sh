#!/usr/bin/env bash
# Requests of ioredis over one connection and over many, to one of three nodes whose syncs take 5 ms longer than the disk's.
# In the first table, each request is a MULTI with an INCR and an EXPIRE of one of 10,000 keys. In the second, each also uses
# one hot key. Needs a C compiler, jq, and Node.js 26 or later.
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

const anyKey = () => `visits/${Math.floor(Math.random() * 10_000)}`;
const LIMITER = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n";

// Each load gives the commands of one request.
const plain = (connection, key) => connection.multi().incr(key).expire(key, 600);
const HOT = {
    "script, then `INCR`": (connection, key) => connection.pipeline().eval(LIMITER, 1, key).incr("hot"),
    "`INCR`, then script": (connection, key) => connection.pipeline().incr("hot").eval(LIMITER, 1, key),
    "`MULTI` with `INCR`": (connection, key) => plain(connection, key).incr("hot"),
    "script, then `GET`, or one time in ten `INCR`": (connection, key) =>
        connection.pipeline().eval(LIMITER, 1, key)[Math.random() < 0.1 ? "incr" : "get"]("hot"),
};

// Returns how long one request took.
async function visit(connection, load = plain) {
    const began = now();
    for (const [error] of await load(connection, anyKey()).exec()) {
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

// Returns the rate of so many callers that never pause, with the number of failed requests if there are any.
async function saturate(connections, callers, load) {
    const began = now();
    let done = 0;
    let failed = 0;
    const call = async (_, caller) => {
        while (now() - began < DURATION_MS) {
            await visit(connections[caller % connections.length], load).then(() => done++, () => failed++);
        }
    };
    await Promise.all(Array.from({ length: callers }, call));
    return Math.round((done * 1000) / (now() - began)) + (failed > 0 ? ` (${failed} failed)` : "");
}

const all = Array.from({ length: 20 }, () => new Redis(`redis://${process.argv[2]}`));
await saturate(all, 20); // warms up
console.log("| connections | of 300/s offered | their median, ms | 20 callers, per s | 200 callers, per s |");
console.log("|---|---|---|---|---|");
for (const count of [1, 20, 1, 20, 1, 20]) {
    const used = all.slice(0, count);
    const offered = (await offer(used, 300)).map(Math.round);
    console.log(`| ${[count, ...offered, await saturate(used, 20), await saturate(used, 200)].join(" | ")} |`);
}
console.log("\n| load with a hot key | connections | 20 callers, per s | 200 callers, per s |");
console.log("|---|---|---|---|");
for (const [name, load] of Object.entries(HOT)) {
    for (const count of [1, 4, 20]) {
        const used = all.slice(0, count);
        console.log(`| ${[name, count, await saturate(used, 20, load), await saturate(used, 200, load)].join(" | ")} |`);
    }
}
all.forEach((connection) => connection.disconnect());
END
