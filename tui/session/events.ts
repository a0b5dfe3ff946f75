/** What happened, in sentences: the lines of the feed, derived from two states of the screen that follow each other. */
import { ownValue } from '../../protocol/records.js';
import { compareNames, formatList } from '../names.js';
import { formatDuration, formatSize, pluralize } from '../spelling.js';
import { faultWords, repairText } from './faults.js';
import { groupsOf } from './groups.js';
import { reasonOf } from './integrity.js';
import { locksOf, YOU } from './locks.js';
import { outageEvents } from './outage-words.js';
import { deaths } from './queues.js';
import { faultsOf, isLeaving, isPartitioned, nodesInOrder } from './selectors.js';
import { event, type FeedEvent, type NewEvent, type NodeView, SCREEN_LIMITS, type ScreenState } from './state.js';
import type { Stamp } from './store.js';

/** All that changed between two states. */
export function eventsBetween(before: ScreenState, after: ScreenState): NewEvent[] {
  return [
    ...nodesInOrder(after).flatMap((node) => nodeEvents(ownValue(before.nodes, node.id), node)),
    ...partings(before, after),
    ...faultEvents(before, after),
    ...outageEvents(before, after),
    ...leaderships(before, after),
    ...deaths(before, after),
    ...waits(before, after),
  ];
}

function nodeEvents(old: NodeView | undefined, node: NodeView): NewEvent[] {
  if (old === node) return [];
  return [
    ...failures(old, node),
    ...spaceEvents(old, node),
    ...repairEvents(old, node),
    ...copies(old, node),
    ...stops(old, node),
  ];
}

/** A process that ended before it ever answered. */
function failures(old: NodeView | undefined, { id, heard, process }: NodeView): NewEvent[] {
  if (heard !== null || process?.state !== 'failed' || old?.process?.state === 'failed') return [];
  return [event('down', `${id} failed to start: ${process.reason || 'process exited unexpectedly'}`)];
}

/** Who was told to leave, who has left, and who has come. */
function partings(before: ScreenState, after: ScreenState): NewEvent[] {
  const leaving = nodesInOrder(after).filter(({ id }) => isLeaving(after, id) && !isLeaving(before, id));
  const left = nodesInOrder(before).filter(({ id }) => ownValue(after.nodes, id) === undefined);
  return [
    ...leaving.map(({ id }) =>
      event('process', `${id} is leaving the cluster: its replicas are moving to other nodes`),
    ),
    ...left.map(({ id }) => event('process', `${id} has left the cluster`)),
  ];
}

/** Groups that another node leads than before, unless that is told with the node that went away or came back; and the first leaders of all. */
function leaderships(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.leaders === after.leaders) return [];
  const groups = groupsOf(after);
  const isBegun = (leaders: ScreenState['leaders']) => groups.length > 0 && groups.every(({ id }) => leaders[id]);
  if (!isBegun(before.leaders)) {
    return isBegun(after.leaders) ? [event('up', `all ${groups.length} groups have a leader`)] : [];
  }
  // At the start leaders are spread over the nodes.
  if (after.now - after.began < SPREADING_MS) return [];
  // What a node led that went, and what one leads that came back, is told with that.
  const isTold = (id: string) =>
    ownValue(before.outages, id) !== undefined || ownValue(after.outages, id) !== undefined;
  const moved = groups.filter(({ id, leader }) => {
    const last = before.leaders[id] ?? '';
    return after.leaders[id] !== last && !isTold(last) && !isTold(leader);
  });
  if (moved.length === 0) return [];
  const leads = Object.fromEntries(moved.map(({ id, leader }) => [id, leader]));
  return [{ ...event('leader', leadsText(leads)), cause: 'leaders', leads }];
}

/** How long that may take, ms. */
const SPREADING_MS = 10_000;

/** Who has begun to wait for a lock that this terminal holds. */
function waits(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.nodes === after.nodes || !locksOf(after).some(({ waiting }) => waiting > 0)) return [];
  const known = new Map(locksOf(before).map((lock) => [lock.name, lock]));
  return locksOf(after)
    .filter(({ name, waiting, holders }) => waiting > (known.get(name)?.waiting ?? 0) && holders.includes(YOU))
    .map(({ name, queue, waiting }) => {
      const more = waiting > queue.length ? [`${waiting - queue.length} more`] : [];
      const verb = waiting === 1 ? 'is waiting' : 'are waiting';
      return {
        ...event('warn', `${formatList([...queue, ...more])} ${verb} for the lock ${name}, which you hold`),
        cause: `wait ${name}`,
      };
    });
}

function spaceEvents(old: NodeView | undefined, { id, told }: NodeView): NewEvent[] {
  const was = old?.told.space ?? 'ok';
  const is = told.space ?? 'ok';
  if (was === is) return [];
  if (is === 'ok') return [event('good', `${id} has free disk space again`)];
  const what = is === 'low' ? 'nearly full' : 'full: commands that need disk space are rejected';
  return [event('warn', `the disk of ${id} is ${what}`)];
}

/** By one command faults come and go on several nodes: what that came to is told once a second at most. */
function faultEvents({ faults: was }: ScreenState, { faults: is }: ScreenState): NewEvent[] {
  if (was === is) return [];
  return [is === '' ? event('good', 'all injected faults have ended') : event('warn', `injected fault: ${is}`)];
}

/** All faults that are on, but for what cuts a node off: that is told with the node. */
export function faultText(state: ScreenState): string {
  const nodes = nodesInOrder(state);
  const cutOff = new Set(nodes.filter((node) => isPartitioned(state, node)).map(({ id }) => id));
  return nodes
    .flatMap((node) => {
      const isTold = (peer: string | null) => cutOff.has(node.id) || cutOff.has(peer ?? '');
      const faults = faultsOf(state, node).filter(({ fault, peer }) => fault !== 'partition' || !isTold(peer));
      return faults.length === 0 ? [] : [`${node.id} ${faultWords(faults).join(', ')}`];
    })
    .join('; ');
}

function repairEvents(old: NodeView | undefined, { id, told }: NodeView): NewEvent[] {
  const was = old?.told.repair ?? null;
  const is = told.repair ?? null;
  if (was === is) return [];
  if (is === null) return [event('good', `${id} has resynced and can vote again`)];
  return [{ ...event('warn', repairText(id, is)), cause: `repair ${id}` }];
}

/** Replicas that a software fault has stopped, or that have resumed. */
function stops(old: NodeView | undefined, { id, groups }: NodeView): NewEvent[] {
  return Object.entries(groups).flatMap(([group, { stopped }]) => {
    const wasStopped = old?.groups[group]?.stopped !== undefined;
    if (stopped === undefined) return wasStopped ? [event('good', `${id} has resumed its replica of ${group}`)] : [];
    return wasStopped ? [] : [event('warn', `${id} has stopped its replica of ${group}: ${reasonOf(stopped)}`)];
  });
}

/** Groups of which a node gets a copy in place of entries that the others have no more. What was over before this terminal came is no news. */
function copies(old: NodeView | undefined, { id, groups }: NodeView): NewEvent[] {
  const known = old?.groups ?? {};
  const ids = Object.keys(groups);
  const cause = `copies ${id}`;
  const fresh = ids.flatMap((group) => {
    const installed = groups[group]?.installed ?? null;
    const before = known[group];
    return installed !== null && before !== undefined && before.installed?.index !== installed.index ? [installed] : [];
  });
  if (fresh.length > 0) {
    const bytes = fresh.reduce((sum, one) => sum + one.bytes, 0);
    const cost = `${formatSize(bytes)} in ${formatDuration(Math.max(...fresh.map(({ ms }) => ms)))}`;
    const text = `${id} was far behind and installed a snapshot of ${pluralize(fresh.length, 'group')}: ${cost}`;
    return [{ ...event('good', text), cause }];
  }
  const getting = ids.filter((group) => groups[group]?.installing && !known[group]?.installing);
  if (getting.length === 0) return [];
  const text = `${id} is far behind and is receiving a snapshot of ${pluralize(getting.length, 'group')}`;
  return [{ ...event('process', text), cause }];
}

/** What has the same cause belongs together for so long, ms. */
const TOGETHER_MS = 3000;

/** The feed with another event, or with the one that has the same cause told anew. `id`: its number, should it get one. */
export function withEvent(feed: readonly FeedEvent[], event: NewEvent, id: number, stamp: Stamp): readonly FeedEvent[] {
  const { cause, leads, lasting = false } = event;
  const known =
    cause === ''
      ? undefined
      : feed.findLast((one) => one.cause === cause && (lasting || stamp.wall - one.wall < TOGETHER_MS));
  if (known === undefined)
    return [...feed, { ...event, id, at: stamp.at, wall: stamp.wall }].slice(-SCREEN_LIMITS.feed_events_max);
  const all = leads && { ...known.leads, ...leads };
  const next = {
    ...event,
    ...(all && { leads: all, text: leadsText(all) }),
    id: known.id,
    at: known.at,
    wall: known.wall,
  };
  return feed.map((one) => (one === known ? next : one));
}

/** Who has come to lead which group: `n2 took over s31`, `n1 took over 11 groups, n2 took over 3 groups`. */
function leadsText(leads: Readonly<Record<string, string>>): string {
  const groups = Object.keys(leads);
  const leaders = [...new Set(Object.values(leads))].sort(compareNames);
  return leaders
    .map((leader) => {
      const own = groups.filter((group) => leads[group] === leader);
      return `${leader} took over ${own.length === 1 ? own[0] : pluralize(own.length, 'group')}`;
    })
    .join(', ');
}
