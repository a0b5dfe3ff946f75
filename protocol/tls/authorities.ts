/** Decides which certificate authority (CA) new secrets are issued for, and which users have no secret for it yet. */
import { X509Certificate } from 'node:crypto';
import { findAnchors, keyIdOf, subjectOf, validFromMs, validToMs } from './chain.js';
import type { Credentials } from './credentials.js';
import { extractCertificates } from './pem.js';
import { findNewestCertificate } from './renewal.js';

export interface AuthorityInfo {
  /** The CA's ID as secrets contain it, in hexadecimal. */
  readonly id: string;
  readonly subject: string;
  /** The start of the CA certificate's validity, in Unix ms. */
  readonly begins_at: number;
}

/** The certificate authorities that one node knows. All IDs are in hexadecimal. */
export interface NodeAuthorities {
  /** The trust anchors in the `ca` file that have not expired. */
  readonly trusted: readonly AuthorityInfo[];
  /** The trust anchor of the node's certificate. */
  readonly root: string;
  /** The ID of every key in the chain that the node sends. A secret for any of these keys works. */
  readonly served: readonly string[];
  /** The trust anchors of the certificates that the node's process has used before. */
  readonly former: readonly string[];
  /** The ID of the certificate that `certs renew` has added, if the node does not present it yet. */
  readonly renewal: string | null;
}

/** A user and the CA ID of each of their secrets, newest first; null if the CA is unknown. */
export type UserAuthorities = readonly [user: string, authorities: readonly (string | null)[]];

export function describeAuthorities(
  credentials: Credentials,
  now: number,
  former: readonly string[] = [],
): NodeAuthorities {
  const idOf = (certificate: X509Certificate) => keyIdOf(certificate).toString('hex');
  const trusted = new Map<string, AuthorityInfo>();
  // Of several certificates for one CA key, the earliest counts, because renewal does not make a CA newer.
  for (const anchor of findAnchors(extractCertificates(credentials.ca)).sort((a, b) => validFromMs(b) - validFromMs(a)))
    if (now < validToMs(anchor))
      trusted.set(idOf(anchor), { id: idOf(anchor), subject: subjectOf(anchor), begins_at: validFromMs(anchor) });
  const root = credentials.rootId.toString('hex');
  const newest = findNewestCertificate([credentials]);
  const renewal = newest && idOf(new X509Certificate(newest.cert));
  const served = credentials.authorities.map((id) => id.toString('hex'));
  return { trusted: [...trusted.values()], root, served, former, renewal: renewal === root ? null : renewal };
}

/**
 * The ID of the CA to which a node is going to rotate, or null. The `ca` file holds two CAs both before and after a
 * rotation, in any order, and can be a company's whole bundle. So the users' secrets decide if they can. Otherwise a
 * single other CA counts if it is not older than the current one.
 */
export function findNextAuthority(node: NodeAuthorities, users: readonly UserAuthorities[]): string | null {
  if (node.renewal !== null) return node.renewal;
  const others = node.trusted.filter(({ id }) => !node.served.includes(id));
  const isCurrent = (id: string | null | undefined) => id === null || node.served.includes(id ?? '');
  const chosen = others.find(({ id }) => users.some(([, [newer, older]]) => newer === id && isCurrent(older)));
  if (chosen !== undefined) return chosen.id;
  const [candidate] = others;
  if (candidate === undefined || others.length > 1 || node.former.includes(candidate.id)) return null;
  if (users.some(([, [newer, older]]) => newer === node.root && older === candidate.id)) return null;
  const current = node.trusted.find(({ id }) => id === node.root);
  return candidate.begins_at > (current?.begins_at ?? 0) || isNextCaOnTie(candidate, current, users)
    ? candidate.id
    : null;
}

/** True if `other` is the next CA despite an equal start time: unless users were just given secrets for `current`. */
function isNextCaOnTie(
  other: AuthorityInfo,
  current: AuthorityInfo | undefined,
  users: readonly UserAuthorities[],
): boolean {
  const wasIssued = users.some(([, [newer, older]]) => newer === current?.id && older === null);
  return other.begins_at === current?.begins_at && !wasIssued;
}

/** The users who have secrets, but none that is known to be for `authority`. */
export function findUsersWithoutSecret(authority: string, users: readonly UserAuthorities[]): string[] {
  return users.filter(([, ids]) => ids.length > 0 && !ids.includes(authority)).map(([user]) => user);
}

/** The users whose secrets are all known to be for CAs that are not in `served`. */
export function findLockedOutUsers(served: readonly string[], users: readonly UserAuthorities[]): string[] {
  return users
    .filter(([, ids]) => ids.length > 0 && ids.every((id) => id !== null && !served.includes(id)))
    .map(([user]) => user);
}

const SHOWN_NAMES_MAX = 20;

/** Joins up to 20 names for a message, followed by the number of any others. */
export function joinNames(names: readonly string[]): string {
  const suffix = names.length > SHOWN_NAMES_MAX ? ` and ${names.length - SHOWN_NAMES_MAX} more` : '';
  return names.slice(0, SHOWN_NAMES_MAX).join(', ') + suffix;
}
