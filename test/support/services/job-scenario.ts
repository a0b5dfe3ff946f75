/** Gives each job of one shard a random combination of all options, applies random operations, and drains the shard. */
import { RULES_V5 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { findForbiddenOption } from '../../../protocol/schema/flow-rules.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { DEAD_CHILD_POLICIES } from '../../../protocol/schema/services/queues/flows.js';
import { JOB_STATES } from '../../../protocol/schema/services/queues/job-admin.js';
import {
  DUPLICATE_POLICIES,
  type JobOptionEntry,
  type JobOptionValues,
} from '../../../protocol/schema/services/queues/job-options.js';
import type { JobUpdateField } from '../../../protocol/schema/services/queues/job-updates.js';
import type { AddResult, AddressedJob } from '../../../protocol/schema/services/queues/jobs.js';
import { MESSAGE_STATES } from '../../../protocol/schema/services/queues/queue-model.js';
import { RandomChoices } from '../../differential/random-choices.js';
import { JobLedger, type TrackedJob } from './job-ledger.js';
import { QueueInvariantChecker } from './queue-invariants.js';
import { createQueueShard, PRODUCER } from './queue-shard-fixture.js';
import { responseOf } from './test-replica.js';

const QUEUES = ['a{t}', 'b{t}'] as const;
const STEPS = 150;
const PARTITION_CONCURRENCY = 2;
const HOUR_MS = 3_600_000;
/** Small enough that most purges and redrives take several commands. */
const PAGE_JOBS = 3;
/** Counters and clocks, which outlive all jobs. A retention row or counter keeps the last event number. */
const PERMANENT_TABLES = /^(queues\.(ids|kept(\.numbers)?|removals|finished\.sequences)|rules|dates|marks)$/;

/** The values from which a job's options are picked. `parent` is not listed, because only flows have it. */
const OPTION_VALUES: { readonly [N in keyof JobOptionValues]: readonly JobOptionValues[N][] } = {
  delay_ms: [50, 400],
  priority: [0, 9],
  expire_ms: [30, 300, 2000],
  dedup: ['d', 'e'],
  unique: ['x', 'y'],
  on_duplicate: DUPLICATE_POLICIES,
  max_wait_ms: [400, 600],
  group: ['g', 'h'],
  partition: ['p', 'p', 'q'],
  max_deliver: [1, 2],
  backoff: ['fixed', 'exponential'],
  backoff_ms: [0, 500],
  backoff_max_ms: [700],
  jitter_percent: [0, 50],
  headers: [[['tenant', 'acme']]],
  name: ['n'],
  key: ['k', 'l', 'm', 'n', 'o', 'p'],
  keep_completed: [0, 2],
  keep_completed_ms: [300],
  keep_dead: [0, 1],
  keep_dead_ms: [900],
};

interface Receipt {
  readonly job: TrackedJob;
  readonly session: number;
  readonly delivery: number;
  readonly isPrefetched: boolean;
  isStarted: boolean;
}

export interface ScenarioReport {
  readonly violations: readonly string[];
  /** The options that accepted jobs had, the operations that succeeded, and the ways in which jobs ended. */
  readonly coverage: ReadonlySet<string>;
}

export function runJobScenario(seed: number, rulesVersion = NEWEST_ENTRY_VERSION): ScenarioReport {
  return new JobScenario(seed, rulesVersion).run();
}

class JobScenario {
  readonly #shard: ReturnType<typeof createQueueShard>;
  readonly #queueChecker = new QueueInvariantChecker();
  readonly #ledger: JobLedger;
  readonly #random: RandomChoices;
  readonly #isCurrent: boolean;
  readonly #coverage = new Set<string>();
  readonly #workers = [101, 102, 103];
  #receipts: Receipt[] = [];
  /** The request of each worker that waits for jobs. */
  readonly #waits = new Map<number, { readonly queue: string; readonly isPrefetched: boolean }>();
  /** A purge or redrive in progress. Each step sends one command, and other operations run in between. */
  #bulkOperation: Iterator<void> | undefined;
  /** The jobs whose priority has changed during a redrive, which can move them ahead of its cursor again. */
  readonly #reprioritized = new Set<TrackedJob>();

  constructor(seed: number, rulesVersion: number) {
    this.#random = new RandomChoices(seed);
    this.#isCurrent = rulesVersion >= RULES_V5;
    this.#shard = createQueueShard({ moves_per_command_max: PAGE_JOBS }, rulesVersion);
    this.#ledger = new JobLedger(this.#shard.replica, QUEUES);
    this.#limitPartitions(PARTITION_CONCURRENCY, 4);
    for (const queue of QUEUES)
      this.#shard.ask(
        PRODUCER,
        'queue.configure',
        [
          [
            ['keep_ms', 1000 * HOUR_MS],
            ['visibility_ms', 1500],
            ...(this.#isCurrent ? [['lifecycle_events', true] as const] : []),
          ],
        ],
        queue,
      );
  }

  run(): ScenarioReport {
    const random = this.#random;
    for (let step = 0; step < STEPS; step++) {
      const queue = random.pick([QUEUES[0], ...QUEUES]);
      if (random.chance(0.4)) this.#add(queue, [], random.chance(0.3) ? this.#pickFlow(queue) : this.#pickJobs(queue));
      if (random.chance(0.6)) this.#fetch(queue, random.pick(this.#workers), random.pick([0, 2000]));
      if (random.chance(0.8)) this.#settle();
      if (random.chance(0.3)) this.#administer(queue);
      if (random.chance(0.5) && this.#bulkOperation?.next().done) this.#bulkOperation = undefined;
      if (random.chance(0.02)) this.#crash(random.pick(this.#workers));
      this.#advance(random.pick([0, 0, 20, 100, 400]));
      this.#ledger.checkWaits();
      if (this.#isCurrent) this.#ledger.checkRetention();
      if (this.#isCurrent) this.#ledger.checkPartitions(PARTITION_CONCURRENCY);
      this.#queueChecker.check(this.#shard.replica.machine);
    }
    this.#drain();
    for (const { endings } of this.#ledger.jobs) this.#coverage.add(String(endings));
    return { violations: this.#ledger.violations, coverage: this.#coverage };
  }

  #limitPartitions(partition_concurrency: number, partition_rate: number): void {
    const argument = [Object.entries({ partition_concurrency, partition_rate })] as ArgumentOf<'queue.configure'>;
    if (this.#isCurrent) for (const queue of QUEUES) this.#shard.ask(PRODUCER, 'queue.configure', argument, queue);
  }

  /** Runs a command. `onResult` learns of new jobs before their events and deliveries are recorded. */
  #send<N extends OperationName>(
    operation: N,
    queue: string,
    argument: ArgumentOf<N>,
    session = PRODUCER,
    onResult?: (value: ResultOf<N>) => void,
  ) {
    const applied = this.#shard.run(session, operation, argument, queue);
    const value = applied.outcome?.form === 'result' ? (responseOf(applied.outcome) as ResultOf<N>) : undefined;
    if (value !== undefined) {
      this.#coverage.add(operation);
      onResult?.(value);
    }
    return { value, isWaiting: applied.outcome?.form === 'pending', ...this.#record(applied) };
  }

  /** Records a log entry's events, and its deliveries to waiting workers. */
  #record({ settled }: ApplyResult) {
    const events = this.#ledger.readEvents();
    const served = settled.flatMap(({ session, outcome }) => {
      const { queue = '', isPrefetched = false } = this.#waits.get(session) ?? {};
      this.#waits.delete(session);
      const rows = outcome.form === 'result' ? (responseOf(outcome) as ResultOf<'queue.work'>) : [];
      return this.#receive(queue, session, isPrefetched, rows);
    });
    for (const { session, lane } of settled) this.#send('lane.confirm', '', [[lane]], session);
    return { events, served };
  }

  #receive(queue: string, session: number, isPrefetched: boolean, rows: ResultOf<'queue.work'>): TrackedJob[] {
    return rows.map(([id, , delivery]) => {
      const job = this.#ledger.find(queue, id);
      this.#ledger.onDelivered(job);
      this.#receipts.push({ job, session, delivery, isPrefetched, isStarted: false });
      return job;
    });
  }

  #advance(ms: number): void {
    const { replica } = this.#shard;
    // The shard cannot tell whether a handler had started a confirmed delivery that timed out.
    if (ms > 0) for (const receipt of this.#receipts) if (!receipt.isPrefetched) this.#start(receipt);
    this.#record(replica.advance(ms));
    while (replica.machine.deadline(replica.time) <= replica.time) this.#record(replica.advance(0));
  }

  #pickOptions(flowRole?: 'parent' | 'leaf'): JobOptionEntry[] {
    const random = this.#random;
    const picked = Object.entries(OPTION_VALUES)
      .filter(([name]) => this.#isCurrent || !/^(name|key|keep|partition)/.test(name))
      .filter(([name]) =>
        random.chance(/unique|duplicate|wait|partition/.test(name) ? 0.6 : /^(key|keep)/.test(name) ? 0.1 : 0.3),
      );
    const options = new Map(picked.map(([name, values]) => [name, random.pick<unknown>(values ?? [])]));
    // Remove what the shard would reject, so that the rarer combinations occur too.
    if (flowRole !== undefined)
      for (const name of options.keys()) if (findForbiddenOption([name], flowRole === 'parent')) options.delete(name);
    options.delete(options.has('unique') ? 'dedup' : 'on_duplicate');
    if (options.get('on_duplicate') === 'debounce') options.set('delay_ms', 300);
    else options.delete('max_wait_ms');
    if (options.has('delay_ms')) options.delete('group');
    return [...options] as JobOptionEntry[];
  }

  #pickJobs(queue: string): AddressedJob[] {
    return Array.from({ length: 1 + this.#random.below(2) }, () => [queue, encode('job'), this.#pickOptions()]);
  }

  #pickFlow(queue: string): AddressedJob[] {
    const random = this.#random;
    const parents = Array.from({ length: 1 + random.below(4) }, (_, i) => random.below(i + 1));
    const children = parents.map((parent, i): AddressedJob => {
      const options = this.#pickOptions(parents.includes(i + 1) ? 'parent' : 'leaf');
      return [
        random.pick(QUEUES),
        encode('child'),
        [...options, ['parent', [parent, random.pick([...DEAD_CHILD_POLICIES, 'fail'])]]],
      ];
    });
    return [[queue, encode('root'), this.#pickOptions('parent')], ...children];
  }

  #add(queue: string, acks: ArgumentOf<'queue.commit'>[0], jobs: AddressedJob[], session = PRODUCER): void {
    this.#send('queue.commit', queue, [acks, jobs], session, ([, results]) => {
      const added: TrackedJob[] = [];
      for (const [i, [target, , entries]] of jobs.entries()) {
        const [id, status, replacedId = 0] = results[i] as AddResult;
        if (status === 'duplicate') continue;
        const options: JobOptionValues = Object.fromEntries(entries);
        const job = this.#ledger.onAdded(target, id, options, replacedId);
        added[options.parent?.[0] ?? -1]?.children.push(job);
        added[i] = job;
        for (const [name] of entries) this.#coverage.add(name);
      }
    });
  }

  #fetch(queue: string, session: number, wait_ms: number): void {
    if (this.#waits.has(session)) return;
    const isPrefetched = wait_ms > 0 && this.#random.chance(0.4);
    const { value = [], isWaiting } = this.#send('queue.work', queue, [[], 2, wait_ms, 0, isPrefetched], session);
    if (isWaiting) this.#waits.set(session, { queue, isPrefetched });
    this.#receive(queue, session, isPrefetched, value);
    this.#send('lane.confirm', '', [[]], session);
  }

  #start(receipt: Receipt): void {
    const { job, session, delivery, isPrefetched, isStarted } = receipt;
    receipt.isStarted = true;
    job.expiresAt = Number.POSITIVE_INFINITY;
    if (isPrefetched && !isStarted) this.#send('queue.start', job.queue, [[[job.id, delivery]], 0], session);
  }

  #settle(): void {
    const random = this.#random;
    const [receipt] = this.#receipts.splice(random.below(this.#receipts.length || 1), 1);
    if (receipt === undefined) return;
    const { job, session, delivery, isPrefetched, isStarted } = receipt;
    const { queue, id } = job;
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) =>
      this.#send(operation, queue, argument, session);
    if (!isStarted && random.chance(0.3)) {
      if (!this.#isCurrent || (isPrefetched && random.chance(0.5))) send('queue.nack', [id, delivery, null, true]);
      else send('queue.return', [[[id, delivery]]]);
      return;
    }
    this.#start(receipt);
    const update: JobUpdateField[] = [['delivery', delivery], ...this.#pickUpdate(job)];
    const updates = [
      () => send('queue.update', [...update, ['sleeps', ['wait']], ['release_ms', random.pick([0, 200])]]),
      () => send('queue.update', [...update, ['reject', ['rejected', '']]]),
    ];
    random.pick([
      () => send('queue.finish', [id, delivery, encode(id)]),
      () => send('queue.ack', [[[id, delivery]], []]),
      () => this.#add(queue, [[id, delivery, null]], this.#pickJobs(queue), session),
      () => send('queue.fail', [id, delivery, null, 'failed', '']),
      () => send('queue.fail', [id, delivery, 600, 'failed', '']),
      () => send('queue.nack', [id, delivery, random.pick([0, 200]), true]),
      () => send('queue.throttle', [id, delivery, 200, true]),
      () => send('queue.reject', [id, delivery, 'rejected']),
      ...(this.#isCurrent ? updates : []),
    ])();
    if (this.#shard.replica.machine.service(ShardQueueService)?.lifecycle.groupHolds.has(queue, id, delivery))
      this.#ledger.violate('hold', job, 'still blocks its key after its worker has settled it');
  }

  /** Large values are deleted later than their job. */
  #pickUpdate(job: TrackedJob): JobUpdateField[] {
    const text = 'x'.repeat(this.#random.pick([1, 5000]));
    const changes: JobUpdateField[] = [
      ['body', encode('changed')],
      ['priority', this.#random.pick([0, 4, 9])],
      ['steps', [['step', encode(text)]]],
      ['log', [text]],
    ];
    const picked = this.#random.subset(changes, 0.5);
    if (picked.some(([name]) => name === 'priority')) this.#reprioritized.add(job);
    return [['id', job.id], ['free_unique', job.id % 2 === 0], ...picked];
  }

  #crash(session: number): void {
    for (const receipt of this.#receipts)
      if (receipt.session === session && !receipt.isPrefetched) this.#start(receipt);
    this.#receipts = this.#receipts.filter((receipt) => receipt.session !== session);
    this.#waits.delete(session);
    this.#workers[this.#workers.indexOf(session)] = Math.max(...this.#workers) + 1;
    this.#record(this.#shard.end(session));
  }

  #administer(queue: string): void {
    const random = this.#random;
    const { unfinished } = this.#ledger;
    const inState = (state: string) => unfinished.filter((job) => this.#ledger.inspect(job).state === state);
    const withJob = (jobs: TrackedJob[], act: (job: TrackedJob) => unknown) => () =>
      jobs.length > 0 && act(random.pick(jobs));
    const flowOf = (job: TrackedJob): [string, number][] => [[job.queue, job.id], ...job.children.flatMap(flowOf)];
    // Release 0.3.0 could not empty a queue, but could purge the jobs in flight.
    const widestPurge = this.#isCurrent ? 'all' : 'taken';
    const startBulk = (operation: Iterator<void>) => () => {
      this.#bulkOperation ??= operation;
    };
    random.pick([
      withJob(unfinished, (job) => this.#send('queue.discard', job.queue, [job.id])),
      withJob(unfinished, (job) =>
        this.#isCurrent
          ? this.#send('queue.discard_many', job.queue, [flowOf(job)])
          : flowOf(job).map(([name, id]) => this.#send('queue.discard', name, [id])),
      ),
      withJob(unfinished, (job) => this.#send('queue.update', job.queue, this.#pickUpdate(job))),
      withJob(inState('dead'), (job) => this.#send('queue.retry', job.queue, [job.id])),
      withJob(inState('dead'), (job) => this.#send('queue.retry_many', job.queue, [flowOf(job).reverse()])),
      withJob(inState('delayed'), (job) => this.#reschedule(job)),
      withJob(this.#isCurrent ? this.#ledger.jobs : [], (job) =>
        this.#send('queue.clean', job.queue, [['id', job.id]]),
      ),
      withJob(this.#isCurrent ? this.#ledger.retained : [], (job) => this.#rerun(job)),
      () =>
        this.#isCurrent &&
        this.#send('queue.clean', queue, [
          ['older_than_ms', 4000],
          ['state', random.pick(JOB_STATES)],
        ]),
      () => this.#send('queue.pause', queue, [random.pick(['', 'g']), 300]),
      startBulk(this.#redrive(queue)),
      startBulk(
        random.chance(0.5)
          ? this.#redrive(queue)
          : this.#purge(queue, random.pick([widestPurge, '', ...MESSAGE_STATES])),
      ),
    ])();
  }

  #rerun(job: TrackedJob): void {
    this.#send('queue.rerun', job.queue, [['id', job.id]], PRODUCER, () => this.#ledger.onRerun(job));
  }

  #reschedule(job: TrackedJob): void {
    const delay_ms = this.#random.pick([0, 250]);
    const { until_ms } = this.#ledger.inspect(job);
    const { expiresAt } = job;
    // The expiry moves with the delay, and the same command can deliver the job.
    job.expiresAt += Math.max(0, delay_ms - until_ms);
    if (this.#send('queue.reschedule', job.queue, [job.id, delay_ms]).value === undefined) job.expiresAt = expiresAt;
    else this.#ledger.onRescheduled(job);
  }

  *#redrive(queue: string): Generator<void> {
    if (!this.#isCurrent) {
      // Release 0.3.0 had no cursor.
      this.#send('queue.redrive', queue, [0]);
      return;
    }
    const unseen = new Set(this.#ledger.unfinished);
    this.#reprioritized.clear();
    let cursor: ArgumentOf<'queue.redrive_page'>[1] = null;
    do {
      const argument: ArgumentOf<'queue.redrive_page'> = [0, cursor];
      const { value, events } = this.#send('queue.redrive_page', queue, argument);
      for (const [job, event] of events)
        if (event === 'redriven' && !unseen.delete(job) && !this.#reprioritized.delete(job))
          this.#ledger.violate('bulk', job, 'is new or was redriven twice');
      cursor = (value as ResultOf<'queue.redrive_page'>)[1];
      yield;
    } while (cursor !== null);
  }

  *#purge(queue: string, state: ArgumentOf<'queue.clear'>[0] | 'all'): Generator<void> {
    const existing = this.#ledger.unfinished.filter((job) => job.queue === queue);
    let cursor = 0;
    do {
      const blocked = existing.filter((job) => this.#ledger.inspect(job).state === 'blocked');
      const { value, events, served } =
        state === 'all'
          ? this.#send('queue.empty', queue, [cursor])
          : this.#send('queue.clear', queue, [state, cursor]);
      for (const [job, event] of events)
        if (event === 'purged' && !existing.includes(job) && !job.hasCompleted)
          this.#ledger.violate('bulk', job, 'was added during its purge');
      for (const job of ['all', '', 'blocked'].includes(state) ? served : [])
        if (blocked.includes(job)) this.#ledger.violate('bulk', job, 'was delivered because of its purge');
      cursor = (value as ResultOf<'queue.clear'>)[1];
      if (cursor !== 0) yield;
    } while (cursor !== 0);
    for (const job of state === 'all' ? existing : [])
      if (job.endings.length === 0) this.#ledger.violate('bulk', job, 'has survived the deletion of its queue');
  }

  /** Completes every job that can run, and removes only dead letters. Nothing may remain. */
  #drain(): void {
    for (const session of [...this.#workers]) this.#crash(session);
    const [session = 0] = this.#workers;
    for (let before = -1; before !== this.#ledger.unfinished.length;) {
      before = this.#ledger.unfinished.length;
      // A quarantined job first waits for its delay, and then for an idle worker.
      for (let i = 0; i < 3; i++) this.#advance(HOUR_MS);
      for (const queue of QUEUES) {
        this.#fetch(queue, session, 0);
        for (const { job, delivery } of this.#receipts.splice(0))
          this.#send('queue.ack', queue, [[[job.id, delivery]], []], session);
      }
      if (before === this.#ledger.unfinished.length) for (const queue of QUEUES) Array.from(this.#purge(queue, 'dead'));
    }
    for (const job of this.#ledger.unfinished)
      this.#ledger.violate('drain', job, `stays ${this.#ledger.inspect(job).state}`);
    for (const queue of this.#isCurrent ? QUEUES : []) Array.from(this.#purge(queue, 'all'));
    for (const queue of QUEUES)
      this.#shard.ask(
        PRODUCER,
        'queue.configure',
        [
          [
            ['keep_ms', 0],
            ['visibility_ms', 30_000],
            ...(this.#isCurrent ? [['lifecycle_events', false] as const] : []),
          ],
        ],
        queue,
      );
    this.#limitPartitions(0, 0);
    // Only a new deduplication ID removes expired ones, and cancelling its job removes that one too.
    for (const _ of this.#ledger.jobs.filter(({ options }) => options.dedup)) {
      const [[id]] = this.#shard.produce('job', { dedup: 'last' }) as [[number]];
      this.#shard.ask(PRODUCER, 'queue.discard', [id]);
    }
    this.#shard.end(PRODUCER, session);
    for (let i = 0; i < 3; i++) this.#shard.replica.advance(HOUR_MS);
    for (const table of this.#shard.tableNames())
      if (!PERMANENT_TABLES.test(table)) this.#ledger.violations.push(`drain: the table ${table} is not empty`);
  }
}
