/**
 * What becomes dearer for a job whose queue keeps events, has a rate or has groups, and that it costs other queues nothing. Only the state machine of a shard,
 * in processor time: each job is produced, given to a worker and acknowledged, all queues by turns.
 */
import { encode } from '../../protocol/codec.js';
import { ANN, P, shard } from '../unit/work-shard.js';

const JOBS = 20_000;
const ROUNDS = 7;
const TOGETHER = 100;
const BODY = encode({ file: 'a.png' });
const RESULT = encode({ path: 'thumb/a.png' });
const PRODUCTS = Array.from(
  { length: TOGETHER },
  () => [BODY, 0, 4, '', 0] as [Buffer, number, number, string, number],
);

type Jobs = ReturnType<typeof shard>;

/** Of each kind of queue: what is set for it, and how its jobs are produced and acknowledged. */
const KINDS: Record<string, (jobs: Jobs) => void> = {
  plain: (jobs) => work(jobs),
  'plain, while another queue retains events': (jobs) => {
    jobs.ask(P, 'queue.keep', [3_600_000], 'others');
    jobs.ask(P, 'queue.rate', [100_000], 'others');
    work(jobs);
  },
  'events retained': (jobs) => {
    jobs.ask(P, 'queue.keep', [3_600_000]);
    work(jobs);
  },
  'events and results retained': (jobs) => {
    jobs.ask(P, 'queue.keep', [3_600_000]);
    work(jobs, 'results');
  },
  'with limits that are never reached': (jobs) => {
    jobs.ask(P, 'queue.rate', [100_000]);
    jobs.ask(P, 'queue.set', [10_000, null, null, null, null]);
    work(jobs);
  },
  'one message group per job': (jobs) => work(jobs, 'groups'),
};

function work(jobs: Jobs, how: 'plain' | 'results' | 'groups' = 'plain'): void {
  for (let done = 0; done < JOBS; done += TOGETHER) {
    if (how === 'groups') for (const [i, product] of PRODUCTS.entries()) jobs.ask(P, 'queue.line', [`${i}`, [product]]);
    else jobs.ask(P, 'queue.produce', [PRODUCTS, 0]);
    const given = jobs.given(ANN, TOGETHER) as [id: number, body: unknown, delivery: number][];
    if (how === 'results') for (const [id, , delivery] of given) jobs.ask(ANN, 'queue.finish', [id, delivery, RESULT]);
    else jobs.ask(ANN, 'queue.ack', [given.map(([id, , delivery]) => [id, delivery] as const), []]);
  }
}

const times = new Map<string, number[]>(Object.keys(KINDS).map((kind) => [kind, []]));
for (let round = 0; round < ROUNDS; round++)
  for (const [kind, run] of Object.entries(KINDS)) {
    const jobs = shard();
    // Whatever else the machine does: that is not in it.
    const began = process.cpuUsage();
    run(jobs);
    const { user, system } = process.cpuUsage(began);
    times.get(kind)?.push(user + system);
  }
for (const [kind, all] of times) {
  const median = all.sort((a, b) => a - b)[Math.floor(ROUNDS / 2)] ?? 0;
  process.stdout.write(`${(median / JOBS).toFixed(2).padStart(6)} µs per job, ${kind}\n`);
}
