/** Each group as a whole, put together from what the nodes tell of their replicas. Pure functions of the state of the screen. */
import { allGroupNames as allGroups } from '../../protocol/groups.js';
import { countsTowardQuorum, hasNoLeader, isLive, isPartitioned, shardCount } from './selectors.js';
import { computeQuorumHealth, type QuorumHealth } from './standing.js';
import type { NodeView, ReplicaView, ScreenState } from './state.js';

/** What is known of a group. */
export interface GroupSummary extends QuorumHealth {
  readonly id: string;
  /** '' while there is none that is alive. */
  readonly leader: string;
  readonly term: number;
  /** When the leader took over; null unless it told so itself. */
  readonly since: number | null;
  readonly voters: number;
}

/** What is known of the nodes is looked at from many sides, and never changes; time does. */
const summaryCache = new WeakMap<ScreenState['nodes'], { now: number; all: ReadonlyMap<string, GroupSummary> }>();

/** All groups, `c` first, then the shards by number; none before a node has told how many there are. */
export function selectGroups(state: ScreenState): readonly GroupSummary[] {
  return [...summarizeGroups(state).values()];
}

/** One group; undefined before a node has told of it. */
export function selectGroup(state: ScreenState, id: string): GroupSummary | undefined {
  return summarizeGroups(state).get(id);
}

function summarizeGroups(state: ScreenState): ReadonlyMap<string, GroupSummary> {
  const cached = summaryCache.get(state.nodes);
  if (cached?.now === state.now) return cached.all;
  const shards = shardCount(state);
  const ids = shards === 0 ? [] : allGroups(shards);
  const liveness = computeLiveness(state);
  const all = new Map(ids.map((id) => [id, summarizeGroup(liveness, id)]));
  summaryCache.set(state.nodes, { now: state.now, all });
  return all;
}

/** What the groups of a state have in common. */
interface NodeLiveness {
  readonly now: number;
  readonly nodes: readonly NodeView[];
  /** Nodes of which everything is known as it is now. */
  readonly live: ReadonlySet<string>;
  /** Nodes that are there, if only others say so. */
  readonly reachable: ReadonlySet<string>;
}

function computeLiveness(state: ScreenState): NodeLiveness {
  const nodes = Object.values(state.nodes);
  const live = nodes.filter((node) => isLive(state, node)).map(({ id }) => id);
  const reachable = nodes.filter(({ id }) => countsTowardQuorum(state, id)).map(({ id }) => id);
  return { now: state.now, nodes, live: new Set(live), reachable: new Set(reachable) };
}

/** A replica, and the node that it is on. */
interface NodeReplica {
  readonly node: string;
  readonly replica: ReplicaView;
}

function summarizeGroup(liveness: NodeLiveness, id: string): GroupSummary {
  const reported: NodeReplica[] = [];
  for (const { id: node, groups } of liveness.nodes)
    if (groups[id] !== undefined) reported.push({ node, replica: groups[id] });
  const live = reported.filter(({ node }) => liveness.live.has(node));
  const newest = findNewest(live) ?? findNewest(reported);
  const voters = newest?.replica.voters ?? [];
  const leader = findLeader(liveness, live);
  const replicaByNode = new Map(live.map(({ node, replica }) => [node, replica]));
  const health = computeQuorumHealth(
    voters.map((voter) => ({
      id: voter,
      alive: liveness.reachable.has(voter) && !hasLostLeader(liveness, replicaByNode.get(voter), leader),
      repairing: replicaByNode.get(voter)?.repairing === true,
    })),
    leader?.id ?? '',
  );
  return {
    ...health,
    id,
    leader: leader?.id ?? '',
    term: newest?.replica.term ?? 0,
    since: leader?.since ?? null,
    voters: voters.length,
  };
}

/** The one that knows most: of the newest term its leader, or else who is furthest. */
function findNewest(replicas: readonly NodeReplica[]): NodeReplica | undefined {
  let best: NodeReplica | undefined;
  for (const candidate of replicas)
    if (best === undefined || isNewer(candidate.replica, best.replica)) best = candidate;
  return best;
}

function isNewer(replica: ReplicaView, other: ReplicaView): boolean {
  if (replica.term !== other.term) return replica.term > other.term;
  return other.role !== 'leader' && (replica.role === 'leader' || replica.commit > other.commit);
}

/** A leader, and when it took over; null unless it told so itself. */
interface GroupLeader {
  readonly id: string;
  readonly since: number | null;
}

/** The leader of the newest term: by its own word, or by that of a follower that would know. */
function findLeader({ reachable }: NodeLiveness, live: readonly NodeReplica[]): GroupLeader | undefined {
  const term = findNewest(live)?.replica.term ?? 0;
  const current = live.filter(({ replica }) => replica.term === term);
  const selfReported = current.find(({ node, replica }) => replica.role === 'leader' && reachable.has(node));
  if (selfReported) return { id: selfReported.node, since: selfReported.replica.since };
  const follower = current.find(({ replica }) => reachable.has(replica.leader));
  if (!follower) return undefined;
  const { leader: id } = follower.replica;
  // A node that says of itself that it does not lead is right about that; but whom others follow is a candidate no longer.
  const isDenied = current.some(({ node, replica }) => node === id && replica.role !== 'candidate');
  return isDenied ? undefined : { id, since: null };
}

/** True for a node that can be heard from here, but by faults not by the others; or it has for some time followed nobody while they have leaders. */
export function isIsolated(state: ScreenState, node: NodeView): boolean {
  if (!isLive(state, node) || !hasNoLeader(state, node)) return false;
  if (isPartitioned(state, node)) return true;
  return Object.entries(node.groups).every(([id, { alone, repairing }]) => {
    const leader = selectGroup(state, id)?.leader ?? '';
    return !repairing && state.now - (alone ?? state.now) >= LEADER_SETTLE_MS && leader !== '' && leader !== node.id;
  });
}

/** How long after a change of leaders it may take to hear from all who they follow, and that of a leader that is gone, ms. */
const LEADER_SETTLE_MS = 2000;

/** True when a voter that is heard has followed nobody for some time, while another leads: it may be cut off from it. */
function hasLostLeader(
  { now }: NodeLiveness,
  replica: ReplicaView | undefined,
  leader: GroupLeader | undefined,
): boolean {
  if (replica === undefined || replica.alone === null || leader === undefined || leader.since === null) return false;
  // One under repair has not lost a leader: it has not begun.
  const since = replica.repairing ? leader.since : Math.max(leader.since, replica.alone);
  return now - since >= LEADER_SETTLE_MS;
}
