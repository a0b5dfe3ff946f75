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
export function classifyRejection({ code }: ConcordError): FailureCause {
  return REJECTION_CAUSES[code] ?? 'rejected';
}

/** Classifies an error that occurred before the socket was open. */
export function classifySocketError({ code = '', syscall }: NodeJS.ErrnoException): FailureCause {
  if (syscall === 'getaddrinfo' || code === 'ENOTFOUND' || code.startsWith('EAI_')) return 'dns';
  if (code === 'ECONNREFUSED') return 'refused';
  if (code === 'ETIMEDOUT') return 'timeout';
  // Operating system error codes have no underscore. All other errors come from the TLS handshake.
  return /^E[A-Z]+$/.test(code) || code.startsWith('ERR_SOCKET') ? 'network' : 'certificate';
}
