/** Adds BullMQ's operations to the job mix, so that both APIs act on the same jobs while caches hold BullMQ's keys. */
import { expect } from 'chai';
import { encodeSweepEntry, encodeTickEntry } from '../../node/engine/log-entries.js';
import { RULES_V6, RULES_V7, RULES_V10, RULES_V11 } from '../../node/engine/rules.js';
import { CoherenceService } from '../../node/services/cache/coherence-service.js';
import { BullMQService } from '../../node/services/queues/bullmq/bullmq-service.js';
import { decode, encode } from '../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../protocol/schema/primitives/named-values.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../protocol/schema/services/cache.js';
import {
  BULLMQ_STATES,
  type BullMQJob,
  type BullMQJobFields,
  type BullMQJobState,
  type ChangeFields,
} from '../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import {
  CHILD_STANDINGS,
  DEAD_CHILD_POLICIES,
  OPEN_CHILD_POLICIES,
} from '../../protocol/schema/services/queues/flows.js';
import type { AddressedJob } from '../../protocol/schema/services/queues/jobs.js';
import { bullMQJob, STALLED_CHECK, settlement } from '../support/services/bullmq-jobs.js';
import { listIds } from '../support/services/queue-invariants.js';
import { declarationOf } from './clients.js';
import { WALL_CLOCK_START_MS } from './housekeeping.js';
import { JobMix, QUEUES, type SharedJobs } from './job-mix.js';
import type { RandomChoices } from './random-choices.js';
import { withFailureReport } from './run.js';

/** The ids of schedulers and for deduplication. The job mix uses them as unique keys too. */
const IDS = ['x', 'y'];
const LEVELS = [0, 0, 5, 9, 10, 2000];
const PAGES_MAX = 2000;
const JOB_TABLES =
  /^(bullmq|transactions|queues\.(closing_sessions|sessionless|positions(?!\.counter)|chunks(?!\.readers)|flows|successors|results|states|logs|windows|unique|identities|finished(?!\.sequences)|produced|retained|dead_errors|retry_errors))/;

/** Returns the operations and actions that have succeeded or waited. @throws DifferentialFailure */
export function runBullMQMix(
  seed: number,
  mode = 'bullmq',
  prepare?: (shared: SharedJobs) => void,
): ReadonlySet<string> {
  // These seeds of the job mix have a small work budget, and reach the current rules.
  const mix = new JobMix(12 * seed + ([0, 9, 6][seed % 3] ?? 0));
  prepare?.(mix.shared);
  const clients = new BullMQClients(mix.shared);
  return withFailureReport(`--seed ${seed} --mode ${mode}`, mix.shared.pair, () => {
    mix.run((queue) => clients.runRound(queue));
    clients.removeEverything();
    return clients.observed;
  });
}

export class BullMQClients {
  readonly observed = new Set<string>();
  readonly #shared: SharedJobs;
  readonly #random: RandomChoices;
  #flowCount = 0;

  constructor(shared: SharedJobs) {
    this.#shared = shared;
    this.#random = shared.random;
  }

  runRound(queue: string): void {
    const { random, pair, jobIds } = this.#shared;
    if (pair.rulesVersion < RULES_V6) return;
    pair.checkInvariants();
    if (random.chance(0.4)) this.#contendForKeys(queue);
    if (random.chance(0.7)) this.#add(queue);
    if (random.chance(0.25)) this.#addFlow(queue);
    if (random.chance(0.2)) this.#import(queue);
    if (random.chance(0.2)) this.#schedule(queue);
    for (let i = random.below(3); i > 0; i--) this.#work(queue);
    for (let i = random.below(3); i > 0; i--) this.#change(queue);
    if (pair.rulesVersion >= RULES_V11 && random.chance(0.1)) this.#endWorker(queue);
    if (random.chance(0.25)) this.#spawn();
    if (random.chance(0.15)) this.#manage(queue);
    if (random.chance(0.2)) this.#send('bullmq.manage', queue, STALLED_CHECK);
    if (pair.rulesVersion >= RULES_V11 && random.chance(0.1)) this.#actAsClient(queue);
    if (random.chance(0.3)) this.#inspect(queue);
    if (random.chance(0.01)) pair.restoreBackup();
    jobIds.get(queue)?.push(this.#pickJob(queue));
  }

  removeEverything(): void {
    const {
      pair,
      workload: { clients },
    } = this.#shared;
    for (const queue of QUEUES) for (const name of ['s', 't']) this.#send('queue.unschedule', queue, [name]);
    const sessions = clients.sessions.map(({ id }) => id);
    clients.propose(encodeSweepEntry(clients.sessionIdBound, sessions), () => 'sweep');
    clients.forgetSessions(sessions);
    this.#runDueWork(0);
    // A purge can fail a parent that has a successor.
    for (const queue of [...QUEUES, ...QUEUES]) {
      let next = 0;
      do next = this.#send('queue.empty', queue, [next])?.[1] ?? 0;
      while (next !== 0);
    }
    this.#runDueWork(100_000);
    expect(pair.tableNames.filter((name) => JOB_TABLES.test(name)).join(), 'tables with leaked rows').to.equal('');
    pair.restartRebuiltReplica(true);
    pair.compare();
  }

  get #jobs() {
    return (this.#shared.pair.machine.service(BullMQService) as BullMQService).jobs;
  }

  get #now(): number {
    return WALL_CLOCK_START_MS + this.#shared.pair.time;
  }

  #runDueWork(ms: number): void {
    const { pair, workload } = this.#shared;
    pair.time += ms;
    for (let entries = 0; pair.machine.deadline(pair.time) <= pair.time; entries++) {
      if (entries === PAGES_MAX) throw new Error('deferred work does not end');
      workload.clients.propose(encodeTickEntry(), () => 'tick');
    }
  }

  #send<N extends OperationName>(
    operation: N,
    name: string,
    argument: ArgumentOf<N>,
    session = this.#shared.workload.pickSession(),
  ) {
    const outcome = this.#shared.workload.clients.send({ declared: declarationOf(operation), session, name, argument });
    this.observed.add(`${operation} ${outcome?.form}`);
    return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
  }

  /** Returns each of the fields with the given probability. */
  #some<const T extends object>(probability: number, fields: T): Partial<T> {
    return Object.fromEntries(this.#random.subset(Object.entries(fields), probability)) as Partial<T>;
  }

  #pickJob(queue: string, state: BullMQJobState = this.#random.pick(BULLMQ_STATES)): number {
    const { lifecycle } = this.#jobs;
    const ids = listIds(lifecycle, queue, state);
    return ids.length === 0 ? lifecycle.ids.last(queue) : this.#random.pick(ids);
  }

  #pickJobId(queue: string, state?: BullMQJobState): string {
    return this.#jobs.jobIdOf(queue, this.#pickJob(queue, state));
  }

  #pickFields(dedupChance: number): BullMQJobFields {
    const random = this.#random;
    return {
      ...this.#some(0.25, {
        priority: random.pick(LEVELS),
        front: true,
        due: this.#now + random.pick([0, 400]),
        delay_ms: 300,
      }),
      ...this.#some(0.1, { drop_completed: true, drop_failed: true }),
      ...(random.chance(dedupChance) && {
        dedup: random.pick(IDS),
        ...this.#some(0.4, { ttl_ms: 500, extend: true, replace: true, reschedule: true, keep_last: true }),
      }),
    };
  }

  #add(queue: string): void {
    const random = this.#random;
    const jobs = Array.from({ length: 1 + random.below(3) }, () => {
      const parentQueue = random.pick([queue, ...QUEUES]);
      const parentId = this.#pickJobId(parentQueue, random.pick(['active', 'waiting-children', undefined] as const));
      const parent = [parentQueue, parentId, random.pick(OPEN_CHILD_POLICIES), '{}'] as const;
      return bullMQJob(random.pick(['', `k${random.below(20)}`]), {
        ...this.#pickFields(0.4),
        ...this.#some(0.4, { parent }),
      });
    });
    this.#send('bullmq.add', queue, [this.#now, jobs, []]);
  }

  #import(queue: string): void {
    const random = this.#random;
    const isCurrent = this.#shared.pair.rulesVersion >= RULES_V7;
    const last_id = this.#jobs.lifecycle.ids.last(queue) + random.pick([0, 3, 2 ** 33]);
    if (isCurrent && random.chance(0.5))
      this.#send('bullmq.reserve', queue, [
        ['last_id', last_id],
        ['window', [random.below(4), random.pick([0, 200])]],
      ]);
    const jobId = random.pick([`k${random.below(20)}`, String(last_id)]);
    const parentQueue = random.pick(QUEUES);
    const parentId = this.#pickJob(parentQueue);
    const finished = this.#now - random.pick([0, 5000]);
    const job = bullMQJob(jobId, {
      ...this.#pickFields(0.2),
      ...this.#some(0.4, { failure: 'failed on Redis' }),
      ...this.#some(isCurrent ? 0.4 : 0, { result: encode('r'.repeat(random.chance(0.1) ? 70_000 : 1)) }),
      history: [[['attemptsMade', encode(2)]], ['line'], random.pick([0, 1000]), random.pick([0, 2000]), finished],
    });
    const child = bullMQJob(random.pick([jobId, 'gone']), {
      parent: [parentQueue, this.#jobs.jobIdOf(parentQueue, parentId), random.pick(OPEN_CHILD_POLICIES), ''],
      record: [
        this.#jobs.queues.flows.childCountOf(parentQueue, parentId),
        random.pick(['unprocessed', 'processed', 'ignored', 'failed'] as const),
        random.chance(0.3),
      ],
    });
    this.#send('bullmq.add', queue, [this.#now, [job, child, child], []]);
  }

  /** Some flows are staged, and some of those are never committed. */
  #addFlow(queue: string): void {
    const random = this.#random;
    const flow = ++this.#flowCount;
    const nodes = Array.from({ length: 2 + random.below(4) }, (_, i) => ({
      queue: random.pick([queue, ...QUEUES]),
      jobId: random.chance(0.2) ? `k${random.below(20)}` : `f${flow}.${i}`,
      parentIndex: i === 0 ? -1 : random.below(i),
    }));
    const directCount = random.pick([1, nodes.length]);
    const jobs = nodes.map((node, i): BullMQJob => {
      const parent = nodes[node.parentIndex];
      return bullMQJob(node.jobId, {
        ...this.#pickFields(i < directCount ? 0.2 : 0),
        queue: node.queue,
        children: nodes.filter(({ parentIndex }) => parentIndex === i).length,
        ...(parent && { expected: true, parent: [parent.queue, parent.jobId, random.pick(OPEN_CHILD_POLICIES), '{}'] }),
      });
    });
    const session = this.#shared.workload.pickSession();
    const staged = jobs.splice(directCount);
    if (staged.length > 0) this.#send('bullmq.stage', queue, [flow, staged], session);
    if (random.chance(0.1)) this.#send('bullmq.stage', queue, [flow, null], session);
    if (random.chance(0.9))
      this.#send(
        'bullmq.add',
        queue,
        [this.#now, jobs, [staged.length > 0 ? ['staged', [flow, staged.length]] : ['atomic', true]]],
        session,
      );
  }

  #work(queue: string): void {
    const { random, workload, receipts } = this.#shared;
    const settlements = random
      .subset(listIds(this.#jobs.lifecycle, queue, 'active'), 0.5)
      .slice(0, 3)
      .map((id) => {
        const hasChildren = this.#jobs.queues.flows.open.countOf([queue, id], 'unprocessed') > 0;
        const action = random.pick([
          'complete',
          'complete',
          'complete',
          'fail',
          'fail',
          'delay',
          'retry',
          'release',
          'return',
        ] as const);
        return settlement(id, hasChildren && action === 'complete' ? 'await' : action, {
          result: encode('r'.repeat(random.chance(0.05) ? 70_000 : 1)),
          ...this.#some(0.25, {
            keep: random.below(3),
            keep_ms: 300,
            counted: true,
            front: true,
            due: this.#now + 200,
            error: ['failed', 'stack'],
          }),
        });
      });
    const fetch = {
      most: random.below(4),
      ...this.#some(0.2, { wait_ms: 300, lock_ms: 100, token: 't', worker: 'w', limiter: [3, 200] }),
      // Idle workers: several must wait together for the count of notified workers to matter.
      ...(random.chance(0.2) && { wait_ms: 300, token: '' }),
      ...(this.#shared.pair.rulesVersion >= RULES_V10 && this.#some(0.2, { notify: true })),
    };
    const session = workload.pickSession();
    const fetched = this.#send(
      'bullmq.work',
      queue,
      [this.#now, settlements, toPairs<ArgumentOf<'bullmq.work'>[2][number]>(fetch)],
      session,
    );
    if (fetched !== undefined) for (const [, action] of settlements) this.observed.add(`settle ${action}`);
    if (typeof fetched === 'object')
      for (const [id, , delivery] of random.subset(fetched, 0.5)) receipts.push({ queue, session, id, delivery });
  }

  /** Ends the session of an active job, by expiry or after its client has closed. */
  #endWorker(queue: string): void {
    const { clients } = this.#shared.workload;
    const id = this.#pickJob(queue, 'active');
    const session = fromPairs(this.#send('queue.why', queue, [['id', id]]) ?? []).session;
    if (session === undefined) return;
    if (this.#random.chance(0.3)) this.#send('bullmq.close', queue, [], session);
    clients.propose(encodeSweepEntry(clients.sessionIdBound, [session]), () => `sweep ${session}`);
    clients.forgetSessions([session]);
    clients.openSession();
    if (fromPairs(this.#send('queue.why', queue, [['id', id]]) ?? []).kept_lock_ms) this.observed.add('kept lock');
  }

  #spawn(): void {
    const { random, receipts } = this.#shared;
    const { queue, id, delivery } = receipts.at(-1) ?? { queue: QUEUES[0], id: 1, delivery: 1 };
    const jobs = Array.from(
      { length: 1 + random.below(2) },
      (_, i): AddressedJob => [
        random.pick(QUEUES),
        encode(i),
        [
          ['priority', 9],
          ['parent', [random.below(i + 1), random.pick(DEAD_CHILD_POLICIES)]],
        ],
      ],
    );
    this.#send('queue.spawn', queue, [id, delivery, [[`call ${delivery}`, 1]], jobs]);
  }

  #change(queue: string): void {
    const random = this.#random;
    const finished = random.pick(['completed', 'failed'] as const);
    const priority = random.pick(LEVELS);
    const [action, fields, state] = random.pick<
      readonly [ArgumentOf<'bullmq.change'>[1], ChangeFields, BullMQJobState?]
    >([
      [random.pick(['data', 'progress', 'log', 'trim_log'] as const), { text: '"text"', value: 2 }],
      ['delay', { value: 200 }, 'delayed'],
      ['promote', {}, 'delayed'],
      ['priority', { priority, value: priority, front: random.chance(0.5) }],
      ['retry', { state: finished, front: random.chance(0.5) }, finished],
      ['extend', { value: 200 }, 'active'],
      ['remove', { children: random.chance(0.7) }],
      ['remove_children', {}, 'waiting-children'],
      ['detach', { parent: [queue, this.#pickJobId(queue)] }],
      ['free_dedup', { text: random.pick(IDS) }],
    ]);
    const job = action === 'free_dedup' ? '' : this.#pickJobId(queue, state);
    if (this.#shared.pair.rulesVersion >= RULES_V11 && random.chance(0.1))
      this.#send('bullmq.change', queue, [job, 'progress', [['text', '1']], true]);
    this.#followCursor(
      `change ${action}`,
      (cursor) =>
        this.#send('bullmq.change', queue, [
          job,
          action,
          toPairs<ArgumentOf<'bullmq.change'>[2][number]>({ ...fields, cursor }),
        ])?.[1],
    );
  }

  #manage(queue: string): void {
    const random = this.#random;
    const action = random.pick(['clean', 'drain', 'retry', 'promote', 'obliterate', 'trim_events', 'limit'] as const);
    const state = action === 'promote' ? 'delayed' : random.pick(BULLMQ_STATES);
    const fields = {
      state,
      before: this.#now,
      ...this.#some(0.4, { value: 3, force: true, ids: Array.of(7, 1, 2, 3, 5, 8) }),
    };
    this.#followCursor(
      `manage ${action}`,
      (cursor) =>
        this.#send('bullmq.manage', queue, [
          action,
          toPairs<ArgumentOf<'bullmq.manage'>[1][number]>({ ...fields, cursor }),
        ])?.[1],
    );
  }

  #actAsClient(queue: string): void {
    const action = this.#random.pick(['open', 'record_events', 'throttle'] as const);
    const fields = toPairs<ArgumentOf<'bullmq.manage'>[1][number]>({ library: ['bullmq:6', '10'], value: 5 });
    if (this.#send('bullmq.manage', queue, [action, fields]) !== undefined) this.observed.add(`manage ${action}`);
  }

  /** Some clients stop after the first page. */
  #followCursor(call: string, sendPage: (cursor: number[]) => readonly number[] | undefined): void {
    let cursor = sendPage([]);
    if (cursor !== undefined) this.observed.add(call);
    if (this.#random.chance(0.3)) return;
    for (let pages = 0; cursor?.length; pages++) {
      if (pages === PAGES_MAX) throw new Error(`${call} does not end`);
      cursor = sendPage([...cursor]);
    }
  }

  #schedule(queue: string): void {
    const random = this.#random;
    const id = random.pick(IDS);
    const { value } = this.#directory.keys.stateOf(bullMQKeyOf(queue, 'scheduler', id));
    const fields = {
      ...{ now: this.#now, next: this.#now + 100, producer: `repeat:${id}:${Object(value && decode(value)).next}` },
      ...this.#some(0.5, { every: 200, pattern: '* * * * *', priority: random.pick(LEVELS) }),
    };
    const action = random.pick(['upsert', 'upsert', 'advance', 'advance', 'remove'] as const);
    if (this.#send('bullmq.schedule', queue, [id, action, toPairs<ArgumentOf<'bullmq.schedule'>[2][number]>(fields)]))
      this.observed.add(`schedule ${action}`);
  }

  get #directory() {
    return (this.#shared.pair.machine.service(CoherenceService) as CoherenceService).arbiter.directory;
  }

  /** Caches relinquish their keys, and then a client takes, watches or overwrites one. */
  #contendForKeys(queue: string): void {
    const random = this.#random;
    const keys = [
      bullMQKeyOf(queue, 'meta'),
      ...IDS.flatMap((id) => [bullMQKeyOf(queue, 'scheduler', id), bullMQKeyOf(queue, 'deduplication', id)]),
    ];
    for (const key of keys)
      for (const { session, grantIndex } of [...(this.#directory.lines.get(key)?.holds ?? [])])
        this.#send('line.give', '', [[key, grantIndex, HELD_LINE_STATE.I, 0, null]], session);
    const key = random.pick(keys);
    const value = encode(random.pick([this.#pickJobId(queue), { unique: 'x', worker: 1, next: [] }, null]));
    if (random.chance(0.5)) this.#send('line.take', key, [random.pick([TAKE_MODE.S, TAKE_MODE.X]), 0]);
    else if (random.chance(0.2)) this.#send('watch.open', key, [1, key, false]);
    else this.#send(random.pick(['line.write', 'line.bind'] as const), key, [value, random.pick([0, 1000]), null]);
  }

  #inspect(queue: string): void {
    const job = this.#pickJob(queue);
    this.#send('bullmq.job', queue, [job, ['body', 'result', 'saved', 'log']]);
    this.#send('bullmq.children', queue, [job, [...CHILD_STANDINGS], 0, 10]);
    this.#send('bullmq.status', queue, [
      ['priorities', LEVELS],
      ['dedup', 'x'],
    ]);
    this.#send('bullmq.list', queue, [this.#random.pick(BULLMQ_STATES), [['offset', 1]]]);
    this.#send('bullmq.schedulers', queue, [0, 10, false]);
    this.#send('bullmq.inventory', queue, [job, 'k1']);
    this.#send('bullmq.expiring', queue, [[queue, ''], this.#random.pick([0, 60_000])]);
    this.#send('bullmq.values', queue, ['scheduler', '']);
    this.#send('queue.children', queue, [job, 0, 10]);
    this.#send('queue.why', queue, [['id', job]]);
  }
}
