/** Tracks the Raft groups that are unavailable for lack of a quorum, and builds the events of such an outage. Pure. */
import { describeGroups } from '../../health/risk.js';
import { formatList } from '../../syntax/names.js';
import { selectGroups, selectModel } from './group-summaries.js';
import { formatDurationRoundedUp } from './outage-events.js';
import { createEvent, type NewEvent, type QuorumLoss, type ScreenState } from './screen-state.js';
import { absenceOf, isLive, sortedNodes } from './selectors.js';

export const QUORUM_CAUSE = 'quorum';
const STOP_WAIT_MS = 500;

export function updateQuorumLoss(state: ScreenState): QuorumLoss | null {
  const { quorumLoss: previous, now, leaders } = state;
  const groups = selectGroups(state);
  const lost = groups.filter(({ id, level }) => level === 'lost' && (id in leaders || isFaultEvident(state)));
  if (previous === null && (lost.length === 0 || isNodeAboutToStop(state))) return null;
  const affected = groups.filter((group) => lost.includes(group) || previous?.since[group.id] !== undefined);
  // Groups elect their leaders one by one, and one event reports them all.
  const isElecting = affected.some((group) => !lost.includes(group) && group.leader === '');
  const ids = (isElecting ? affected : lost).map(({ id }) => id);
  if (ids.length === 0) return null;
  const wasConfirmed = previous?.isConfirmed === true && ids.every((id) => id in previous.since);
  const next: QuorumLoss = {
    since: Object.fromEntries(ids.map((id) => [id, previous?.since[id] ?? now])),
    isStartKnown: previous?.isStartKnown ?? ids.every((id) => id in leaders),
    isConfirmed: wasConfirmed || (lost.length > 0 && canObserveQuorums(state)),
  };
  return JSON.stringify(next) === JSON.stringify(previous) ? previous : next;
}

/** A stopping node gets its event when its process has ended. That event is the cause, so it must come first. */
function isNodeAboutToStop({ nodes, now }: ScreenState): boolean {
  return Object.values(nodes).some(
    ({ process }) => process?.state === 'stopping' && now - process.since < STOP_WAIT_MS,
  );
}

/** Distinguishes an outage that began before the TUI connected from a cluster that is starting. */
function isFaultEvident(state: ScreenState): boolean {
  const absences = sortedNodes(state).map((node) => absenceOf(state, node));
  if (absences.includes('connecting') || absences.includes('starting')) return false;
  return absences.some((absence) => absence !== null) || selectModel(state).network.hasCuts;
}

/** False if the cluster may work, and only this client is cut off from it. */
function canObserveQuorums(state: ScreenState): boolean {
  const nodes = sortedNodes(state);
  return (
    nodes.some((node) => isLive(state, node)) || nodes.every(({ process }) => process && process.state !== 'running')
  );
}

export function quorumEvents({ quorumLoss: previous }: ScreenState, after: ScreenState): NewEvent[] {
  const { quorumLoss: current } = after;
  if (previous === current) return [];
  const [oldIds, ids] = [Object.keys(previous?.since ?? {}), Object.keys(current?.since ?? {})];
  const recovered = oldIds.filter((id) => !ids.includes(id));
  const hasWorsened = ids.some((id) => !oldIds.includes(id)) || current?.isConfirmed !== previous?.isConfirmed;
  return [
    ...(previous !== null && recovered.length > 0 ? [recoveryEvent(after, previous, recovered)] : []),
    ...(current !== null && hasWorsened ? [lossEvent(after, current)] : []),
  ];
}

function lossEvent(state: ScreenState, { since, isConfirmed }: QuorumLoss): NewEvent {
  const ids = Object.keys(since);
  const { working, network } = selectModel(state);
  const absent = sortedNodes(state).flatMap((node) =>
    isLive(state, node) || working.includes(node.id) ? [] : node.id,
  );
  // A partition has its own event, and can be the cause although a node is absent too.
  const isCauseKnown = absent.length > 0 && !network.hasCuts;
  const text = isConfirmed
    ? `no quorum for ${nameGroups(state, ids)}${isCauseKnown ? ` without ${formatList(absent)}` : ''}`
    : 'no node responds: the cluster is unavailable, or this client is disconnected';
  return { ...createEvent('down', text), cause: QUORUM_CAUSE, extent: isConfirmed ? [...ids, 'confirmed'] : ids };
}

function recoveryEvent(state: ScreenState, { since, isStartKnown }: QuorumLoss, ids: readonly string[]): NewEvent {
  const ms = Math.max(...ids.map((id) => state.now - (since[id] ?? state.now)));
  const duration = `${isStartKnown ? '' : 'at least '}${formatDurationRoundedUp(ms)}`;
  const text = `${nameGroups(state, ids)} available again after an outage of ${duration}`;
  return { ...createEvent('good', text), ends: QUORUM_CAUSE };
}

function nameGroups(state: ScreenState, ids: readonly string[]): string {
  const total = selectGroups(state).length;
  return ids.length === total ? `all ${total} groups` : describeGroups(ids, total);
}
