/** Adds local nodes to the cluster, and removes nodes from it. */

import { setTimeout as sleep } from 'node:timers/promises';
import { isAddress } from '../../protocol/address.js';
import { listMembers } from '../../protocol/client/listings.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/operations.js';
import { listOf } from '../names.js';
import type { Call } from '../session/call.js';
import { AUTO } from '../session/view.js';

/** Starts a node, and answers when it is a member. `wanted`: its name or its address; '' for the next free ones. */
export async function add(wanted: string, call: Call) {
  const [keeper, cluster] = [await call.keeper(), await call.cluster()];
  const address = isAddress(wanted) ? wanted : '';
  const { members } = await mapOf(cluster, call);
  const taken = new Set([...members.keys(), ...(keeper?.nodes ?? []).map(({ id }) => id)]);
  const node = address === '' && wanted !== '' ? wanted : nextName(taken);
  if (keeper === null) throw byHand(node, address, cluster);
  refuseKnown(node, members.get(node));
  call.tell(`${node} starts and asks to be taken in`);
  await call.untilAborted(keeper.add(node, address), false);
  const { moved } = await mapOf(cluster, call);
  return { result: { node, state: 'member', moved: moved(node) } };
}

/** Answers when the node has left and others have all of its data. `force`: remove it although it does not answer. */
export async function remove(node: string, force: boolean, call: Call) {
  const [keeper, cluster] = [await call.keeper(), await call.cluster()];
  const local = keeper?.nodes.find(({ id }) => id === node);
  const before = await mapOf(cluster, call);
  const state = before.members.get(node);
  let moved = before.replicas(node);
  if (state !== undefined && state !== 'removed') {
    if (!force) await refuseSilent(node, cluster, call);
    else if (keeper !== null && local?.pid != null) await call.untilAborted(keeper.order('kill', node), false);
    await cluster.command('member.leave', [node], call.asking(undefined));
    moved = await parted(node, moved, call.allowed_ms, cluster, call);
  } else if (local === undefined) {
    // There is no such member: the cluster answers with the right error.
    await cluster.command('member.leave', [node], call.asking(undefined));
  }
  if (keeper !== null && local !== undefined) await call.untilAborted(keeper.forget(node), false);
  if (call.view.use === node) call.view.choose({ use: AUTO });
  // Where nodes are known by a key, a removed one still has it.
  const key = call.common === null ? {} : { notes: [`${node} still has the key of the cluster: wipe its machine`] };
  return { result: { node, state: 'removed', moved }, ...key };
}

/** What the cluster has decided about its members and shards. */
interface MapView {
  /** The state of every member by its name, removed members included. */
  readonly members: ReadonlyMap<string, string>;
  /** How many shards a node has or will get. */
  replicas(node: string): number;
  /** How many of these are not moving any more. */
  moved(node: string): number;
}

async function mapOf(cluster: Cluster, call: Call): Promise<MapView> {
  const options = call.asking(undefined);
  const [members, shards] = await Promise.all([listMembers(cluster, options), cluster.read('shard.map', [], options)]);
  const rows = shards.value as ResultOf<'shard.map'>;
  const ofNode = (node: string) => rows.filter(([, replicas]) => replicas.includes(node));
  return {
    members: new Map(members.rows.map(([id, , , state]) => [id, state])),
    replicas: (node) => ofNode(node).length,
    moved: (node) => ofNode(node).filter(([, , , , settled]) => settled).length,
  };
}

/** The name with the number after the greatest that was ever used. */
function nextName(taken: ReadonlySet<string>): string {
  const numbers = [...taken].map((name) => Number(/^n(\d+)$/.exec(name)?.[1] ?? 0));
  return `n${Math.max(0, ...numbers) + 1}`;
}

function refuseKnown(node: string, state: string | undefined): void {
  const details = { node };
  if (state === 'removed')
    throw new ConcordError('NAME_TAKEN', `${node} was removed, and its name stays with its data`, { details });
  if (state !== undefined) throw new ConcordError('ALREADY', `${node} is a member already`, { details });
}

/** The error where no keeper can start a node. It has the command to type on the machine of the new node. */
function byHand(node: string, address: string, cluster: Cluster): ConcordError {
  const member = cluster.members.find(({ connected }) => connected)?.address ?? 'host:port';
  const command = `concord-node --id ${node} --listen ${address || 'host:port'} --data ${node} --join ${member}`;
  return new ConcordError('NO_KEEPER', `nodes of this cluster are started by hand: ${command}`);
}

/** Time for a node to show that it answers, ms. */
const ANSWER_MS_MAX = 2000;

/** Refuses a node that does not answer: it cannot hand over its data, and only a person can know that it is lost for good. @throws ConcordError NOT_RUNNING */
async function refuseSilent(node: string, cluster: Cluster, call: Call): Promise<void> {
  const options = call.asking(node);
  const timeout_ms = Math.min(ANSWER_MS_MAX, options.timeout_ms ?? ANSWER_MS_MAX);
  try {
    await cluster.admin('status', null, { ...options, timeout_ms });
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code === 'CANCELLED') throw error;
    const message = `${node} does not answer, and cannot hand over what it has; if it is lost, say --force`;
    throw new ConcordError('NOT_RUNNING', message, { details: { node } });
  }
}

/** Names other nodes that are down: there may be too few left to take over. '' when none is. */
function downText(cluster: Cluster, node: string): string {
  const down = cluster.members.filter(({ id, connected }) => id !== node && !connected).map(({ id }) => id);
  return down.length === 0 ? '' : `, and ${listOf(down)} ${down.length === 1 ? 'is' : 'are'} down`;
}

/** Time between two looks at what is left to move, ms. */
const LOOK_MS = 200;
/** The command gives up when no shard has moved for this long, ms. A large shard takes minutes. */
const STILL_MS_MAX = 300_000;

/** Resolves when the node is no member any more, with how many shards have moved. @throws ConcordError TIMEOUT when nothing moves, or after `timeout_ms` */
async function parted(
  node: string,
  shards: number,
  timeout_ms: number | undefined,
  cluster: Cluster,
  call: Call,
): Promise<number> {
  const began = performance.now();
  let all = shards;
  let moved = { left: shards, at: began };
  for (;;) {
    // While the leader of `c` leaves, there may be nobody to answer for a moment.
    const now = await mapOf(cluster, call).catch((error: unknown) => {
      if (error instanceof ConcordError && error.code !== 'CANCELLED') return null;
      throw error;
    });
    if (now?.members.get(node) === 'removed') return all;
    const left = now?.replicas(node) ?? moved.left;
    // A new node may have been given shards until it was told to leave.
    all = Math.max(all, left);
    if (left !== moved.left) moved = { left, at: performance.now() };
    const rest =
      (left > 0 ? `${all - left} of ${all} shards have moved` : 'others are getting files that it has') +
      downText(cluster, node);
    call.tell(`${node} leaves: ${rest}`);
    const late =
      performance.now() > Math.min(moved.at + STILL_MS_MAX, began + (timeout_ms ?? Number.POSITIVE_INFINITY));
    if (late) throw new ConcordError('TIMEOUT', `${node} is still leaving, ${rest}: see \`groups\` and \`ls\``);
    await call.untilAborted(sleep(LOOK_MS), false);
  }
}
