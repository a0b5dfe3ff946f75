/** Asks the nodes for their certificate authorities. The terminal's own secret can be older than their certificates. */
import type { CallOptions, Cluster } from '../../protocol/client/index.js';
import { listSecrets, type SecretListing } from '../../protocol/client/user-secrets.js';
import { ConcordError } from '../../protocol/errors.js';
import {
  type AuthorityInfo,
  describeAuthorities,
  findNextAuthority,
  findUsersWithoutSecret,
  joinNames,
  type NodeAuthorities,
} from '../../protocol/tls/authorities.js';
import { type PemFiles, parseCredentials } from '../../protocol/tls/credentials.js';
import { compareNames } from '../names.js';

/** How long a member that is down may delay a survey, ms. */
const ANSWER_MS_MAX = 2000;

export interface NodeCertificate extends NodeAuthorities {
  readonly id: string;
  /** Why the node does not use the files on its disk, or null. */
  readonly refusal: string | null;
}

export interface AuthoritySurvey extends SecretListing {
  /** The nodes that have answered. */
  readonly nodes: readonly NodeCertificate[];
  /** The ID of the authority in use. During a change, that of the nodes that have not changed yet. */
  readonly current: string;
  /** The ID of the authority to which the cluster is changing, or null. */
  readonly next: string | null;
}

export interface Roots {
  /** Of the certificate that nodes show now. */
  readonly shown: Buffer;
  /** Of the one that they show once a renewal is complete; else the same. */
  readonly next: Buffer;
}

export async function rootsOf(cluster: Cluster): Promise<Roots> {
  const { current, next } = await surveyAuthorities(cluster);
  return { shown: Buffer.from(current, 'hex'), next: Buffer.from(next ?? current, 'hex') };
}

/** @throws ConcordError if no node answers, or the user is no operator */
export async function surveyAuthorities(cluster: Cluster, options?: CallOptions): Promise<AuthoritySurvey> {
  const listing = await listSecrets(cluster, options);
  const ids = cluster.members.map(({ id }) => id).sort(compareNames);
  const timeout_ms = Math.min(options?.timeout_ms ?? ANSWER_MS_MAX, ANSWER_MS_MAX);
  const answers = await Promise.allSettled(ids.map((node) => askNode(cluster, { ...options, node, timeout_ms })));
  const answered = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  const first = answered[0] ?? (await askNode(cluster, options));
  const nodes = answered.length > 0 ? answered : [first];
  for (const node of nodes) {
    const next = findNextAuthority(node, listing.users);
    if (next !== null) return { ...listing, nodes, current: node.root, next };
  }
  return { ...listing, nodes, current: first.root, next: null };
}

async function askNode(cluster: Cluster, options?: CallOptions): Promise<NodeCertificate> {
  try {
    const { value, node } = await cluster.admin('certificate', { status: true }, options);
    return { ...(value as Omit<NodeCertificate, 'id'>), id: node };
  } catch (error) {
    // Release 0.2.0 rejects the argument, and can only return its files.
    if (!(error instanceof ConcordError) || error.code !== 'INVALID') throw error;
    const { value, node } = await cluster.admin('certificate', {}, options);
    return { ...describeAuthorities(parseCredentials(value as PemFiles), Date.now()), id: node, refusal: null };
  }
}

/** The users who need a secret for `authority`. Where authorities are not recorded, a second secret has to do. */
export function unreadyUsers(authority: string, { users, recordsCas }: SecretListing): string[] {
  return recordsCas
    ? findUsersWithoutSecret(authority, users)
    : users.filter(([, ids]) => ids.length === 1).map(([user]) => user);
}

export function trustedAuthorities({ nodes }: AuthoritySurvey): AuthorityInfo[] {
  return [...new Map(nodes.flatMap(({ trusted }) => trusted.map((one) => [one.id, one] as const))).values()];
}

const SHORT_ID_LENGTH = 8;

export function shortId(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH);
}

/** As in `3fa4c1d2 (CN=Example Root)`. */
export function describeAuthority(survey: AuthoritySurvey, id: string): string {
  const subject = trustedAuthorities(survey).find((one) => one.id === id)?.subject;
  return subject === undefined ? shortId(id) : `${shortId(id)} (${subject})`;
}

/** Finds a trusted authority by the start of its ID, or by a part of its subject. @throws ConcordError INVALID */
export function findAuthority(survey: AuthoritySurvey, wanted: string): string {
  const all = trustedAuthorities(survey);
  const exact = all.filter(({ id, subject }) => shortId(id) === wanted || id === wanted || subject === wanted);
  const found = exact.length > 0 ? exact : all.filter(({ subject }) => subject.includes(wanted));
  if (found[0] !== undefined && found.length === 1) return found[0].id;
  const choices = joinNames((found.length > 0 ? found : all).map(({ id }) => describeAuthority(survey, id)));
  throw new ConcordError(
    'INVALID',
    `--authority ${wanted} matches ${found.length} CAs in the \`ca\` file; choose one of ${choices}`,
  );
}
