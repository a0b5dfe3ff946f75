/**
 * Reduces a node's status to what the permission `monitor` allows: no stored data, and no names but those of queues.
 */
import type { GroupState, NodeState } from '../../../protocol/schema/node-state.js';

/** Replaces the message of an exception, which can quote the data that caused it. */
const WITHHELD_ERROR = 'details need the permission `read all`';

type FieldRule<T> = 'keep' | 'omit' | ((value: NonNullable<T>) => T);

/** A new field of the status must be listed here, so that it cannot reveal data by default. */
const FIELD_RULES: { readonly [K in keyof Required<NodeState>]: FieldRule<NodeState[K]> } = {
  node: 'keep',
  cluster: 'keep',
  address: 'keep',
  pid: 'keep',
  version: 'keep',
  restricted: 'keep',
  started_ms: 'keep',
  starting: 'keep',
  awaited_clients: 'keep',
  leads: 'keep',
  members: 'keep',
  responsive: 'keep',
  shards: 'keep',
  replicas: 'keep',
  groups: (groups) => Object.fromEntries(Object.entries(groups).map(([id, group]) => [id, restrictGroup(group)])),
  histories: 'keep',
  sessions: 'keep',
  clients: 'keep',
  space: 'keep',
  refused: 'keep',
  stored: 'keep',
  pressure: 'keep',
  stall: 'keep',
  bytes: 'keep',
  repair: 'keep',
  cache: ({ loads, ...cache }) => ({ ...cache, changes: [], ...(loads && { loads: { ...loads, longest: [] } }) }),
  evictable: ({ latest: _, ...counts }) => counts,
  evictions: 'omit',
  invalidations: 'omit',
  cache_losses: (losses) => losses.map((loss) => ({ ...loss, keys: [] })),
  queues: (queues) => queues.map(({ progress: _, ...queue }) => ({ ...queue, clients: [] })),
  unlisted_queues: 'keep',
  locks: 'omit',
  deadlocks: 'omit',
  lost_holds: 'omit',
  files: 'omit',
  file_copies: 'keep',
  erasure_delay: ({ since_ms, error }) => ({ since_ms, error: error && WITHHELD_ERROR }),
  served: 'keep',
  clocks: 'keep',
  certificate_ends: 'keep',
  certificate_expired: 'keep',
  expiring_ca: 'keep',
  near_limits: 'keep',
  connection_warnings: 'keep',
  slowest: 'omit',
  faults: 'keep',
};

export function restrictStatus(state: NodeState): NodeState {
  const restricted: Partial<Record<keyof NodeState, unknown>> = { restricted: true };
  for (const field of Object.keys(state) as (keyof NodeState)[]) {
    const rule = FIELD_RULES[field] as FieldRule<unknown>;
    const value = state[field];
    if (rule === 'keep') restricted[field] = value;
    else if (typeof rule === 'function') restricted[field] = value && rule(value);
  }
  return restricted as NodeState;
}

function restrictGroup(group: GroupState): GroupState {
  return group.stopped === undefined ? group : { ...group, stopped: { ...group.stopped, error: WITHHELD_ERROR } };
}
