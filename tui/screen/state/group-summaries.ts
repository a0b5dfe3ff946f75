/** Summarizes each Raft group from the replica states that the nodes report. Pure. */
import { allGroupNames } from '../../../protocol/schema/routing.js';
import { computeQuorumHealth, diskFailureOf, type QuorumHealth } from '../../health/quorum-health.js';
import type { NodeView, ReplicaView, ScreenState } from './screen-state.js';
import { countsTowardQuorum, hasNoLeader, isLive, isPartitioned, shardCount, sortedNodes } from './selectors.js';

export interface GroupSummary extends QuorumHealth {
  readonly id: string;
  /** The leader's node ID; '' while the group has no live leader. */
  readonly leader: string;
  readonly term: number;
  /** When the leader took over; null if only its followers have reported it. */
  readonly leaderSince: number | null;
  readonly voters: number;
}

/** Caches the summaries, which many selectors read. `nodes` is immutable, so only a new `now` invalidates them. */
const summaryCache = new WeakMap<ScreenState['nodes'], { now: number; all: ReadonlyMap<string, GroupSummary> }>();

/** Returns all Raft groups: `c`, then the shards in order. Empty until a node reports the number of shards. */
export function selectGroups(state: ScreenState): readonly GroupSummary[] {
  return [...summarizeGroups(state).values()];
}

/** Returns the summary of one Raft group; undefined until a node has reported the number of shards. */
export function selectGroup(state: ScreenState, id: string): GroupSummary | undefined {
  return summarizeGroups(state).get(id);
}

function summarizeGroups(state: ScreenState): ReadonlyMap<string, GroupSummary> {
  const cached = summaryCache.get(state.nodes);
  if (cached?.now === state.now) return cached.all;
  const shards = shardCount(state);
  const ids = shards === 0 ? [] : allGroupNames(shards);
  const liveness = computeLiveness(state);
  const all = new Map(ids.map((id) => [id, summarizeGroup(liveness, id)]));
  summaryCache.set(state.nodes, { now: state.now, all });
  return all;
}

interface NodeLiveness {
  readonly now: number;
  readonly nodes: readonly NodeView[];
  readonly live: ReadonlySet<string>;
  /** The nodes that count toward a quorum, even if only their peers reach them. */
  readonly reachable: ReadonlySet<string>;
  /** The live nodes whose disk is stalled or full. */
  readonly unwritable: ReadonlySet<string>;
}

/** Returns the live nodes whose disk is stalled or full. */
export function unwritableNodes(state: ScreenState): NodeView[] {
  return sortedNodes(state).filter((node) => isLive(state, node) && diskFailureOf(node.told) !== null);
}

function computeLiveness(state: ScreenState): NodeLiveness {
  const nodes = Object.values(state.nodes);
  const live = nodes.filter((node) => isLive(state, node)).map(({ id }) => id);
  const reachable = nodes.filter(({ id }) => countsTowardQuorum(state, id)).map(({ id }) => id);
  const unwritable = unwritableNodes(state).map(({ id }) => id);
  return { now: state.now, nodes, live: new Set(live), reachable: new Set(reachable), unwritable: new Set(unwritable) };
}

interface NodeReplica {
  readonly node: string;
  readonly replica: ReplicaView;
}

function summarizeGroup(liveness: NodeLiveness, id: string): GroupSummary {
  const reported: NodeReplica[] = [];
  for (const { id: node, groups } of liveness.nodes)
    if (groups[id] !== undefined) reported.push({ node, replica: groups[id] });
  const live = reported.filter(({ node }) => liveness.live.has(node));
  const newest = findNewestReplica(live) ?? findNewestReplica(reported);
  const voters = newest?.replica.voters ?? [];
  const leader = findLeader(liveness, live);
  const replicaByNode = new Map(live.map(({ node, replica }) => [node, replica]));
  const health = computeQuorumHealth(
    voters.map((voter) => ({
      id: voter,
      alive:
        liveness.reachable.has(voter) &&
        !liveness.unwritable.has(voter) &&
        !hasLostLeader(liveness, replicaByNode.get(voter), leader),
      repairing: replicaByNode.get(voter)?.repairing === true,
    })),
    leader?.id ?? '',
  );
  return {
    ...health,
    id,
    leader: leader?.id ?? '',
    term: newest?.replica.term ?? 0,
    leaderSince: leader?.leaderSince ?? null,
    voters: voters.length,
  };
}

/** Returns the most up-to-date replica: in the highest term, the leader or else the highest commit index. */
function findNewestReplica(replicas: readonly NodeReplica[]): NodeReplica | undefined {
  let best: NodeReplica | undefined;
  for (const candidate of replicas)
    if (best === undefined || isReplicaNewer(candidate.replica, best.replica)) best = candidate;
  return best;
}

function isReplicaNewer(replica: ReplicaView, other: ReplicaView): boolean {
  if (replica.term !== other.term) return replica.term > other.term;
  return other.role !== 'leader' && (replica.role === 'leader' || replica.commit > other.commit);
}

interface GroupLeader {
  readonly id: string;
  readonly leaderSince: number | null;
}

/** Finds the leader of the highest term, from its own report or else from a follower's. */
function findLeader({ reachable }: NodeLiveness, live: readonly NodeReplica[]): GroupLeader | undefined {
  const term = findNewestReplica(live)?.replica.term ?? 0;
  const current = live.filter(({ replica }) => replica.term === term);
  const selfReported = current.find(({ node, replica }) => replica.role === 'leader' && reachable.has(node));
  if (selfReported) return { id: selfReported.node, leaderSince: selfReported.replica.since };
  const follower = current.find(({ replica }) => reachable.has(replica.leader));
  if (!follower) return undefined;
  const { leader: id } = follower.replica;
  // The supposed leader's own report overrides a follower's, unless its role was candidate: it has since won.
  const isDenied = current.some(({ node, replica }) => node === id && replica.role !== 'candidate');
  return isDenied ? undefined : { id, leaderSince: null };
}

/** True if a live node is partitioned by faults, or still follows no leader although its groups have one. */
export function isIsolated(state: ScreenState, node: NodeView): boolean {
  if (!isLive(state, node) || !hasNoLeader(state, node)) return false;
  if (isPartitioned(state, node)) return true;
  return Object.entries(node.groups).every(([id, { alone, repairing }]) => {
    const leader = selectGroup(state, id)?.leader ?? '';
    return !repairing && state.now - (alone ?? state.now) >= LEADER_SETTLE_MS && leader !== '' && leader !== node.id;
  });
}

/** Time allowed, after a leader changes or fails, for all nodes to report which leader they follow. */
const LEADER_SETTLE_MS = 2000;

/** True if a live voter has followed no leader for some time although there is one, so it may be partitioned. */
function hasLostLeader(
  { now }: NodeLiveness,
  replica: ReplicaView | undefined,
  leader: GroupLeader | undefined,
): boolean {
  if (replica === undefined || replica.alone === null || leader === undefined || leader.leaderSince === null)
    return false;
  // A replica under repair has never had a leader, so count only from the leader's election.
  const since = replica.repairing ? leader.leaderSince : Math.max(leader.leaderSince, replica.alone);
  return now - since >= LEADER_SETTLE_MS;
}
