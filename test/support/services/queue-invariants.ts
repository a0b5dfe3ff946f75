/**
 * The invariants of a shard's queues, which hold after every log entry:
 *
 * - A job has one state: it is in the message store once, or in the list of completed jobs.
 * - The counts of jobs and bytes per state, session, partition, queue and shard equal the stored jobs.
 * - A list of finished jobs has only jobs in its state, has its stored length, and is the same in both directions.
 * - A job table has rows only for jobs that their queue has or retains, unless its rows outlive their jobs.
 * - A blocked job has a reason, and a job with a reason is blocked or dead.
 * - A timer fires no later than the due time of each delayed job and of each delivery.
 * - A job in flight has either a session or a row of its sessionless delivery.
 * - In a message group, every job that is not dead is blocked, except for the first.
 * - Only a ready or delayed job is in the position index, and the first job of a listing is delivered next.
 * - A parent's counts match its child records, and each child that can still run links to its record.
 * - Each reference in a job or child record has its chunks, and they count towards the limit for the job's state.
 */

import { RULES_V4 } from '../../../node/engine/rules.js';
import type { MessageLocation } from '../../../node/services/messages/backlog.js';
import { STATES } from '../../../node/services/messages/state-bits.js';
import { TIMER_CLOCKS } from '../../../node/services/messages/store-context.js';
import { listState } from '../../../node/services/queues/bullmq/state-lists.js';
import type { JobKey } from '../../../node/services/queues/core/job-feature.js';
import { STATE_MASKS, stateNameAt } from '../../../node/services/queues/core/state-names.js';
import { NO_SESSION } from '../../../node/services/queues/delivery/sessionless-deliveries.js';
import type { MessageLifecycle } from '../../../node/services/queues/lifecycle/message-lifecycle.js';
import { DELAYED_LEVEL, FIRST_POSITION } from '../../../node/services/queues/order/position-index.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import type { BullMQJobState } from '../../../protocol/schema/services/queues/bullmq.js';
import { LOCK_MARGIN_MS } from '../../../protocol/schema/services/queues/bullmq.js';
import { CHILD_STANDINGS } from '../../../protocol/schema/services/queues/flows.js';
import { MESSAGE_STATES, type MessageState } from '../../../protocol/schema/services/queues/queue-model.js';
import { addCount, getOrInsert } from '../../../protocol/util/maps.js';
import { InvariantViolation } from '../../simulation/checkers/invariant-violation.js';
import { findChunkProblem } from './chunk-invariants.js';

/** The average number of jobs that `onApplied` reads per log entry. */
const JOBS_PER_ENTRY = 4;
/** Checking an empty queue takes as long as checking this many jobs. */
const JOBS_PER_QUEUE = 16;
const ALL_STATES = Object.values(STATE_MASKS).reduce((all, mask) => all | mask);

interface Job extends MessageLocation {
  readonly state: MessageState;
}

/** Checks one state machine over time. A larger state is checked less often, so the cost per entry is constant. */
export class QueueInvariantChecker {
  #entriesUntilCheck = 0;
  /** Before `RULES_V4`, the longest delay was stored like a block, and such a job can outlive the rules switch. */
  #canHaveEndlessDelays = false;

  /** @throws InvariantViolation */
  onApplied(machine: GroupMachine): void {
    if (machine.rules.version < RULES_V4 && machine.service(ShardQueueService)?.lifecycle.messages.size)
      this.#canHaveEndlessDelays = true;
    if (--this.#entriesUntilCheck <= 0) this.check(machine);
  }

  /** @throws InvariantViolation */
  check(machine: GroupMachine): void {
    const service = machine.service(ShardQueueService);
    if (service === undefined) return;
    const { lifecycle } = service;
    const { messages, retention, jobTables } = lifecycle;
    const names = new Set(Array.from(messages.nonEmptyQueues(), ({ name }) => name));
    const perQueueTables = [retention.lists.queuesWith('completed'), retention.lists.queuesWith('dead')];
    for (const table of [...perQueueTables, ...jobTables.deletedWithJob.map(({ usageByQueue }) => usageByQueue)])
      for (const [name] of table.scan()) names.add(name);
    const queues = Array.from(names, (name) => new QueueCheck(service, name));
    for (const queue of queues) queue.run(this.#canHaveEndlessDelays);
    checkShardCounts(lifecycle, queues);
    this.#entriesUntilCheck = (messages.size + retention.completed.size + JOBS_PER_QUEUE * names.size) / JOBS_PER_ENTRY;
  }
}

export function listIds(
  lifecycle: MessageLifecycle,
  queue: string,
  state: BullMQJobState,
  isReverse = false,
): number[] {
  return Array.from(listState(lifecycle, queue, state, [], isReverse), ([, , , id]) => id);
}

function checkShardCounts({ messages, retention }: MessageLifecycle, queues: readonly QueueCheck[]): void {
  const jobs = queues.flatMap((queue) => queue.jobs);
  const compare = (subject: string, stored: number, counted: number) => {
    if (stored !== counted)
      throw new InvariantViolation(`Queues: the shard counts ${stored} ${subject}, not ${counted}`);
  };
  compare('jobs', messages.size, jobs.length);
  compare('bytes', messages.bytes, bytesOf(jobs));
  compare('retained jobs', retention.completed.size, queues.flatMap((queue) => queue.completedIds).length);
  for (const [session, count] of countBySession(jobs))
    compare(`jobs of session ${session}`, messages.inFlight.countOf(session), count);
}

function bytesOf(jobs: readonly Job[]): number {
  return jobs.reduce((bytes, { page, slot }) => bytes + page.lengthAt(slot), 0);
}

function countBySession(jobs: readonly Job[]): Map<number, number> {
  const counts = new Map<number, number>();
  for (const { page, slot } of jobs)
    if (page.stateAt(slot) === STATES.taken && page.recordAt(slot).holder !== NO_SESSION)
      addCount(counts, page.recordAt(slot).holder, 1);
  return counts;
}

/** Reads the jobs of one queue, and compares everything that counts or indexes them. */
class QueueCheck {
  readonly jobs: Job[] = [];
  readonly completedIds: readonly number[];
  readonly #service: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #queue: string;
  readonly #stateById = new Map<number, MessageState | 'completed'>();

  constructor(service: ShardQueueService, queue: string) {
    this.#service = service;
    this.#lifecycle = service.lifecycle;
    this.#queue = queue;
    for (const backlog of this.#lifecycle.messages.find(queue)?.backlogs() ?? [])
      for (const location of backlog.messagesAfter(0, ALL_STATES))
        this.jobs.push(Object.assign(location, { state: stateNameAt(location) }));
    this.completedIds = this.#listBothWays('completed');
  }

  run(canHaveEndlessDelays: boolean): void {
    for (const { id, state } of this.jobs) this.#recordState(id, state);
    for (const id of this.completedIds) this.#recordState(id, 'completed');
    this.#checkCounts();
    this.#checkFinishedLists();
    this.#checkJobTables();
    for (const job of this.jobs) this.#checkWait(job, canHaveEndlessDelays);
    for (const job of this.#inState('taken')) this.#checkHolder(job);
    this.#checkMessageGroups();
    this.#checkPartitions();
    this.#checkPositions();
    for (const id of this.#stateById.keys()) this.#checkParent([this.#queue, id]);
    const chunkProblem = findChunkProblem(this.#service, this.#queue, this.#stateById.keys());
    if (chunkProblem !== undefined) this.#fail(chunkProblem);
  }

  #recordState(id: number, state: MessageState | 'completed'): void {
    if (this.#stateById.has(id)) this.#fail(`job ${id} is both ${this.#stateById.get(id)} and ${state}`);
    this.#stateById.set(id, state);
  }

  #checkCounts(): void {
    const stored = this.#lifecycle.messages.find(this.#queue);
    if (stored === undefined) return;
    for (const state of MESSAGE_STATES)
      this.#compare(`the ${state} count`, stored.countInStates(STATE_MASKS[state]), this.#inState(state).length);
    this.#compare('the size', [stored.size, stored.bytes], [this.jobs.length, bytesOf(this.jobs)]);
    this.#compare('the size of the dead letters', stored.deadLetters.bytes, bytesOf(this.#inState('dead')));
    const inFlight = [...stored.inFlightBySession()];
    this.#compare('the count per session', inFlight.sort(), [...countBySession(this.jobs)].sort());
  }

  /** The dead letters from before `RULES_V5` join their list over several entries, so the list can lack some. */
  #checkFinishedLists(): void {
    const { lists, completed } = this.#lifecycle.retention;
    const deadIds = this.#listBothWays('failed');
    this.#compare('the length of the dead list', lists.countOf(this.#queue, 'dead'), deadIds.length);
    this.#compare(
      'the length of the completed list',
      lists.countOf(this.#queue, 'completed'),
      this.completedIds.length,
    );
    for (const id of deadIds) if (this.#stateById.get(id) !== 'dead') this.#fail(`job ${id} is wrongly listed as dead`);
    for (const id of this.completedIds)
      if (completed.get(this.#queue, id) === undefined) this.#fail(`the completed job ${id} is not stored`);
  }

  #checkJobTables(): void {
    for (const table of this.#lifecycle.jobTables.deletedWithJob) {
      const usage = table.usageByQueue.get(this.#queue);
      if (usage === undefined) continue;
      const ids = [...this.#stateById.keys()].filter((id) => table.get(this.#queue, id) !== undefined);
      this.#compare(`the row count of ${table.name}`, usage.rows, ids.length);
    }
  }

  /** A job must not wait for something that never happens, or run although a feature holds it back. */
  #checkWait({ id, state, page, slot }: Job, canHaveEndlessDelays: boolean): void {
    const { features, messages } = this.#lifecycle;
    const reason = features.blockReasonOf(this.#queue, id);
    if (state === 'blocked' && reason === undefined && !canHaveEndlessDelays)
      this.#fail(`job ${id} is blocked without a reason`);
    if (state !== 'blocked' && state !== 'dead' && reason !== undefined)
      this.#fail(`job ${id} is ${state}, but has the block reason ${reason}`);
    if (state !== 'delayed' && page.stateAt(slot) !== STATES.taken) return;
    // A queue that is being restored gets its timers back when the restore ends.
    if (state === 'delayed' && messages.suspendedQueues.has(this.#queue)) return;
    if (messages.nextTimerTime(state === 'delayed' ? TIMER_CLOCKS.wall : TIMER_CLOCKS.cluster) > page.dueAt(slot))
      this.#fail(`job ${id} is ${state} without a timer`);
  }

  #checkHolder({ id, page, slot }: Job): void {
    const { sessionless, deliveryNumbers } = this.#lifecycle;
    const { bits, holder, due } = page.recordAt(slot);
    if (page.stateAt(slot) !== STATES.taken) return;
    // A manually fetched BullMQ job has both a holder and a row until its session ends.
    if (holder !== NO_SESSION && due > LOCK_MARGIN_MS) return;
    const row = sessionless.find(this.#queue, id, deliveryNumbers.lastNumber(this.#queue, id, bits));
    if ((holder === NO_SESSION) !== (row !== undefined))
      this.#fail(`job ${id} has the holder ${holder}, and ${row ? 'a' : 'no'} sessionless delivery`);
  }

  #checkMessageGroups(): void {
    const { groups } = this.#lifecycle;
    for (const { id, state } of this.jobs) {
      const group = groups.groupOf(this.#queue, id);
      if (group === '' || state === 'dead') continue;
      const firstId = groups.activeIdOf(this.#queue, group);
      if (!firstId || (firstId === id) === (groups.blockReasonOf(this.#queue, id) !== undefined))
        this.#fail(`job ${id} is ${state}, but the first job of its message group is ${firstId || 'missing'}`);
    }
  }

  #checkPartitions(): void {
    const { partitions } = this.#lifecycle;
    const countsByPartition = new Map<string, { ready: number; taken: number }>();
    for (const { id, state } of this.jobs) {
      const partition = partitions.partitionOf(this.#queue, id);
      if (partition === undefined) continue;
      const counts = getOrInsert(countsByPartition, partition, () => ({ ready: 0, taken: 0 }));
      if (state === 'ready' || state === 'taken') counts[state]++;
    }
    for (const [partition, counts] of countsByPartition) {
      const { ready, taken } = partitions.statusOf([this.#queue, partition], 0);
      this.#compare(`the count of partition ${partition}`, [ready, taken], [counts.ready, counts.taken]);
    }
  }

  #checkPositions(): void {
    const { positions, partitions, messages } = this.#lifecycle;
    const queue = this.#queue;
    let delayedCount = 0;
    for (const [level, anchor, , id] of positions.index.scan(queue, FIRST_POSITION, false)) {
      const isDelayed = level === DELAYED_LEVEL;
      if (this.#stateById.get(id) !== (isDelayed ? 'delayed' : 'ready')) this.#fail(`job ${id} has a stale position`);
      if (!isDelayed) continue;
      delayedCount++;
      const { page, slot } = this.#lifecycle.locate(queue, id) as MessageLocation;
      if (anchor !== page.dueAt(slot)) this.#fail(`job ${id} has a stale due time`);
    }
    this.#compare('the count of delayed positions', positions.index.countDelayed(queue), delayedCount);
    const stored = messages.find(queue);
    // A job with an invalid priority, from before `RULES_V4`, is in no list.
    if (stored === undefined || stored.hasInvalidPriorities) return;
    const listed = [...this.#listBothWays('waiting'), ...this.#listBothWays('prioritized')];
    const ready = this.#inState('ready').filter(({ id }) => partitions.partitionOf(queue, id) === undefined);
    this.#compare('the ready list', Float64Array.from(listed).sort(), Float64Array.from(ready, ({ id }) => id).sort());
    this.#compare(
      'the length of the delayed list',
      this.#listBothWays('delayed').length,
      this.#inState('delayed').length,
    );
    this.#compare('the next job', positions.firstReady(stored)?.id, listed[0]);
  }

  #checkParent(parent: JobKey): void {
    const { flows } = this.#service;
    const { childCount = 0, pendingCount = 0 } = flows.parents.get(...parent) ?? {};
    const open = flows.open.get(...parent);
    if (open === undefined && pendingCount === 0) return;
    const [, parentId] = parent;
    const records = Array.from(
      { length: childCount },
      (_, i) => flows.children.get(parent, i) ?? this.#fail(`parent ${parentId} has no record of its child ${i}`),
    );
    for (const [position, { queue, id, status, standing }] of records.entries())
      if (status === 'live' || standing === 'unprocessed') {
        const link = this.#lifecycle.locate(queue, id) && flows.links.get(queue, id);
        this.#compare(`the link of child ${id}`, [link?.parent, link?.position], [parent, position]);
      }
    if (open === undefined) {
      // A dead or removed child is pending unless its policy is `ignore`, which a removed child no longer stores.
      const liveCount = records.filter(({ status }) => status === 'live').length;
      if (pendingCount < liveCount || pendingCount > records.filter(({ status }) => status !== 'completed').length)
        this.#fail(`parent ${parentId} counts ${pendingCount} pending children, unlike its records`);
      return;
    }
    const counts = CHILD_STANDINGS.map((name) => records.filter(({ standing }) => standing === name).length);
    this.#compare(`the child count of parent ${parentId}`, open.counts, counts);
    if (!open.isWaiting) return;
    this.#compare(`the state of the waiting parent ${parentId}`, this.#stateById.get(parentId), 'blocked');
    // As on Redis, a parent whose only children were refused keeps waiting.
    const isExempt = records.length === 0 || flows.failures.hasQueued;
    if (!isExempt && open.expectedCount + flows.open.countOf(parent, 'unprocessed') === 0)
      this.#fail(`parent ${parentId} waits for nothing`);
  }

  #inState(state: MessageState): Job[] {
    return this.jobs.filter((job) => job.state === state);
  }

  #listBothWays(state: BullMQJobState): number[] {
    // A corrupt linked list can have a cycle.
    const length_max = this.jobs.length + this.#lifecycle.retention.completed.size;
    const [ids = [], reversed = []] = [false, true].map((isReverse) => {
      const listed: number[] = [];
      for (const [, , , id] of listState(this.#lifecycle, this.#queue, state, [], isReverse))
        if (listed.push(id) > length_max) this.#fail(`the ${state} list has more jobs than the shard`);
      return listed;
    });
    this.#compare(`the reversed ${state} list`, reversed.reverse(), ids);
    return ids;
  }

  #compare<T>(subject: string, actual: T, expected: T): void {
    if (actual !== expected && String(actual) !== String(expected))
      this.#fail(`${subject} is ${actual}, not ${expected}`);
  }

  #fail(violation: string): never {
    throw new InvariantViolation(`Queues: in queue ${this.#queue}, ${violation}`);
  }
}
