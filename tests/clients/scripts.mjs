// Libraries that send Lua, through a crash: node scripts.mjs PORT. After the line "kill", a line comes in once the server is back.

import assert from "node:assert/strict";
import { once } from "node:events";
import express from "express";
import { rateLimit } from "express-rate-limit";
import Redis from "ioredis";
import { RedisStore } from "rate-limit-redis";
import { RateLimiterRedis, RateLimiterRes } from "rate-limiter-flexible";
import Redlock from "redlock";

const client = new Redis(Number(process.argv[2]), { maxRetriesPerRequest: null }).on("error", () => {});
const WORKERS = 4;
const together = (work) => Promise.all(Array.from({ length: WORKERS }, work));

async function crash() {
  console.log("kill");
  await once(process.stdin, "data");
}

// Tickets are sold under a lock. The server dies while one seller has it and the others ask for it.
async function redlock() {
  const locks = new Redlock([client], { retryCount: -1, retryDelay: 2, retryJitter: 2 });
  await together(async () => {
    for (let round = 0; round < 25; round++) {
      const held = await locks.lock("counter", 600_000);
      const sold = Number(await client.get("booked"));
      if (sold === 40) {
        await crash();
        await assert.rejects(new Redlock([client], { retryCount: 0 }).lock("counter", 1000), Redlock.LockError);
        await held.extend(1_200_000);
        assert.ok((await client.ttl("counter")) > 600);
      }
      await client.set("booked", sold + 1);
      await held.unlock();
    }
  });
  assert.deepEqual(await client.mget("booked", "counter"), ["100", null]);
}

// A crash gives nobody more than the limit of 100. A request whose answer was lost may count twice.
async function exhaust(isAllowed) {
  let allowed = 0;
  await together(async () => {
    while (await isAllowed()) if (++allowed === 40) await crash();
  });
  assert.ok(100 - WORKERS < allowed && allowed <= 100, `${allowed}`);
}

async function rateLimitRedis() {
  const store = new RedisStore({ sendCommand: (...words) => client.call(...words) });
  const app = express().use(rateLimit({ store, limit: 100, windowMs: 3_600_000, keyGenerator: () => "ada" }));
  const server = app.get("/", (_, response) => response.end()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const status = async () => (await fetch(`http://127.0.0.1:${server.address().port}/`)).status;
  await exhaust(async () => (await status()) === 200);
  assert.equal(await status(), 429);
  assert.ok((await store.get("ada")).totalHits > 100);
  await store.resetKey("ada");
  assert.equal(await status(), 200);
}

async function rateLimiterFlexible() {
  const limiter = new RateLimiterRedis({ storeClient: client, points: 100, duration: 3600 });
  const isAllowed = () => limiter.consume("ada").then(() => true, (why) => assert.ok(why instanceof RateLimiterRes, why));
  await exhaust(isAllowed);
  assert.ok((await limiter.get("ada")).msBeforeNext > 3_000_000);
  assert.ok((await limiter.delete("ada")) && (await isAllowed()));
}

for (const part of [redlock, rateLimitRedis, rateLimiterFlexible]) {
  await part();
  console.log("ok:", part.name);
}
process.exit(0);
