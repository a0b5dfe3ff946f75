/** Workload of the operations that the BullMQ backend sends, while caches hold the keys that those operations write. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import {
  BULLMQ_STATES,
  type BullMQJobFields,
  type FetchFields,
} from '../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf, type JobBody } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob, childOf, STALLED_CHECK, settlement } from '../../../support/services/bullmq-jobs.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { BullMQChecker, QUEUES, SCHEDULER_ID } from '../../checkers/features/bullmq-check.js';
import { readMachine } from '../../checkers/features/command-replay.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SeedConfig } from '../../seeds/seed-config.js';
import type { ClientWorkload } from '../workload-runner.js';
import { BullMQBackendWorkload } from './bullmq-backend-workload.js';
import { type FeatureCallLimits, type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const LIMITER = [2, 1000] as const;
const EXPIRING_ID = { dedup: 'expiring', ttl_ms: 700 };
const KEYS = [
  bullMQKeyOf(QUEUES.scheduled, 'scheduler', SCHEDULER_ID),
  bullMQKeyOf(QUEUES.jobs, 'deduplication', EXPIRING_ID.dedup),
] as const;
const DRAINED_QUEUES = [QUEUES.jobs, QUEUES.limited];
const PROBE_QUEUE = '{bull}probes';
/** The longest lock outlasts the session of a killed client. */
const LOCKS_MS = [150, 3000, 15_000] as const;
const KILL_PROBABILITY = 0.04;
const BACKEND_ACTION_SHARE = 0.5;

export class BullMQWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly catchUpConcurrency_max = 64;
  killClient?: (client: Cluster) => void;
  readonly #context: FeatureContext;
  readonly #backend: BullMQBackendWorkload | undefined;
  #lastNumber = 0;

  constructor(context: FeatureContext, { usesBullMQBackend }: SeedConfig) {
    this.#backend = usesBullMQBackend ? new BullMQBackendWorkload(context) : undefined;
    this.#context = context;
    this.calls = context.calls;
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (this.#backend && dice.happens(BACKEND_ACTION_SHARE)) return this.#backend.runRandomAction(client);
    const roll = dice.fraction();
    if (roll < 0.04) return this.#addFlow(client);
    if (roll < 0.08)
      return this.#send(client, QUEUES.scheduled, 'bullmq.schedule', [
        SCHEDULER_ID,
        'upsert',
        [
          ['now', this.#now],
          ['every', 500],
        ],
      ]);
    if (roll < 0.2)
      return this.#context.call(client, 'read a key', (options) => client.cache().get(dice.pick(KEYS), options));
    return roll < 0.5
      ? this.#add(client)
      : this.#work(client, dice.pick([QUEUES.jobs, QUEUES.jobs, ...Object.values(QUEUES)]));
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  /** Uses a released operation, because a new leader rejects the BullMQ operations until it knows all members. */
  async probe(client: Cluster, timeout_ms: number): Promise<string> {
    return (
      await this.#context.call(client, 'probe', (options) => client.queue(PROBE_QUEUE).enqueue(1, options), {
        timeout_ms,
      })
    ).code;
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    await this.#backend?.drain(client, timeout_ms);
    const deadline = this.#now + timeout_ms;
    for (const queue of DRAINED_QUEUES)
      for (;;) {
        await this.#send(client, queue, 'bullmq.manage', STALLED_CHECK, { timeout_ms });
        const jobs = await this.#fetch(client, queue, { most: 250, wait_ms: 200, lock_ms: 5000 }, timeout_ms);
        const settlements = jobs.map(([id, , delivery]) => settlement(id, 'complete', { delivery }));
        await this.#send(client, queue, 'bullmq.work', [this.#now, settlements, []], {
          timeout_ms,
          allowed: ['WRONG_STATE'],
        });
        const { counts = [] } = fromPairs(
          (await client.read('bullmq.status', [], { queue })).value as ResultOf<'bullmq.status'>,
        );
        const left = BULLMQ_STATES.filter((state, i) => state !== 'completed' && counts[i] !== 0);
        if (left.length === 0) break;
        if (this.#now > deadline) throw new InvariantViolation(`${queue} is stuck: it has jobs that are ${left}`);
      }
    const options = { queue: QUEUES.scheduled, timeout_ms };
    const [, runs] = (await client.read('bullmq.schedulers', [0, 10, false], options))
      .value as ResultOf<'bullmq.schedulers'>;
    const [values] = (await client.read('bullmq.values', ['scheduler', ''], options))
      .value as ResultOf<'bullmq.values'>;
    const stored = values.map((value) => [SCHEDULER_ID, Object(decode(value)).next]);
    if (String(runs) !== String(stored)) throw new InvariantViolation(`the schedulers ${stored} are listed as ${runs}`);
  }

  check(): void {
    const context = this.#context;
    const checker = new BullMQChecker((description) => context.recordCoverage(description));
    let last: GroupMachine;
    context.completedCommands(context.groupOf(QUEUES.jobs), (at, completed, machine) => {
      checker.visit(
        at,
        completed.filter(
          ({ name, operation }) => operation === 'bullmq.close' || Object.values<string>(QUEUES).includes(name),
        ),
        machine,
      );
      last = machine;
    });
    const stateOf = (queue: string, jobId: string) =>
      fromPairs(readMachine(last, queue, 'bullmq.job', [jobId, []])).state;
    checker.finish((jobId) => DRAINED_QUEUES.some((queue) => (stateOf(queue, jobId) ?? 'completed') !== 'completed'));
  }

  get #now(): number {
    return Math.floor(this.#context.cluster.time.now());
  }

  /** Returns undefined if the command has failed. */
  async #send<N extends OperationName>(
    client: Cluster,
    queue: string,
    operation: N,
    argument: ArgumentOf<N>,
    limits: FeatureCallLimits = {},
  ) {
    const { value } = await this.#context.call(
      client,
      `${operation} on ${queue}`,
      (options) => client.command(operation, argument, { ...options, queue }),
      limits,
    );
    return value?.value as ResultOf<N> | undefined;
  }

  #add(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const queue = dice.happens(0.2) ? QUEUES.limited : QUEUES.jobs;
    const fields = dice.pick<BullMQJobFields>([
      { front: true },
      { priority: 100 },
      { due: this.#now + 300 },
      { dedup: 'unique' },
      EXPIRING_ID,
    ]);
    const job = bullMQJob(`job${++this.#lastNumber}`, queue === QUEUES.jobs ? fields : {});
    return this.#send(client, queue, 'bullmq.add', [this.#now, [job], []]);
  }

  /** Stages two parts, and commits whatever their outcome was. The client can die during any of these commands. */
  async #addFlow(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const [queue, upload] = [QUEUES.jobs, ++this.#lastNumber];
    const [root, middle] = [`root${upload}`, `middle${upload}`];
    const leafOf = (parent: string) => bullMQJob(`leaf of ${parent}`, childOf(queue, parent));
    const parts = [[leafOf(root), bullMQJob(middle, { ...childOf(queue, root), children: 1 })], [leafOf(middle)]];
    if (dice.happens(KILL_PROBABILITY))
      void this.#context.sleep(dice.between(0, 100)).then(() => this.killClient?.(client));
    for (const part of parts) await this.#send(client, queue, 'bullmq.stage', [upload, part]);
    if (dice.happens(0.9))
      await this.#send(
        client,
        queue,
        'bullmq.add',
        [this.#now, [bullMQJob(root, { children: 2 })], [['staged', [upload, 3]]]],
        { allowed: ['INVALID'] },
      );
  }

  async #fetch(client: Cluster, queue: string, fields: FetchFields, timeout_ms?: number) {
    const pairs = toPairs<ArgumentOf<'bullmq.work'>[2][number]>(fields);
    const jobs = await this.#send(client, queue, 'bullmq.work', [this.#now, [], pairs], {
      timeout_ms,
      wait_ms: fields.wait_ms ?? 0,
    });
    return typeof jobs === 'object' ? jobs : [];
  }

  /** A job can take longer than its lock lasts. */
  async #work(client: Cluster, queue: string): Promise<void> {
    const { dice } = this.#context;
    if (dice.happens(0.3)) await this.#send(client, queue, 'bullmq.manage', STALLED_CHECK);
    const fields = { most: dice.pick([1, 3]), wait_ms: dice.pick([0, 0, 250]), lock_ms: dice.pick(LOCKS_MS) };
    const jobs = await this.#fetch(client, queue, { ...fields, ...(queue === QUEUES.limited && { limiter: LIMITER }) });
    for (const [id, body, delivery] of jobs) {
      if (queue === QUEUES.scheduled) {
        const producer = JSON.parse((decode(body) as JobBody).opts).jobId;
        const next = await this.#send(client, queue, 'bullmq.schedule', [
          SCHEDULER_ID,
          'advance',
          [
            ['now', this.#now],
            ['producer', producer],
          ],
        ]);
        if (next === undefined) return;
      }
      await this.#context.sleep(dice.between(0, 250), client);
      const action = dice.happens(0.8)
        ? 'complete'
        : dice.pick(['retry', 'release', queue === QUEUES.limited ? 'release' : 'return', 'delay'] as const);
      const settled = settlement(id, action, { delivery, due: this.#now + 100, keep: 20 });
      await this.#send(client, queue, 'bullmq.work', [this.#now, [settled], []], { allowed: ['WRONG_STATE'] });
    }
  }
}
