/** An invitation lets a new node join. It holds member addresses and a secret: `10.0.0.11:7101/join-1@concord/...`. */

import { ConcordError } from '../../errors.js';
import { isAddress } from '../../platform/address.js';
import { SET_USER_PARAMS } from '../../schema/services/users.js';
import { generateSecret, hashSecret, parseSecret, type Secret } from '../../secrets/secret.js';
import type { Cluster } from '../types.js';
import { listUsers } from './listings.js';

/** How long an invitation is valid, measured in cluster time. */
const INVITATION_TTL_MS = 3_600_000;

export interface Invitation {
  readonly nodes: readonly string[];
  readonly secret: Secret;
}

export function formatInvitation({ nodes, secret }: Invitation): string {
  return `${nodes.join(',')}/${secret.text}`;
}

/** @throws ConcordError USAGE if `text` is not an invitation */
export function parseInvitation(text: string): Invitation {
  const slash = text.indexOf('/');
  const nodes = text.slice(0, Math.max(0, slash)).split(',');
  const secret = parseSecret(text.slice(slash + 1));
  if (secret !== undefined && nodes.every(isAddress)) return { nodes, secret };
  throw new ConcordError(
    'USAGE',
    'invalid invitation: expected host:port/join-1@cluster/..., as printed by `concord invite`',
  );
}

/** Creates an invitation, together with a temporary user that has the next unused name `join-N`. */
export async function createInvitation(
  cluster: Cluster,
  clusterTrust: Pick<Secret, 'tls_name' | 'authorityId'>,
): Promise<Invitation> {
  const { rows } = await listUsers(cluster, 'join-');
  const usedNumbers = rows.map(([name]) => Number(/^join-(\d+)$/.exec(name)?.[1] ?? 0));
  const secret = generateSecret(`join-${Math.max(0, ...usedNumbers) + 1}`, clusterTrust);
  const user = { name: secret.user, secrets: 0, hash: hashSecret(secret.text), ttl_ms: INVITATION_TTL_MS };
  await cluster.command('user.set', SET_USER_PARAMS.toTuple({ ...user, rights: [['join', '', '']] }));
  // Any member can be down or removed before the invitation is used.
  return { nodes: cluster.members.map(({ address }) => address), secret };
}

export function formatJoinInstructions(invitation: string): string {
  // The brackets of an IPv6 address are a glob pattern, and zsh rejects a pattern without a match.
  const shellArgument = invitation.includes('[') ? `'${invitation}'` : invitation;
  return [
    'to add a node, run this on its machine within an hour:',
    `  echo ${shellArgument} | sudo concord-node setup`,
  ].join('\n');
}
