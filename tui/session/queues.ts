/** The queues that the nodes tell of, and how fast they fill and empty. Pure. */

import { routeQueue } from '../../protocol/groups.js';
import type { QueueState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { groupOf } from './groups.js';
import { isLive, nodesInOrder, shardsOf } from './selectors.js';
import { event, type NewEvent, type QueueSample, type ScreenState } from './state.js';
import { SAMPLE_MS } from './work.js';

/** A queue that nobody tells of is remembered for so long, ms: another node may lead its shard soon. */
const KEPT_MS = 10_000;

/** A queue as the screen shows it. */
export interface QueueRow extends QueueState {
  /** Messages a second. */
  readonly in: number;
  readonly out: number;
}

/** Where most happens first, then the fullest. */
export function queuesOf(state: ScreenState): QueueRow[] {
  return told(state)
    .map((queue) => {
      const { in: came = 0, out = 0 } = ownValue(state.queues, queue.name) ?? {};
      return { ...queue, in: came, out };
    })
    .sort((a, b) => b.in + b.out - a.in - a.out || heldBy(b) - heldBy(a) || (a.name < b.name ? -1 : 1));
}

/** What the leaders of the shards told last. What was told of a shard without a leader stands: nobody can change it. */
function told(state: ScreenState): QueueState[] {
  const queues = new Map<string, QueueState>();
  for (const node of nodesInOrder(state)) {
    if (!isLive(state, node)) continue;
    for (const queue of node.told.queues ?? []) {
      // Just after another node came to lead a shard both may tell.
      if ((queues.get(queue.name)?.came ?? -1) < queue.came) queues.set(queue.name, queue);
    }
  }
  for (const [name, { last }] of Object.entries(state.queues))
    if (!queues.has(name) && isLeaderless(state, name)) queues.set(name, last);
  return [...queues.values()];
}

/** True also while a leader is known only by those who follow it: it has told nothing yet. */
function isLeaderless(state: ScreenState, queue: string): boolean {
  const shard = groupOf(state, routeQueue(queue, shardsOf(state)).group);
  const isHeard = Object.values(state.nodes).some((node) => isLive(state, node));
  return isHeard && (shard === undefined || shard.leader === '' || shard.since === null);
}

function heldBy({ ready, delayed, taken, dead }: QueueState): number {
  return ready + delayed + taken + dead;
}

/** The next samples, for rates and for what has changed. */
export function sampled(state: ScreenState, at: number): Readonly<Record<string, QueueSample>> {
  const queues = told(state);
  if (queues.length === 0 && Object.keys(state.queues).length === 0) return state.queues;
  const next = new Map(Object.entries(state.queues).filter(([, sample]) => at - sample.at < KEPT_MS));
  for (const queue of queues) {
    const { name, came, left } = queue;
    const before = ownValue(state.queues, name);
    const seconds = before === undefined ? 0 : (at - before.at) / 1000;
    if (before !== undefined && seconds * 1000 < SAMPLE_MS) continue;
    const rate = (now: number, then: number | undefined) =>
      then === undefined ? 0 : Math.max(0, (now - then) / seconds);
    next.set(name, { at, last: queue, in: rate(came, before?.last.came), out: rate(left, before?.last.left) });
  }
  return Object.fromEntries(next);
}

/** Names that can be typed as they are. */
const PLAIN = /^[\w:][\w:.{}-]*$/;

/** Messages that no worker will get any more, and what to type to see them. */
export function deaths(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.queues === after.queues) return [];
  return Object.entries(after.queues).flatMap(([name, { last }]) => {
    const more = last.dead - (ownValue(before.queues, name)?.last.dead ?? 0);
    if (more <= 0) return [];
    const what = more === 1 ? '1 new dead letter' : `${more} new dead letters`;
    return [
      event('warn', `queue ${name} has ${what}. To inspect: dead ${PLAIN.test(name) ? name : JSON.stringify(name)}`),
    ];
  });
}
