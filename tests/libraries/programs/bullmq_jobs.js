// Without arguments, a BullMQ worker. With NAME COUNT, adds jobs that write NAME to `done`.
const { appendFileSync } = require("node:fs");
const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const options = { connection: { host: "127.0.0.1", port: Number(process.env.PORT) } };
const [name, count] = process.argv.slice(2);

async function note(job) {
  await setTimeout(20); // the job's work
  appendFileSync("done", `${job.name}\n`);
}

if (name === undefined) {
  new Worker("jobs", note, options).on("error", (error) => console.log(error.message));
} else {
  const queue = new Queue("jobs", options);
  queue.addBulk(Array(Number(count)).fill({ name, data: {} })).then(() => queue.close());
}
