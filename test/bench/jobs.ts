/**
 * Measures the CPU cost per job of event retention, rate limits and message groups, and shows that other queues do not
 * pay for these features. Runs only a shard's state machine: each job is produced, delivered to a worker and
 * acknowledged. The queue configurations are interleaved.
 */
import { encode } from '../../protocol/encoding/codec.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../support/services/queue-shard-fixture.js';

const JOB_COUNT = 20_000;
const ROUNDS = 7;
const BATCH_SIZE = 100;
const JOB_BODY = encode({ file: 'a.png' });
const JOB_RESULT = encode({ path: 'thumb/a.png' });
const NEW_MESSAGES = Array.from(
  { length: BATCH_SIZE },
  () => [JOB_BODY, 0, 4, '', 0] as [Buffer, number, number, string, number],
);

type TestShard = ReturnType<typeof createQueueShard>;

/** For each queue configuration, a function that applies its settings and then produces and acknowledges the jobs. */
const QUEUE_SCENARIOS: Record<string, (jobs: TestShard) => void> = {
  plain: (jobs) => runJobs(jobs),
  'plain, while another queue retains events': (jobs) => {
    jobs.ask(PRODUCER, 'queue.keep', [3_600_000], 'others');
    jobs.ask(PRODUCER, 'queue.rate', [100_000], 'others');
    runJobs(jobs);
  },
  'events retained': (jobs) => {
    jobs.ask(PRODUCER, 'queue.keep', [3_600_000]);
    runJobs(jobs);
  },
  'events and results retained': (jobs) => {
    jobs.ask(PRODUCER, 'queue.keep', [3_600_000]);
    runJobs(jobs, 'results');
  },
  'with limits that are never reached': (jobs) => {
    jobs.ask(PRODUCER, 'queue.rate', [100_000]);
    jobs.ask(PRODUCER, 'queue.set', [10_000, null, null, null, null]);
    runJobs(jobs);
  },
  'one message group per job': (jobs) => runJobs(jobs, 'groups'),
};

function runJobs(jobs: TestShard, mode: 'plain' | 'results' | 'groups' = 'plain'): void {
  for (let done = 0; done < JOB_COUNT; done += BATCH_SIZE) {
    if (mode === 'groups')
      for (const [i, message] of NEW_MESSAGES.entries()) jobs.ask(PRODUCER, 'queue.line', [`${i}`, [message]]);
    else jobs.ask(PRODUCER, 'queue.produce', [NEW_MESSAGES, 0]);
    const deliveries = jobs.consumeUnconfirmed(WORKER_A, BATCH_SIZE) as [id: number, body: unknown, delivery: number][];
    if (mode === 'results')
      for (const [id, , delivery] of deliveries) jobs.ask(WORKER_A, 'queue.finish', [id, delivery, JOB_RESULT]);
    else jobs.ask(WORKER_A, 'queue.ack', [deliveries.map(([id, , delivery]) => [id, delivery] as const), []]);
  }
}

const cpuTimesByScenario = new Map<string, number[]>(Object.keys(QUEUE_SCENARIOS).map((scenario) => [scenario, []]));
for (let round = 0; round < ROUNDS; round++)
  for (const [scenario, run] of Object.entries(QUEUE_SCENARIOS)) {
    const jobs = createQueueShard();
    // Measure CPU time, which excludes other load on the machine.
    const cpuBefore = process.cpuUsage();
    run(jobs);
    const { user, system } = process.cpuUsage(cpuBefore);
    cpuTimesByScenario.get(scenario)?.push(user + system);
  }
for (const [scenario, samples] of cpuTimesByScenario) {
  const median = samples.sort((a, b) => a - b)[Math.floor(ROUNDS / 2)] ?? 0;
  process.stdout.write(`${(median / JOB_COUNT).toFixed(2).padStart(6)} µs per job, ${scenario}\n`);
}
