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
    if (added.length > 0) lines = trimToShares(insertBeforeEffects(lines, added));
  }
  return lines;
}

/** Adds the lines of one report in their order. A line that goes before an effect gets the time of that effect. */
function insertBeforeEffects(lines: readonly NodeLine[], added: readonly NodeLine[]): NodeLine[] {
  const next = [...lines];
  const inserted: NodeLine[] = [];
  for (const line of added.toReversed()) {
    const isRelated = ({ group }: NodeLine) => group === line.group || group === '' || line.group === '';
    let position = next.length;
    for (let index = next.length - 1; index >= 0; index--) {
      const other = next[index] as NodeLine;
      const isLaterInReport = inserted.includes(other);
      const isOwn = other.node === line.node && isRelated(other);
      if ((isOwn && !isLaterInReport) || line.wall - other.wall > REPORT_SKEW_MS) break;
      if (isOwn || isEffect(other, line)) position = index;
    }
    const timed = { ...line, wall: next[position]?.wall ?? line.wall };
    next.splice(position, 0, timed);
    inserted.push(timed);
  }
  return next;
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
