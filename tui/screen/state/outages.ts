/** Tracks node outages: the groups that the node led, the failover and its duration, and the recovery. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { compareNames } from '../../syntax/names.js';
import { isIsolated, selectGroup } from './group-summaries.js';
import { listLaggingGroups } from './rate-samples.js';
import type { NodeView, Outage, OutageCause, Outages, ReplicaView, ScreenState } from './screen-state.js';
import { absenceOf, activeFaults, isReachedByPeers } from './selectors.js';

/** An outage is kept for this long after the node has caught up, while leaders are rebalanced. */
const OUTAGE_RETENTION_MS = 10_000;
/** If a new leader precedes an outage by more than this, the outage was noticed late, and its start is unknown. */
const REPORT_DELAY_MS = 500;
/** Both ends of a link report a cut within this time, even if only one direction is cut. */
const CUT_DETECTION_MS = 8000;
/** The supervisor's and the other nodes' reports about the start of an outage arrive within this time. */
const OUTAGE_SETTLE_MS = 2000;

export function updateOutages(before: ScreenState, after: ScreenState): Outages {
  const next: Record<string, Outage> = {};
  for (const node of Object.values(after.nodes)) {
    const old = ownValue(before.nodes, node.id);
    const lastOutage = ownValue(before.outages, node.id);
    // A node can time out between two updates, so `before` may show it as absent although it has no outage yet.
    const wasPresent = lastOutage === undefined ? old?.heard != null : lastOutage.back !== null;
    const current =
      old !== undefined && wasPresent && outageCauseOf(after, node) !== null
        ? startOutage(after, old, hasProcessJustEnded(before, after))
        : lastOutage;
    const outage = current && advanceOutage(after, node, current);
    if (outage) next[node.id] = outage;
  }
  return areOutagesEqual(before.outages, next) ? before.outages : next;
}

export function outageCauseOf(state: ScreenState, node: NodeView): OutageCause | null {
  return absenceOf(state, node) ?? (isIsolated(state, node) ? 'cut-off' : null);
}

function hasProcessJustEnded(before: ScreenState, after: ScreenState): boolean {
  const hasEnded = (state: ScreenState, node: NodeView | undefined) => {
    const cause = node === undefined ? null : absenceOf(state, node);
    return cause !== null && PROCESS_OUTAGE_CAUSES.has(cause);
  };
  return Object.values(after.nodes).some(
    (node) => hasEnded(after, node) && !hasEnded(before, ownValue(before.nodes, node.id)),
  );
}

/**
 * Creates an outage that starts now, from the node's state just before it. `isSudden`: a process has just ended, so the
 * outage is no cut that was noticed late, and groups that the node lost earlier do not belong to it.
 */
function startOutage(state: ScreenState, node: NodeView, isSudden: boolean): Outage {
  const { groups, told } = node;
  const hasLed = ([id, { role, term, alone }]: [string, ReplicaView]) => {
    // A leader that is cut off steps down before its links time out, but stays in the term that it has won.
    const campaign = told.histories?.[id]?.campaign;
    const isRecent = !isSudden && alone !== null && state.now - alone < CUT_DETECTION_MS;
    return (
      role === 'leader' || (isIsolated(state, node) && isRecent && campaign?.won === true && campaign.term === term)
    );
  };
  const led = Object.entries(groups)
    .filter(hasLed)
    .map(([id]) => id);
  return { at: state.now, why: 'connecting', led, taken: null, alone: true, back: null, whole: null };
}

/** Process states that the supervisor reports. They are more precise than a lost connection. */
export const PROCESS_OUTAGE_CAUSES: ReadonlySet<OutageCause> = new Set<OutageCause>([
  'killed',
  'stopped',
  'failed',
  'paused',
]);

function advanceOutage(state: ScreenState, node: NodeView, outage: Outage): Outage | undefined {
  const cause = outageCauseOf(state, node);
  const taken = outage.taken ?? findFailover(state, node.id, outage);
  const isFailoverBlocked =
    outage.isFailoverBlocked === true ||
    (outage.taken === null && outage.led.some((group) => selectGroup(state, group)?.level === 'lost'));
  if (cause !== null) {
    const why = canRefineCause(state, outage, cause) ? cause : outage.why;
    const alone =
      outage.alone &&
      Object.values(state.nodes).every((other) => other === node || outageCauseOf(state, other) === null);
    const isRecent = state.now - outage.at < OUTAGE_SETTLE_MS;
    const isInjected =
      outage.isInjected === true || (isRecent && activeFaults(state, node).some(({ peer }) => peer !== null));
    const isUnreachable =
      outage.isUnreachable === true || (node.process?.state !== 'running' && !isReachedByPeers(state, node.id));
    const reason = why === 'failed' && outage.why !== why ? (node.process?.reason ?? '') : outage.reason || node.reason;
    const evidence = { why, latestCause: cause, reason, isInjected, isUnreachable };
    return withChanges(outage, { ...evidence, isFailoverBlocked, taken, alone, back: null, whole: null });
  }
  const { why, whole, back, alone } = outage;
  // An isolation also ends if the node's peers stop, but the node is back only when it has a leader.
  if (why === 'cut-off' && back === null && Object.values(node.groups).every(({ leader }) => leader === ''))
    return withChanges(outage, { why, isFailoverBlocked, taken, alone, back, whole });
  if (whole !== null) return state.now - whole < OUTAGE_RETENTION_MS ? outage : undefined;
  const isCaughtUp = back !== null && listLaggingGroups(state, node).length === 0;
  return withChanges(outage, { why, taken, alone, back: back ?? state.now, whole: isCaughtUp ? state.now : null });
}

/** True if `cause` explains the start of the outage better. Otherwise it is a further fault, with its own event. */
function canRefineCause({ now }: ScreenState, { why, at }: Outage, cause: OutageCause): boolean {
  if (why === 'connecting') return true;
  if (!PROCESS_OUTAGE_CAUSES.has(cause) || PROCESS_OUTAGE_CAUSES.has(why) || why === 'cut-off') return false;
  return (why !== 'down' && why !== 'silent') || now - at < OUTAGE_SETTLE_MS;
}

function findFailover(state: ScreenState, id: string, { led, at }: Outage): Outage['taken'] {
  const by = new Set<string>();
  let lastElectedAt = at;
  let isStartKnown = true;
  for (const group of led) {
    const { leader = '', leaderSince = null } = selectGroup(state, group) ?? {};
    if (leader === '' || leaderSince === null) return null;
    if (leader !== id) by.add(leader);
    if (leader !== id && leaderSince < at - REPORT_DELAY_MS) isStartKnown = false;
    lastElectedAt = Math.max(lastElectedAt, leaderSince);
  }
  return { by: [...by].sort(compareNames), ms: isStartKnown ? lastElectedAt - at : null };
}

function withChanges(outage: Outage, change: Omit<Outage, 'at' | 'led'>): Outage {
  const isSame = (Object.keys(change) as (keyof typeof change)[]).every((key) => change[key] === outage[key]);
  return isSame ? outage : { ...outage, ...change };
}

function areOutagesEqual(a: Outages, b: Outages): boolean {
  const ids = Object.keys(a);
  return ids.length === Object.keys(b).length && ids.every((id) => a[id] === b[id]);
}
