/** Classifies why a connection failed. */
import type { ConcordError, ErrorCode } from '../errors.js';
import type { LinkFailure } from '../schema/node-state.js';

export type FailureCause = LinkFailure['cause'];

const REJECTION_CAUSES: { readonly [C in ErrorCode]?: FailureCause } = {
  WRONG_CLUSTER: 'wrong_cluster',
  WRONG_NODE: 'wrong_node',
  // Nodes authenticate to each other with certificates only.
  LOGIN_FAILED: 'certificate',
  TLS_NEEDED: 'certificate',
};

/** Classifies the error with which one node rejected the hello or welcome of another node. */
export function classifyRejection({ code, details }: ConcordError): FailureCause {
  return REJECTION_CAUSES[code] ?? (details['cause'] === 'mtu' ? 'mtu' : 'rejected');
}

/** The details of the LOGIN_FAILED with which a local cluster refuses an account other than its owner's. */
export const OTHER_ACCOUNT_DETAILS = { cause: 'account' } as const;

export function isOtherAccountRefusal(error: ConcordError | null | undefined): boolean {
  return error?.code === 'LOGIN_FAILED' && error.details['cause'] === OTHER_ACCOUNT_DETAILS.cause;
}

/** Why a node's certificate was rejected: it is not from the secret's CA, names another cluster, or does not verify. */
export type CertificateProblem = 'foreign_ca' | 'foreign_name' | 'invalid';

/** The first two codes are Concord's own, and the others come from OpenSSL. */
export function findCertificateProblem({ code = '' }: NodeJS.ErrnoException): CertificateProblem | undefined {
  if (code === 'ERR_FOREIGN_CA') return 'foreign_ca';
  if (code === 'ERR_FOREIGN_NAME') return 'foreign_name';
  return /CERT|^UNABLE_TO_|^INVALID_(?:CA|PURPOSE)$/.test(code) ? 'invalid' : undefined;
}

/** True if the client's secret is for another CA or cluster. The client retries until its timeout. */
export function isForeignSecret({ certificate }: { readonly certificate?: unknown }): boolean {
  return certificate === 'foreign_ca' || certificate === 'foreign_name';
}

/** Classifies an error that occurred before the socket was open. */
export function classifySocketError({ code = '', syscall }: NodeJS.ErrnoException): FailureCause {
  if (syscall === 'getaddrinfo' || code === 'ENOTFOUND' || code.startsWith('EAI_')) return 'dns';
  if (code === 'ECONNREFUSED') return 'refused';
  if (code === 'ETIMEDOUT') return 'timeout';
  // Operating system error codes have no underscore. All other errors come from the TLS handshake.
  return /^E[A-Z]+$/.test(code) || code.startsWith('ERR_SOCKET') ? 'network' : 'certificate';
}

/** True if a node has refused the connection at its connection limit. */
export function isNodeFull(reason: { readonly error: { readonly code: string } | null } | undefined): boolean {
  return reason?.error?.code === 'TOO_MANY_CONNECTIONS';
}
