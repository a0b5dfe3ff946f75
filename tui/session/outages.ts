/** Nodes that went away: what they led then, who took that over and how fast, and when they were whole again. Pure. */
import { ownValue } from '../../protocol/records.js';
import { compareNames } from '../names.js';
import { groupOf, isCutOff } from './groups.js';
import { absenceOf } from './selectors.js';
import type { Away, NodeView, Outage, Outages, ScreenState } from './state.js';
import { behindBy } from './work.js';

/** For so long after one is whole leaders are spread over all nodes again, ms: its outage is over then. */
const SPREADING_MS = 10_000;

/** The outages after something happened. */
export function outagesAfter(before: ScreenState, after: ScreenState): Outages {
  const next: Record<string, Outage> = {};
  for (const node of Object.values(after.nodes)) {
    const old = ownValue(before.nodes, node.id);
    const last = ownValue(before.outages, node.id);
    // A node falls silent by time alone, which goes on between two looks: then it was away already just before.
    const isThere = last === undefined ? old?.heard != null : old !== undefined && awayOf(before, old) === null;
    const known = old !== undefined && isThere && awayOf(after, node) !== null ? outageOf(after, old) : last;
    const outage = known && continued(after, node, known);
    if (outage) next[node.id] = outage;
  }
  return sameOutages(before.outages, next) ? before.outages : next;
}

/** Why a node does not do its part; null when it does. */
function awayOf(state: ScreenState, node: NodeView): Away | null {
  return absenceOf(state, node) ?? (isCutOff(state, node) ? 'cut-off' : null);
}

/** One that begins now. `node`: as it was just before. */
function outageOf(state: ScreenState, { groups }: NodeView): Outage {
  const led = Object.keys(groups).filter((id) => groups[id]?.role === 'leader');
  return { at: state.now, why: 'connecting', led, taken: null, alone: true, back: null, whole: null };
}

/** What its keeper tells of its process says why it is away, whatever follows from that. */
const ENDS: ReadonlySet<Away> = new Set<Away>(['killed', 'stopped', 'failed', 'paused']);

function continued(state: ScreenState, node: NodeView, outage: Outage): Outage | undefined {
  const away = awayOf(state, node);
  const taken = outage.taken ?? takenOver(state, node.id, outage);
  if (away !== null) {
    const why = outage.why === 'connecting' || ENDS.has(away) ? away : outage.why;
    const others = Object.values(state.nodes).filter(({ id }) => id !== node.id);
    const alone = outage.alone && others.every((other) => awayOf(state, other) === null);
    return changed(outage, { why, taken, alone, back: null, whole: null });
  }
  const { why, whole, back, alone } = outage;
  if (whole !== null) return state.now - whole < SPREADING_MS ? outage : undefined;
  const isWhole = back !== null && behindBy(state, node) === 0;
  return changed(outage, { why, taken, alone, back: back ?? state.now, whole: isWhole ? state.now : null });
}

function takenOver(state: ScreenState, id: string, { led, at }: Outage): Outage['taken'] {
  const by = new Set<string>();
  let last = at;
  for (const group of led) {
    const { leader = '', since = null } = groupOf(state, group) ?? {};
    if (leader === '' || since === null) return null;
    if (leader !== id) by.add(leader);
    last = Math.max(last, since);
  }
  return { by: [...by].sort(compareNames), ms: last - at };
}

function changed(outage: Outage, change: Omit<Outage, 'at' | 'led'>): Outage {
  const isSame = (Object.keys(change) as (keyof typeof change)[]).every((key) => change[key] === outage[key]);
  return isSame ? outage : { ...outage, ...change };
}

function sameOutages(one: Outages, other: Outages): boolean {
  const ids = Object.keys(one);
  return ids.length === Object.keys(other).length && ids.every((id) => one[id] === other[id]);
}
