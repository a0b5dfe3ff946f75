/** Work queues against their model. Whatever happens, a replica made from a cut agrees. */
import { expect } from 'chai';
import fc from 'fast-check';
import { encodeSweepEntry, encodeTickEntry, encodeTimestampEntry } from '../../node/services/entry.js';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { createShardMachine } from '../../node/services/machines.js';
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import { answer, Replica } from './replica.js';
import { feedRows, StrictTables } from './strict-tables.js';
import { type Ask, type Job, QUEUES, WorkQueueModel } from './work-queue-model.js';

const pick = fc.nat(30);
const session = fc.constantFrom(11, 12, 13);
const queue = fc.constantFrom('jobs', 'jobs', 'jobs', 'done');
const some = (...numbers: number[]) => fc.constantFrom(...numbers);
const ms = some(0, 0, 0, 10, 100, 1000);
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('produce' as const),
      queue,
      count: some(1, 1, 3, 40),
      priority: some(4, 4, 4, 0, 5, 9),
      delay: ms,
      expire: ms,
      every: some(0, 0, 0, 0, 0, 500),
      name: fc.constantFrom('', '', 'a', 'b'),
    }),
  },
  {
    weight: 7,
    arbitrary: fc.record({
      do: fc.constant('ask' as const),
      queue,
      session,
      form: fc.constantFrom('work' as const, 'work' as const, 'work' as const, 'takeAll' as const, 'take' as const),
      most: some(1, 2, 20),
      wait: ms,
      visibility: some(50, 500, 30_000),
    }),
  },
  {
    weight: 9,
    arbitrary: fc.record({
      do: fc.constantFrom(
        'ack' as const,
        'ack' as const,
        'ack and produce' as const,
        'nack' as const,
        'release' as const,
        'extend' as const,
        'reject' as const,
      ),
      session,
      pick,
      delay: fc.option(some(0, 100), { freq: 2 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constantFrom('redrive' as const, 'purge' as const, 'remove' as const), queue, pick }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('limit' as const),
      queue,
      most: some(0, 2, 1_000_000),
      failures: some(2, 5),
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({ do: fc.constant('pass' as const), ms: some(1, 50, 400, 2000, 40_000) }),
  },
  { weight: 3, arbitrary: fc.record({ do: fc.constantFrom('confirm' as const, 'cancel' as const), pick }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('end' as const), session }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('cut' as const) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('stop' as const), ms: some(300, 100_000) }) },
);
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

/** What workers do that die all the time. */
const dying: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constant('produce' as const),
      queue,
      count: some(1, 3),
      priority: some(4, 9),
      delay: some(0),
      expire: some(0),
      every: some(0),
      name: fc.constantFrom('', ''),
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('ask' as const),
      queue,
      session,
      form: fc.constant('work' as const),
      most: some(1, 2, 20),
      wait: some(0, 100_000),
      visibility: some(1000, 100_000),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constantFrom('ack' as const, 'ack' as const, 'nack' as const, 'extend' as const),
      session,
      pick,
      delay: some(0),
    }),
  },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('end' as const), session }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('confirm' as const), pick }) },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constant('pass' as const), ms: some(400, 1000, 1000, 30_000) }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('cut' as const) }) },
);

/** What a wall clock shows when the cluster is founded. */
const EPOCH = 1_700_000_000_000;

/** A shard, another one that was made from its last cut, and the model. */
class Trio {
  readonly model = new WorkQueueModel();
  readonly #tables = new StrictTables();
  readonly #replica = new Replica(createShardMachine('s0', this.#tables));
  #copy: Replica | undefined;
  readonly #lanes = new Map<number, number>();
  /** Receipts that workers were given. */
  #receipts: (readonly [queue: string, id: number, delivery: number])[] = [];

  /** The group is told the date for the first time: all members know the rules that came with dates. */
  begin(): void {
    this.model.dated = true;
    this.#apply(encodeTimestampEntry(EPOCH + this.model.date, false));
  }

  take(one: Step): void {
    const { model } = this;
    switch (one.do) {
      case 'produce': {
        const product = [Buffer.from('x'), one.delay, one.priority, one.name, one.expire] as const;
        const products = new Array(one.count).fill(product) as ArgumentOf<'queue.produce'>[0];
        const { priority, delay, expire, every, name } = one;
        this.#run(11, 'queue.produce', [products, every], one.queue, () => {
          const came = products.map(() => model.produce(one.queue, priority, delay, expire, every, name));
          model.serve(one.queue);
          return came;
        });
        break;
      }
      case 'ask':
        this.#ask(one);
        break;
      case 'redrive':
        this.#run(11, 'queue.redrive', [one.pick], one.queue, () => {
          const dead = model.in(one.queue, 'dead');
          const some = dead.slice(0, one.pick || dead.length);
          for (const job of some) Object.assign(job, { state: 'ready', failures: 0 });
          model.serve(one.queue);
          return [some.length, dead.length - some.length];
        });
        break;
      case 'purge': {
        const state = (['', 'ready', 'delayed', 'dead', 'taken'] as const)[one.pick % 5] ?? '';
        this.#run(11, 'queue.purge', [state], one.queue, () => {
          const states = state === '' ? (['ready', 'delayed', 'dead'] as const) : [state];
          const jobs = model.in(one.queue, ...states);
          for (const job of jobs) model.drop(job);
          model.serve(one.queue);
          return [jobs.length, 0];
        });
        break;
      }
      case 'remove':
        this.#run(11, 'queue.remove', [one.pick], one.queue, () => {
          const job = model.jobs.find(({ queue: of, id }) => of === one.queue && id === one.pick);
          if (job === undefined || job.state === 'lent') return 'NOT_FOUND';
          model.drop(job);
          model.serve(one.queue);
          return job.state;
        });
        break;
      case 'limit':
        this.#run(11, 'queue.set', [one.most, one.failures, null, null, null], one.queue, () => {
          model.limits.set(one.queue, one);
          model.serve(one.queue);
          return [one.most, one.failures, 30_000, 300_000, false];
        });
        break;
      case 'pass':
        this.#pass(one.ms, 0);
        break;
      case 'stop':
        // Before dates nobody knows how long the cluster was stopped.
        this.#pass(1, model.dated ? one.ms : 0);
        break;
      case 'confirm':
      case 'cancel':
        this.#settle(one.do, one.pick);
        break;
      case 'end':
        this.#lanes.delete(one.session);
        this.#end(one.session);
        break;
      case 'cut':
        this.#restart();
        break;
      default:
        this.#tell(one);
    }
    this.check();
  }

  /** @throws AssertionError when anything is not as it should be */
  check(): void {
    const { model } = this;
    for (const name of QUEUES) {
      const jobs = model.in(name, 'ready', 'delayed', 'taken', 'lent', 'dead');
      const rows = this.#replica.look('queue.look', ['', 9, 0, 1000], name) as unknown[][];
      expect(
        rows.map(([id, state, , deliveries, failures, left, , priority]) => [
          id,
          state,
          deliveries,
          failures,
          left,
          priority,
        ]),
      ).to.deep.equal(
        jobs.map(({ id, state, deliveries, failures, due, priority }) => [
          id,
          state === 'lent' ? 'taken' : state,
          deliveries,
          failures,
          state === 'delayed' ? due - model.date : state === 'taken' ? due - model.time : 0,
          priority,
        ]),
      );
    }
    const ahead = model.date - model.time;
    const dues = model.jobs.map(({ state, due }) => (state === 'taken' ? due : due - ahead));
    const next = Math.min(...dues, ...model.line.map(({ deadline }) => deadline));
    expect(this.#replica.machine.deadline(), 'an early deadline is harmless').to.be.at.most(next);
  }

  /** @throws AssertionError when the other replica has other rows */
  compare(): void {
    if (this.#copy !== undefined)
      expect(this.#copy.machine.fingerprint()).to.equal(this.#replica.machine.fingerprint());
  }

  #pass(ms: number, stopped: number): void {
    const { model } = this;
    model.pass(ms, stopped);
    this.#replica.time = model.time;
    this.#apply(stopped > 0 ? encodeTimestampEntry(EPOCH + model.date, false) : encodeTickEntry());
  }

  #ask({ queue: name, session: of, form, most, wait, visibility }: Extract<Step, { do: 'ask' }>): void {
    const { model } = this;
    const lane = (this.#lanes.get(of) ?? 0) + 1;
    const expected = () => {
      const who = { queue: name, session: of, lane };
      const wants = { form, most: form === 'take' ? 1 : most, visibility, deadline: model.time + wait };
      const ask: Ask = { ...who, ...wants, waited: false, given: [] };
      const given = model.give(ask);
      if (given !== undefined) return given;
      if (wait === 0) return form === 'take' ? null : [];
      model.line.push({ ...ask, waited: true });
      return 'PENDING';
    };
    if (form === 'take') this.#run(of, 'queue.take', [wait], name, expected);
    else this.#run(of, 'queue.consume', [most, wait, visibility, form === 'takeAll'], name, expected);
  }

  /** A worker says what has become of a message, whether it still has it or not. */
  #tell({
    do: what,
    session: of,
    pick: which,
    delay,
  }: Extract<Step, { delay: number | null }> & { session: number; pick: number }): void {
    const { model } = this;
    const receipts = this.#receipts;
    const [name, id, delivery] = receipts[receipts.length - 1 - (which % Math.max(1, receipts.length))] ?? [
      'jobs',
      9999,
      1,
    ];
    const judged = () => model.judge(name, id, delivery);
    const told = (done: (job: Job, how: number) => unknown) => () => {
      const [how, , job] = judged();
      if (job === undefined) return how === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
      const came = done(job, how);
      model.serve(name);
      return came;
    };
    const nacked = (fails: (job: Job) => void) =>
      told((job, how) => {
        if (how === 0) fails(job);
        if (!model.jobs.includes(job)) return ['ready', 0];
        return [job.state, job.state === 'delayed' ? job.due - model.date : 0];
      });
    switch (what) {
      case 'ack':
        this.#run(of, 'queue.ack', [[[id, delivery]], []], name, () => {
          const [how, last, job] = judged();
          if (job !== undefined) model.drop(job);
          model.serve(name);
          return [[how, last]];
        });
        break;
      case 'ack and produce':
        this.#run(of, 'queue.ack', [[[id, delivery]], [['done', Buffer.from('x'), 0, 4]]], name, () => {
          const [how, last, job] = judged();
          if (job === undefined) return how === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
          model.drop(job);
          model.serve(name);
          model.produce('done');
          model.serve('done');
          return [[how, last]];
        });
        break;
      case 'nack':
        this.#run(
          of,
          'queue.nack',
          [id, delivery, delay, false],
          name,
          nacked((job) => {
            model.spoken(job);
            model.fail(job, delay);
          }),
        );
        break;
      case 'release':
        this.#run(
          of,
          'queue.nack',
          [id, delivery, delay, true],
          name,
          nacked((job) => {
            model.spoken(job);
            model.handBack(job, delay ?? 0);
          }),
        );
        break;
      case 'extend':
        this.#run(of, 'queue.extend', [id, delivery, 700], name, () => {
          const [how, , job] = judged();
          if (job === undefined || job.state === 'dead') return how === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
          if (job.state !== 'taken' && model.free(name) <= 0) return 'STALE_RECEIPT';
          if (job.state !== 'taken') job.holder = of;
          Object.assign(job, { state: 'taken', due: model.time + 700, open: false, waits: false });
          return 700;
        });
        break;
      case 'reject':
        this.#run(
          of,
          'queue.reject',
          [id, delivery, 'why'],
          name,
          told((job) => {
            model.die(job);
            return 'dead';
          }),
        );
        break;
    }
  }

  /** Somebody has received what he waited for; or gives up a command that waits, or whose answer he has not confirmed. */
  #settle(how: 'confirm' | 'cancel', which: number): void {
    const { model } = this;
    const asks = how === 'confirm' ? model.loans.filter(({ waited }) => waited) : [...model.line, ...model.loans];
    const one = asks[which % Math.max(1, asks.length)];
    if (one === undefined) return;
    const isOne = (ask: Ask) => ask.session === one.session && ask.lane === one.lane;
    if (how === 'confirm') {
      this.#run(one.session, 'lane.confirm', [[one.lane]], '', () => {
        model.confirm(isOne);
        return null;
      });
      return;
    }
    model.giveUp(isOne);
    model.serve(one.queue);
    model.ease();
    const replicas = [this.#replica, this.#copy].filter((replica) => replica !== undefined);
    const confirmed = one.waited ? 0 : one.lane - 1;
    const voided = replicas.map((replica) => replica.run(one.session, one.lane, 'lane.void', [], { confirmed }));
    for (const applied of voided) {
      expect(answer(applied.outcome)).to.equal('VOID');
      this.#heard(applied);
    }
    model.settled = [];
  }

  #end(of: number): void {
    const { model } = this;
    model.giveUp((ask) => ask.session === of, true);
    const hand = model.hand(of).sort((a, b) => (a.queue < b.queue ? -1 : a.queue > b.queue ? 1 : a.id - b.id));
    for (const job of hand) model.lose(job, hand.length === 1);
    for (const name of ['done', 'jobs']) model.serve(name);
    model.ease();
    this.#apply(encodeSweepEntry(1000, [of]));
  }

  /** Whoever sends the next command has received the answers to those before. */
  #run<N extends OperationName>(
    of: number,
    name: N,
    argument: ArgumentOf<N>,
    about: string,
    expected: () => unknown,
  ): void {
    const lane = (this.#lanes.get(of) ?? 0) + 1;
    this.#lanes.set(of, lane);
    const { model } = this;
    model.confirm((ask) => ask.session === of && !ask.waited);
    const wanted = expected();
    model.ease();
    for (const replica of [this.#replica, this.#copy]) {
      if (replica === undefined) continue;
      const applied = replica.run(of, lane, name, argument, { name: about, confirmed: lane - 1 });
      const came = answer(applied.outcome);
      const isGiven = name === 'queue.consume' || name === 'queue.take';
      if (isGiven && replica === this.#replica) this.#note(about, came);
      expect(isGiven ? shown(came) : came, `${name} ${JSON.stringify(argument)}`).to.deep.equal(wanted);
      this.#heard(applied);
    }
    model.settled = [];
  }

  #apply(entry: Buffer): void {
    this.#heard(this.#replica.apply(entry));
    if (this.#copy !== undefined) {
      this.#copy.time = this.#replica.time;
      this.#heard(this.#copy.apply(entry));
    }
    this.model.settled = [];
  }

  #heard({ settled }: ApplyResult): void {
    const came = settled.map(({ session: of, lane, outcome }) => [of, lane, shown(answer(outcome))]);
    expect(came).to.deep.equal(this.model.settled);
  }

  #note(name: string, came: unknown): void {
    if (!Array.isArray(came) || !Array.isArray(came[0])) return;
    this.#receipts.push(...came.map(([id, , delivery]) => [name, id, delivery] as const));
  }

  #restart(): void {
    this.compare();
    const cut = this.#tables.beginCheckpoint();
    while (cut.next(1000) !== null);
    cut.onFlushed();
    const copy = new Replica(createShardMachine('s0', new StrictTables()));
    feedRows(this.#tables.store, copy.machine);
    copy.machine.onRestored(this.#replica.time);
    copy.time = this.#replica.time;
    copy.index = this.#replica.index;
    this.#copy = copy;
  }
}

/** Messages without their bodies. */
function shown(came: unknown): unknown {
  if (!Array.isArray(came)) return came;
  if (came.length === 2 && Buffer.isBuffer(came[1])) return came[0];
  return came.map(([id, , delivery, failures]) => [id, delivery, failures]);
}

/** A session ends after it has given up what it had, and its number comes again: nothing of the former one may count. */
const ENDED_WITH_NOTHING: Step[] = [
  { do: 'produce', queue: 'done', count: 1, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
  { do: 'ask', queue: 'done', session: 13, form: 'work', most: 1, wait: 0, visibility: 50 },
  { do: 'cancel', pick: 0 },
  { do: 'end', session: 13 },
  { do: 'ask', queue: 'jobs', session: 13, form: 'work', most: 1, wait: 100, visibility: 50 },
  { do: 'ack', session: 13, pick: 0, delay: null },
  { do: 'produce', queue: 'jobs', count: 1, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
];

/** Others are given out in place of the taken messages that are purged: they are not left of those. */
const PURGED_AND_GIVEN: Step[] = [
  { do: 'limit', queue: 'jobs', most: 2, failures: 2 },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 2, wait: 10, visibility: 50 },
  { do: 'produce', queue: 'jobs', count: 40, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 1, wait: 10, visibility: 50 },
  { do: 'purge', queue: 'jobs', pick: 14 },
];

describe('work queues compared with a reference model', () => {
  it('match the model under random operations, as does a replica restored from a checkpoint', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 120, size: 'max' }), (steps) => {
        // By the rules of earlier releases, by those of today, and changing over in the middle.
        for (const begins of [-1, 0, steps.length >> 1]) {
          const trio = new Trio();
          for (const [i, one] of steps.entries()) {
            if (i === begins) trio.begin();
            trio.take(one);
          }
          trio.compare();
        }
      }),
      { numRuns: 20, examples: [[ENDED_WITH_NOTHING], [PURGED_AND_GIVEN]] },
    );
  });

  it('match the model when workers die frequently and leave possible poison messages', () => {
    fc.assert(
      fc.property(fc.array(dying, { maxLength: 120, size: 'max' }), (steps) => {
        const trio = new Trio();
        trio.begin();
        for (const one of steps) trio.take(one);
        trio.compare();
      }),
      { numRuns: 20 },
    );
  });
});
