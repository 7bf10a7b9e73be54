#!/usr/bin/env bash
# node-redis, ioredis and redlock: get, set and lock, each through two nodes. Needs Node.js 26 or later.
#   cargo build --features lua && tests/redis/node.sh
. "$(dirname "$0")/swarm.sh"

mkdir -p "$CACHE/node"
cd "$CACHE/node"
npm install --prefix . --loglevel error --no-audit --no-fund --ignore-scripts --save-exact \
    redis@6.4.0 ioredis@6.2.0 redlock@5.0.0-beta.2
node --input-type=module - "$PORT" "$OTHER" <<'END'
import assert from "node:assert/strict";

import Redis from "ioredis";
import { createClient } from "redis";
import Redlock, { ExecutionError } from "redlock";

const urls = process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`);
const RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0";

async function nodeRedis(RESP) {
    const [one, two] = await Promise.all(urls.map((url) => createClient({ url, RESP }).connect()));
    const [key, lock] = [`node-redis-${RESP}`, `node-redis-lock-${RESP}`];
    assert.equal(await two.get(key), null);
    await one.set(key, "value");
    assert.equal(await two.get(key), "value");
    const options = { condition: "NX", expiration: { type: "PX", value: 10_000 } };
    assert.equal(await one.set(lock, "one", options), "OK");
    assert.equal(await two.set(lock, "two", options), null);
    assert.equal(await two.eval(RELEASE, { keys: [lock], arguments: ["two"] }), 0);
    assert.equal(await one.eval(RELEASE, { keys: [lock], arguments: ["one"] }), 1);
    assert.equal(await two.set(lock, "two", options), "OK");
    await Promise.all([one.close(), two.close()]);
}

async function ioredis(protocol) {
    const [one, two] = urls.map((url) => new Redis(url, { protocol }));
    const [key, lock] = [`ioredis-${protocol}`, `ioredis-lock-${protocol}`];
    assert.equal(await two.get(key), null);
    await one.set(key, "value");
    assert.equal(await two.get(key), "value");
    assert.equal(await one.set(lock, "one", "PX", 10_000, "NX"), "OK");
    assert.equal(await two.set(lock, "two", "PX", 10_000, "NX"), null);
    assert.equal(await two.eval(RELEASE, 1, lock, "two"), 0);
    assert.equal(await one.eval(RELEASE, 1, lock, "one"), 1);
    assert.equal(await two.set(lock, "two", "PX", 10_000, "NX"), "OK");
    await Promise.all([one.quit(), two.quit()]);
}

async function redlock(protocol) {
    const [one, two] = urls.map((url) => new Redis(url, { protocol }));
    const [here, there] = [one, two].map((client) => new Redlock([client], { retryCount: 0 }));
    // Several keys at once: all of them or none.
    let lock = await here.acquire(["a", "b", "c"], 10_000);
    await assert.rejects(there.acquire(["d", "c"], 10_000), ExecutionError);
    assert.equal(await one.get("d"), null);
    lock = await lock.extend(60_000);
    assert.ok((await two.pttl("b")) > 10_000);
    await lock.release();
    lock = await there.acquire(["d", "c"], 10_000);
    await lock.release();
    assert.equal(await one.exists("a", "b", "c", "d"), 0);
    await Promise.all([one.quit(), two.quit()]);
}

for (const library of [nodeRedis, ioredis, redlock]) {
    for (const protocol of [2, 3]) {
        await library(protocol);
        console.log(`${library.name}, RESP${protocol}: passed`);
    }
}
END
