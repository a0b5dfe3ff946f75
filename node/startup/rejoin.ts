/**
 * The setting `rejoin`, for a node whose configured id cannot change, such as a pod of a StatefulSet. Node ids are never
 * reused, so after the loss of its volume such a node joins as `ID-r2`, then as `ID-r3`, and so on. It does so only
 * after an operator has removed its predecessor, because an empty directory can also be a volume that is not mounted.
 */
import { connect } from '../../protocol/client/index.js';
import { listMembers } from '../../protocol/client/listings.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/operations.js';
import type { NodeConfig } from '../config.js';
import { isComplete } from '../network/bootstrap.js';
import { type Identity, identityPath, readIdentity } from '../storage/identity.js';
import type { World } from '../world/world.js';
import { lostDataError } from './founding.js';
import { called } from './join.js';

/** Timeout for each step of asking the cluster, ms. It delays the very first start, when no cluster can answer. */
const FIRST_ASK_MS = 3000;
/** The timeout if an earlier start has left an incomplete identity, perhaps because the cluster was slow, ms. */
const RETRY_ASK_MS = 15_000;
const ID_LENGTH_MAX = 32;

type Members = ResultOf<'member.list'>;

/** Returns the configuration with the id that the node must use. @throws ConcordError BAD_CONFIG */
export async function resolveRejoin(world: World, config: NodeConfig): Promise<NodeConfig> {
  const stored = await called<Identity | null>((done) => readIdentity(world.files, config.data, done));
  if (stored !== null && generationOf(stored.node, config.id) === 0) return config;
  const others = [...config.peers.values(), ...config.join].filter(
    (address) => address !== config.peers.get(config.id) && address !== (config.advertise || config.listen),
  );
  let id = stored?.node ?? config.id;
  if ((stored === null || !isComplete(stored)) && others.length > 0) {
    const members = await askMembers(world, others, config, stored === null ? FIRST_ASK_MS : RETRY_ASK_MS);
    if (members !== null) id = chooseId(config, members, stored?.incarnation);
    // An incomplete identity has never voted, so it can be dropped.
    if (stored !== null && stored.node !== id)
      await called<void>((done) => world.files.remove(identityPath(config.data), done));
  }
  if (id === config.id) return config;
  return { ...config, id, peers: new Map(), from: '', join: others.length > 0 ? others : [config.listen] };
}

/**
 * Chooses the id of a node that has no complete identity. `incarnation` is from an earlier attempt to join.
 * @throws ConcordError BAD_CONFIG if the predecessor is still a member
 */
export function chooseId(place: Pick<NodeConfig, 'id' | 'data'>, members: Members, incarnation?: string): string {
  const line = members
    .map(([id, , known, state]) => ({ id, known, state, generation: generationOf(id, place.id) }))
    .filter(({ generation }) => generation > 0);
  const current = line.find(({ state }) => state === 'member');
  if (current === undefined) return idOf(place.id, Math.max(0, ...line.map(({ generation }) => generation)) + 1);
  if (current.known === incarnation) return current.id;
  throw lostDataError({ id: current.id, data: place.data }, 'it is still a member of its cluster');
}

function idOf(configured: string, generation: number): string {
  if (generation === 1) return configured;
  const suffix = `-r${generation}`;
  // The end of a pod's name is what distinguishes it, so a long name loses characters after its first letter.
  const excess = Math.max(0, configured.length + suffix.length - ID_LENGTH_MAX);
  return configured.slice(0, 1) + configured.slice(1 + excess) + suffix;
}

/** 1 for the configured id, 2 or more for its successors, 0 for any other id. */
function generationOf(id: string, configured: string): number {
  if (id === configured) return 1;
  const generation = Number(/-r(\d{1,6})$/.exec(id)?.[1] ?? 0);
  return generation > 1 && idOf(configured, generation) === id ? generation : 0;
}

/** Returns null if no cluster answers. The handshake between nodes then still rejects a member that lost its data. */
async function askMembers(
  world: World,
  nodes: string[],
  { id, cluster: name }: NodeConfig,
  timeout_ms: number,
): Promise<Members | null> {
  try {
    await using cluster = await connect({
      nodes,
      cluster: name,
      clientId: `${id} rejoins`,
      timeout_ms,
      env: world,
    });
    return (await listMembers(cluster)).rows;
  } catch (error) {
    if (error instanceof ConcordError) return null;
    throw error;
  }
}
