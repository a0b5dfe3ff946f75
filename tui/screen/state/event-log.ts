/** Derives the entries of the TUI's event log by comparing two consecutive screen states. */

import { ownValue } from '../../../protocol/util/records.js';
import { pluralize } from '../../format/format.js';
import { describeSlowness, nameAvoidance } from '../../health/avoided-members.js';
import { describeFaults, describeRepair } from '../../health/fault-text.js';
import { describeStopReason } from '../../health/integrity-problems.js';
import { describeNetwork, isSingleIsolation } from '../../health/partition-text.js';
import { compareNames, formatList } from '../../syntax/names.js';
import { cacheLossEvents } from './cache-loss-events.js';
import { deadlockEvents } from './deadlock-events.js';
import { deriveEvictions } from './eviction-events.js';
import { selectGroups, selectModel } from './group-summaries.js';
import { hasOwnClient, selectLocks } from './lock-rows.js';
import { lostHoldEvents } from './lost-hold-events.js';
import { formatDurationRoundedUp, outageEvents } from './outage-events.js';
import { deadLetterEvents } from './queue-rows.js';
import { QUORUM_CAUSE, quorumEvents } from './quorum-events.js';
import { selectNodeLogs } from './raft-logs.js';
import {
  createEvent,
  type LoggedEvent,
  type NewEvent,
  type NodeView,
  SCREEN_LIMITS,
  type ScreenState,
} from './screen-state.js';
import { activeFaults, isLeaving, isLive, selectAvoidances, sortedNodes } from './selectors.js';
import { mergeSnapshotEvents, snapshotEvents } from './snapshot-events.js';
import type { ActionTime } from './store.js';

export function deriveEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  return [
    ...sortedNodes(after).flatMap((node) => nodeEvents(ownValue(before.nodes, node.id), node)),
    ...sortedNodes(after).flatMap((node) => workloadEvents(after, ownValue(before.nodes, node.id), node)),
    ...joinEvents(before, after),
    ...conflictEvents(before, after),
    ...departureEvents(before, after),
    ...avoidanceEvents(before, after),
    ...faultEvents(before, after),
    ...partitionEvents(before, after),
    ...outageEvents(before, after),
    ...quorumEvents(before, after),
    ...leaderEvents(before, after),
    ...cacheLossEvents(before, after),
    ...deadLetterEvents(before, after),
    ...lockWaiterEvents(before, after),
  ];
}

/** Returns the events that concern one node alone. Its pane shows them too. */
export function nodeEvents(old: NodeView | undefined, node: NodeView): NewEvent[] {
  if (old === node) return [];
  return [
    ...startFailureEvents(old, node),
    ...diskSpaceEvents(old, node),
    ...diskStallEvents(old, node),
    ...repairEvents(old, node),
    ...snapshotEvents(old, node),
    ...replicaStopEvents(old, node),
  ];
}

/** A workload can cause these events constantly, so they would displace the elections from a node's pane. */
function workloadEvents(state: ScreenState, old: NodeView | undefined, node: NodeView): NewEvent[] {
  if (old === node) return [];
  return [
    ...deadlockEvents(state, old, node),
    ...lostHoldEvents(state, old, node),
    ...deriveEvictions(old?.told ?? {}, node.told).map((event) => ({ ...event, text: `${node.id} ${event.text}` })),
  ];
}

function startFailureEvents(old: NodeView | undefined, { id, heard, process }: NodeView): NewEvent[] {
  if (heard !== null || process?.state !== 'failed' || old?.process?.state === 'failed') return [];
  return [createEvent('down', `${id} failed to start: ${process.reason || 'process exited unexpectedly'}`)];
}

/** Marks the moment at which the Raft panel shows logs that have diverged, so that a rewind can step to it. */
function conflictEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  const hasConflict = (state: ScreenState, id: string, group: string) => {
    const node = ownValue(state.nodes, id);
    // Comparing the logs is slow, and would be repeated for each update while a node is down.
    if (node === undefined || !isLive(state, node)) return false;
    return selectNodeLogs(state, group).some((log) => log.node === node && log.conflict !== null);
  };
  return Object.keys(after.outages).flatMap((id) =>
    (after.outages[id]?.led ?? [])
      .filter((group) => hasConflict(after, id, group) && !hasConflict(before, id, group))
      .map((group) =>
        createEvent('warn', `${id} has uncommitted entries of ${group} that the new leader will overwrite`),
      ),
  );
}

/** Reports a new member when another node first lists it. A node lists itself before the cluster has accepted it. */
function joinEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  const peersOf = ({ id, told }: NodeView) =>
    (told.members ?? []).map((member) => member.id).filter((peer) => peer !== id);
  // The first list of a node shows no change.
  const informed = sortedNodes(before).filter(({ told }) => told.members !== undefined);
  const known = new Set(informed.flatMap(peersOf));
  const added = informed.flatMap((old) => peersOf(ownValue(after.nodes, old.id) ?? old)).filter((id) => !known.has(id));
  return [...new Set(added)].map((id) => createEvent('up', `${id} has joined the cluster`));
}

function departureEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  const leaving = sortedNodes(after).filter(({ id }) => isLeaving(after, id) && !isLeaving(before, id));
  const left = sortedNodes(before).filter(({ id }) => ownValue(after.nodes, id) === undefined);
  return [
    ...leaving.map(({ id }) =>
      createEvent('process', `${id} is leaving the cluster: its replicas are moving to other nodes`),
    ),
    ...left.map(({ id }) => createEvent('process', `${id} has left the cluster`)),
  ];
}

function avoidanceEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  const [previous, current] = [selectAvoidances(before), selectAvoidances(after)];
  // A removed member loses its verdict, which is no recovery.
  const ids = [...new Set([...previous.keys(), ...current.keys()])].filter(
    (id) => current.has(id) || !isLeaving(before, id),
  );
  return ids.flatMap((id) => {
    const { drained: wasDrained = false, slow: oldSlow = null } = previous.get(id) ?? {};
    const { drained = false, slow = null } = current.get(id) ?? {};
    const outlook = current.has(id) ? '' : ': work can return to it';
    const events: NewEvent[] = [];
    if (slow && !oldSlow) events.push(createEvent('warn', `${describeSlowness(id, slow)}. Check its network and CPU`));
    if (oldSlow && !slow) events.push(createEvent('good', `${id} is no longer slow${outlook}`));
    if (drained && !wasDrained)
      events.push(createEvent('process', `${id} is drained: work avoids it until \`undrain ${id}\``));
    if (wasDrained && !drained) events.push(createEvent('good', `${id} is no longer drained${outlook}`));
    return events;
  });
}

/** Reports the initial election, and later leader changes that no outage event covers. */
function leaderEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.leaders === after.leaders) return [];
  const groups = selectGroups(after);
  const hasAllLeaders = (leaders: ScreenState['leaders']) => groups.length > 0 && groups.every(({ id }) => leaders[id]);
  if (!hasAllLeaders(before.leaders)) {
    return hasAllLeaders(after.leaders) ? [createEvent('up', `all ${groups.length} groups have a leader`)] : [];
  }
  // Leader changes to or from a node with an outage are reported in that outage's event.
  const hasOutage = (id: string) =>
    ownValue(before.outages, id) !== undefined || ownValue(after.outages, id) !== undefined;
  const moved = groups.filter(({ id, leader }) => {
    const last = before.leaders[id] ?? '';
    return after.leaders[id] !== last && !hasOutage(last) && !hasOutage(leader);
  });
  const avoidances = selectAvoidances(after);
  const leadsByReason = new Map<string, Record<string, string>>();
  for (const { id, leader } of moved) {
    const last = before.leaders[id] ?? '';
    const avoidance = avoidances.get(last);
    const reason = avoidance === undefined ? '' : `${last} is ${nameAvoidance(avoidance)}`;
    leadsByReason.set(reason, { ...leadsByReason.get(reason), [id]: leader });
  }
  // Ignore the rebalancing of leaders just after startup.
  if (after.now - after.began < STARTUP_REBALANCE_MS) leadsByReason.delete('');
  return [...leadsByReason].map(([reason, leads]) => ({
    ...createEvent('leader', describeLeaderChanges(leads, reason)),
    ...(reason === '' ? { cause: 'leaders' } : { cause: `leaders ${reason}`, reason }),
    leads,
  }));
}

const STARTUP_REBALANCE_MS = 10_000;
const WAITER_BURST_MS = 15_000;

function lockWaiterEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.nodes === after.nodes || !selectLocks(after).some(({ waiting }) => waiting > 0)) return [];
  const known = new Map(selectLocks(before).map((lock) => [lock.name, lock]));
  return (
    selectLocks(after)
      .filter(({ name, waiting, holders }) => waiting > (known.get(name)?.waiting ?? 0) && hasOwnClient(holders))
      // A holder that converts its lock waits for that lock too.
      .filter(({ waiting, queue }) => waiting > 1 || !hasOwnClient(queue))
      .map(({ name, queue, waiting }) => {
        const more = waiting > queue.length ? [`${waiting - queue.length} more`] : [];
        const verb = waiting === 1 ? 'is waiting' : 'are waiting';
        const cause = `wait ${name}`;
        // Clients that poll for the lock would flood the log, so the later events of a burst replace each other.
        const recent = after.feed.filter((event) => event.cause === cause && after.now - event.at < WAITER_BURST_MS);
        return {
          ...createEvent(
            'warn',
            `${formatList([...queue.map(({ label }) => label), ...more])} ${verb} for the lock ${name}, which you hold`,
          ),
          cause,
          ...(recent.length < SEPARATE_EVENTS_PER_BURST && { extent: queue.map(({ label }) => label) }),
        };
      })
  );
}

function diskSpaceEvents(old: NodeView | undefined, { id, told }: NodeView): NewEvent[] {
  const previous = old?.told.space ?? 'ok';
  const current = told.space ?? 'ok';
  if (previous === current) return [];
  if (current === 'ok') return [createEvent('good', `${id} has free disk space again`)];
  const description =
    current === 'low' ? 'nearly full' : 'full: writes succeed only where a majority of the replicas has space';
  return [createEvent('warn', `the disk of ${id} is ${description}`)];
}

function diskStallEvents(old: NodeView | undefined, { id, told }: NodeView): NewEvent[] {
  const isStalled = told.stall != null;
  if (isStalled === (old?.told.stall != null)) return [];
  return [
    isStalled
      ? createEvent('warn', `the disk of ${id} is stalled: check the disk, and stop no other node`)
      : createEvent('good', `the disk of ${id} completes writes again`),
  ];
}

/** Reports changes of injected faults, at most once per tick, because one command can affect several nodes. */
function faultEvents({ faults: previous }: ScreenState, after: ScreenState): NewEvent[] {
  const { faults: current } = after;
  if (previous === current) return [];
  // The description omits a partition, but that fault has not ended.
  if (current === '' && sortedNodes(after).some((node) => activeFaults(after, node).length > 0)) return [];
  return [
    current === ''
      ? { ...createEvent('good', 'all injected faults have ended'), ends: 'faults' }
      : { ...createEvent('warn', `injected fault: ${current}`), cause: 'faults', extent: listFaults(after) },
  ];
}

function listFaults(state: ScreenState): string[] {
  return sortedNodes(state).flatMap((node) =>
    activeFaults(state, node).map((fault) => `${node.id} ${describeFaults([fault])}`),
  );
}

/** Describes all injected faults except partitions between nodes, which have the same events as those of a real network. */
export function describeAllFaults(state: ScreenState): string {
  return sortedNodes(state)
    .flatMap((node) => {
      const faults = activeFaults(state, node).filter(({ fault, peer }) => fault !== 'partition' || peer === null);
      return faults.length === 0 ? [] : [`${node.id} ${describeFaults(faults).join(', ')}`];
    })
    .join('; ');
}

/** Describes the cut links and their effect; '' if there are none, or if a node's outage event describes them. */
export function describePartition(state: ScreenState): string {
  const { network, groups } = selectModel(state);
  if (!network.hasCuts || (state.partition === '' && isSingleIsolation(network))) return '';
  const lost = selectGroups(state).filter(({ level }) => level === 'lost').length;
  const effect = lost === 0 ? 'every group has a quorum' : `${lost} of ${groups.size} groups have no quorum`;
  return `${describeNetwork(network)}: ${effect}`;
}

/** Links fail one by one, so the steps of one partition update one event. */
function partitionEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.partition === after.partition) return [];
  if (after.partition !== '')
    return [{ ...createEvent('warn', after.partition), cause: 'partition', extent: listPartitionEffects(after) }];
  // The cut links also disappear from the model if the nodes at their ends stop.
  if (!sortedNodes(after).every((node) => isLive(after, node))) return [];
  const { partitionSince: since, now } = after;
  const duration = since === null ? '' : ` after ${formatDurationRoundedUp(now - since)}`;
  return [{ ...createEvent('good', `all nodes reach each other again${duration}`), ends: 'partition' }];
}

/** Lists the cut links and the Raft groups that have no quorum. */
function listPartitionEffects(state: ScreenState): string[] {
  const { network } = selectModel(state);
  const ids = sortedNodes(state).map(({ id }) => id);
  return [
    ...ids.flatMap((a, index) => ids.slice(index + 1).flatMap((b) => (network.isCut(a, b) ? `${a}/${b}` : []))),
    ...selectGroups(state).flatMap(({ id, level }) => (level === 'lost' ? id : [])),
  ];
}

function repairEvents(old: NodeView | undefined, { id, told }: NodeView): NewEvent[] {
  const previous = old?.told.repair ?? null;
  const current = told.repair ?? null;
  if (previous === current) return [];
  if (current === null)
    return [{ ...createEvent('good', `${id} has resynced and can vote again`), ends: `repair ${id}` }];
  return [{ ...createEvent('warn', describeRepair(id, current)), cause: `repair ${id}` }];
}

function replicaStopEvents(old: NodeView | undefined, { id, groups }: NodeView): NewEvent[] {
  return Object.entries(groups).flatMap(([group, { stopped }]) => {
    const wasStopped = old?.groups[group]?.stopped !== undefined;
    if (stopped === undefined)
      return wasStopped ? [createEvent('good', `${id} has resumed its replica of ${group}`)] : [];
    return wasStopped
      ? []
      : [createEvent('warn', `${id} has stopped its replica of ${group}: ${describeStopReason(stopped)}`)];
  });
}

const EVENT_MERGE_WINDOW_MS = 3000;

/** Appends `event` to the event log with the number `id`, or extends a recent event that has the same cause. */
export function appendEvent(
  events: readonly LoggedEvent[],
  event: NewEvent,
  id: number,
  stamp: ActionTime,
): readonly LoggedEvent[] {
  if (event.occurrences !== undefined)
    return appendRecurringEvent(events, { ...event, id, at: stamp.at, wall: stamp.wall });
  const { cause, leads, lasting = false } = event;
  const existing =
    cause === ''
      ? undefined
      : events.findLast(
          (other) =>
            (other.ends ?? other.cause) === cause && (lasting || stamp.wall - other.wall < EVENT_MERGE_WINDOW_MS),
        );
  if (existing?.cause !== cause || !canExtend(existing, event))
    return trimEvents([...events, { ...event, id, at: stamp.at, wall: stamp.wall }]);
  const mergedLeads = leads && { ...existing.leads, ...leads };
  const next = {
    ...event,
    ...(existing.snapshots && event.snapshots && mergeSnapshotEvents(existing.snapshots, event.snapshots)),
    ...(mergedLeads && { leads: mergedLeads, text: describeLeaderChanges(mergedLeads, event.reason) }),
    id: existing.id,
    at: existing.at,
    wall: existing.wall,
  };
  return events.map((other) => (other === existing ? next : other));
}

/** True if `event` repeats everything that `existing` has recorded, so that replacing `existing` loses nothing. */
function canExtend(existing: NewEvent, { extent, leads = {}, snapshots }: NewEvent): boolean {
  const affected = new Set(extent);
  return (
    (existing.extent ?? []).every((item) => affected.has(item)) &&
    Object.keys(leads).every((group) => existing.leads?.[group] === undefined) &&
    Object.keys(snapshots?.costs ?? {}).every((group) => !existing.snapshots?.costs[group])
  );
}

/** Drops the oldest event of a full log. Outages and recoveries are spared while they fill at most half of it. */
function trimEvents(events: readonly LoggedEvent[]): readonly LoggedEvent[] {
  if (events.length <= SCREEN_LIMITS.feed_events_max) return events;
  const others = events.filter(
    ({ lasting, cause, ends = cause }) => !lasting && ends !== QUORUM_CAUSE && ends !== 'partition',
  );
  const [dropped] = 2 * others.length > events.length ? others : events;
  return events.filter((event) => event !== dropped);
}

/** A recurring event belongs to a burst if the previous one with its cause occurred within this time. */
const BURST_GAP_MS = 5000;
const SEPARATE_EVENTS_PER_BURST = 3;
const RECURRING_EVENTS_PER_CAUSE_MAX = 10;

/**
 * Keeps a workload that evicts or deadlocks all the time from displacing other events. The end of a burst is one event,
 * which keeps its position and shows the latest occurrence. Only the newest events of each cause are kept.
 */
function appendRecurringEvent(events: readonly LoggedEvent[], event: LoggedEvent): readonly LoggedEvent[] {
  const similar = events.filter(({ cause }) => cause === event.cause);
  const isRecent = ({ at, updatedAt = at }: LoggedEvent) => event.at - updatedAt < BURST_GAP_MS;
  const recent = similar.filter(isRecent);
  const last = recent.at(-1);
  if (last !== undefined && (last.updatedAt !== undefined || recent.length >= SEPARATE_EVENTS_PER_BURST)) {
    const occurrences = (last.occurrences ?? 1) + (event.occurrences ?? 1);
    return events.with(events.indexOf(last), { ...last, text: event.text, occurrences, updatedAt: event.at });
  }
  const dropped = similar.at(-RECURRING_EVENTS_PER_CAUSE_MAX);
  return trimEvents([...events.filter((other) => other !== dropped), event]);
}

/** Describes leader changes: `n2 took over s31`, `n1 took over 11 groups, n2 took over 3 groups`. */
function describeLeaderChanges(leads: Readonly<Record<string, string>>, reason = ''): string {
  const groups = Object.keys(leads);
  const leaders = [...new Set(Object.values(leads))].sort(compareNames);
  const changes = leaders
    .map((leader) => {
      const led = groups.filter((group) => leads[group] === leader);
      return `${leader} took over ${led.length === 1 ? led[0] : pluralize(led.length, 'group')}`;
    })
    .join(', ');
  return reason === '' ? changes : `${changes}, because ${reason}`;
}
