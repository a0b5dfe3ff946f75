/** Each group as a whole, put together from what the nodes tell of their replicas. Pure functions of the state of the screen. */
import { allGroupNames as allGroups } from '../../protocol/groups.js';
import { counts, isAlone, isLive, isPartitioned, shardsOf } from './selectors.js';
import { type Standing, standingOf } from './standing.js';
import type { NodeView, ReplicaView, ScreenState } from './state.js';

/** What is known of a group. */
export interface GroupSummary extends Standing {
  readonly id: string;
  /** '' while there is none that is alive. */
  readonly leader: string;
  readonly term: number;
  /** When the leader took over; null unless it told so itself. */
  readonly since: number | null;
  readonly voters: number;
}

/** What is known of the nodes is looked at from many sides, and never changes; time does. */
const made = new WeakMap<ScreenState['nodes'], { now: number; all: ReadonlyMap<string, GroupSummary> }>();

/** All groups, `c` first, then the shards by number; none before a node has told how many there are. */
export function groupsOf(state: ScreenState): readonly GroupSummary[] {
  return [...summaries(state).values()];
}

/** One group; undefined before a node has told of it. */
export function groupOf(state: ScreenState, id: string): GroupSummary | undefined {
  return summaries(state).get(id);
}

function summaries(state: ScreenState): ReadonlyMap<string, GroupSummary> {
  const known = made.get(state.nodes);
  if (known?.now === state.now) return known.all;
  const shards = shardsOf(state);
  const ids = shards === 0 ? [] : allGroups(shards);
  const scene = sceneOf(state);
  const all = new Map(ids.map((id) => [id, summaryOf(scene, id)]));
  made.set(state.nodes, { now: state.now, all });
  return all;
}

/** What the groups of a state have in common. */
interface Scene {
  readonly now: number;
  readonly nodes: readonly NodeView[];
  /** Nodes of which everything is known as it is now. */
  readonly live: ReadonlySet<string>;
  /** Nodes that are there, if only others say so. */
  readonly there: ReadonlySet<string>;
}

function sceneOf(state: ScreenState): Scene {
  const nodes = Object.values(state.nodes);
  const live = nodes.filter((node) => isLive(state, node)).map(({ id }) => id);
  const there = nodes.filter(({ id }) => counts(state, id)).map(({ id }) => id);
  return { now: state.now, nodes, live: new Set(live), there: new Set(there) };
}

/** A replica, and the node that it is on. */
interface Replica {
  readonly node: string;
  readonly replica: ReplicaView;
}

function summaryOf(scene: Scene, id: string): GroupSummary {
  const told: Replica[] = [];
  for (const { id: node, groups } of scene.nodes)
    if (groups[id] !== undefined) told.push({ node, replica: groups[id] });
  const live = told.filter(({ node }) => scene.live.has(node));
  const newest = newestOf(live) ?? newestOf(told);
  const voters = newest?.replica.voters ?? [];
  const leader = leaderAmong(scene, live);
  const ofVoter = new Map(live.map(({ node, replica }) => [node, replica]));
  const standing = standingOf(
    voters.map((voter) => ({
      id: voter,
      alive: scene.there.has(voter) && !strays(scene, ofVoter.get(voter), leader),
      repairing: ofVoter.get(voter)?.repairing === true,
    })),
    leader?.id ?? '',
  );
  return {
    ...standing,
    id,
    leader: leader?.id ?? '',
    term: newest?.replica.term ?? 0,
    since: leader?.since ?? null,
    voters: voters.length,
  };
}

/** The one that knows most: of the newest term its leader, or else who is furthest. */
function newestOf(replicas: readonly Replica[]): Replica | undefined {
  let best: Replica | undefined;
  for (const each of replicas) if (best === undefined || isNewer(each.replica, best.replica)) best = each;
  return best;
}

function isNewer(one: ReplicaView, other: ReplicaView): boolean {
  if (one.term !== other.term) return one.term > other.term;
  return other.role !== 'leader' && (one.role === 'leader' || one.commit > other.commit);
}

/** A leader, and when it took over; null unless it told so itself. */
interface Leader {
  readonly id: string;
  readonly since: number | null;
}

/** The leader of the newest term: by its own word, or by that of a follower that would know. */
function leaderAmong({ there }: Scene, live: readonly Replica[]): Leader | undefined {
  const term = newestOf(live)?.replica.term ?? 0;
  const current = live.filter(({ replica }) => replica.term === term);
  const own = current.find(({ node, replica }) => replica.role === 'leader' && there.has(node));
  if (own) return { id: own.node, since: own.replica.since };
  const told = current.find(({ replica }) => there.has(replica.leader));
  if (!told) return undefined;
  const { leader: id } = told.replica;
  // A node that says of itself that it does not lead is right about that; but whom others follow is a candidate no longer.
  const denied = current.some(({ node, replica }) => node === id && replica.role !== 'candidate');
  return denied ? undefined : { id, since: null };
}

/** True for a node that can be heard from here, but by faults not by the others; or it has for some time followed nobody while they have leaders. */
export function isCutOff(state: ScreenState, node: NodeView): boolean {
  if (!isLive(state, node) || !isAlone(state, node)) return false;
  if (isPartitioned(state, node)) return true;
  return Object.entries(node.groups).every(([id, { alone, repairing }]) => {
    const leader = groupOf(state, id)?.leader ?? '';
    return !repairing && state.now - (alone ?? state.now) >= SETTLING_MS && leader !== '' && leader !== node.id;
  });
}

/** How long after a change of leaders it may take to hear from all who they follow, and that of a leader that is gone, ms. */
const SETTLING_MS = 2000;

/** True when a voter that is heard has followed nobody for some time, while another leads: it may be cut off from it. */
function strays({ now }: Scene, replica: ReplicaView | undefined, leader: Leader | undefined): boolean {
  if (replica === undefined || replica.alone === null || leader === undefined || leader.since === null) return false;
  // One under repair has not lost a leader: it has not begun.
  const since = replica.repairing ? leader.since : Math.max(leader.since, replica.alone);
  return now - since >= SETTLING_MS;
}
