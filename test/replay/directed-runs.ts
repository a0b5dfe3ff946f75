/**
 * The inputs of the directed fixtures. Each run reaches an old side of a rules comparison that the fixtures of the
 * releases miss. The replay uses the recorded steps, so a change here has no effect on an existing fixture.
 */
import { encodeSweepEntry } from '../../node/engine/log-entries.js';
import { RULES_V3, RULES_V4, RULES_V5, RULES_V6, RULES_V8, RULES_V10 } from '../../node/engine/rules.js';
import { encode } from '../../protocol/encoding/codec.js';
import { encodeReference } from '../../protocol/schema/chunked-values.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { LOCK_MODES } from '../../protocol/schema/services/locks.js';
import type { BullMQJob } from '../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { VALUE_ID_LENGTH } from '../../protocol/schema/services/queues/job-chunks.js';
import type { JobOptionEntry } from '../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../protocol/schema/services/queues/jobs.js';
import { encodePlanEntry } from '../support/services/released-entries.js';
import type { LimitValuesByName } from './limits.js';
import { type RunScript, START_WALL_MS } from './run-script.js';

export interface DirectedRun {
  readonly name: string;
  /** The release whose state machines produce the expected responses and rows. */
  readonly release: string;
  readonly rulesVersion: number;
  /** Default: a shard. */
  readonly group?: string;
  readonly limits?: LimitValuesByName;
  write(script: RunScript): void;
}

const QUEUE = '{t}jobs';
const BODY = encode('job');
/** Close to the maximum of 1,000,000 bytes. */
const LARGE_BODY = encode('x'.repeat(999_000));

export const DIRECTED_RUNS: readonly DirectedRun[] = [
  {
    // One request closes 20 cycles. Later rules fail that request after 16 victims.
    name: 'deadlock-victims',
    release: '0.2.0',
    rulesVersion: RULES_V3,
    group: COORDINATION_GROUP,
    write(script) {
      const acquire = (owner: number, lock: string, mode: number) =>
        script.send('lock.acquire', '', [owner, [[lock, mode]], 10_000, 0, 0, 0, '']);
      acquire(1, 'a', LOCK_MODES.x);
      for (let owner = 2; owner <= 21; owner++) {
        acquire(owner, 'b', LOCK_MODES.s);
        acquire(owner, 'a', LOCK_MODES.s);
      }
      acquire(1, 'b', LOCK_MODES.x);
    },
  },
  {
    // Later rules apply a plan entry only up to 16 MiB of bodies.
    name: 'large-plans',
    release: '0.2.0',
    rulesVersion: RULES_V3,
    write(script) {
      const plans = Array.from({ length: 18 }, (_, i) => {
        script.send('queue.schedule', QUEUE, [`s${i}`, LARGE_BODY, 4, '0 * * * *', 'UTC', 0, false]);
        return [QUEUE, `s${i}`, script.index, START_WALL_MS + 3_600_000] as const;
      });
      script.propose(encodePlanEntry(START_WALL_MS, plans));
    },
  },
  {
    // Later rules run due schedules only up to 4 MiB of bodies per entry.
    name: 'large-schedule-runs',
    release: '0.2.0',
    rulesVersion: RULES_V3,
    write(script) {
      for (let i = 0; i < 6; i++) script.send('queue.schedule', QUEUE, [`s${i}`, LARGE_BODY, 4, '', '', 1000, false]);
      script.tickAfter(1000);
    },
  },
  {
    // At the limit, later rules reuse the retention row of a queue that no longer retains events.
    name: 'retention-rows',
    release: '0.3.0',
    rulesVersion: RULES_V4,
    limits: { 'queue.queues_max': 1 },
    write(script) {
      script.send('queue.configure', 'a', [[['keep_ms', 1000]]]);
      script.send('queue.configure', 'a', [[['keep_ms', 0]]]);
      script.send('queue.configure', 'b', [[['keep_ms', 1000]]]);
    },
  },
  {
    // The first page ends inside a flow. Later rules extend the page to the rest of the flow.
    name: 'purge-inside-flow',
    release: '0.3.0',
    rulesVersion: RULES_V4,
    write(script) {
      const child: [Buffer, JobOptionEntry[]] = [BODY, [['parent', [0, 'fail']]]];
      script.send('queue.add', QUEUE, [[[BODY, []], child, child, child]]);
      // A page has the 10,000 highest IDs, which leaves out the first child.
      for (let count = 9998; count > 0; count -= 1000)
        script.send('queue.add', QUEUE, [Array.from({ length: Math.min(count, 1000) }, () => [BODY, []] as const)]);
      script.send('queue.clear', QUEUE, ['ready', 0]);
    },
  },
  {
    // Later rules let a queue store twice its byte limit, whichever part of it is dead letters.
    name: 'dead-letter-growth',
    release: '0.4.0',
    rulesVersion: RULES_V5,
    limits: { 'queue.bytes_max': 100 },
    write(script) {
      script.send('queue.add', QUEUE, [[[BODY, []]]]);
      script.send('queue.consume', QUEUE, [1, 0, 0, false]);
      script.send('queue.reject', QUEUE, [1, 1, 'failed']);
      for (const length of [50, 150])
        script.send('queue.update', QUEUE, [
          ['id', 1],
          ['body', encode('x'.repeat(length))],
        ]);
    },
  },
  {
    // At the limit of job data, later rules drop old lines instead of rejecting a new one.
    name: 'log-at-limit',
    release: '0.4.0',
    rulesVersion: RULES_V5,
    limits: { 'queue.job_data_bytes_max': 2000 },
    write(script) {
      script.send('queue.add', QUEUE, [[[BODY, []]]]);
      for (let i = 0; i < 3; i++) appendLog(script, QUEUE, 800);
    },
  },
  {
    // At the limit of job data, later rules admit a scheduler's next job while the last one is in flight.
    name: 'scheduler-handover',
    release: '0.4.0',
    rulesVersion: RULES_V5,
    limits: { 'queue.job_data_bytes_max': 100 },
    write(script) {
      const key = bullMQKeyOf(QUEUE, 'scheduler', 'hourly');
      script.send('transaction.commit', QUEUE, [[], [[key, encode(1), 0]], [], [[QUEUE, BODY, []]]]);
      script.send('queue.consume', QUEUE, [1, 0, 0, false]);
      const next: AddressedJob = [QUEUE, BODY, [['headers', [['h', 'x'.repeat(200)]]]]];
      script.send('transaction.commit', QUEUE, [[[key, ['value', encode(1)]]], [[key, encode(2), 0]], [], [next]]);
    },
  },
  {
    // At the limit of job data, later rules let a log grow at the expense of a queue with larger logs.
    name: 'log-displacement',
    release: '0.5.0',
    rulesVersion: RULES_V6,
    limits: { 'queue.job_data_bytes_max': 10_000 },
    write(script) {
      for (const queue of ['large', 'small']) script.send('queue.add', queue, [[[BODY, []]]]);
      appendLog(script, 'large', 8000);
      for (let i = 0; i < 4; i++) appendLog(script, 'small', 600);
    },
  },
  {
    // Later rules import a job with a result as completed. Release 0.5.0 has no such field, but release 0.6.0 logs it
    // with the entry version of `bullmq.add`, which does not switch the rules.
    name: 'import-before-switch',
    release: '0.6.0',
    rulesVersion: RULES_V6,
    write(script) {
      const fields: BullMQJob[3] = [
        ['history', [[], [], START_WALL_MS - 3, START_WALL_MS - 2, START_WALL_MS - 1]],
        ['result', encode('done')],
      ];
      script.send('bullmq.add', QUEUE, [START_WALL_MS, [[BODY, 'import', 'job-1', fields]], []]);
    },
  },
  {
    // A lease keeps a chunked result for event listeners. Later rules keep it in a table of its own.
    name: 'chunked-event-result',
    release: '0.8.0',
    rulesVersion: RULES_V8,
    write(script) {
      const value = { id: '1'.padStart(VALUE_ID_LENGTH, '0'), size: 1000 };
      script.send('queue.configure', QUEUE, [[['keep_ms', 60_000]]]);
      script.send('queue.add', QUEUE, [[[BODY, []]]]);
      script.send('queue.consume', QUEUE, [1, 0, 0, false]);
      script.send('queue.upload', QUEUE, [value.id, value.size, 0, Buffer.alloc(value.size), 1]);
      script.send('queue.commit', QUEUE, [[[1, 1, encodeReference(value)]], []]);
    },
  },
  {
    // Later rules give a restored job a generation, make up an overdue single run, and end the mark with a purge.
    name: 'restored-queue',
    release: '0.10.0',
    rulesVersion: RULES_V10,
    write(script) {
      const schedule = ['once', BODY, 4, '2020-01-01T00:00:00', 'UTC', 0, false] as const;
      script.send('queue.restore_begin', QUEUE, ['x', [], 1]);
      script.send('queue.restore', QUEUE, [
        'x',
        0,
        [
          [1, ['job', [1, 'waiting', BODY, []]]],
          [2, ['schedule', [schedule, 0, 0, Date.UTC(2020, 0), null]]],
        ],
      ]);
      script.send('queue.restore_end', QUEUE, ['x', 2, false]);
      script.send('queue.consume', QUEUE, [1, 0, 0, false]);
      script.send('queue.clear', QUEUE, ['', 0]);
    },
  },
  {
    // Later rules keep a started BullMQ job beyond its session. They report the lock of a job that no session holds, and
    // accept a worker's token for it.
    name: 'expired-bullmq-session',
    release: '0.10.0',
    rulesVersion: RULES_V10,
    write(script) {
      script.send('bullmq.add', QUEUE, [START_WALL_MS, ['a', 'b'].map((id): BullMQJob => [BODY, 'job', id, []]), []]);
      script.send('bullmq.work', QUEUE, [START_WALL_MS, [], [['most', 1]]]);
      script.send('bullmq.change', QUEUE, [1, 'extend', [['value', 60_000]]]);
      script.send('queue.work', QUEUE, [[], 1, 0, 0, true, true]);
      script.send('queue.extend', QUEUE, [2, 1, 60_000, true]);
      script.send('queue.why', QUEUE, [['id', 2]]);
      script.send('bullmq.change', QUEUE, [2, 'extend', [['token', `${'a'.repeat(36)}:0`]]]);
      script.propose(encodeSweepEntry(2, [1]));
    },
  },
];

/** Appends one line to the log of the queue's first job. */
function appendLog(script: RunScript, queue: string, length: number): void {
  script.send('queue.update', queue, [
    ['id', 1],
    ['log', ['x'.repeat(length)]],
  ]);
}
