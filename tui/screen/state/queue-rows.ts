/** Selects the queues that the nodes report, and samples their rates. Pure. */

import type { QueueState } from '../../../protocol/schema/node-state.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { ownValue } from '../../../protocol/util/records.js';
import { selectGroup } from './group-summaries.js';
import { SAMPLE_INTERVAL_MS } from './rate-samples.js';
import { createEvent, type NewEvent, type QueueSample, type ScreenState } from './screen-state.js';
import { isLive, shardCount, sortedNodes } from './selectors.js';

/** A queue that no node reports keeps its sample for this long, because its shard may soon have a new leader. */
const SAMPLE_RETENTION_MS = 10_000;

export interface QueuePanelRow extends QueueState {
  readonly incomingPerSecond: number;
  readonly outgoingPerSecond: number;
}

/** Returns the busiest queues first, then the fullest. */
export function selectQueues(state: ScreenState): QueuePanelRow[] {
  return reportedQueues(state)
    .map((queue) => {
      const { in: inRate = 0, out: outgoingPerSecond = 0 } = ownValue(state.queues, queue.name) ?? {};
      return { ...queue, incomingPerSecond: inRate, outgoingPerSecond };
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
function reportedQueues(state: ScreenState): QueueState[] {
  const queues = new Map<string, QueueState>();
  for (const node of sortedNodes(state)) {
    if (!isLive(state, node)) continue;
    for (const queue of node.told.queues ?? []) {
      // Just after a leader change, both the old and the new leader can report the queue.
      if ((queues.get(queue.name)?.came ?? -1) < queue.came) queues.set(queue.name, queue);
    }
  }
  for (const [name, { last }] of Object.entries(state.queues))
    if (!queues.has(name) && isLeaderless(state, name)) queues.set(name, last);
  return [...queues.values()];
}

/** True if the queue's shard has no leader, or has a new leader that has not yet reported its queues. */
function isLeaderless(state: ScreenState, queue: string): boolean {
  const shard = selectGroup(state, routeQueue(queue, shardCount(state)).group);
  const hasLiveNode = Object.values(state.nodes).some((node) => isLive(state, node));
  return hasLiveNode && (shard === undefined || shard.leader === '' || shard.leaderSince === null);
}

function messageCount({ ready, delayed, taken, dead }: QueueState): number {
  return ready + delayed + taken + dead;
}

export function sampleQueues(state: ScreenState, at: number): Readonly<Record<string, QueueSample>> {
  const queues = reportedQueues(state);
  if (queues.length === 0 && Object.keys(state.queues).length === 0) return state.queues;
  const next = new Map(Object.entries(state.queues).filter(([, sample]) => at - sample.at < SAMPLE_RETENTION_MS));
  for (const queue of queues) {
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
