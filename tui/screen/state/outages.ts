/** Tracks node outages: the groups that the node led, the failover and its duration, and the recovery. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { compareNames } from '../../syntax/names.js';
import { isIsolated, selectGroup } from './group-summaries.js';
import { countMissingEntries } from './rate-samples.js';
import type { NodeView, Outage, OutageCause, Outages, ScreenState } from './screen-state.js';
import { absenceOf } from './selectors.js';

/** An outage is kept for this long after the node has caught up, while leaders are rebalanced. */
const OUTAGE_RETENTION_MS = 10_000;

export function updateOutages(before: ScreenState, after: ScreenState): Outages {
  const next: Record<string, Outage> = {};
  for (const node of Object.values(after.nodes)) {
    const old = ownValue(before.nodes, node.id);
    const lastOutage = ownValue(before.outages, node.id);
    // A node can time out between two updates, so `before` may show it as absent although it has no outage yet.
    const wasPresent =
      lastOutage === undefined ? old?.heard != null : old !== undefined && outageCauseOf(before, old) === null;
    const current =
      old !== undefined && wasPresent && outageCauseOf(after, node) !== null ? startOutage(after, old) : lastOutage;
    const outage = current && advanceOutage(after, node, current);
    if (outage) next[node.id] = outage;
  }
  return areOutagesEqual(before.outages, next) ? before.outages : next;
}

function outageCauseOf(state: ScreenState, node: NodeView): OutageCause | null {
  return absenceOf(state, node) ?? (isIsolated(state, node) ? 'cut-off' : null);
}

/** Creates an outage that starts now, from the node's state just before it. */
function startOutage(state: ScreenState, { groups }: NodeView): Outage {
  const led = Object.keys(groups).filter((id) => groups[id]?.role === 'leader');
  return { at: state.now, why: 'connecting', led, taken: null, alone: true, back: null, whole: null };
}

/** Process states that the supervisor reports. They override any other cause of an outage. */
const PROCESS_OUTAGE_CAUSES: ReadonlySet<OutageCause> = new Set<OutageCause>(['killed', 'stopped', 'failed', 'paused']);

function advanceOutage(state: ScreenState, node: NodeView, outage: Outage): Outage | undefined {
  const cause = outageCauseOf(state, node);
  const taken = outage.taken ?? findFailover(state, node.id, outage);
  if (cause !== null) {
    const why = outage.why === 'connecting' || PROCESS_OUTAGE_CAUSES.has(cause) ? cause : outage.why;
    const others = Object.values(state.nodes).filter(({ id }) => id !== node.id);
    const alone = outage.alone && others.every((other) => outageCauseOf(state, other) === null);
    return withChanges(outage, { why, taken, alone, back: null, whole: null });
  }
  const { why, whole, back, alone } = outage;
  if (whole !== null) return state.now - whole < OUTAGE_RETENTION_MS ? outage : undefined;
  const isCaughtUp = back !== null && countMissingEntries(state, node) === 0;
  return withChanges(outage, { why, taken, alone, back: back ?? state.now, whole: isCaughtUp ? state.now : null });
}

function findFailover(state: ScreenState, id: string, { led, at }: Outage): Outage['taken'] {
  const by = new Set<string>();
  let lastElectedAt = at;
  for (const group of led) {
    const { leader = '', leaderSince = null } = selectGroup(state, group) ?? {};
    if (leader === '' || leaderSince === null) return null;
    if (leader !== id) by.add(leader);
    lastElectedAt = Math.max(lastElectedAt, leaderSince);
  }
  return { by: [...by].sort(compareNames), ms: lastElectedAt - at };
}

function withChanges(outage: Outage, change: Omit<Outage, 'at' | 'led'>): Outage {
  const isSame = (Object.keys(change) as (keyof typeof change)[]).every((key) => change[key] === outage[key]);
  return isSame ? outage : { ...outage, ...change };
}

function areOutagesEqual(a: Outages, b: Outages): boolean {
  const ids = Object.keys(a);
  return ids.length === Object.keys(b).length && ids.every((id) => a[id] === b[id]);
}
