/**
 * Derives from the nodes' status reports who reaches whom, and which Raft groups have a quorum and a working leader.
 * The TUI, the status commands and the gateway all read this model. Pure.
 */
import { countSpareVoters, voterSetsOf } from '../../protocol/schema/failure-tolerance.js';
import type { GroupState } from '../../protocol/schema/node-state.js';
import { computeQuorumHealth, type QuorumHealth } from './quorum-health.js';
import { type LinkReport, Reachability } from './reachability.js';

/** Time allowed, after a leader changes or fails, for all nodes to report which leader they follow. */
const LEADER_SETTLE_MS = 2000;

/** Only a continuous observer knows the times. Without them, the replica's state counts as settled. */
interface ReplicaReport extends GroupState {
  /** When the replica took its current Raft role. */
  readonly since?: number;
  /** When the replica lost its leader; null while it has one. */
  readonly alone?: number | null;
}

export interface NodeReport extends LinkReport {
  /** `via-peers`: the node does not report to this client, but other members are connected to it. */
  readonly presence: 'reporting' | 'via-peers' | 'absent';
  /** When the node's connections or faults last changed. Only a continuous observer knows that. */
  readonly linksChangedAt?: number | undefined;
  /** False if the node's disk is stalled or full. */
  readonly canWrite: boolean;
  /** The node's replicas. If it is not reporting, they are its last known ones. */
  readonly groups: Readonly<Record<string, ReplicaReport>>;
}

export interface GroupSummary extends QuorumHealth {
  readonly id: string;
  /** The leader's node ID; '' unless a leader runs and is not cut off from a majority. */
  readonly leader: string;
  readonly term: number;
  /** When the leader took over; null if that is unknown, as when only its followers have reported it. */
  readonly leaderSince: number | null;
  /** The reporting voters that follow no leader, although the group has one. */
  readonly detached: readonly string[];
}

export interface ClusterModel {
  readonly network: Reachability;
  readonly groups: ReadonlyMap<string, GroupSummary>;
  /** The reporting nodes that reach no other node, or that have lost the leaders of all their groups. */
  readonly isolated: ReadonlySet<string>;
  /** The running nodes that can write and are not isolated. */
  readonly working: readonly string[];
}

interface ModelContext {
  readonly now: number;
  readonly network: Reachability;
  readonly running: ReadonlyMap<string, NodeReport>;
}

interface NodeReplica {
  readonly node: string;
  readonly replica: ReplicaReport;
}

/** `now` is the current time on the clock of the replicas' times, if they have any. */
export function buildClusterModel(nodes: readonly NodeReport[], groupIds: readonly string[], now = 0): ClusterModel {
  const running = nodes.filter(({ presence }) => presence !== 'absent');
  const network = new Reachability(running);
  const context = { now, network, running: new Map(running.map((node) => [node.id, node])) };
  const replicasByGroup = new Map(groupIds.map((id): [string, NodeReplica[]] => [id, []]));
  for (const { id: node, groups } of nodes)
    for (const [id, replica] of Object.entries(groups)) replicasByGroup.get(id)?.push({ node, replica });
  const groups = new Map([...replicasByGroup].map(([id, replicas]) => [id, summarizeGroup(context, id, replicas)]));
  const isIsolated = (node: NodeReport) =>
    node.presence === 'reporting' && (network.isAlone(node.id) || hasLostAllLeaders(context, groups, node));
  const isolated = new Set(running.filter(isIsolated).map(({ id }) => id));
  const working = running.filter(({ id, canWrite }) => canWrite && !isolated.has(id)).map(({ id }) => id);
  return { network, groups, isolated, working };
}

/** Detects a node whose links are open, but too slow or lossy for Raft. */
function hasLostAllLeaders({ network, now }: ModelContext, groups: ClusterModel['groups'], node: NodeReport): boolean {
  if (node.linksChangedAt !== undefined && now - node.linksChangedAt < LEADER_SETTLE_MS) return false;
  const hasLink = (peer: string) => !network.isCut(node.id, peer) && !node.disconnected?.includes(peer);
  const replicas = Object.entries(node.groups);
  if (replicas.some(([, { leader, repairing }]) => leader !== '' || repairing)) return false;
  const own = replicas.flatMap(([id]) => groups.get(id) ?? []);
  return (
    own.some(({ detached }) => detached.includes(node.id)) &&
    own.every(({ leader }) => leader !== '' && leader !== node.id && hasLink(leader))
  );
}

function summarizeGroup(context: ModelContext, id: string, known: readonly NodeReplica[]): GroupSummary {
  const { network, running } = context;
  const current = known.filter(({ node }) => running.get(node)?.presence === 'reporting');
  const replicaByNode = new Map(current.map(({ node, replica }) => [node, replica]));
  const witness = findNewestReplica(current.filter((other) => hasWorkingLeader(context, other, replicaByNode)));
  const newest = (witness ?? findNewestReplica(current) ?? findNewestReplica(known))?.replica;
  const voterSets = voterSetsOf(newest);
  const voters = [...new Set(voterSets.flat())];
  const leader = witness === undefined ? '' : leaderOf(witness);
  const leaderSince = witness?.node === leader ? (witness.replica.since ?? null) : null;
  const detached = voters.filter(
    (voter) => leader !== '' && voter !== leader && hasLostLeader(context, replicaByNode.get(voter), leaderSince),
  );
  const statuses = voters.map((voter) => ({
    id: voter,
    // A voter that is merely cut off from this leader can still elect another.
    alive: running.get(voter)?.canWrite === true && (!detached.includes(voter) || network.isCut(voter, leader)),
    repairing: replicaByNode.get(voter)?.repairing === true,
  }));
  const health = computeQuorumHealth(statuses, leader, (a, b) => network.isCut(a, b), voterSets);
  return { ...health, id, leader, term: newest?.term ?? 0, leaderSince, detached };
}

/** Returns the most up-to-date replica: in the highest term, the leader or else the highest commit index. */
function findNewestReplica(replicas: readonly NodeReplica[]): NodeReplica | undefined {
  let best: NodeReplica | undefined;
  for (const candidate of replicas)
    if (best === undefined || isReplicaNewer(candidate.replica, best.replica)) best = candidate;
  return best;
}

function isReplicaNewer(replica: GroupState, other: GroupState): boolean {
  if (replica.term !== other.term) return replica.term > other.term;
  return other.role !== 'leader' && (replica.role === 'leader' || replica.commit > other.commit);
}

function leaderOf({ node, replica }: NodeReplica): string {
  return replica.role === 'leader' ? node : replica.leader;
}

/** True if the replica is or follows a leader that no other report disproves. */
function hasWorkingLeader(
  { network, running }: ModelContext,
  witness: NodeReplica,
  replicaByNode: ReadonlyMap<string, GroupState>,
): boolean {
  const leader = leaderOf(witness);
  if (!running.has(leader)) return false;
  const { term, voters } = witness.replica;
  const own = replicaByNode.get(leader);
  // The supposed leader's own report overrides a follower's, unless its role was candidate: it has since won.
  if (own?.term === term && own.role !== 'leader' && own.role !== 'candidate') return false;
  const reached = voters.filter((voter) => !network.isCut(leader, voter));
  // A later term on the other side of a partition does not depose a leader that has a majority.
  const isDeposed = [leader, ...reached].some((id) => (replicaByNode.get(id)?.term ?? 0) > term);
  return !isDeposed && countSpareVoters(voterSetsOf(witness.replica), (id) => !network.isCut(leader, id)) >= 0;
}

function hasLostLeader({ now }: ModelContext, replica: ReplicaReport | undefined, leaderSince: number | null): boolean {
  if (replica?.leader !== '') return false;
  if (replica.alone == null) return true;
  if (leaderSince === null) return false;
  // A replica under repair has never had a leader, so count only from the leader's election.
  return now - (replica.repairing ? leaderSince : Math.max(leaderSince, replica.alone)) >= LEADER_SETTLE_MS;
}
