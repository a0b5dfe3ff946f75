/**
 * An application that adds and runs jobs until it gets SIGTERM, and prints each as a line of JSON. It knows only Redis,
 * so the preload decides where it runs. Arguments: Redis's port, a name for its jobs, and the ms that a job takes.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Job, Queue, Worker } from 'bullmq';

const [port, name, duration] = process.argv.slice(2);
const options = { connection: { host: '127.0.0.1', port: Number(port) } };
const print = (event: string, { queueName, id, data, opts }: Job) =>
  console.log(
    JSON.stringify({ event, queue: queueName, id, label: data.label, run: Reflect.get(opts, 'repeat')?.count }),
  );

async function run(job: Job): Promise<string> {
  print('ran', job);
  if (job.name === 'parent' && Object.values(await job.getChildrenValues()).join() !== `child of ${job.data.label}`)
    throw new Error('the result of the child is missing');
  await sleep(Number(duration));
  return job.data.label;
}

const stopping = new AbortController();
process.once('SIGTERM', () => stopping.abort());
const [mail, ticks] = [new Queue('mail', options), new Queue('ticks', options)];
await ticks.upsertJobScheduler('often', { every: 200 });
await ticks.upsertJobScheduler('hourly', { every: 3_600_000 });
const concurrency = duration === '0' ? 100 : 2;
const workers = ['mail', 'reports', 'ticks', 'held'].map(
  (queue) => new Worker(queue, run, { ...options, concurrency }),
);
for (let n = 0; !stopping.signal.aborted && (n === 0 || duration !== '0'); n++) {
  print('added', await mail.add('live', { label: `${name} ${n}` }));
  await sleep(50);
}
if (!stopping.signal.aborted) await once(stopping.signal, 'abort');
await Promise.all([...workers, mail, ticks].map((object) => object.close()));
