// Runs one library with 50 clients at the ports in PORTS, and prints what they saw as JSON.
const { setTimeout } = require("node:timers/promises");
const { pathToFileURL } = require("node:url");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { Semaphore } = require("redis-semaphore");

const PORTS = process.env.PORTS.split(",").map(Number);
const [CLIENTS, CALLS, LIMIT, HOLDERS] = [50, 10, 100, 5];

async function connect(number) {
  const port = PORTS[number % PORTS.length];
  const client = new Redis({ host: "127.0.0.1", port, maxRetriesPerRequest: null });
  await client.ping();
  return client;
}

// Give each client the function that `prepare(client)` returns, and sum up their results.
async function together(prepare) {
  const clients = await Promise.all(Array.from({ length: CLIENTS }, (_, number) => connect(number)));
  let sum = 0;
  await Promise.all(
    clients.map(prepare).map(async (call) => {
      for (let count = 0; count < CALLS; count++) {
        const result = await call();
        sum += Number(result);
      }
    }),
  );
  return sum;
}

// Its script names each request by the microsecond of TIME.
async function slidingWindow() {
  const path = `${process.env.NODE_PATH}/sliding-window-rate-limiter/lib/sliding-window-rate-limiter.js`;
  const { SlidingWindowRateLimiter } = await import(pathToFileURL(path));
  const allowed = await together((redis) => {
    const limiter = SlidingWindowRateLimiter.createLimiter({ redis, interval: 3_600_000 });
    return async () => Boolean((await limiter.reserve("ann", LIMIT)).token);
  });
  return { allowed };
}

async function flexible() {
  const allowed = await together((storeClient) => {
    const limiter = new RateLimiterRedis({ storeClient, points: LIMIT, duration: 3600 });
    const refused = (reason) => (reason instanceof Error ? Promise.reject(reason) : false);
    return () => limiter.consume("ann").then(() => true, refused);
  });
  return { allowed };
}

async function semaphore() {
  let [holders, most] = [0, 0];
  await together((client) => async () => {
    const options = { lockTimeout: 60_000, acquireTimeout: 120_000 };
    const place = new Semaphore(client, "places", HOLDERS, options);
    await place.acquire();
    most = Math.max(most, ++holders);
    await setTimeout(10); // the holder's work
    holders--;
    await place.release();
  });
  return { most_holders: most };
}

async function bullmq() {
  const runs = [];
  const queues = [];
  await together((connection) => {
    const queue = new Queue("jobs", { connection });
    queues.push(queue);
    new Worker("jobs", async (job) => void runs.push(job.id), { connection });
    return async () => Boolean(await queue.add("job", {}));
  });
  while ((await queues[0].getCompletedCount()) < CLIENTS * CALLS) await setTimeout(50);
  return { jobs: new Set(runs).size, runs: runs.length };
}

const LIBRARIES = {
  "sliding-window-rate-limiter": slidingWindow,
  "rate-limiter-flexible": flexible,
  "redis-semaphore": semaphore,
  bullmq,
};

LIBRARIES[process.argv[2]]().then((seen) => {
  console.log(JSON.stringify(seen));
  process.exit(0);
});
