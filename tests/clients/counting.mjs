// Adds up 1 to 12 over a connection that loses answers: node counting.mjs WAY PORT HTTP_PORT.

import Redis from "ioredis";
import { createClient } from "redis";

const [way, port, httpPort] = process.argv.slice(2);
const io = new Redis(Number(port), "127.0.0.1").on("error", () => {});
const node = await createClient({ url: `redis://127.0.0.1:${port}` }).on("error", () => {}).connect();

const script = `if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  redis.call('INCRBY', KEYS[2], ARGV[2])
  return redis.call('INCR', KEYS[1])`;

const ways = {
  ioredisScript: (offset, next) => io.eval(script, 2, "offset", "total", offset, next),
  nodeRedisScript: (offset, next) => node.eval(script, { keys: ["offset", "total"], arguments: [offset, String(next)] }),
  ioredisExpect: (offset, next) => io.multi().call("EXPECT", "offset", offset).incrby("total", next).set("offset", next).exec(),
  // This counts twice: the transaction is sent again, the WATCH is not.
  async ioredisWatch(offset, next) {
    await io.watch("offset");
    if ((await io.get("offset")) === offset) await io.multi().incrby("total", next).set("offset", next).exec();
  },
  nodeRedisExpect: (offset, next) => node.multi().addCommand(["EXPECT", "offset", offset]).incrBy("total", next).set("offset", next).exec(),
  overHttp(offset, next) {
    const batch = [
      { op: "expect", key: "offset", value: offset },
      { op: "incr", key: "total", by: next },
      { op: "put", key: "offset", value: String(next) },
    ];
    const post = () => fetch(`http://127.0.0.1:${httpPort}/v1/batch`, { method: "POST", body: batch.map((it) => JSON.stringify(it)).join("\n") });
    return post().catch(post);
  },
};

for (let offset, tries = 0; (offset = await io.get("offset")) < 12; tries++) {
  // Whatever has gone wrong, the offset says where to go on.
  await ways[way](offset, Number(offset) + 1).catch((error) => {
    if (tries > 50) throw error;
  });
}
process.exit(0);
