/** Invariants of job positions and open flows, which hold after every log entry. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { countInState, listState } from '../../../node/services/queues/bullmq/state-lists.js';
import type { JobKey } from '../../../node/services/queues/core/job-feature.js';
import { STATE_MASKS, stateNameAt } from '../../../node/services/queues/core/state-names.js';
import type { ChildRecord } from '../../../node/services/queues/flows/child-records.js';
import type { MessageLifecycle } from '../../../node/services/queues/lifecycle/message-lifecycle.js';
import { DELAYED_LEVEL, FIRST_POSITION } from '../../../node/services/queues/order/position-index.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import type { BullMQJobState } from '../../../protocol/schema/services/bullmq.js';
import { CHILD_STANDINGS } from '../../../protocol/schema/services/flows.js';
import { MESSAGE_STATES, type MessageState, PRIORITY } from '../../../protocol/schema/services/queue-model.js';

export function checkPositionsAndFlows(machine: GroupMachine, queue: string): void {
  const queues = machine.service(ShardQueueService) as ShardQueueService;
  const { lifecycle } = queues;
  checkPositions(lifecycle, queue);
  for (const state of MESSAGE_STATES)
    for (const id of idsInState(lifecycle, queue, state)) {
      ok(state !== 'blocked' || lifecycle.features.blockReasonOf(queue, id), `job ${id} is blocked without a reason`);
      checkOpenParent(queues, [queue, id], state);
    }
  for (const id of listIds(lifecycle, queue, 'completed')) checkOpenParent(queues, [queue, id], 'completed');
}

export function listIds(
  lifecycle: MessageLifecycle,
  queue: string,
  state: BullMQJobState,
  isReverse = false,
): number[] {
  return Array.from(listState(lifecycle, queue, state, [], isReverse), ([, , , id]) => id);
}

function idsInState({ messages }: MessageLifecycle, queue: string, state: MessageState): number[] {
  return Array.from(
    messages.find(queue)?.messagesAfter(PRIORITY.highest, 0, STATE_MASKS[state]) ?? [],
    ([{ id }]) => id,
  );
}

function checkPositions(lifecycle: MessageLifecycle, queue: string): void {
  const { positions, partitions, messages } = lifecycle;
  for (const [level, anchor, , id] of positions.index.scan(queue, FIRST_POSITION, false)) {
    const location = lifecycle.locate(queue, id);
    ok(location, `the position index has the missing job ${id}`);
    strictEqual(stateNameAt(location), level === DELAYED_LEVEL ? 'delayed' : 'ready', `job ${id} has a stale position`);
    ok(level !== DELAYED_LEVEL || anchor === location.page.dueAt(location.slot), `job ${id} has a stale due time`);
  }
  const indexed = [...positions.index.scan(queue, [DELAYED_LEVEL, 0, 0, 0], false)];
  strictEqual(positions.index.countDelayed(queue), indexed.length, 'the index miscounts its delayed jobs');
  const [waiting = [], prioritized = [], delayed = []] = (['waiting', 'prioritized', 'delayed'] as const).map(
    (state) => {
      const ids = listIds(lifecycle, queue, state);
      deepStrictEqual(listIds(lifecycle, queue, state, true), ids.toReversed(), `the reverse ${state} list differs`);
      return ids;
    },
  );
  const listed = [...waiting, ...prioritized];
  const ready = idsInState(lifecycle, queue, 'ready').filter((id) => partitions.partitionOf(queue, id) === undefined);
  deepStrictEqual(listed.toSorted(), ready.toSorted(), `the jobs ${ready} are ready, but ${listed} are listed`);
  strictEqual(delayed.length, countInState(lifecycle, queue, 'delayed'), 'the delayed list differs from its count');
  const stored = messages.find(queue);
  strictEqual(stored && positions.firstReady(stored)?.id, listed[0], 'the first listed job is not delivered next');
}

function checkOpenParent({ flows, lifecycle }: ShardQueueService, parent: JobKey, state: string): void {
  const row = flows.open.get(...parent);
  if (row === undefined) return;
  const records = Array.from(
    { length: flows.childCountOf(...parent) },
    (_, i) => flows.children.get(parent, i) as ChildRecord,
  );
  const counts = CHILD_STANDINGS.map((name) => records.filter(({ standing }) => standing === name).length);
  deepStrictEqual(row.counts, counts, `the counts of parent ${parent} differ from its records`);
  for (const [position, { queue, id, status, standing }] of records.entries())
    if (status === 'live' || standing === 'unprocessed') {
      const link = lifecycle.locate(queue, id) && flows.links.get(queue, id);
      deepStrictEqual([link?.parent, link?.position], [parent, position], `parent ${parent} has lost its child ${id}`);
    }
  if (!row.isWaiting) return;
  strictEqual(state, 'blocked', `the waiting parent ${parent} is ${state}`);
  // As on Redis, a parent whose only children were refused keeps waiting.
  const isExempt = records.length === 0 || flows.failures.hasQueued;
  ok(
    isExempt || row.expectedCount + flows.open.countOf(parent, 'unprocessed') > 0,
    `parent ${parent} waits for nothing`,
  );
}
