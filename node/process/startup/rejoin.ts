/**
 * Implements the `rejoin` setting, for a node whose configured ID cannot change, such as a pod of a StatefulSet. Node
 * IDs are never reused, so after losing its volume such a node joins as `ID-r2`, then `ID-r3`, and so on. It does so
 * only after an operator has removed its predecessor, because an empty directory can also be an unmounted volume.
 */

import { listMembers } from '../../../protocol/client/admin/listings.js';
import { connect } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { toLocalAddress } from '../../../protocol/platform/address.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import type { Environment } from '../../environment/environment.js';
import { hasMembersDigest } from '../../network/bootstrap.js';
import { type Identity, identityPath, readIdentity } from '../../storage/identity.js';
import type { NodeConfig } from '../config/config.js';
import { lostDataError } from './bootstrap-guard.js';
import { fromCallback } from './join.js';

/** Timeout for each step of querying the members. It delays the very first start, when no cluster exists yet. */
const FIRST_MEMBER_QUERY_TIMEOUT_MS = 3000;
/** Timeout for querying the members if an earlier start left an incomplete identity, perhaps due to a slow cluster. */
const MEMBER_QUERY_RETRY_TIMEOUT_MS = 15_000;
const NODE_ID_LENGTH_MAX = 32;

type MemberRows = ResultOf<'member.list'>;

/** Returns the configuration with the ID that the node must use. @throws ConcordError BAD_CONFIG */
export async function resolveRejoin(env: Environment, config: NodeConfig): Promise<NodeConfig> {
  const stored = await fromCallback<Identity | null>((done) => readIdentity(env.files, config.data, done));
  if (stored !== null && rejoinGenerationOf(stored.node, config.id) === 0) return config;
  const addresses = [...config.peers.values(), ...config.join].filter(
    (address) => address !== config.peers.get(config.id) && address !== (config.advertise || config.listen),
  );
  let id = stored?.node ?? config.id;
  if ((stored === null || !hasMembersDigest(stored)) && addresses.length > 0) {
    const members = await queryMembers(
      env,
      addresses,
      config,
      stored === null ? FIRST_MEMBER_QUERY_TIMEOUT_MS : MEMBER_QUERY_RETRY_TIMEOUT_MS,
    );
    if (members !== null) id = chooseRejoinId(config, members, stored?.incarnation);
    // A node with an incomplete identity has never voted, so the identity can be deleted.
    if (stored !== null && stored.node !== id)
      await fromCallback<void>((done) => env.files.remove(identityPath(config.data), done));
  }
  if (id === config.id) return config;
  return {
    ...config,
    id,
    peers: new Map(),
    from: '',
    join: addresses.length > 0 ? addresses : [toLocalAddress(config.listen)],
  };
}

/** Returns the ID under which the node joins. @throws ConcordError BAD_CONFIG if its predecessor is still a member */
export function chooseRejoinId(
  location: Pick<NodeConfig, 'id' | 'data'>,
  members: MemberRows,
  earlierIncarnation?: string,
): string {
  const generations = members
    .map(([id, , knownIncarnation, state]) => ({
      id,
      knownIncarnation,
      state,
      generation: rejoinGenerationOf(id, location.id),
    }))
    .filter(({ generation }) => generation > 0);
  const current = generations.find(({ state }) => state === 'member');
  if (current === undefined)
    return idForGeneration(location.id, Math.max(0, ...generations.map(({ generation }) => generation)) + 1);
  if (current.knownIncarnation === earlierIncarnation) return current.id;
  throw lostDataError({ id: current.id, data: location.data }, 'it is still a member of its cluster');
}

function idForGeneration(configured: string, generation: number): string {
  if (generation === 1) return configured;
  const suffix = `-r${generation}`;
  // Truncate a long ID after its first character, because pod names differ at their end.
  const excess = Math.max(0, configured.length + suffix.length - NODE_ID_LENGTH_MAX);
  return configured.slice(0, 1) + configured.slice(1 + excess) + suffix;
}

/** Returns 1 for the configured ID, 2 or more for its successors, and 0 for any other ID. */
function rejoinGenerationOf(id: string, configured: string): number {
  if (id === configured) return 1;
  const generation = Number(/-r(\d{1,6})$/.exec(id)?.[1] ?? 0);
  return generation > 1 && idForGeneration(configured, generation) === id ? generation : 0;
}

/** Lists the members, or returns null if none responds. Peers then still reject a member that lost its data. */
async function queryMembers(
  env: Environment,
  nodes: string[],
  { id, cluster: name }: NodeConfig,
  timeout_ms: number,
): Promise<MemberRows | null> {
  try {
    await using cluster = await connect({
      nodes,
      cluster: name,
      clientId: `${id} rejoins`,
      timeout_ms,
      env: { ...env, purpose: 'operator' },
    });
    return (await listMembers(cluster)).rows;
  } catch (error) {
    if (error instanceof ConcordError) return null;
    throw error;
  }
}
