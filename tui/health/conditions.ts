/**
 * The conditions that the nodes' reports can show. They have data but no text: `health`, `doctor` and the TUI each have
 * a table of renderers, in which the compiler requires an entry for every kind.
 */
import type { LossSummary } from '../../protocol/schema/cache-losses.js';
import type { HeldFiles } from '../../protocol/schema/file-safety.js';
import type {
  Avoidance,
  DiskStall,
  ErasureDelay,
  Fault,
  LackingFiles,
  LimitWarning,
  NodeState,
  RepairState,
} from '../../protocol/schema/node-state.js';
import type { FragileGroup } from './risk.js';

/** An `outage` makes a part of the cluster unavailable. A `notice` is the only severity that does not fail `health`. */
export type Severity = 'outage' | 'problem' | 'notice';

interface ConditionData {
  /** Links between running nodes are cut. */
  partition: object;
  /** The node has not reported, and no peer shows that it works. */
  absent: { node: string };
  /** The node exchanges heartbeats with its peers, but has not reported to this client. */
  unchecked: { node: string };
  'no-link': { node: string; peer: string };
  repair: { node: string; repair: RepairState };
  /** The node follows no leader in Raft groups that have one. */
  detached: { node: string; groups: readonly string[] };
  'disk-stalled': { node: string; stall: DiskStall };
  'disk-full': { node: string };
  'disk-low': { node: string; refused: NodeState['refused'] };
  'history-dropped': { node: string; count: number };
  'deliveries-stopped': { groups: readonly string[] };
  'catching-up': { node: string };
  faults: { node: string; faults: readonly Fault[] };
  /** The replicas of the Raft group on `nodes` need a snapshot. */
  snapshot: { group: string; nodes: readonly string[] };
  /** `reference` is the node with whose clock the skew was measured, or null if a majority agrees on the time. */
  clock: { node: string; ahead_ms: number; reference: string | null };
  /** The certificate expires within a week. With the severity `outage`, it has expired. */
  certificate: { node: string; expires_at: number; expiring_ca: string };
  limit: { warning: LimitWarning };
  /** Replicas of the Raft group are stopped or differ. With the severity `outage`, all are stopped. */
  integrity: { group: string };
  'files-lacking': { node: string; lacking: LackingFiles };
  'files-checking': { node: string };
  'files-unreadable': { node: string };
  'files-unreachable': { files: HeldFiles };
  'files-at-risk': { files: HeldFiles };
  'files-lost': { count: number };
  /** No node has reported these Raft groups, but `unchecked` nodes may have them. */
  'unchecked-groups': { groups: readonly string[] };
  bootstrap: object;
  'no-replica': { groups: readonly string[] };
  /** `obstacle` is set if reachable voters do not count: they cannot write, or cannot vote during a repair. */
  'no-majority': {
    groups: readonly string[];
    alive: number;
    voters: number;
    majority: number;
    obstacle: 'write' | 'vote' | null;
  };
  'no-leader': { groups: readonly string[] };
  /** A failure has left Raft groups that one more failure would stop. */
  'at-risk': { groups: readonly FragileGroup[] };
  avoided: { node: string; avoidance: Avoidance };
  'connection-limit': { warning: LimitWarning };
  'cache-loss': { loss: LossSummary };
  'erasure-delay': { node: string; delay: ErasureDelay };
  'mixed-versions': { nodesByVersion: ReadonlyMap<string, readonly string[]> };
}

export type ConditionKind = keyof ConditionData;

export type Condition<K extends ConditionKind = ConditionKind> = {
  [Kind in K]: { readonly kind: Kind; readonly severity: Severity } & Readonly<ConditionData[Kind]>;
}[K];

export function filterConditions<K extends ConditionKind>(
  conditions: readonly Condition[],
  ...kinds: readonly K[]
): Condition<K>[] {
  return conditions.filter(({ kind }) => kinds.some((wanted) => wanted === kind)) as Condition<K>[];
}
