/** Keeps the lines of the node panes: bounded, and with each cause before its effects. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { describeNodeChanges } from './node-sentences.js';
import { type NodeLine, SCREEN_LIMITS, type ScreenState } from './screen-state.js';

/** Each node reports at its own moments, so the report of a cause can arrive this long after that of its effect. */
const REPORT_SKEW_MS = 500;

export function updateNodeLines(before: ScreenState, after: ScreenState): readonly NodeLine[] {
  let lines = before.nodeLines;
  for (const node of Object.values(after.nodes)) {
    const old = ownValue(before.nodes, node.id);
    const sentences = old === node ? [] : describeNodeChanges(old, node);
    const added = sentences.map((sentence) => ({ ...sentence, node: node.id, wall: after.wall }));
    if (added.length > 0) lines = trimToShares(added.reduce(appendBeforeEffects, lines));
  }
  return lines;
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

/** Drops each Raft group's oldest lines beyond its share, so that other groups cannot displace the displayed one. */
function trimToShares(lines: readonly NodeLine[]): readonly NodeLine[] {
  const counts = new Map<string, number>();
  for (const { group } of lines) counts.set(group, (counts.get(group) ?? 0) + 1);
  const share = Math.floor(SCREEN_LIMITS.node_lines_max / counts.size);
  return lines.filter(({ group }) => {
    const remaining = counts.get(group) ?? 0;
    counts.set(group, remaining - 1);
    return remaining <= share;
  });
}
