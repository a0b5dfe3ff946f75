/** Asks every node of the cluster for its state at once. The answers are not of one instant. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { GroupState, NodeState } from '../../protocol/node-state.js';
import type { ZoneLookup } from '../../protocol/replication.js';
import type { LocalNode } from '../cluster/types.js';
import { compareNames } from '../names.js';
import type { Call } from './call.js';
import { vouchesFor } from './standing.js';

/** A node that says nothing for so long is called down, ms: to tell its state takes it a few. */
const SILENCE_MS_MAX = 2000;
/** The same for one that this terminal has no connection to; and for how long after its own start it may only not have one yet. */
const CONNECT_MS_MAX = 500;
const BEGIN_MS = 5000;
/** A start takes less, ms, and how often it is looked whether it is over. */
const START_MS_MAX = 3000;
const LOOK_MS = 100;
/** A refusal is an answer too: whoever gives one is there. */
export const SPOKEN: ReadonlySet<string> = new Set(['INVALID', 'UNKNOWN_COMMAND', 'INTERNAL']);

/** One member as the survey found it. */
export interface Surveyed {
  readonly id: string;
  readonly address: string;
  /** `up`, `down`, or why it is silent as far as its keeper knows: `paused`, `starting`. `unknown`: its status request has thrown. */
  readonly condition: string;
  /** It did not answer this client, but other members exchange heartbeats with it. Its condition is `unreachable`. */
  readonly isVouchedFor?: true;
  /** Whether its process exists. Absent unless the node runs on this machine. */
  readonly hasProcess?: boolean;
  /** Replaces the generic advice about a member that does not answer. */
  readonly advice?: string;
  /** Why its process ended, where its keeper knows; else ''. */
  readonly reason: string;
  /** null when it did not answer. */
  readonly state: NodeState | null;
}

/** All members as the survey found them, sorted by id. */
export interface Survey {
  /** '' while no node has told. */
  readonly cluster: string;
  /** All groups, whether anybody told of them or not. */
  readonly groups: readonly string[];
  readonly members: readonly Surveyed[];
}

/** Asks all members; of a cluster that has just been started only once it works. @throws ConcordError UNREACHABLE when not even their names are known */
export async function survey(call: Call): Promise<Survey> {
  for (;;) {
    const found = await surveyNow(call);
    if (!isStarting(found)) return found;
    call.tell('the cluster is starting');
    await call.untilAborted(sleep(LOOK_MS), false);
  }
}

/** All nodes are new, and do not work together yet: that is what a start looks like, and no trouble. */
function isStarting(found: Survey): boolean {
  const there = found.members.flatMap(({ state }) => state ?? []);
  if (there.length === 0 || there.some(({ started_ms }) => started_ms >= START_MS_MAX)) return false;
  const isInTouch =
    there.length === found.members.length && there.every((state) => absentFor(state.node, state).length === 0);
  return !isInTouch || found.groups.some((group) => leaderIn(found, group) === undefined);
}

/** Asks all members once, except the `skipped` ones, which count as not answering. @throws ConcordError as `askMembers` */
export async function surveyNow(call: Call, skipped: readonly string[] = []): Promise<Survey> {
  const found = await collectStates(call, skipped);
  const silent = silentIn(found);
  if (!silent.some((id) => isVouchedFor(found, id))) return found;
  // The replies predate the timeout. A member that hung just before it was asked still looked responsive in them.
  const later = silent.every((id) => skipped.includes(id)) ? found : await collectStates(call, silent);
  const members = later.members.map((member) => {
    const first = found.members.find(({ id }) => id === member.id);
    if (first?.state === null && first.condition !== 'down') return first;
    const isWorking = member.condition === 'down' && member.hasProcess !== false && isVouchedFor(later, member.id);
    return isWorking ? { ...member, condition: 'unreachable', isVouchedFor: true as const } : member;
  });
  return { ...later, members };
}

/** The members whose state is missing from a survey. */
export function silentIn({ members }: Survey): string[] {
  return members.filter(({ state }) => state === null).map(({ id }) => id);
}

/** True if the member answered, or if other members report that it works. */
export function isUp({ state, isVouchedFor }: Surveyed): boolean {
  return state !== null || isVouchedFor === true;
}

function isVouchedFor({ members }: Survey, id: string): boolean {
  return members.some(({ state }) => state !== null && vouchesFor(state, state.groups, id));
}

async function collectStates(call: Call, skipped: readonly string[]): Promise<Survey> {
  const askStatus: Question = async (cluster, options) => {
    if (skipped.includes(options.node ?? '')) throw new ConcordError('UNREACHABLE');
    return (await cluster.admin('status', null, options)).value;
  };
  const [asked, keeper, cluster] = await Promise.all([askMembers(call, askStatus), call.keeper(), call.cluster()]);
  const { groups } = cluster;
  // A member whose removal finished during the survey is not down.
  const current = asked.filter(({ id, local }) => local !== undefined || cluster.members.some((one) => one.id === id));
  const members = current.map(({ id, address, local, answer }): Surveyed => {
    const state = answer instanceof ConcordError ? null : (answer as NodeState);
    if (answer instanceof ConcordError && answer.code === 'INTERNAL')
      return { id, address, condition: 'unknown', reason: answer.message, state };
    const process = local === undefined ? {} : { hasProcess: local.pid !== null };
    return { id, address, condition: conditionOf(state, local), reason: local?.reason ?? '', state, ...process };
  });
  const name = members.find(({ state }) => state !== null)?.state?.cluster ?? keeper?.cluster ?? '';
  return { cluster: name, groups, members };
}

/** What one member answered. */
export interface Asked {
  readonly id: string;
  readonly address: string;
  /** Its process, where its keeper knows it. */
  readonly local: LocalNode | undefined;
  /** What it said, or why it said nothing. */
  readonly answer: unknown;
}

/** A question to the node that the options name. @throws ConcordError */
export type Question = (cluster: Cluster, options: CallOptions) => Promise<unknown>;

/** Asks all members the same, sorted by id. @throws ConcordError UNREACHABLE when nobody answers and no keeper knows why; FORBIDDEN; CANCELLED */
export async function askMembers(call: Call, question: Question): Promise<Asked[]> {
  const [cluster, keeper] = await Promise.all([call.cluster(), call.keeper()]);
  const local = new Map((keeper?.nodes ?? []).map((one) => [one.id, one]));
  const addresses = new Map([...local.values()].map((one) => [one.id, one.address]));
  for (const member of cluster.members) if (member.id !== '') addresses.set(member.id, member.address);
  const ids = [...addresses.keys()].sort(compareNames);
  const connected = new Set(cluster.members.filter((member) => member.connected).map((member) => member.id));
  const answers = await Promise.all(
    ids.map((id) => {
      if (isSilent(local.get(id))) return new ConcordError('UNREACHABLE', `${id} is not running`);
      const patience_ms = Math.min(call.timeout_ms, patienceWith(connected.has(id), performance.now()));
      return answerFrom(cluster, question, { ...call.asking(id), timeout_ms: patience_ms });
    }),
  );
  // Nodes that reject the user must not be reported as down.
  const forbidden = answers.find((answer) => answer instanceof ConcordError && answer.code === 'FORBIDDEN');
  if (forbidden !== undefined && answers.every((answer) => answer instanceof ConcordError)) throw forbidden;
  if (answers.every((answer) => answer instanceof ConcordError && !SPOKEN.has(answer.code)) && local.size === 0)
    throw new ConcordError('UNREACHABLE');
  return ids.map((id, i) => ({ id, address: addresses.get(id) ?? '', local: local.get(id), answer: answers[i] }));
}

/**
 * For how long a node may say nothing before it is called down, ms, `uptime_ms` after the start of this process: a word of the shell asks as soon as the first
 * node has welcomed it, and others are only further away.
 */
export function patienceWith(isConnected: boolean, uptime_ms: number): number {
  return isConnected || uptime_ms < BEGIN_MS ? SILENCE_MS_MAX : CONNECT_MS_MAX;
}

/** True when its keeper knows that there is nobody to answer. */
export function isSilent(local: LocalNode | undefined): boolean {
  return local !== undefined && (local.pid === null || local.state === 'paused');
}

/** @throws ConcordError CANCELLED */
async function answerFrom(cluster: Cluster, question: Question, options: CallOptions): Promise<unknown> {
  try {
    return await question(cluster, options);
  } catch (error) {
    if (error instanceof ConcordError && error.code !== 'CANCELLED') return error;
    throw error;
  }
}

function conditionOf(state: NodeState | null, local: LocalNode | undefined): string {
  if (state !== null) return 'up';
  return local?.state === 'paused' || local?.state === 'starting' ? local.state : 'down';
}

/** The replicas of a group that answered, with the nodes they are on. */
export function replicasIn({ members }: Survey, group: string): { id: string; state: GroupState }[] {
  return members.flatMap(({ id, state }) => {
    const own = state?.groups[group];
    return own === undefined ? [] : [{ id, state: own }];
  });
}

/** The leader of a group: of several that take themselves for it, the one of the highest term is. */
export function leaderIn(found: Survey, group: string): { id: string; state: GroupState } | undefined {
  return replicasIn(found, group)
    .filter(({ state }) => state.role === 'leader')
    .sort((a, b) => b.state.term - a.state.term)[0];
}

/** The id of a group's leader, even if only its followers answered; otherwise null. */
export function leaderIdIn(found: Survey, group: string): string | null {
  const vouched = found.members.filter(({ isVouchedFor }) => isVouchedFor).map(({ id }) => id);
  const followed = replicasIn(found, group).find(({ state }) => vouched.includes(state.leader));
  return leaderIn(found, group)?.id ?? followed?.state.leader ?? null;
}

/** Members without a connection to `id`, as it says itself. */
export function absentFor(id: string, { members }: NodeState): string[] {
  return members.filter((member) => member.id !== id && !member.connected).map((member) => member.id);
}

/** Uses the node that has applied most of `c`. `replicas` is null if no node reports it. */
export function clusterMapIn({ members }: Survey): { readonly replicas: number | null; readonly zoneOf: ZoneLookup } {
  const applied = (state: NodeState) => state.groups[COORDINATION_GROUP]?.applied ?? 0;
  const [newest] = members
    .flatMap(({ state }) => (state?.replicas === undefined ? [] : [state]))
    .sort((a, b) => applied(b) - applied(a));
  const zones = new Map(newest?.members.map(({ id, zone }) => [id, zone]));
  return { replicas: newest?.replicas ?? null, zoneOf: (id) => zones.get(id) ?? '' };
}

/** A question that sends an admin request to each node. */
export function telling(word: string, argument: unknown): Question {
  return async (cluster, options) => (await cluster.admin(word, argument, options)).value;
}
