/**
 * Runs producers, workers and an operator on two queues, with a random subset of the job features. The workers settle
 * the jobs that they really received, so jobs reach every state with features that random arguments rarely combine.
 */

import { ENTRY_KINDS, encodeTickEntry, encodeTimestampEntry } from '../../node/engine/log-entries.js';
import { RULES_V3, RULES_V4, RULES_V5, RULES_V6, RULES_V7 } from '../../node/engine/rules.js';
import { WORK_ROWS_MAX } from '../../node/engine/tables/work-budget.js';
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import { QUEUE_LIMITS } from '../../node/services/queues/core/limits.js';
import { decode, encode } from '../../protocol/encoding/codec.js';
import { diagnose } from '../../protocol/schema/diagnosis.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../protocol/schema/operations.js';
import { fromPairs } from '../../protocol/schema/primitives/named-values.js';
import { DEAD_CHILD_POLICIES } from '../../protocol/schema/services/queues/flows.js';
import { JOB_STATES } from '../../protocol/schema/services/queues/job-admin.js';
import { DUPLICATE_POLICIES, type JobOptionEntry } from '../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../protocol/schema/services/queues/jobs.js';
import { LEGACY_STATES, MESSAGE_STATES, QUEUE_NAMING } from '../../protocol/schema/services/queues/queue-model.js';
import { declarationOf } from './clients.js';
import { WALL_CLOCK_START_MS } from './housekeeping.js';
import { pickLowLimits } from './limits.js';
import { RandomChoices } from './random-choices.js';
import { ReplicaPair } from './replica-pair.js';
import { ALL_OPERATIONS } from './run.js';
import { DifferentialWorkload } from './workload.js';

const FEATURES = [
  ...['delays', 'expiry', 'priorities', 'dedup', 'groups', 'unique', 'retries', 'headers', 'flows'],
  ...['retention', 'rates', 'throttles', 'concurrency', 'schedules', 'transactions', 'removals', 'crashes', 'keys'],
  'partitions',
] as const;
type Feature = (typeof FEATURES)[number];

export const QUEUES = ['a{t}', 'b{t}'] as const;
const GROUPS = ['g', 'g', 'h', 'i'];
const ROUNDS = 50;

interface Receipt {
  readonly queue: string;
  readonly session: number;
  readonly id: number;
  readonly delivery: number;
}

/** What further clients need in order to act on the jobs of a mix. */
export interface SharedJobs {
  readonly random: RandomChoices;
  readonly pair: ReplicaPair;
  readonly workload: DifferentialWorkload;
  readonly receipts: Receipt[];
  readonly jobIds: ReadonlyMap<string, number[]>;
}

/**
 * Runs one seed: under the current rules, under older rules, or across a rules switch. Returns the job states and
 * job events that it has read.
 */
export function runJobMix(seed: number): ReadonlySet<string> {
  return new JobMix(seed).run();
}

export class JobMix {
  readonly #random: RandomChoices;
  readonly #pair: ReplicaPair;
  readonly #workload: DifferentialWorkload;
  readonly #features: ReadonlySet<Feature>;
  readonly #switchRound: number;
  readonly #oldRules: number;
  readonly #observed = new Set<string>();
  readonly #receipts: Receipt[] = [];
  /** The commands that wait for a delivery. */
  #waits: (readonly [queue: string, session: number, lane: number])[] = [];
  readonly #jobIds = new Map<string, number[]>(QUEUES.map((queue) => [queue, []]));
  #bodyCount = 0;

  constructor(seed: number) {
    const random = new RandomChoices(seed);
    this.#random = random;
    this.#switchRound = [0, 0, ROUNDS / 2, ROUNDS][seed % 4] ?? 0;
    this.#oldRules = RULES_V3 + (Math.floor(seed / 4) % (NEWEST_ENTRY_VERSION - RULES_V3));
    this.#features = new Set(random.subset(FEATURES, random.pick([0.25, 0.5, 0.8])));
    const { queue = QUEUE_LIMITS } = random.chance(0.3) ? pickLowLimits(random) : {};
    this.#pair = new ReplicaPair('s0', { queue, work_rows_max: seed % 3 === 0 ? 1 + (seed % 20) : WORK_ROWS_MAX });
    this.#workload = new DifferentialWorkload(random, this.#pair, {
      operations: ALL_OPERATIONS.filter(
        ({ operation }) => operation.nameRule === QUEUE_NAMING && operation.kind === 'read',
      ),
      ...{ names: QUEUES, sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0.1 },
      ...{ contentionChance: 0, sessionEndChance: 0, clockStepChance: 0.7, restartChance: 0.05 },
      clockSteps_ms: [1, 20, 100, 300],
    });
  }

  get shared(): SharedJobs {
    return {
      random: this.#random,
      pair: this.#pair,
      workload: this.#workload,
      receipts: this.#receipts,
      jobIds: this.#jobIds,
    };
  }

  run(afterRound?: (queue: string) => void): ReadonlySet<string> {
    const [random, pair, workload] = [this.#random, this.#pair, this.#workload];
    for (let round = 0; round < ROUNDS; round++) {
      pair.rulesVersion = round < this.#switchRound ? this.#oldRules : NEWEST_ENTRY_VERSION;
      if (round === 0 || random.chance(0.05)) this.#logTimestamp();
      if (round === 0 || round === this.#switchRound) for (const queue of QUEUES) this.#configure(queue);
      const queue = random.pick([QUEUES[0], ...QUEUES]);
      if (random.chance(0.6)) this.#produce(queue);
      if (random.chance(0.9)) this.#consume(queue);
      for (let i = random.below(4); i > 0; i--) this.#settle();
      if (random.chance(0.4)) this.#administer(queue);
      if (random.chance(0.6)) this.#inspect(queue);
      if (this.#uses('crashes', 0.15)) workload.proposeHousekeeping('sweep');
      if (this.#uses('schedules')) workload.proposeHousekeeping(this.#isSwitched ? 'wallPlan' : 'plan');
      workload.step();
      if (pair.machine.deadline(pair.time) <= pair.time) workload.clients.propose(encodeTickEntry(), () => 'tick');
      this.#collectWaits();
      afterRound?.(queue);
    }
    pair.restartRebuiltReplica(true);
    pair.compare();
    pair.compareDigests();
    return this.#observed;
  }

  get #isSwitched(): boolean {
    return this.#pair.rulesVersion >= RULES_V4;
  }

  #uses(feature: Feature, probability = 0.5): boolean {
    return this.#features.has(feature) && this.#random.chance(probability);
  }

  #usesKeys(probability: number): boolean {
    return this.#pair.rulesVersion >= RULES_V5 && this.#uses('keys', probability);
  }

  #send<N extends OperationName>(
    operation: N,
    name: string,
    argument: ArgumentOf<N>,
    session = this.#workload.pickSession(),
  ) {
    const declared = declarationOf(operation);
    if ((declared.operation.since ?? 1) > this.#pair.rulesVersion) return undefined;
    const outcome = this.#workload.clients.send({ declared, session, name, argument });
    return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
  }

  /** Bypasses the clients, so that the read draws no random number and its result feeds no later argument. */
  #listWorkers(queue: string): void {
    if (this.#pair.rulesVersion < RULES_V5) return;
    const outcome = this.#pair.read(declarationOf('queue.workers'), queue, encode([0, 10]), () => 'queue.workers');
    if (outcome.form !== 'result') return;
    for (const [, , isWaiting] of decode(outcome.bytes) as ResultOf<'queue.workers'>)
      this.#observed.add(isWaiting ? 'waiting worker' : 'busy worker');
  }

  #nextBody(): Buffer {
    return encode(`${this.#bodyCount++}`.padEnd(this.#random.pick([1, 1, 1, 600])));
  }

  #pickJobId(queue: string): number {
    return this.#random.pick([1, ...(this.#jobIds.get(queue) ?? [])].slice(-this.#random.pick([3, 12])));
  }

  #logTimestamp(): void {
    const random = this.#random;
    const wall = WALL_CLOCK_START_MS + this.#pair.time + random.pick([0, 30, 2000]);
    const entry = encodeTimestampEntry(wall, false, this.#isSwitched ? random.pick([0, 40]) : 0);
    if (this.#isSwitched && random.chance(0.3)) entry[0] = ENTRY_KINDS.deferredDate;
    this.#workload.clients.propose(entry, () => `date ${wall}`);
  }

  #configure(queue: string): void {
    const random = this.#random;
    const concurrency = this.#uses('concurrency', 0.8) ? random.pick([1, 2, 4]) : 1_000_000;
    this.#send('queue.set', queue, [
      concurrency,
      random.pick([1, 2, 3]),
      random.pick([300, 2000]),
      random.pick([200, 5000]),
      false,
    ]);
    if (this.#uses('retention', 1)) this.#send('queue.keep', queue, [random.pick([0, 800, 60_000, 60_000])]);
    if (this.#uses('rates', 1)) this.#send('queue.rate', queue, [random.pick([0, 2, 10])]);
    const settings = Object.entries({
      ...{ backoff: random.pick(['fixed', 'exponential']), backoff_ms: random.pick([0, 80]), backoff_max_ms: 200 },
      ...(this.#uses('rates') && { rate_period_ms: random.pick([300, 2000]) }),
      ...(this.#uses('throttles') && {
        group_rate: random.pick([0, 1, 2]),
        group_rate_period_ms: random.pick([200, 1000]),
      }),
      ...(this.#pair.rulesVersion >= RULES_V6 &&
        random.chance(0.2) && { max_messages: random.pick([4, 30]), max_bytes: random.pick([400, 20_000]) }),
      ...(this.#usesKeys(1) && {
        ...{ keep_completed: random.pick([0, 3]), keep_completed_ms: random.pick([0, 700]) },
        ...{ keep_dead: random.pick([1, 100]), keep_dead_ms: random.pick([0, 700]) },
        ...(random.chance(0.6) && { keep_ms: 5000, lifecycle_events: true }),
      }),
    });
    this.#send('queue.configure', queue, [settings] as ArgumentOf<'queue.configure'>);
    if (!this.#usesPartitions(1)) return;
    const limits = {
      partition_concurrency: random.pick([0, 1, 2]),
      partition_rate: random.pick([0, 1, 3]),
      quarantine: queue === QUEUES[0],
      partition_rate_period_ms: random.pick([200, 1000]),
    };
    this.#send('queue.configure', queue, [Object.entries(limits)] as ArgumentOf<'queue.configure'>);
  }

  #usesPartitions(probability: number): boolean {
    return this.#pair.rulesVersion >= RULES_V5 && this.#uses('partitions', probability);
  }

  #pickJobOptions(): JobOptionEntry[] {
    const random = this.#random;
    const options: JobOptionEntry[] = [];
    const policy = this.#uses('unique') ? random.pick(DUPLICATE_POLICIES) : undefined;
    if (policy !== undefined) options.push(['unique', random.pick(['x', 'y'])], ['on_duplicate', policy]);
    else if (this.#uses('dedup')) options.push(['dedup', `d${random.below(6)}`]);
    if (policy === 'debounce' || this.#uses('delays', 0.3)) options.push(['delay_ms', random.pick([50, 400])]);
    else if (this.#uses('groups')) options.push(['group', random.pick(GROUPS)]);
    if (policy === 'debounce' && this.#pair.rulesVersion >= RULES_V5 && random.chance(0.5))
      options.push(['max_wait_ms', 500]);
    if (this.#uses('expiry', 0.3)) options.push(['expire_ms', random.pick([50, 600])]);
    if (this.#uses('priorities')) options.push(['priority', random.pick([0, 5, 9])]);
    if (this.#uses('retries'))
      options.push(['max_deliver', random.pick([1, 4])], ['backoff_ms', 30], ['jitter_percent', 20]);
    if (this.#uses('headers')) options.push(['headers', [['tenant', random.pick(GROUPS)]]]);
    if (this.#usesKeys(0.5)) options.push(['name', 'n'], ['key', `k${random.below(20)}`.repeat(random.pick([1, 200]))]);
    if (this.#usesKeys(0.2)) options.push(['keep_completed', random.below(3)], ['keep_dead_ms', 300]);
    if (this.#usesKeys(0.2)) options.push(['keep_dead', random.below(3)], ['keep_completed_ms', 300]);
    if (this.#usesPartitions(0.8)) options.push(['partition', random.pick(GROUPS)]);
    return options;
  }

  #produce(queue: string): void {
    const random = this.#random;
    const times = <T>(create: (position: number) => T) =>
      Array.from({ length: 1 + random.below(4) }, (_, i) => create(i));
    const remember = (target: string, id = 0) => id > 0 && this.#jobIds.get(target)?.push(id);
    if (this.#isSwitched && this.#uses('flows', 0.4)) {
      const children = times((i): AddressedJob => {
        const options = this.#pickJobOptions().filter(([name]) => !/unique|dup|max_wait/.test(name));
        const parent: JobOptionEntry = ['parent', [random.below(i + 1), random.pick(DEAD_CHILD_POLICIES)]];
        return [random.pick(QUEUES), this.#nextBody(), [...options, parent]];
      });
      const jobs: AddressedJob[] = [
        [queue, this.#nextBody(), random.chance(0.3) ? this.#pickJobOptions() : []],
        ...children,
      ];
      const [, results = []] = this.#send('queue.commit', queue, [[], jobs]) ?? [];
      for (const [i, [target]] of jobs.entries()) remember(target, results[i]?.[0]);
    } else if (this.#isSwitched && random.chance(0.75)) {
      const jobs = times(() => [this.#nextBody(), this.#pickJobOptions()] as const);
      for (const [id] of this.#send('queue.add', queue, [jobs]) ?? []) remember(queue, id);
    } else if (random.chance(0.2)) remember(queue, this.#send('queue.enqueue', queue, [this.#nextBody()]));
    else {
      const isGrouped = this.#uses('groups');
      const messages = times(
        () =>
          [
            this.#nextBody(),
            !isGrouped && this.#uses('delays') ? random.pick([50, 400]) : 0,
            this.#uses('priorities') ? random.pick([0, 9]) : 4,
            this.#uses('dedup') ? `d${random.below(6)}` : '',
            this.#uses('expiry') ? random.pick([50, 600]) : 0,
          ] as const,
      );
      const results = isGrouped
        ? this.#send('queue.line', queue, [random.pick(GROUPS), messages])
        : this.#send('queue.produce', queue, [messages, this.#uses('schedules', 0.1) ? 1000 : 0]);
      for (const [id] of results ?? []) remember(queue, id);
    }
  }

  #consume(queue: string): void {
    const random = this.#random;
    const session = this.#workload.pickSession();
    const wait_ms = random.pick([0, 0, 500, 3000]);
    if (random.chance(0.08)) {
      this.#send(random.pick(['queue.dequeue', 'queue.take'] as const), queue, [wait_ms], session);
      return;
    }
    const request = [random.pick([1, 1, 2, 5]), wait_ms, random.pick([0, 0, 150]), random.chance(0.05)] as const;
    const usesWork = this.#isSwitched && random.chance(0.6);
    const isSessionless = usesWork && this.#isSessionless(this.#bodyCount);
    const deliveries = usesWork
      ? this.#send(
          'queue.work',
          queue,
          isSessionless ? [this.#takeAcks(queue), ...request, true] : [this.#takeAcks(queue), ...request],
          session,
        )
      : this.#send('queue.consume', queue, request, session);
    const receipts = (deliveries ?? []).map(([id, , delivery]) => ({ queue, session, id, delivery }));
    this.#receipts.push(...receipts);
    if (isSessionless)
      for (const { id, delivery } of receipts.filter((receipt) => receipt.id % 4 > 0))
        if (this.#send('queue.extend', queue, [id, delivery, 400, true], session)) this.#observed.add('sessionless');
    if (usesWork && receipts.length > 0 && random.chance(0.5))
      this.#send('queue.start', queue, [receipts.map(({ id, delivery }) => [id, delivery] as const), 0], session);
    const lane = this.#workload.clients.findSession(session)?.lastSequence ?? 0;
    if (this.#pair.machine.cachedResponse(session, lane)?.form === 'pending') this.#waits.push([queue, session, lane]);
  }

  #isSessionless(counter: number): boolean {
    return this.#pair.rulesVersion >= RULES_V7 && counter % 3 === 0;
  }

  /** Receives the deliveries of the commands that have stopped waiting, and confirms most of them. */
  #collectWaits(): void {
    this.#waits = this.#waits.filter(([queue, session, lane]) => {
      const outcome = this.#pair.machine.cachedResponse(session, lane);
      if (outcome?.form !== 'result') return outcome?.form === 'pending';
      for (const [id, , delivery] of decode(outcome.bytes) as ResultOf<'queue.consume'>)
        this.#receipts.push({ queue, session, id, delivery });
      if (this.#random.chance(0.8)) this.#send('lane.confirm', '', [[lane]], session);
      return false;
    });
  }

  /** Sometimes takes the newest receipt, if it belongs to `queue`, as an ack with a result. */
  #takeAcks(queue: string): (readonly [id: number, delivery: number, result: Buffer])[] {
    const isTaken = this.#receipts.at(-1)?.queue === queue && this.#random.chance(0.4);
    return this.#receipts.splice(-1, isTaken ? 1 : 0).map(({ id, delivery }) => [id, delivery, this.#nextBody()]);
  }

  #settle(): void {
    const random = this.#random;
    // Most receipts are recent. An older one can be late or stale.
    const position = random.chance(0.8) ? -1 : random.below(this.#receipts.length || 1);
    const [receipt] = this.#receipts.splice(position, 1);
    if (receipt === undefined) return;
    const { queue, id, delivery } = receipt;
    const session = this.#workload.clients.findSession(receipt.session)?.id ?? this.#workload.pickSession();
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) =>
      this.#send(operation, queue, argument, session);
    const followUp = (): AddressedJob => [random.pick(QUEUES), this.#nextBody(), this.#pickJobOptions()];
    if (random.chance(0.15)) send('queue.progress', [id, delivery, encode(delivery)]);
    if (random.chance(0.15)) {
      const extension = [id, delivery, random.pick([0, 1000])] as const;
      send('queue.extend', this.#isSessionless(id) ? [...extension, true] : extension);
    }
    if (this.#uses('removals', 0.15)) send(this.#isSwitched ? 'queue.discard' : 'queue.remove', [id]);
    if (this.#isSwitched && this.#uses('throttles', 0.25))
      send('queue.throttle', [id, delivery, random.pick([0, 300]), random.chance(0.7)]);
    else if (this.#isSwitched && this.#uses('transactions', 0.3))
      send('transaction.commit', [
        [],
        [['count{t}', encode(id), 0]],
        [[queue, id, delivery, encode(id)]],
        [followUp()],
      ]);
    else
      random.pick([
        () => send('queue.ack', [[[id, delivery]], random.chance(0.2) ? [[QUEUES[1], this.#nextBody(), 0, 4]] : []]),
        () => send('queue.finish', [id, delivery, this.#nextBody()]),
        () => send('queue.finish', [id, delivery, null]),
        () => send('queue.return', [[[id, delivery]]]),
        () => send('queue.commit', [[[id, delivery, this.#nextBody()]], [followUp()]]),
        () => send('queue.nack', [id, delivery, random.pick([null, 0, 100]), random.chance(0.4)]),
        () =>
          send('queue.fail', [id, delivery, random.pick([null, null, 0]), `error ${id}`, random.pick(['', 'stack'])]),
        () => send('queue.reject', [id, delivery, random.pick(['', 'rejected'])]),
      ])();
    if (random.chance(0.1)) this.#receipts.push(receipt);
  }

  #administer(queue: string): void {
    const random = this.#random;
    const id = this.#pickJobId(queue);
    const group = random.pick(['', ...GROUPS]);
    const findJob = (state: 'dead' | 'delayed') => this.#send('queue.peek', queue, [state, 9, 0, 1])?.[0]?.[0] ?? id;
    const pickJobs = () => [...QUEUES, queue].map((name) => [name, this.#pickJobId(name)] as const);
    if (this.#uses('schedules', 0.4)) this.#changeSchedule(queue);
    if (this.#uses('throttles', 0.3)) this.#send('queue.pause', queue, [group, random.pick([0, 200, 1500])]);
    if (this.#uses('throttles', 0.2)) this.#send('queue.resume_group', queue, [group]);
    if (this.#usesKeys(0.8)) this.#administerFinished(queue, id);
    if (this.#uses('removals'))
      random.pick([
        () => this.#send('queue.remove', queue, [id]),
        () => this.#send('queue.discard', queue, [id]),
        () => this.#send('queue.purge', queue, [random.pick(['', ...LEGACY_STATES])]),
        () => this.#send('queue.clear', queue, [random.pick(['', ...MESSAGE_STATES]), random.pick([0, id])]),
        () => this.#send('queue.empty', queue, [random.pick([0, id])]),
        () => this.#send('queue.discard_many', queue, [pickJobs()]),
      ])();
    random.pick([
      () => this.#send('queue.redrive', queue, [random.pick([0, 1])]),
      () =>
        this.#send('queue.update', queue, [
          ['id', id],
          [random.pick(['detach', 'free_unique'] as const), true],
        ]),
      () =>
        this.#send('queue.redrive_page', queue, [random.pick([0, 1]), random.pick([null, [4, id, id + 5]] as const)]),
      () => this.#send('queue.retry_many', queue, [[...pickJobs(), [queue, findJob('dead')]]]),
      () => this.#send('queue.retry', queue, [random.chance(0.7) ? findJob('dead') : id]),
      () =>
        this.#send('queue.reschedule', queue, [random.chance(0.7) ? findJob('delayed') : id, random.pick([0, 300])]),
      () => this.#send('queue.set', queue, [null, null, null, null, random.chance(0.2)]),
      () => this.#configure(queue),
    ])();
  }

  #administerFinished(queue: string, id: number): void {
    const random = this.#random;
    const { jobs = [] } = fromPairs(
      this.#send('queue.jobs', queue, [
        ['state', 'completed'],
        ['reverse', random.chance(0.5)],
      ]) ?? [],
    );
    const [[completedId = id] = []] = jobs;
    const { last = 0 } = fromPairs(this.#send('queue.follow', queue, []) ?? []);
    const [operation, argument] = random.pick<readonly [OperationName, unknown]>([
      ['queue.clean', [['ids', [id, completedId, id + 1]], ...(id % 2 === 0 ? [] : [['state', 'completed']])]],
      ['queue.erase_events', [Array.from({ length: Math.min(last, 40) }, (_, back) => last - back)]],
      ['queue.rerun', [['id', completedId]]],
      ['queue.clean', [['id', completedId], ...(id % 2 === 0 ? [] : [['state', 'completed']])]],
      [
        'queue.clean',
        [
          ['state', random.pick(JOB_STATES)],
          ['older_than_ms', 200],
        ],
      ],
      ['queue.lookup', [['key', `k${random.below(20)}`]]],
      ['queue.emit', [['value', encode(id)]]],
      [
        'queue.follow',
        [
          ['job', id],
          ['lifecycle', true],
        ],
      ],
    ]);
    if (this.#send(operation, queue, argument as never) !== undefined) this.#observed.add(operation);
  }

  #changeSchedule(queue: string): void {
    const random = this.#random;
    const name = random.pick(['s', 't']);
    const [cron, timezone, every_ms] = random.pick([
      ['* * * * *', 'UTC', 0],
      ['', '', 1000],
      ['', '', 1500],
    ] as const);
    const schedule = [name, this.#nextBody(), 4, cron, timezone, every_ms, random.chance(0.5)] as const;
    const pickTime = (in_ms: number) => (random.chance(0.4) ? WALL_CLOCK_START_MS + this.#pair.time + in_ms : 0);
    if (random.chance(0.2)) this.#send('queue.unschedule', queue, [name]);
    else if (this.#isSwitched)
      this.#send('schedule.set', queue, [schedule, random.chance(0.5), pickTime(500), pickTime(4000)]);
    else this.#send('queue.schedule', queue, schedule);
  }

  #inspect(queue: string): void {
    const random = this.#random;
    const id = this.#pickJobId(queue);
    const rows = this.#send(this.#isSwitched ? 'queue.peek' : 'queue.look', queue, ['', 9, 0, 20]) ?? [];
    for (const [, state] of rows) this.#observed.add(state);
    this.#send('queue.get', queue, [id]);
    for (const subject of ['queue', 'job'] as const) {
      const facts = this.#send('queue.why', queue, subject === 'job' ? [['id', id]] : []);
      for (const { cause } of facts ? diagnose(fromPairs(facts), subject) : []) this.#observed.add(`cause ${cause}`);
    }
    this.#listWorkers(queue);
    if (this.#usesPartitions(0.5)) this.#send('queue.partition', queue, [[['partition', random.pick(GROUPS)]]]);
    if (this.#uses('flows')) this.#send('queue.children', queue, [id, 0, 10]);
    if (this.#uses('throttles')) this.#send('queue.throttling', queue, [random.pick(['', ...GROUPS])]);
    if (this.#uses('schedules')) this.#send(this.#isSwitched ? 'schedule.list' : 'queue.schedules', queue, ['', 10]);
    if (!this.#uses('retention', 1)) return;
    const [, , events = []] =
      this.#send('queue.listen', queue, [random.pick([null, 0, 0, id]), 20, random.pick([0, 500])]) ?? [];
    for (const [, event] of events) this.#observed.add(`event ${event}`);
    random.pick([
      () => this.#send('queue.recall', queue, [id]),
      () => this.#send('queue.result', queue, [id, random.chance(0.5)]),
      () => this.#send('queue.report', queue, [id]),
      () => this.#send('queue.events', queue, [random.below(10)]),
      () => this.#send('queue.completed', queue, [0, 0, 10]),
      () => this.#send('queue.stacks', queue, [rows.map(([listed]) => listed)]),
    ])();
  }
}
