/** Tests that the checker of the queue invariants reports each kind of corrupt state. */
import { expect } from 'chai';
import type { MessageLocation } from '../../../node/services/messages/backlog.js';
import { TIMER_CLOCKS } from '../../../node/services/messages/store-context.js';
import type { ParentRow } from '../../../node/services/queues/flows/flow-tables.js';
import { DELAYED_LEVEL } from '../../../node/services/queues/order/position-index.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { type FinishedJob, NEWEST } from '../../../node/services/queues/retention/finished-lists.js';
import type { RetainedJob } from '../../../node/services/queues/retention/retained-jobs.js';
import { bullMQJob, childOf, settlement } from '../../support/services/bullmq-jobs.js';
import { BullMQShard, CLIENT, QUEUE } from '../../support/services/bullmq-shard.js';
import { patch, stub } from '../../support/stub.js';

/** The IDs of the jobs that `createShard` adds. */
const [COMPLETED, TAKEN, OPEN_PARENT, OPEN_CHILD, PARENT, CHILD, GROUPED, BLOCKED, DELAYED, PARTITIONED] = [
  1, 2, 3, 4, 5, 6, 7, 8, 9, 10,
] as const;

function createShard() {
  const shard = new BullMQShard();
  shard.add(bullMQJob('completed'), bullMQJob('taken'));
  shard.fetch(2);
  shard.settle(settlement(COMPLETED, 'complete', { delivery: 1 }));
  shard.addFlow(bullMQJob('parent', { children: 1 }), bullMQJob('child', childOf(QUEUE, 'parent')));
  const service = shard.pair.machine.service(ShardQueueService) as ShardQueueService;
  const { lifecycle, flows } = service;
  const at = stub<Parameters<typeof lifecycle.add>[3]>({
    time: 0,
    date: 0,
    wall: 0,
    rulesVersion: shard.pair.rulesVersion,
  });
  const group = 'group';
  for (const options of [
    {},
    { parent: [0, 'fail'] } as const,
    { group },
    { group },
    { delay_ms: 99 },
    { partition: 'p' },
  ])
    lifecycle.add(QUEUE, Buffer.from('body'), options, at, [[QUEUE, PARENT]]);
  const locate = (id: number) => lifecycle.locate(QUEUE, id) as MessageLocation;
  const finished = lifecycle.retention.lists.get(QUEUE, COMPLETED) as FinishedJob;
  const copyState = (from: number, to: number) =>
    locate(to).backlog.setState(locate(to), locate(from).page.recordAt(locate(from).slot));
  return { shard, lifecycle, flows, locate, finished, copyState };
}

/** Each corruption, by the violation that the checker must report. */
const CORRUPTIONS: Record<string, (shard: ReturnType<typeof createShard>) => unknown> = {
  'is both ready and ready': ({ lifecycle }) => lifecycle.messages.getOrCreate(QUEUE).append(CHILD, Buffer.alloc(1), 0),
  'is both taken and completed': ({ lifecycle, finished }) =>
    lifecycle.retention.lists.add(QUEUE, TAKEN, { ...finished, sequence: 99 }, NEWEST),
  'the ready count is': ({ locate }) => locate(CHILD).backlog.stateCounts.add(1, 1),
  'the size of the dead letters is': ({ locate }) => locate(CHILD).backlog.stateCounts.adjustDeadLetters(1, 1),
  'the count per session is': ({ lifecycle, locate }) =>
    lifecycle.messages.inFlight.transfer(CLIENT, 0, locate(TAKEN).backlog.name, locate(TAKEN).page),
  'the shard counts 2 retained jobs': ({ lifecycle: { retention } }) =>
    retention.completed.add(QUEUE, 99, 99, retention.completed.get(QUEUE, COMPLETED) as RetainedJob),
  'the length of the dead list is': ({ lifecycle }) => patch(lifecycle.retention.lists, { countOf: () => 1 }),
  'is wrongly listed as dead': ({ lifecycle, finished }) =>
    lifecycle.retention.lists.add(QUEUE, TAKEN, { ...finished, state: 'dead' }, NEWEST),
  'the completed list has more jobs': ({ lifecycle, finished }) =>
    lifecycle.retention.lists.add(QUEUE, COMPLETED, finished, NEWEST),
  'is not stored': ({ lifecycle, finished }) =>
    lifecycle.retention.completed.remove(QUEUE, COMPLETED, finished.sequence),
  'the row count of queues.reruns is 1, not 0': ({ lifecycle }) => lifecycle.completingDeliveries.put('other', 99, 1),
  'is blocked without a reason': ({ lifecycle, locate }) => lifecycle.block(QUEUE, locate(CHILD)),
  'is ready, but has the block reason group': ({ copyState }) => copyState(GROUPED, BLOCKED),
  'is delayed without a timer': ({ locate }) => locate(DELAYED).page.setTimer(TIMER_CLOCKS.wall, 1e15),
  'the first job of its message group is': ({ lifecycle }) => patch(lifecycle.groups, { activeIdOf: () => BLOCKED }),
  'the count of partition p is': ({ copyState }) => copyState(DELAYED, PARTITIONED),
  'has a stale position': ({ lifecycle }) => lifecycle.positions.index.add(QUEUE, [DELAYED_LEVEL, 1, 0, TAKEN]),
  'the ready list is': ({ locate }) => locate(CHILD).backlog.markPartitioned(locate(CHILD)),
  'the link of child': ({ flows }) => flows.links.delete(QUEUE, OPEN_CHILD),
  'counts 2 pending children': ({ flows }) =>
    flows.parents.put(QUEUE, PARENT, { ...(flows.parents.get(QUEUE, PARENT) as ParentRow), pendingCount: 2 }),
  'the child count of parent': ({ flows }) => flows.parents.delete(QUEUE, OPEN_PARENT),
};

describe('the checker of the queue invariants', () => {
  it('accepts a shard with every kind of job, and does not change it', () => {
    const { pair } = createShard().shard;
    const before = pair.machine.fingerprint();
    pair.checkInvariants();
    expect(pair.machine.fingerprint()).to.equal(before);
  });

  for (const [violation, corrupt] of Object.entries(CORRUPTIONS))
    it(`reports "${violation}"`, () => {
      const fixture = createShard();
      corrupt(fixture);
      expect(() => fixture.shard.pair.checkInvariants()).to.throw(violation);
    });

  it('runs after the log entries of the differential test', () => {
    const shard = new BullMQShard();
    shard.pair.machine.service(ShardQueueService)?.lifecycle.completingDeliveries.put('other', 99, 1);
    expect(() => shard.fetch()).to.throw('the row count of queues.reruns');
  });
});
