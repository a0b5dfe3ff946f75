/** Queries the nodes for their certificate authorities, because the client's secret can predate their certificates. */

import { listSecrets, type SecretListing } from '../../protocol/client/admin/user-secrets.js';
import type { CallOptions, Cluster } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import {
  type AuthorityInfo,
  findNextAuthority,
  joinNames,
  type NodeAuthorities,
} from '../../protocol/tls/authorities.js';
import { compareNames } from '../syntax/names.js';

const NODE_TIMEOUT_MS = 2000;

export interface NodeCertificateStatus extends NodeAuthorities {
  readonly id: string;
  /** The DNS name that the node expects in certificates. */
  readonly tls_name: string;
  /** The users that are connected to the node with another name than `tls_name`. */
  readonly other_name_users: readonly string[];
  /** Why the node rejects the certificate files on its disk, or null. */
  readonly refusal: string | null;
}

export interface AuthorityStatus extends SecretListing {
  readonly nodes: readonly NodeCertificateStatus[];
  /** The ID of the CA in use. During a rotation, the CA of the nodes that have not switched yet. */
  readonly currentCaId: string;
  /** The ID of the CA to which the cluster is rotating, or null. */
  readonly nextCaId: string | null;
}

export interface TrustRoots {
  /** The root of the certificates that nodes present now. */
  readonly current: Buffer;
  /** The root after the pending certificate rotation; equal to `current` if none is pending. */
  readonly next: Buffer;
}

export async function fetchTrustRoots(cluster: Cluster): Promise<TrustRoots> {
  const { currentCaId, nextCaId } = await fetchAuthorityStatus(cluster);
  return { current: Buffer.from(currentCaId, 'hex'), next: Buffer.from(nextCaId ?? currentCaId, 'hex') };
}

/** @throws ConcordError if no node responds, or the user is not an operator */
export async function fetchAuthorityStatus(cluster: Cluster, options?: CallOptions): Promise<AuthorityStatus> {
  const listing = await listSecrets(cluster, options);
  const ids = cluster.members.map(({ id }) => id).sort(compareNames);
  const timeout_ms = Math.min(options?.timeout_ms ?? NODE_TIMEOUT_MS, NODE_TIMEOUT_MS);
  const results = await Promise.allSettled(
    ids.map((node) => fetchNodeCertificate(cluster, { ...options, node, timeout_ms })),
  );
  const responses = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const first = responses[0] ?? (await fetchNodeCertificate(cluster, options));
  const nodes = responses.length > 0 ? responses : [first];
  for (const node of nodes) {
    const nextCaId = findNextAuthority(node, listing.users);
    if (nextCaId !== null) return { ...listing, nodes, currentCaId: node.root, nextCaId };
  }
  return { ...listing, nodes, currentCaId: first.root, nextCaId: null };
}

async function fetchNodeCertificate(cluster: Cluster, options?: CallOptions): Promise<NodeCertificateStatus> {
  const { value, node } = await cluster.admin('certificate', { status: true }, options);
  return { ...(value as Omit<NodeCertificateStatus, 'id'>), id: node };
}

export function trustedAuthorities({ nodes }: AuthorityStatus): AuthorityInfo[] {
  return [
    ...new Map(nodes.flatMap(({ trusted }) => trusted.map((authority) => [authority.id, authority] as const))).values(),
  ];
}

const SHORT_CA_ID_LENGTH = 8;

export function shortCaId(id: string): string {
  return id.slice(0, SHORT_CA_ID_LENGTH);
}

/** Formats a certificate authority, as in `3fa4c1d2 (CN=Example Root)`. */
export function describeAuthority(status: AuthorityStatus, id: string): string {
  const subject = trustedAuthorities(status).find((authority) => authority.id === id)?.subject;
  return subject === undefined ? shortCaId(id) : `${shortCaId(id)} (${subject})`;
}

/** Finds a trusted authority by the start of its ID, or by a part of its subject. @throws ConcordError INVALID */
export function findAuthority(status: AuthorityStatus, query: string): string {
  const all = trustedAuthorities(status);
  const exact = all.filter(({ id, subject }) => shortCaId(id) === query || id === query || subject === query);
  const matches = exact.length > 0 ? exact : all.filter(({ subject }) => subject.includes(query));
  if (matches[0] !== undefined && matches.length === 1) return matches[0].id;
  const choices = joinNames((matches.length > 0 ? matches : all).map(({ id }) => describeAuthority(status, id)));
  throw new ConcordError(
    'INVALID',
    `--authority ${query} matches ${matches.length} CAs in the \`ca\` file; choose one of ${choices}`,
  );
}
