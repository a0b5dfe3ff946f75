/** Selects the queues that the nodes report, and samples their rates. Pure. */

import type { QueueState } from '../../../protocol/schema/node-state.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { ownValue } from '../../../protocol/util/records.js';
import { isCurrentSource, isHandingOver } from './group-summaries.js';
import { SAMPLE_INTERVAL_MS } from './rate-samples.js';
import { createEvent, type NewEvent, type QueueSample, type ReportedQueue, type ScreenState } from './screen-state.js';
import { isLive, isStatusForbidden, shardCount, sortedNodes } from './selectors.js';

/** A queue that no node reports keeps its sample for this long, because its shard's new leader may soon report it. */
const SAMPLE_RETENTION_MS = 10_000;

export interface QueuePanelRow extends QueueState {
  readonly isLastKnown: boolean;
  /** False for a queue from a listing, which has no rates. */
  readonly hasRates: boolean;
  readonly incomingPerSecond: number;
  readonly outgoingPerSecond: number;
}

/** Returns the busiest queues first, then the fullest. */
export function selectQueues(state: ScreenState): QueuePanelRow[] {
  return reportedQueues(state)
    .map(({ queue, isLastKnown }) => {
      const { in: inRate = 0, out: outgoingPerSecond = 0 } = ownValue(state.queues, queue.name) ?? {};
      return {
        ...queue,
        isLastKnown,
        hasRates: !isStatusForbidden(state),
        incomingPerSecond: inRate,
        outgoingPerSecond,
      };
    })
    .sort(
      (a, b) =>
        b.incomingPerSecond + b.outgoingPerSecond - a.incomingPerSecond - a.outgoingPerSecond ||
        messageCount(b) - messageCount(a) ||
        (a.name < b.name ? -1 : 1),
    );
}

/** Counts the queues with messages or workers, of which each node reports only the most recently used. */
export function countQueues(state: ScreenState): number {
  return sortedNodes(state)
    .filter((node) => isLive(state, node))
    .reduce((sum, node) => sum + (node.told.unlisted_queues ?? 0), reportedQueues(state).length);
}

/** Returns the queue states that shard leaders last reported. A leaderless shard keeps its last state. */
function reportedQueues(state: ScreenState): readonly ReportedQueue[] {
  if (isStatusForbidden(state)) return state.queueListing.queues;
  const queues = new Map<string, ReportedQueue>();
  const shardOf = (name: string) => routeQueue(name, shardCount(state)).group;
  const live = sortedNodes(state).filter((node) => isLive(state, node));
  for (const node of live)
    for (const queue of node.told.queues ?? []) {
      const isLastKnown = !isCurrentSource(state, node, shardOf(queue.name));
      const other = queues.get(queue.name);
      // Just after a leader change, both the old and the new leader can report the queue.
      if (other === undefined || !isLastKnown || (other.isLastKnown && other.queue.came < queue.came))
        queues.set(queue.name, { queue, isLastKnown });
    }
  const hasReport = (shard: string) =>
    live.some((node) => node.groups[shard]?.role === 'leader' && isCurrentSource(state, node, shard));
  for (const [name, { last }] of Object.entries(state.queues))
    if (!queues.has(name) && !hasReport(shardOf(name))) queues.set(name, { queue: last, isLastKnown: true });
  return [...queues.values()].map(({ queue, isLastKnown }) => ({
    queue,
    isLastKnown: isLastKnown && !isHandingOver(state, shardOf(queue.name)),
  }));
}

function messageCount({ ready, delayed, taken, dead }: QueueState): number {
  return ready + delayed + taken + dead;
}

export function sampleQueues(state: ScreenState, at: number): Readonly<Record<string, QueueSample>> {
  const queues = reportedQueues(state);
  if (queues.length === 0 && Object.keys(state.queues).length === 0) return state.queues;
  const next = new Map(Object.entries(state.queues).filter(([, sample]) => at - sample.at < SAMPLE_RETENTION_MS));
  for (const { queue } of queues) {
    const { name, came, left } = queue;
    const before = ownValue(state.queues, name);
    const seconds = before === undefined ? 0 : (at - before.at) / 1000;
    if (before !== undefined && seconds * 1000 < SAMPLE_INTERVAL_MS) continue;
    const toRate = (current: number, previous: number | undefined) =>
      previous === undefined ? 0 : Math.max(0, (current - previous) / seconds);
    next.set(name, { at, last: queue, in: toRate(came, before?.last.came), out: toRate(left, before?.last.left) });
  }
  return Object.fromEntries(next);
}

const UNQUOTED_NAME_PATTERN = /^[\w:][\w:.{}-]*$/;

export function deadLetterEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.queues === after.queues) return [];
  return Object.entries(after.queues).flatMap(([name, { last }]) => {
    const previous = ownValue(before.queues, name)?.last.dead;
    const added = last.dead - (previous ?? 0);
    if (added <= 0) return [];
    // The dead letters in a queue's first sample can have any age.
    const description = `${added} ${previous === undefined ? '' : 'new '}dead letter${added === 1 ? '' : 's'}`;
    return [
      createEvent(
        'warn',
        `queue ${name} has ${description}. To inspect: dead ${UNQUOTED_NAME_PATTERN.test(name) ? name : JSON.stringify(name)}`,
      ),
    ];
  });
}
