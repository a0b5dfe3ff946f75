/**
 * Tests that every list response fits the limits of the codec and of a frame, even with the longest names and values.
 */
import { expect } from 'chai';
import { encodeTimestampEntry } from '../../../../node/engine/log-entries.js';
import { PAGE_BYTES_MAX, PAGE_ITEMS_MAX } from '../../../../node/engine/paging.js';
import type { ClusterMember } from '../../../../node/services/cluster/members.js';
import { MemberTable } from '../../../../node/services/cluster/members.js';
import { createCoordinationMachine, createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { listMembers, listUsers } from '../../../../protocol/client/admin/listings.js';
import { QueueInspector } from '../../../../protocol/client/queues/queue-inspector.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { Field } from '../../../../protocol/encoding/fields.js';
import { ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import {
  type ArgumentOf,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { stubConnection } from '../../../support/protocol/stub-connection.js';
import { TestReplica } from '../../../support/services/test-replica.js';
import { patch, stub } from '../../../support/stub.js';

const LONG_NAME = '€'.repeat(250);
const MESSAGE_BODY = Buffer.alloc(490);

/** Operations whose declared result can exceed a frame, and whose handlers therefore limit it. */
const HANDLER_LIMITED_OPERATIONS: readonly OperationName[] = [
  'queue.consume',
  'queue.work',
  'queue.batch',
  'line.batch',
  'queue.look',
  'queue.stacks',
  'queue.listen',
  'queue.events',
  'queue.peek',
  'queue.schedules',
  'queue.children',
  'schedule.list',
  'queue.get',
  'queue.completed',
  'queue.follow',
  'queue.lookup',
  'queue.jobs',
  'queue.state',
  'queue.logs',
  'bullmq.work',
  'bullmq.job',
  'bullmq.list',
  'bullmq.children',
  'bullmq.values',
  'lock.find',
  'lock.describe',
  'sem.list',
  'sem.list_scoped',
  'member.list',
  'member.page',
  'line.watch',
  'watch.changes',
  'file.list',
  'file.list_scoped',
  'file.scan',
  'file.scan_scoped',
  'user.list',
  'user.page',
];

/** Returns upper bounds on the item count and encoded size of a field's largest value. */
function maxEncodedSize({ shape }: Field<unknown>): readonly [items: number, bytes: number] {
  switch (shape?.kind) {
    case 'text':
      return [1, 3 + 3 * shape.max];
    case 'bytes':
      return [1, 5 + shape.max];
    case 'oneOf':
      return [1, 32];
    case 'orNull':
      return maxEncodedSize(shape.field);
    case 'list': {
      const [items, bytes] = maxEncodedSize(shape.item);
      return [1 + shape.max * items, 3 + shape.max * bytes];
    }
    case 'either':
      return shape.items.map(maxEncodedSize).reduce((a, b) => [Math.max(a[0], b[0]), Math.max(a[1], b[1])]);
    case 'tuple':
      return shape.items.map(maxEncodedSize).reduce((sum, [items, bytes]) => [sum[0] + items, sum[1] + bytes], [1, 1]);
    default:
      return [1, 9];
  }
}

/** A state machine with one session. */
class SingleSessionGroup extends TestReplica {
  #lastSequence = 0;
  #session = 1;

  static createCoordination(): SingleSessionGroup {
    const group = new SingleSessionGroup(createCoordinationMachine().machine);
    group.#session = group.execute(0, 0, 'session.open', ['test', 10_000]) as number;
    return group;
  }

  runCommand<N extends OperationName>(name: N, argument: ArgumentOf<N>, fence = ''): ResultOf<N> {
    return this.execute(this.#session, ++this.#lastSequence, name, argument, {
      confirmed: this.#lastSequence - 1,
      fence,
    }) as ResultOf<N>;
  }

  /** Returns a client stub that reads from this state machine. */
  asCluster(): Pick<Cluster, 'read'> {
    const read: Cluster['read'] = async (name, argument) => {
      const value = this.query(name, argument);
      if (typeof value === 'string') throw new ConcordError(value as ErrorCode);
      expect(encode(value).length).to.be.below(PAGE_BYTES_MAX + 16);
      return stub({ value: value as never });
    };
    return { read };
  }
}

describe('size of list responses', () => {
  it('bounds every response to one frame, either by its schema or by a known limit in its handler', () => {
    const tooLarge = Object.entries(OPERATIONS).filter(([, { result }]) => {
      const [items, bytes] = maxEncodedSize(result);
      return items > PAGE_ITEMS_MAX || bytes > PAGE_BYTES_MAX;
    });
    expect(
      tooLarge.map(([name]) => name),
      'build the result with node/engine/paging.ts, and test it here',
    ).to.have.members(HANDLER_LIMITED_OPERATIONS);
  });

  for (const [limit, count, names] of [
    ['items', 300, 'q'],
    ['bytes', 50, LONG_NAME],
  ] as const)
    it(`lists all users even if they exceed the ${limit} of one response`, async () => {
      const group = SingleSessionGroup.createCoordination();
      const permissions = new Array(64).fill(['write', 'queue', names]);
      for (let i = 0; i < count; i++) group.runCommand('user.set', [`user${i}`, permissions, 0, null, 0]);
      expect(group.query('user.list', ['', 1000])).to.have.length.within(1, count - 1);
      expect(group.runCommand('user.list', ['', 1000], 'lock:1'), 'fenced').to.have.length.within(1, count - 1);
      expect((await listUsers(group.asCluster())).rows).to.have.length(count);
    });

  it('lists all members even if they exceed one response', async () => {
    const { machine } = createCoordinationMachine();
    const members = Array.from({ length: 5000 }, (_, i): ClusterMember => {
      return { id: `n${1000 + i}`, address: 'a'.repeat(255), incarnation: 'i', state: 'removed', since: 1 };
    });
    const { all } = MemberTable.prototype;
    patch(MemberTable.prototype, { all: () => members.values() });
    try {
      const group = new SingleSessionGroup(machine);
      expect(group.query('member.list', [])).to.equal('TOO_BIG');
      expect((await listMembers(group.asCluster())).rows).to.have.length(5000);
    } finally {
      MemberTable.prototype.all = all;
    }
  });

  it('pages dead letters with long reasons, and rejects a request for too many stack traces', async () => {
    const group = new SingleSessionGroup(createShardMachine('s0'));
    group.apply(encodeTimestampEntry(1, false));
    group.runCommand('queue.configure', [[['max_deliver', 1]]]);
    group.runCommand('queue.produce', [new Array(1000).fill([MESSAGE_BODY, 0, 4, '', 0]), 0]);
    const deliveries = group.runCommand('queue.consume', [1000, 0, 0, false]);
    for (const [id, , delivery] of deliveries)
      group.runCommand('queue.fail', [id, delivery, null, LONG_NAME, '€'.repeat(2000)]);
    const cluster = group.asCluster();
    expect((await cluster.read('queue.peek', ['dead', 9, 0, 1000])).value).to.have.length.within(500, 999);
    const ids = deliveries.slice(0, 400).map(([id]) => id);
    expect(group.query('queue.stacks', [ids])).to.equal('TOO_BIG');
    const connection = stubConnection((_, name, argument) => cluster.read(name, argument));
    const inspector = new QueueInspector(connection, { group: 's0', name: '' });
    const stacks = await inspector.stackTraces(
      ids.map((id) => ({ id })),
      {},
    );
    expect(stacks.filter(({ length }) => length === 2000)).to.have.length(400);
  });

  it('pages jobs and job events with long keys', () => {
    const group = new SingleSessionGroup(createShardMachine('s0'));
    group.apply(encodeTimestampEntry(1, false));
    group.runCommand('queue.configure', [Object.entries({ keep_ms: 60_000, lifecycle_events: true })] as never);
    for (let i = 0; i < 1000; i++)
      group.runCommand('queue.add', [
        [[MESSAGE_BODY, Object.entries({ name: LONG_NAME, key: `${LONG_NAME}${i}` })]],
      ] as never);
    const jobs = group.query('queue.jobs', [['most', 1000]]) as ResultOf<'queue.jobs'>;
    const events = group.query('queue.follow', [
      ['after', 0],
      ['lifecycle', true],
    ]) as ResultOf<'queue.follow'>;
    for (const [page, rows] of [
      [jobs, fromPairs(jobs).jobs],
      [events, fromPairs(events).events],
    ] as const) {
      expect(rows).to.have.length.within(100, 999);
      expect(encode(page).length).to.be.below(PAGE_BYTES_MAX + 100);
    }
  });

  it('pages schedules with long names', async () => {
    const group = new SingleSessionGroup(createShardMachine('s0'));
    for (let i = 0; i < 600; i++)
      group.runCommand('schedule.set', [
        [`${LONG_NAME}${i}`, MESSAGE_BODY, 4, LONG_NAME, LONG_NAME, 0, false],
        false,
        0,
        0,
      ]);
    for (const operation of ['queue.schedules', 'schedule.list'] as const)
      expect((await group.asCluster().read(operation, ['', 1000])).value).to.have.length.within(300, 599);
  });

  it('returns the correct page of `lock.waits` for every skip offset', () => {
    const group = SingleSessionGroup.createCoordination();
    const acquire = (owner: number, mode: number) =>
      group.runCommand('lock.acquire', [owner, [['lock', mode]], 60_000, 0, 0, 0, '']);
    for (let owner = 1; owner <= 30; owner++) acquire(owner, 1);
    for (const owner of [1, 31, 32]) acquire(owner, 3);
    acquire(33, 1);
    const all = group.query('lock.waits', [500]) as unknown[];
    expect(all).to.have.length(29 + 30 + 30 + 1);
    for (let skip = 0; skip <= all.length; skip++)
      expect(group.query('lock.waits', [7, skip])).to.deep.equal(all.slice(skip, skip + 7));
  });
});
