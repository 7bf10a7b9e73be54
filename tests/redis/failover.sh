#!/usr/bin/env bash
# 10,000 jobs of BullMQ through Sentinel, while the node that its clients use is killed again and again. Every job that was
# acknowledged must run. With REAL=1 it counts what a Redis with two replicas and three Sentinels loses.
#   cargo build --release --features lua && BIN=target/release/roundtable tests/redis/failover.sh
set -euo pipefail
cd "$(dirname "$0")/../.."

BIN=$(realpath -m "${BIN:-${CARGO_TARGET_DIR:-target}/debug/roundtable}")
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/roundtable-redis/bullmq
WORK=$(mktemp -d /var/tmp/roundtable-failover.XXXXXX)
trap 'rm -rf "$WORK"' EXIT
mkdir -p "$CACHE"
cd "$CACHE"
npm install --prefix . --loglevel error --no-audit --no-fund --ignore-scripts --save-exact bullmq@5.61.0 >/dev/null

node --input-type=module - "$BIN" "$WORK" "${REAL:-}" <<'END'
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { Queue, Worker } from "bullmq";

const [program, work, real] = process.argv.slice(2);
const JOBS = 10_000;

async function freePorts(count) {
    const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
    await Promise.all(servers.map((server) => once(server, "listening")));
    const ports = servers.map((server) => server.address().port);
    await Promise.all(servers.map((server) => once(server.close(), "close")));
    return ports;
}

const all = await freePorts(6);
const ports = all.slice(0, 3);
const sentinels = real ? all.slice(3) : ports;
const running = new Map();
process.on("exit", () => running.forEach((child) => child.kill("SIGKILL")));
const run = (port, command, ...words) => running.set(port, spawn(command, words, { stdio: "ignore", env: { PATH: process.env.PATH } }));

function start(port, master) {
    const data = `${work}/${port}`;
    if (!real) {
        return run(port, program, "--runtime-dir", `${work}/run`, "up", "--data-dir", data, "--port", "0", "--redis", `${port}`);
    }
    mkdirSync(data, { recursive: true });
    const follows = master === port ? [] : ["--replicaof", "127.0.0.1", `${master}`];
    run(port, "redis-server", "--bind", "127.0.0.1", "--port", `${port}`, "--dir", data, "--appendonly", "yes", ...follows);
}

for (const port of ports) {
    start(port, ports[0]);
    await sleep(1000);
}
for (const port of real ? sentinels : []) {
    const settings = [`monitor default 127.0.0.1 ${ports[0]} 2`, "down-after-milliseconds default 1000", "failover-timeout default 3000"];
    writeFileSync(`${work}/${port}.conf`, settings.map((line) => `sentinel ${line}\n`).join(""));
    run(port, "redis-server", `${work}/${port}.conf`, "--sentinel", "--bind", "127.0.0.1", "--port", `${port}`);
}
await sleep(real ? 12_000 : 5000);

const options = {
    prefix: "{bull}",
    connection: { name: "default", sentinels: sentinels.map((port) => ({ host: "127.0.0.1", port })), maxRetriesPerRequest: null },
};
const [acknowledged, ran] = [new Set(), new Set()];
const queue = new Queue("jobs", options).on("error", () => {});
// A job whose answer was lost runs again when its lock has expired.
const patience = { concurrency: 20, lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 100 };
new Worker("jobs", async (job) => void ran.add(job.data), { ...options, ...patience }).on("error", () => {});

let [next, kills, refused] = [0, 0, 0];
const master = async () => (await queue.client).stream.remotePort;
async function produce() {
    while (next < JOBS) {
        // A fast server doesn't run away from the next kill.
        if (next > (kills + 1) * 1500 + 200) {
            await sleep(20);
            continue;
        }
        const number = next++;
        await queue.add("job", number, { jobId: `job${number}`, removeOnComplete: true }).then(() => acknowledged.add(number), () => refused++);
    }
}
async function kill() {
    while (next < JOBS) {
        const port = next >= (kills + 1) * 1500 && (await master());
        if (port) {
            running.get(port).kill("SIGKILL");
            kills++;
            const before = acknowledged.size;
            while (next < JOBS && acknowledged.size < before + 100) await sleep(50);
            start(port, await master());
            // Its replicas catch up before the next one dies.
            await sleep(3000);
        }
        await sleep(20);
    }
}
const began = Date.now();
await Promise.all([kill(), ...Array.from({ length: 10 }, () => produce())]);
const lost = () => [...acknowledged].filter((number) => !ran.has(number)).length;
for (let quiet = 0, before = -1; lost() > 0 && quiet < 20; await sleep(1000)) {
    [quiet, before] = [ran.size === before ? quiet + 1 : 0, ran.size];
}
console.log(`${kills} kills in ${Math.round((Date.now() - began) / 1000)} s: ${acknowledged.size} acknowledged, ${refused} refused, ${lost()} lost`);
process.exit(real || (lost() === 0 && kills > 0 && acknowledged.size > refused) ? 0 : 1);
END
