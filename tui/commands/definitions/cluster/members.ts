/** Adds local nodes to the cluster, and removes nodes from it. */

import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isAddress } from '../../../../protocol/platform/address.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { AUTO_SELECTION } from '../../../connection/selection.js';
import { pluralize } from '../../../format/format.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { awaitRemoval, fetchRemovalStatus, readClusterMap, requireRemovable, withRemovalError } from './removal.js';
import { countAbandonedFiles } from './removal-obstacles.js';

/** Starts a local node and waits until it is a member. `idOrAddress` is '' for the next free ID and port. */
export async function addNode(idOrAddress: string, call: CommandCall) {
  const [supervisor, cluster] = [await call.supervisor(), await call.cluster()];
  const address = isAddress(idOrAddress) ? idOrAddress : '';
  const { members } = await readClusterMap(cluster, call);
  const usedIds = new Set([...members.keys(), ...(supervisor?.nodes ?? []).map(({ id }) => id)]);
  const node = address === '' && idOrAddress !== '' ? idOrAddress : nextNodeId(usedIds);
  if (supervisor === null) throw manualJoinError(node, address, cluster);
  requireUnusedId(node, members.get(node));
  call.reportProgress(`starting ${node} and joining it to the cluster`);
  await call.awaitOrCancel(supervisor.add(node, address), false);
  const { shards } = await readClusterMap(cluster, call);
  const moved = shards.filter(({ replicas, isSettled }) => isSettled && replicas.includes(node)).length;
  return { result: { node, state: 'member', moved } };
}

/** Waits until the node has left and other nodes have its data. `force` also removes an unresponsive node. */
export async function removeNode(node: string, force: boolean, call: CommandCall) {
  const [supervisor, cluster] = [await call.supervisor(), await call.cluster()];
  const localNode = supervisor?.nodes.find(({ id }) => id === node);
  const lastCopies = await requireRemovable(node, force, call);
  if (lastCopies > 0) call.reportProgress(describeLastCopies(lastCopies));
  const initialMap = await withRemovalError(node, readClusterMap(cluster, call));
  const state = initialMap.members.get(node);
  let moved = initialMap.shards.filter(({ replicas }) => replicas.includes(node)).length;
  if (state !== undefined && state !== 'removed') {
    if (!force) await requireResponsive(node, cluster, call);
    else if (supervisor !== null && localNode?.pid != null)
      await call.awaitOrCancel(supervisor.control('kill', node), false);
    // The removal loses only files that the operator was told about, also if the node goes down later.
    const keepsFiles = lastCopies === 0;
    const options = call.callOptions(undefined);
    await withRemovalError(node, cluster.command('member.leave', keepsFiles ? [node, true] : [node], options));
    moved = await awaitRemoval({ node, keepsFiles }, moved, call);
  } else if (localNode === undefined) {
    // The node is not a member. Send the command anyway, so that the cluster returns the error.
    await cluster.command('member.leave', [node], call.callOptions(undefined));
  }
  if (supervisor !== null && localNode !== undefined) await call.awaitOrCancel(supervisor.forget(node), false);
  if (call.view.use === node) call.view.select({ use: AUTO_SELECTION });
  // In a cluster with TLS, the removed node still has the private key that authenticates nodes.
  const keyWarning =
    call.secretTemplate === null ? [] : [`${node} still has the cluster's private key: wipe its machine`];
  const lossWarning = advice`${pluralize(lastCopies, 'file')} had no other copy than on ${node}: see ${suggest('lost')}, and keep any data that is left of ${node}`;
  const notes = [...(lastCopies > 0 ? [lossWarning] : []), ...keyWarning];
  return { result: { node, state: 'removed', moved, lost_files: lastCopies }, ...(notes.length > 0 && { notes }) };
}

export async function describeForcedRemoval(node: string, call: CommandCall): Promise<string | null> {
  const lastCopies = countAbandonedFiles(await fetchRemovalStatus(node, true, call), node);
  return lastCopies === 0 ? null : describeLastCopies(lastCopies);
}

const describeLastCopies = (count: number) =>
  `${pluralize(count, 'file')} would lose ${count === 1 ? 'its' : 'their'} last copy`;

/** Returns `n<number>`, numbered one above the highest node ID that was ever used. */
function nextNodeId(usedIds: ReadonlySet<string>): string {
  const numbers = [...usedIds].map((name) => Number(/^n(\d+)$/.exec(name)?.[1] ?? 0));
  return `n${Math.max(0, ...numbers) + 1}`;
}

function requireUnusedId(node: string, state: string | undefined): void {
  const details = { node };
  if (state === 'removed')
    throw new ConcordError('NAME_TAKEN', `${node} was removed from the cluster, and a node ID cannot be reused`, {
      details,
    });
  if (state !== undefined) throw new ConcordError('ALREADY', `${node} is already a member`, { details });
}

function manualJoinError(node: string, address: string, cluster: Cluster): ConcordError {
  const member = cluster.members.find(({ connected }) => connected)?.address ?? 'host:port';
  const command = `concord-node --id ${node} --listen ${address || 'host:port'} --data ${node} --join ${member}`;
  return new ConcordError(
    'NO_KEEPER',
    `\`add\` works only for a local cluster. On the new node's machine, run: ${command}`,
  );
}

const PROBE_TIMEOUT_MS = 2000;

/** An unresponsive node cannot hand over its data, and only an operator can know that it is permanently lost. */
async function requireResponsive(node: string, cluster: Cluster, call: CommandCall): Promise<void> {
  const options = call.callOptions(node);
  const timeout_ms = Math.min(PROBE_TIMEOUT_MS, options.timeout_ms ?? PROBE_TIMEOUT_MS);
  try {
    await cluster.admin('status', null, { ...options, timeout_ms });
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code === 'CANCELLED') throw error;
    const message = `${node} does not respond, so it cannot hand over its data; if it is permanently lost, pass --force`;
    throw new ConcordError('NOT_RUNNING', message, { details: { node } });
  }
}
