/**
 * A BullMQ application on Concord. It adds three jobs, one of which needs a retry, prints their results and exits.
 * Run it with `node configs/bullmq/app.mjs [NODES]`. NODES is a comma-separated list (default: 127.0.0.1:7101).
 */
import { Queue, QueueEvents, setDefaultBackendFactory, Worker } from 'bullmq';
import { createBullMQBackend } from 'concord/bullmq';

// The only change: set the backend before the application creates a queue or a worker.
const [nodes = '127.0.0.1:7101'] = process.argv.slice(2);
setDefaultBackendFactory(createBullMQBackend({ nodes: nodes.split(',') }));

// BullMQ requires the Redis options, and the backend ignores them.
const connection = {};
const queue = new Queue('greetings', { connection, defaultJobOptions: { attempts: 2, backoff: 100 } });
const events = new QueueEvents('greetings', { connection });
await events.waitUntilReady();

async function greet(job) {
  if (job.data.name === 'Grace' && job.attemptsMade === 0) throw new Error('the first attempt fails');
  return `Hello, ${job.data.name} (attempt ${job.attemptsMade + 1})`;
}
const worker = new Worker('greetings', greet, { connection });

for (const name of ['Ada', 'Grace', 'Linus']) {
  const job = await queue.add('greet', { name });
  console.log(await job.waitUntilFinished(events));
}

await Promise.all([worker.close(), events.close(), queue.close()]);
