/** Tests that job events, message groups, schedules and dead-letter texts stay in the state store, not in memory. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V3, RULES_V4, StateMachineRules } from '../../../../../node/engine/rules.js';
import { keyPrefixOf } from '../../../../../node/engine/tables/checkpoint-view.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { GroupRows } from '../../../../../node/replication/groups/group-rows.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { MessageGroups } from '../../../../../node/services/queues/delivery/message-groups.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../../../protocol/schema/operations.js';
import { RowStore } from '../../../../differential/row-store.js';
import { readEvents } from '../../../../support/services/queue-shard-fixture.js';
import { encodePlanEntry } from '../../../../support/services/released-entries.js';
import { positionAt, TestReplica } from '../../../../support/services/test-replica.js';
import { patch } from '../../../../support/stub.js';

const SESSION_ID = 11;
const HOUR_MS = 3_600_000;
const EMPTY_KEY = Buffer.alloc(0);

/** A state store that counts reads, and writes and loads checkpoints as a node does. */
class ReadCountingStore extends RowStore {
  reads = 0;
  bytesRead = 0;

  override readRow(group: string, key: Buffer): Buffer | undefined {
    const value = super.readRow(group, key);
    this.reads++;
    this.bytesRead += value?.length ?? 0;
    return value;
  }

  override *rowsAfter(group: string, after: Buffer) {
    for (const row of super.rowsAfter(group, after)) {
      this.reads++;
      this.bytesRead += row.value.length;
      yield row;
    }
  }

  newTables(): Tables {
    return new Tables(undefined, (name) => new GroupRows(this, 's0', keyPrefixOf(name)));
  }

  /** Writes a checkpoint of `tables`. `duringWrite` runs while the checkpoint is in progress. */
  checkpoint(tables: Tables, duringWrite = () => {}): void {
    tables.enableRowCounts();
    const cut = tables.beginCheckpoint();
    duringWrite();
    const slices: Buffer[] = [];
    for (let slice = cut.next(4096); slice !== null; slice = cut.next(4096)) slices.push(slice);
    this.commit(slices);
    cut.onFlushed();
  }

  load(tables: Tables, after: Buffer = EMPTY_KEY): void {
    for (const { key, value } of this.rowsAfter('s0', after)) {
      const behind = tables.loadRow(key, value);
      if (behind === undefined) continue;
      this.load(tables, behind);
      return;
    }
  }
}

class TestShard {
  readonly stateStore = new ReadCountingStore();
  readonly #limits: QueueLimits;
  tables = this.stateStore.newTables();
  replica: TestReplica;
  #lastSequence = 0;

  constructor(limits: Partial<QueueLimits> = {}, version = NEWEST_ENTRY_VERSION) {
    this.#limits = { ...QUEUE_LIMITS, ...limits };
    this.replica = new TestReplica(createShardMachine('s0', this.tables, { queue: this.#limits }), version);
    this.replica.apply(encodeTimestampEntry(1_700_000_000_000, false));
    this.retainEvents();
  }

  /** A log of release 0.2.0 has the operations that are now retired. */
  get #isOld(): boolean {
    return this.replica.version < RULES_V4;
  }

  retainEvents(name = 'jobs'): void {
    if (this.#isOld) this.run('queue.keep', [HOUR_MS], name);
    else this.run('queue.configure', [[['keep_ms', HOUR_MS]]], name);
  }

  run<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = 'jobs'): unknown {
    return this.replica.execute(SESSION_ID, ++this.#lastSequence, operation, argument, {
      name,
      confirmed: this.#lastSequence - 1,
    });
  }

  switchRules(): this {
    this.replica.switchRules();
    return this;
  }

  /** Enqueues and consumes a message, and returns its ID. */
  enqueueAndConsume(name = 'jobs'): number {
    const id = this.run('queue.enqueue', [encode(0)], name) as number;
    this.run('queue.consume', [1, 0, 0, false], name);
    return id;
  }

  finishJobs(bytes: number, count = 1, name = 'jobs'): void {
    for (let i = 0; i < count; i++)
      this.run('queue.finish', [this.enqueueAndConsume(name), 1, Buffer.alloc(bytes, i)], name);
  }

  addSchedule(name: string, bytes: number, cron = ''): void {
    const schedule = [name, Buffer.alloc(bytes), 4, cron, '', cron === '' ? 1000 : 0, false] as const;
    if (this.#isOld) this.run('queue.schedule', schedule);
    else this.run('schedule.set', [schedule, false, 0, 0]);
  }

  /**
   * Adds job events, schedules, dead letters and a message group, so that every table that is read on demand has rows.
   */
  fillPagedTables(): void {
    this.finishJobs(10_000, 20);
    this.run('queue.progress', [this.enqueueAndConsume(), 1, encode(40)]);
    for (let i = 0; i < 20; i++) this.addSchedule(`s${i}`, 10_000, i < 10 ? '' : '* * * * *');
    if (this.#isOld) this.run('queue.set', [null, 1, null, null, null], 'dead');
    else this.run('queue.configure', [[['max_deliver', 1]]], 'dead');
    for (let i = 0; i < 20; i++)
      this.run('queue.fail', [this.enqueueAndConsume('dead'), 1, 0, 'why', 'at'.repeat(1000)], 'dead');
    this.run('queue.line', ['g'.repeat(250), new Array(200).fill([encode(0), 0, 4, '', 0])], 'lines');
  }

  /** Returns the results of reads that cover the data written by `fill`. */
  querySampleData(): unknown {
    const { replica } = this;
    return [
      replica.query('queue.report', [7], 'jobs'),
      replica.query('queue.stacks', [[1, 20, 21]], 'dead'),
      replica.query('schedule.list', ['s3', 2], 'jobs'),
      replica.machine
        .service(ShardQueueService)
        ?.recentQueues()
        .find(({ name }) => name === 'jobs')?.progress,
      [...replica.machine.unplannedSchedules()],
      replica.machine.deadline(),
      replica.machine.fingerprint(),
    ];
  }

  /** Writes a checkpoint and reloads the shard from it. Returns the number of bytes that loading read. */
  restart(): number {
    const { stateStore, replica } = this;
    stateStore.checkpoint(this.tables);
    stateStore.bytesRead = 0;
    this.tables = stateStore.newTables();
    const machine = createShardMachine('s0', this.tables, { queue: this.#limits });
    stateStore.load(this.tables);
    machine.onRestored(replica.time);
    this.replica = patch(new TestReplica(machine, replica.version), { index: replica.index, time: replica.time });
    return stateStore.bytesRead;
  }

  /** Returns [events missed, events returned] for a listener that starts at the first job event. */
  countEvents(name = 'jobs'): number[] {
    const [, missed, events] = readEvents(this.replica, 0, name);
    return [missed, events.length];
  }
}

describe('queue data in the state store', () => {
  it('stores no row counts or derived rows under rules 3, and rebuilds the indexes at startup', () => {
    const shard = new TestShard({}, RULES_V3);
    shard.fillPagedTables();
    const before = shard.querySampleData();
    shard.restart();
    expect(shard.querySampleData()).to.deep.equal(before);
    expect(shard.tables.version).to.equal(4);
    const ofQueues = (keys: Buffer[]) => keys.map(String).filter((key) => key.startsWith('queues.'));
    const stored = [...shard.stateStore.rowsAfter('s0', EMPTY_KEY)].map(({ key }) => key);
    expect(ofQueues(stored)).to.deep.equal(ofQueues([...shard.tables.rows()].map(([key]) => key)));
  });

  it('stores the index rows after the switch from rules 3, so that later startups read few bytes', () => {
    const shard = new TestShard({}, RULES_V3);
    shard.fillPagedTables();
    expect(shard.restart()).to.be.above(450_000);
    expect(shard.tables.dirtyBytes).to.equal(0);
    const before = shard.switchRules().querySampleData();
    expect(shard.tables.dirtyBytes).to.be.above(50_000);
    expect(shard.restart()).to.be.below(30_000);
    expect(shard.querySampleData()).to.deep.equal(before);
  });

  for (const [title, rules, results_bytes] of [
    [
      'counts schedule bodies as dirty bytes, and job results twice: as events and as retained jobs',
      NEWEST_ENTRY_VERSION,
      1_200_000,
    ],
    ['counts job results and schedule bodies as dirty bytes by their size under rules 4', RULES_V4, 600_000],
  ] as const)
    it(title, () => {
      const shard = new TestShard({}, rules);
      shard.finishJobs(60_000, 10);
      expect(shard.tables.dirtyBytes).to.be.within(results_bytes, results_bytes + 20_000);
      shard.addSchedule('large', 900_000);
      shard.addSchedule('large', 400_000);
      expect(shard.tables.dirtyBytes).to.be.within(results_bytes + 400_000, results_bytes + 420_000);
    });

  it('does not read the state store per job for a queue without job events, message groups or schedules', () => {
    const shard = new TestShard();
    shard.fillPagedTables();
    shard.restart();
    shard.finishJobs(1, 1, 'plain');
    shard.stateStore.reads = 0;
    shard.finishJobs(1, 50, 'plain');
    expect(shard.stateStore.reads).to.equal(0);
  });

  it('evicts all job events above the byte limit in one log entry under rules 3', () => {
    const shard = new TestShard({ job_events_bytes_max: 1200 }, RULES_V3);
    shard.finishJobs(1, 1100);
    shard.finishJobs(1150);
    expect(shard.replica.machine.deadline()).to.be.above(0);
    expect(shard.countEvents()).to.deep.equal([1050, 51]);
  });

  it('evicts job events over several log entries, and only from the same queue', () => {
    const shard = new TestShard({ job_events_bytes_max: 1200 });
    shard.retainEvents('other');
    shard.finishJobs(10, 1, 'other');
    const id = shard.enqueueAndConsume('other');
    shard.finishJobs(1, 1100);
    shard.finishJobs(1150);
    shard.restart();
    expect(shard.replica.machine.deadline()).to.equal(0);
    shard.run('queue.finish', [id, 1, null], 'other');
    expect(shard.replica.machine.deadline()).to.equal(0);
    for (let i = 0; i < 50 && shard.replica.machine.hasDueWork; i++) shard.replica.advance(0);
    expect(shard.replica.machine.deadline()).to.be.above(0);
    expect([shard.countEvents(), shard.countEvents('other')]).to.deep.equal([
      [1060, 41],
      [0, 2],
    ]);
  });

  it('evicts job events over several log entries, and only from the same queue, under rules 4', () => {
    const shard = new TestShard({ job_events_bytes_max: 1200 }, RULES_V4);
    shard.retainEvents('other');
    shard.finishJobs(10, 1, 'other');
    const id = shard.enqueueAndConsume('other');
    shard.finishJobs(1, 1100);
    shard.finishJobs(1150);
    shard.restart();
    expect(shard.replica.machine.deadline()).to.equal(0);
    shard.run('queue.finish', [id, 1, null], 'other');
    expect(shard.replica.machine.deadline()).to.equal(0);
    shard.replica.advance(0);
    expect(shard.replica.machine.deadline()).to.be.above(0);
    expect([shard.countEvents(), shard.countEvents('other')]).to.deep.equal([
      [1060, 41],
      [0, 2],
    ]);
  });

  it('limits the bytes of due schedules per log entry', () => {
    const shard = new TestShard();
    for (let i = 0; i < 7; i++) shard.addSchedule(`s${i}`, 999_000);
    const sizeAfter = (ms: number) => shard.replica.advance(ms) && shard.replica.query('queue.size', [], 'jobs');
    expect([1000, 0, 0, 0].map(sizeAfter)).to.deep.equal([2, 4, 6, 7]);
  });

  it('limits the bytes of due schedules per log entry only after the switch from rules 3 to rules 4', () => {
    const shard = new TestShard({}, RULES_V3);
    for (let i = 0; i < 7; i++) shard.addSchedule(`s${i}`, 999_000);
    const sizeAfter = (ms: number) => shard.replica.advance(ms) && shard.replica.query('queue.size', [], 'jobs');
    expect(sizeAfter(1000)).to.equal(7);
    shard.replica.switchRules(RULES_V4);
    expect([sizeAfter(1000), sizeAfter(0)]).to.deep.equal([12, 14]);
  });

  it('sets the next due times for at most 16 MiB of cron schedule bodies per log entry', () => {
    const shard = new TestShard();
    for (let i = 0; i < 18; i++) shard.addSchedule(`s${i}`, 999_000, '* * * * *');
    const unplanned = () => [...shard.replica.machine.unplannedSchedules()];
    const plans = unplanned().map(({ queue, name, timingIndex }): [string, string, number, number] => [
      queue,
      name,
      timingIndex,
      60_000,
    ]);
    shard.replica.apply(encodePlanEntry(1, plans));
    expect(unplanned()).to.have.length(1);
  });

  it("delivers a message group's lowest waiting ID next, across checkpoints, restarts and the switch from rules 3", async () => {
    const kinds = ['join', 'next', 'next', 'die', 'remove', 'redrive', 'cut', 'restart', 'switch'] as const;
    const step = fc.tuple(fc.constantFrom(...kinds), fc.constantFrom('a', 'b'), fc.integer({ min: 1, max: 70 }));
    const property = fc.property(fc.array(step, { maxLength: 50, size: 'max' }), (steps) => {
      const disk = new ReadCountingStore();
      const open = () => {
        const tables = disk.newTables();
        const opened = { tables, groups: new MessageGroups(tables), rules: new StateMachineRules(tables) };
        disk.load(tables);
        return opened;
      };
      let state = open();
      let last = 0;
      const model = { a: new MessageGroupModel(), b: new MessageGroupModel() };
      for (const [kind, name, count] of steps) {
        const group = model[name];
        const join = (id: number, isNew: boolean) => {
          state.groups.join('q', name, id, isNew);
          group.addMessage(id);
        };
        const leave = (id: number | undefined, isGone: boolean) => {
          if (id !== undefined) expect(state.groups.leave('q', id, isGone)).to.equal(group.removeMessage(id, isGone));
        };
        const actions = {
          join: () => join(++last, true),
          next: () => leave(group.activeId, true),
          die: () => leave(count % 2 === 0 ? group.activeId : group.waitingIds.at(-1), false),
          remove: () => leave(group.waitingIds[(7 * count) % group.waitingIds.length] ?? group.deadLetterIds[0], true),
          redrive: () => group.deadLetterIds.length > 0 && join(group.deadLetterIds.pop() as number, false),
        };
        if (kind === 'switch') state.rules.advance(positionAt(0));
        else if (kind === 'cut') disk.checkpoint(state.tables, actions.next);
        else if (kind === 'restart') {
          disk.checkpoint(state.tables);
          state = open();
        } else for (let i = 0; i < (kind === 'join' ? 2 * count : count / 2); i++) actions[kind]();
        expect(state.groups.hasActiveMessage('q', name)).to.equal(group.activeId !== undefined);
      }
    });
    await fc.assert(property, { numRuns: 40 });
  });
});

class MessageGroupModel {
  activeId: number | undefined;
  waitingIds: number[] = [];
  deadLetterIds: number[] = [];

  addMessage(id: number): void {
    if (this.activeId === undefined) this.activeId = id;
    else this.waitingIds = [...this.waitingIds, id].sort((a, b) => a - b);
  }

  removeMessage(id: number, isGone: boolean): number | undefined {
    this.waitingIds = this.waitingIds.filter((other) => other !== id);
    this.deadLetterIds = isGone ? this.deadLetterIds.filter((other) => other !== id) : [...this.deadLetterIds, id];
    if (id !== this.activeId) return undefined;
    this.activeId = this.waitingIds.shift();
    return this.activeId;
  }
}
