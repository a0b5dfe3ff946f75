/** Keeps the lines of the node panes: bounded, and with each cause before its effects. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { describeNodeChanges } from './node-sentences.js';
import { type NodeLine, SCREEN_LIMITS, type ScreenState } from './screen-state.js';

/** Each node reports at its own moments, so the report of a cause can arrive this long after that of its effect. */
const REPORT_SKEW_MS = 500;
/** A node's invalidations get this many lines within `BURST_MS`. The last of those lines sums up the rest. */
const INVALIDATIONS_PER_BURST = 5;
const BURST_MS = 2000;
const INVALIDATION_LINES_PER_NODE_MAX = 10;

export function updateNodeLines(before: ScreenState, after: ScreenState): readonly NodeLine[] {
  let lines = before.nodeLines;
  for (const node of Object.values(after.nodes)) {
    const old = ownValue(before.nodes, node.id);
    const sentences = old === node ? [] : describeNodeChanges(old, node);
    const added = sentences.map((sentence) => ({ ...sentence, node: node.id, wall: after.wall }));
    if (added.length > 0) lines = trimToShares(added.reduce(appendLine, lines));
  }
  return lines;
}

function appendLine(lines: readonly NodeLine[], line: NodeLine): readonly NodeLine[] {
  if (line.omitted === undefined) return appendBeforeEffects(lines, line);
  const earlier = lines.filter(({ node, omitted }) => node === line.node && omitted !== undefined);
  const recent = earlier.filter(({ wall, updatedAt = wall }) => line.wall - updatedAt < BURST_MS);
  const last = recent.at(-1);
  if (last !== undefined && (last.updatedAt !== undefined || recent.length >= INVALIDATIONS_PER_BURST)) {
    const omitted = (last.omitted ?? 0) + 1 + line.omitted;
    return lines.with(lines.indexOf(last), { ...last, text: line.text, omitted, updatedAt: line.wall });
  }
  const dropped = earlier.at(-INVALIDATION_LINES_PER_NODE_MAX);
  return [...lines.filter((other) => other !== dropped), line];
}

/**
 * Appends a line. Effects that were reported earlier move behind it and get its time, together with the later lines of
 * their nodes, so that each pane keeps its order.
 */
function appendBeforeEffects(lines: readonly NodeLine[], cause: NodeLine): readonly NodeLine[] {
  const recentFrom = lines.findLastIndex(({ wall }) => cause.wall - wall > REPORT_SKEW_MS) + 1;
  const kept = lines.slice(0, recentFrom);
  const moved: NodeLine[] = [];
  const affectedNodes = new Set<string>();
  for (const line of lines.slice(recentFrom)) {
    if (line.node !== cause.node && isEffect(line, cause)) affectedNodes.add(line.node);
    const isRelated = line.group === cause.group || line.group === '' || cause.group === '';
    if (isRelated && affectedNodes.has(line.node)) moved.push({ ...line, wall: cause.wall });
    else kept.push(line);
  }
  return [...kept, cause, ...moved];
}

function isEffect(line: NodeLine, cause: NodeLine): boolean {
  return line.group === cause.group && line.rank !== null && cause.rank !== null && line.rank > cause.rank;
}

/**
 * Drops each Raft group's oldest lines beyond its share, so that other groups cannot displace the displayed one.
 * Invalidations have a limit of their own.
 */
function trimToShares(lines: readonly NodeLine[]): readonly NodeLine[] {
  const counts = new Map<string, number>();
  for (const { group, omitted } of lines) if (omitted === undefined) counts.set(group, (counts.get(group) ?? 0) + 1);
  const share = Math.floor(SCREEN_LIMITS.node_lines_max / counts.size);
  return lines.filter(({ group, omitted }) => {
    if (omitted !== undefined) return true;
    const remaining = counts.get(group) ?? 0;
    counts.set(group, remaining - 1);
    return remaining <= share;
  });
}
