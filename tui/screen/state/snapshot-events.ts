/** Builds the events for the snapshots that a node receives. One event covers several Raft groups. Pure. */
import { formatDuration, formatSize, pluralize } from '../../format/format.js';
import { describeSnapshotFailure } from '../../health/snapshot-problems.js';
import { compareNames, formatList } from '../../syntax/names.js';
import { createEvent, type NewEvent, type NodeView, type ReceivedSnapshots } from './screen-state.js';

const NAMED_GROUPS_MAX = 3;

/** An installation that ended before the TUI connected is ignored. */
export function snapshotEvents(old: NodeView | undefined, node: NodeView): NewEvent[] {
  const { id, groups } = node;
  const changes = Object.entries(groups).flatMap(([group, { installed, installing, incoming }]) => {
    const before = old?.groups[group];
    const isNew = installed != null && before !== undefined && before.installed?.index !== installed.index;
    const isRetry = (incoming?.failures ?? 0) > 0;
    return isNew || (installing && !before?.installing && !isRetry) ? [[group, isNew ? installed : null] as const] : [];
  });
  const progress = changes.length === 0 ? [] : [createSnapshotEvent({ node: id, costs: Object.fromEntries(changes) })];
  return [...progress, ...failureEvents(old, node)];
}

/** Reports each cause once while it lasts, however often the leaders retry. `health` lists all affected groups. */
function failureEvents(old: NodeView | undefined, { id, groups }: NodeView): NewEvent[] {
  const known = new Set(['', ...Object.values(old?.groups ?? {}).map(describeSnapshotFailure)]);
  const failures = Object.entries(groups).map(([group, replica]) => ({
    group,
    cause: describeSnapshotFailure(replica),
  }));
  return [...new Set(failures.map(({ cause }) => cause))]
    .filter((cause) => !known.has(cause))
    .map((cause) => {
      const affected = failures.flatMap((failure) => (failure.cause === cause ? failure.group : []));
      return createEvent('warn', `${id} is not catching up in ${nameGroups(affected)}: ${cause}`);
    });
}

function nameGroups(groups: readonly string[]): string {
  return groups.length > NAMED_GROUPS_MAX
    ? pluralize(groups.length, 'group')
    : formatList(groups.toSorted(compareNames));
}

export function mergeSnapshotEvents(earlier: ReceivedSnapshots, { node, costs }: ReceivedSnapshots): NewEvent {
  return createSnapshotEvent({ node, costs: { ...earlier.costs, ...costs } });
}

function createSnapshotEvent(snapshots: ReceivedSnapshots): NewEvent {
  const { node, costs } = snapshots;
  const installed = Object.values(costs).filter((cost) => cost !== null);
  const receiving = Object.keys(costs).filter((group) => costs[group] === null);
  const identity = { cause: `copies ${node}`, snapshots };
  if (installed.length === 0) {
    const text = `${node} is far behind and is receiving a snapshot of ${nameGroups(receiving)}`;
    return { ...createEvent('process', text), ...identity };
  }
  const bytes = installed.reduce((sum, snapshot) => sum + snapshot.bytes, 0);
  const cost = `${formatSize(bytes)} in ${formatDuration(Math.max(...installed.map(({ ms }) => ms)))}`;
  const rest = receiving.length === 0 ? '' : `. It is still receiving ${nameGroups(receiving)}`;
  const groups = nameGroups(Object.keys(costs).filter((group) => costs[group] !== null));
  const text = `${node} was far behind and installed a snapshot of ${groups}: ${cost}`;
  return { ...createEvent('good', text + rest), ...identity };
}
