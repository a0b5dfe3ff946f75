/** Builds the events for the snapshots that a node receives. One event covers several Raft groups. Pure. */
import { formatDuration, formatSize, pluralize } from '../../format/format.js';
import { createEvent, type NewEvent, type NodeView, type ReceivedSnapshots } from './screen-state.js';

/** An installation that ended before the TUI connected is ignored. */
export function snapshotEvents(old: NodeView | undefined, { id, groups }: NodeView): NewEvent[] {
  const changes = Object.entries(groups).flatMap(([group, { installed, installing }]) => {
    const before = old?.groups[group];
    const isNew = installed != null && before !== undefined && before.installed?.index !== installed.index;
    return isNew || (installing && !before?.installing) ? [[group, isNew ? installed : null] as const] : [];
  });
  return changes.length === 0 ? [] : [createSnapshotEvent({ node: id, costs: Object.fromEntries(changes) })];
}

export function mergeSnapshotEvents(earlier: ReceivedSnapshots, { node, costs }: ReceivedSnapshots): NewEvent {
  return createSnapshotEvent({ node, costs: { ...earlier.costs, ...costs } });
}

function createSnapshotEvent(snapshots: ReceivedSnapshots): NewEvent {
  const { node, costs } = snapshots;
  const installed = Object.values(costs).filter((cost) => cost !== null);
  const receiving = Object.keys(costs).length - installed.length;
  const identity = { cause: `copies ${node}`, snapshots };
  if (installed.length === 0) {
    const text = `${node} is far behind and is receiving a snapshot of ${pluralize(receiving, 'group')}`;
    return { ...createEvent('process', text), ...identity };
  }
  const bytes = installed.reduce((sum, snapshot) => sum + snapshot.bytes, 0);
  const cost = `${formatSize(bytes)} in ${formatDuration(Math.max(...installed.map(({ ms }) => ms)))}`;
  const rest = receiving === 0 ? '' : `. It is receiving ${receiving} more`;
  const text = `${node} was far behind and installed a snapshot of ${pluralize(installed.length, 'group')}: ${cost}`;
  return { ...createEvent('good', text + rest), ...identity };
}
