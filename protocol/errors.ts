/** The error codes: what each means, whether the request may have taken effect, and what to do next. */

interface ErrorCodeInfo {
  /** True if the request did not and will not take effect. False if it may have taken effect. */
  readonly definite: boolean;
  /** A one-sentence description of the error, which is also its default message. */
  readonly meaning: string;
  /** The next step for an application. It names no CLI command or flag: the CLI has its own hints. */
  readonly hint: string;
}

// Replicas store the `meaning` of VOID, UNKNOWN_COMMAND and NOT_FOUNDED with cached responses, where it counts towards
// byte limits. These three texts must keep their length, so that replicas of different releases agree.
const defineCode = (definite: boolean, meaning: string, hint: string): ErrorCodeInfo => ({ definite, meaning, hint });

/**
 * All error codes, each with its description (`meaning`), the recommended next step (`hint`) and whether it is
 * `definite`. Codes are stable: a code never changes its meaning and is never reused.
 */
export const CODES = {
  // Connection errors. The node closes the connection after each of these.
  BAD_FRAME: defineCode(
    true,
    'The received bytes are not a valid Concord protocol frame.',
    'Check that the client speaks the Concord protocol and that nothing else writes to this port.',
  ),
  FRAME_TOO_BIG: defineCode(
    true,
    'A protocol frame exceeds the size limit.',
    'Send less data in one request: the maximum frame size is 1 MiB.',
  ),
  BAD_MESSAGE: defineCode(
    true,
    'A protocol message has an unknown kind, or an invalid field or type.',
    'Compare the message with its definition in protocol/docs/reference.md.',
  ),
  NOT_ALLOWED: defineCode(
    true,
    'This kind of protocol message is not allowed on this connection.',
    'Send only client messages on a client connection; peer messages are reserved for nodes.',
  ),
  HELLO_EXPECTED: defineCode(
    true,
    'The connection did not start with a hello message in time.',
    'Send a hello message first, within 5 seconds of connecting.',
  ),
  VERSION: defineCode(
    true,
    'The two sides of the connection run incompatible releases.',
    'Each release works only with the previous and the next one. See "Rolling upgrade" in node/docs/maintenance.md.',
  ),
  WRONG_CLUSTER: defineCode(
    true,
    'The node belongs to a different cluster.',
    'Check the node address and the expected cluster name, or omit the cluster name to accept any cluster.',
  ),
  WRONG_NODE: defineCode(
    true,
    'A different node than expected listens at this address.',
    'Check the peer addresses in the configuration of both nodes.',
  ),
  UNKNOWN_MEMBER: defineCode(
    true,
    'The node is not a member of the cluster, or it restarted with an empty data directory.',
    "Restore the node's data directory, or remove the member and add a new node with a different id.",
  ),
  REMOVED: defineCode(
    true,
    'The node was removed from the cluster.',
    'Stop the node. To reuse its machine, join with an empty data directory and a new node id.',
  ),
  TOO_MANY_CONNECTIONS: defineCode(
    true,
    'The node has reached its connection limit.',
    'Close unused clients, or raise the node setting "connections". More nodes do not help, because each client connects to every node.',
  ),
  TLS_NEEDED: defineCode(
    true,
    'The node accepts only TLS connections.',
    'Pass the `secret` option to connect(). An operator creates a secret for each user.',
  ),
  LOGIN_FAILED: defineCode(
    true,
    'Authentication failed: the secret is missing or invalid.',
    'Pass the complete secret in the `secret` option of connect(), or ask an operator for a new one.',
  ),
  FORBIDDEN: defineCode(
    true,
    'The user does not have permission for this operation.',
    'Ask an operator to grant this user a permission for that queue, lock, semaphore, key or file.',
  ),
  NO_SUCH_USER: defineCode(true, 'The user does not exist.', 'Check the user name, or create the user first.'),
  USER_LIMIT: defineCode(
    true,
    'The cluster has reached its limit on the number of users.',
    'Remove a user that is no longer needed.',
  ),
  SILENT: defineCode(
    true,
    'The connection was closed after its idle timeout.',
    'Send a ping periodically on an idle connection. The client library does this automatically.',
  ),
  TOO_SLOW: defineCode(
    true,
    'The connection was closed because the other side did not read its data, or send a large request, fast enough.',
    'Read responses as they arrive, or keep fewer requests in flight.',
  ),

  // Routing and availability errors.
  NOT_LEADER: defineCode(
    true,
    'The node is not the leader of the Raft group.',
    'Send the request to the leader that the response names.',
  ),
  NO_LEADER: defineCode(
    true,
    'The Raft group currently has no leader.',
    'Retry shortly. If the error persists, check that a majority of the nodes is running.',
  ),
  MOVED: defineCode(
    true,
    'The node has no replica of the Raft group.',
    'Send the request to the node that the response names, or to another node.',
  ),
  NO_SUCH_GROUP: defineCode(true, 'The Raft group does not exist.', 'Use a name from cluster.groups.'),
  STOPPING: defineCode(true, 'The node is shutting down.', 'Send the request to another node.'),
  OVERLOADED: defineCode(
    true,
    'The node or the client has too many pending requests.',
    'Retry with backoff, and keep fewer requests in flight.',
  ),
  NO_SPACE: defineCode(
    true,
    'Too many disks are nearly full, so the cluster refuses new data.',
    'Purge finished or waiting jobs, delete keys, ask an operator to delete removed files permanently, or enlarge the disks. Writes then resume automatically.',
  ),
  RETRY: defineCode(
    true,
    'The request was not executed because of a temporary condition, such as a leader change.',
    'Retry the request. The client library normally does this automatically.',
  ),

  // Timeouts and cancellation.
  DEADLINE: defineCode(
    true,
    'The request timed out before it was started.',
    'Retry, with a larger `timeout_ms` if necessary. If the error persists, check the health of the cluster.',
  ),
  TIMEOUT: defineCode(
    false,
    'The request timed out without a response; it may have taken effect.',
    'Check whether the operation took effect before you retry it, unless it is idempotent.',
  ),
  UNREACHABLE: defineCode(
    true,
    'No node of the cluster could be reached.',
    'Check that the nodes are running and that their addresses are correct.',
  ),
  CANCELLED: defineCode(
    false,
    'The caller cancelled the request; it may have taken effect.',
    'Check whether the operation took effect before you retry it, unless it is idempotent.',
  ),
  CLOSED: defineCode(
    false,
    'The client was closed before the response arrived.',
    'Check whether the operation took effect before you retry it with a new client, unless it is idempotent.',
  ),

  // Session and sequence number errors.
  SESSION_EXPIRED: defineCode(
    false,
    'The session has expired and its cached responses are gone, so an earlier attempt of the command may have taken effect.',
    'Check whether the command took effect, and acquire any locks again. The client library opens a new session automatically.',
  ),
  LANE_GAP: defineCode(
    true,
    'A command arrived before a command with a lower sequence number.',
    'Resend all commands that have no response yet, in sequence order.',
  ),
  LANE_FORGOTTEN: defineCode(
    false,
    'The cached response to this command was discarded, because the client confirmed it or it is too old.',
    'Do not resend a command after you have received its response.',
  ),
  WINDOW_FULL: defineCode(
    true,
    'The session has too many responses that the client has not confirmed.',
    'Confirm the responses that you have received, or keep fewer commands in flight.',
  ),
  VOID: defineCode(
    true,
    'The cancelled command will never run.',
    'The command had no effect. If you still need it, send it as a new command.',
  ),

  // Errors of commands and queues.
  INVALID: defineCode(
    true,
    'An argument or option is invalid.',
    'Correct the argument that the message names. A retry with the same argument fails again.',
  ),
  UNKNOWN_COMMAND: defineCode(
    true,
    'At least one cluster node does not support this operation.',
    'Upgrade all nodes and clients to the same version of Concord.',
  ),
  TOO_BIG: defineCode(
    true,
    'A value exceeds its size limit.',
    'Reduce the value to the limit, or store the data as a file and pass its path.',
  ),
  QUEUE_FULL: defineCode(
    true,
    'The queue or its shard has reached its limit of messages or bytes.',
    'Retry after workers have consumed messages, or purge the queue. If deduplication ids fill the queue, lower `dedup_window_ms`.',
  ),
  QUEUE_LIMIT: defineCode(
    true,
    'The shard has reached its limit on the number of queues or schedules.',
    'Delete queues or schedules that are no longer needed. An empty queue with default settings does not count.',
  ),
  WAIT_LIMIT: defineCode(
    true,
    'Too many requests are already waiting for a lock, semaphore, queue or key, or too many subscriptions are open.',
    'Retry with backoff, and keep fewer waiting requests in flight.',
  ),
  STALE_RECEIPT: defineCode(
    true,
    'The receipt is stale: the message has been redelivered.',
    'Another worker may process the message too. If processing takes long, extend the visibility timeout in time.',
  ),
  NOT_FOUND: defineCode(
    true,
    'The message does not exist in the queue.',
    'The message may have been acknowledged or removed. queue.peek() lists the remaining messages.',
  ),
  WRONG_STATE: defineCode(
    true,
    'The job is not in the state that this operation requires. `details.state` is its current state.',
    'Check the state that the message names. For example, only a dead job can be retried, and only a delayed one promoted.',
  ),
  KEY_TAKEN: defineCode(
    true,
    'A child of the flow has a key that another job holds, so no job of the flow was added.',
    'Give the child another key, or remove the job that holds it. To add a flow only once, give its root a key.',
  ),
  JOB_FAILED: defineCode(
    true,
    'The job ended without a result: it is dead, was removed or has expired.',
    'Inspect the job with queue.get(). After you have fixed the cause, retry a dead job with queue.retry().',
  ),
  JOB_PENDING: defineCode(
    true,
    'The job has not ended within the wait time. It is still in its queue.',
    'Wait again, or set a larger `wait_ms`. Do not add the job again.',
  ),
  // Lock and semaphore errors.
  WOULD_BLOCK: defineCode(
    true,
    'The lock or semaphore is not available immediately: other owners hold it or are waiting for it.',
    'Retry later, or set `wait_ms` to wait for the current holders.',
  ),
  LOCK_TIMEOUT: defineCode(
    true,
    'The lock or semaphore did not become available within the wait time.',
    'Retry, or set a larger `wait_ms`. Holders can limit how long they keep a lock with `hold_ms`.',
  ),
  DEADLOCK: defineCode(
    true,
    'The request was rejected to resolve a deadlock: lock owners are waiting for each other in a cycle.',
    'Release all locks of this owner, then retry. To read first and write later, acquire the lock in update mode (u).',
  ),
  NOT_HOLDER: defineCode(
    true,
    'The owner does not hold the lock or permits.',
    'The hold may have expired or been revoked. Acquire the lock or permits again before you continue.',
  ),
  STALE_TOKEN: defineCode(
    true,
    'The fencing token is stale: the lock has been granted again since.',
    'Acquire the lock again to get a current token.',
  ),
  FENCED: defineCode(
    true,
    'The fencing token is older than the newest token that the Raft group has seen for this lock.',
    'Another owner has acquired the lock since. Stop the protected work, and acquire the lock again.',
  ),
  REENTRANCY_LIMIT: defineCode(
    true,
    'The owner has reached the limit on how many times it can hold the same lock.',
    'Release the lock once for each time that you acquire it.',
  ),
  LOCK_LIMIT: defineCode(
    true,
    'The cluster, session or client has reached its limit on locks, holds or waiting requests.',
    'Release locks or permits that are no longer needed, then retry. For many semaphores, use acquire(permits, { limit }) instead of setLimit().',
  ),
  LOCK_LOST: defineCode(
    true,
    'The lock was lost, or the client can no longer verify that it holds the lock.',
    'Stop the protected work, and acquire the lock again. Use fencing tokens to reject writes from a former holder.',
  ),
  NO_SUCH_SEMAPHORE: defineCode(
    true,
    'The semaphore does not exist: it has no stored limit, and the request passed none.',
    'Pass a limit, as in semaphore.acquire(1, { limit: 3 }), or store one first with semaphore.setLimit(3).',
  ),
  // Cache key errors.
  CONFLICT: defineCode(
    true,
    'A conditional write failed: the key or file does not have the expected value or version.',
    'Read the current value or version, then retry if the write still applies.',
  ),
  KEY_LIMIT: defineCode(
    true,
    'The shard has reached its limit on the number of cache keys.',
    'Delete keys that are no longer needed, or give keys an expiry.',
  ),
  LOAD_FAILED: defineCode(
    true,
    'The load functions of two other getOrSet() calls for the key have failed, so this call did not run its own.',
    'Check the source of the value, such as the database. The calls that ran the loads have the original errors.',
  ),
  // File errors.
  NO_SUCH_FILE: defineCode(
    true,
    'The file, or the requested version of it, does not exist.',
    'Check the path with files.list(), and the version with files.versions().',
  ),
  BAD_PATH: defineCode(
    true,
    'The file path is invalid.',
    'Use a path such as `docs/notes.txt`: segments separated by `/`, none of which is empty, `.` or `..`.',
  ),
  FILE_LIMIT: defineCode(
    true,
    'The cluster has reached its limit on the number of files, or on the size of their metadata.',
    'Purge files that are no longer needed, including removed files.',
  ),
  RESTAGE: defineCode(
    true,
    'The uploaded file data is on too few nodes, or was uploaded too long ago to be committed.',
    'Upload the file again. The client library retries automatically before it reports this error.',
  ),
  TOO_FEW_COPIES: defineCode(
    true,
    'Too few nodes could store the file data.',
    'Retry when a majority of the nodes is running and has free disk space.',
  ),
  NO_COPY: defineCode(
    true,
    'No reachable node has an intact copy of the file data.',
    'Start the nodes that are down, then retry. If all are up, the file may be lost.',
  ),
  LOCAL_FILE: defineCode(
    true,
    'A local file cannot be read or written.',
    "Check the file's path and permissions, and the free disk space.",
  ),
  // Cluster membership errors.
  NOT_FOUNDED: defineCode(
    true,
    'The cluster has no members yet.',
    'Start all initial members: the cluster is bootstrapped once they have all connected to each other.',
  ),
  NAME_TAKEN: defineCode(
    true,
    'The node id belongs to a current or former member with a different data directory.',
    'Choose a new node id, or start the node with its original data directory. Node ids are never reused.',
  ),
  MEMBER_LIMIT: defineCode(
    true,
    'The cluster has reached its limit on the number of members or node ids.',
    'Remove a member first, or restart an existing member instead of adding a new one.',
  ),
  LAST_MEMBER: defineCode(
    true,
    'The last member of a cluster cannot be removed.',
    'Add another member first. To shut the cluster down, stop its nodes.',
  ),
  TRANSFER_FAILED: defineCode(
    true,
    'The leadership transfer failed.',
    'Retry when the target node is running and has caught up.',
  ),
  FAULTS_OFF: defineCode(
    true,
    'Fault injection is disabled: the node was started without --faults.',
    'Enable fault injection on the nodes, for example with startTestCluster({ faults: true }).',
  ),
  NOT_TEMPORARY: defineCode(
    true,
    'Only a temporary cluster can skip time, because a skip cannot be undone.',
    'Use a cluster from startTestCluster().',
  ),

  // Errors of the CLI and TUI.
  USAGE: defineCode(true, 'The command line is invalid.', 'Run `help` for the usage.'),
  UNKNOWN_WORD: defineCode(true, 'The command does not exist.', 'Run `help` to list the commands.'),
  NO_SUCH_CLIENT: defineCode(
    true,
    'No client with this ID is connected.',
    'Check the ID, or wait until the client has connected.',
  ),
  UNKNOWN_NODE: defineCode(true, 'The cluster has no node with this id.', 'Use the id of a node from cluster.members.'),
  NO_KEEPER: defineCode(
    true,
    'The nodes of this cluster are not managed by a local supervisor.',
    'Start and stop each node on its own machine, with the tool that started it.',
  ),
  ALREADY: defineCode(true, 'The node or cluster is already in the requested state.', 'No action is needed.'),
  NOT_RUNNING: defineCode(true, 'The node is not running.', 'Start the node first.'),
  REMOVAL_BLOCKED: defineCode(
    true,
    'The removal of a member could not finish, so it was not started.',
    'Resolve the cause, then repeat the removal.',
  ),
  PORT_TAKEN: defineCode(
    true,
    'A port is in use by another process.',
    'Stop the process that uses the port, or configure a different port.',
  ),
  START_FAILED: defineCode(true, 'A node failed to start.', 'Fix the reported problem, then start the node again.'),
  BAD_CONFIG: defineCode(true, 'The configuration is invalid.', 'Fix the reported problem, then retry.'),
  CONFIRM: defineCode(true, 'The command is destructive and requires confirmation.', 'Repeat the command with --yes.'),
  INTERNAL: defineCode(
    false,
    'An internal error occurred, which indicates a bug in Concord.',
    "Please report the bug, and include the node's log.",
  ),
} as const satisfies Record<string, ErrorCodeInfo>;

/** The code of a `ConcordError`, such as `TIMEOUT` or `QUEUE_FULL`: one of the keys of `CODES`. */
export type ErrorCode = keyof typeof CODES;

/** True if `text` is one of the keys of `CODES`. */
export function isErrorCode(text: string): text is ErrorCode {
  return Object.hasOwn(CODES, text);
}

/** Code-specific data about an error, such as `{ leader: 'n2', address: '127.0.0.1:7102' }` for NOT_LEADER. */
export type ErrorDetails = Readonly<Record<string, unknown>>;

/** Returns the details of a received error, or `{}` if the sender sent something other than a map. */
export function toErrorDetails(value: unknown): ErrorDetails {
  const isMap = typeof value === 'object' && value !== null && !Array.isArray(value) && !Buffer.isBuffer(value);
  return isMap ? (value as ErrorDetails) : {};
}

const OTHER_ACCOUNT_HINT =
  'A local cluster has no secrets. Connect as its owner, or use a shared node or your own local cluster.';
const QUORUM_HINT =
  'Start or resume the missing nodes, or repair the network between the nodes. If a majority is permanently lost, restore the cluster from a backup.';

/** The hints for the values of `details.certificate`. */
const CERTIFICATE_HINTS: ReadonlyMap<unknown, string> = new Map([
  [
    'foreign_name',
    "Check that the address belongs to the secret's cluster. If that cluster was renamed, ask an operator for a new secret.",
  ],
  [
    'foreign_ca',
    "Check that the address belongs to the secret's cluster. If that cluster has a new CA, ask an operator for a new secret.",
  ],
  [
    'invalid',
    "If the node's certificate has expired, an operator must renew it. Otherwise, check this machine's clock and the CA that it trusts.",
  ],
]);

/** Marks the errors of every copy of the library in a process, so that `instanceof` recognizes them. */
const ERROR_BRAND = Symbol.for('concord.error');

/** The error of all library calls. Branch on `code` and `definite`: `message` can change between releases. */
export class ConcordError extends Error {
  /** Always `'ConcordError'`. */
  override readonly name = 'ConcordError';
  /** The stable error code, such as `TIMEOUT` or `QUEUE_FULL`. */
  readonly code: ErrorCode;
  /** True if the request did not and will not take effect, so a retry is safe. False if it may have taken effect. */
  readonly definite: boolean;
  /** Additional data about the error, such as the current `version` for CONFLICT. `{}` if there is none. */
  readonly details: ErrorDetails;

  /** Creates an error. The default for `message` is the description of the code. */
  constructor(
    code: ErrorCode,
    message?: string,
    options: {
      /** Whether the request certainly had no effect. Default: the value for this code in `CODES`. */
      definite?: boolean;
      /** Additional data about the error. Default: `{}`. */
      details?: ErrorDetails;
    } = {},
  ) {
    super(message ?? CODES[code].meaning);
    this.code = code;
    this.definite = options.definite ?? CODES[code].definite;
    this.details = options.details ?? {};
  }

  /** The recommended next step for the application. */
  get hint(): string {
    if (this.code === 'LOGIN_FAILED' && this.details['cause'] === 'account') return OTHER_ACCOUNT_HINT;
    if (this.details['quorum'] !== undefined)
      return this.definite ? QUORUM_HINT : `${QUORUM_HINT} ${CODES.TIMEOUT.hint}`;
    if (this.definite && this.details['reason'] === 'TOO_MANY_CONNECTIONS') return CODES.TOO_MANY_CONNECTIONS.hint;
    const certificateHint = CERTIFICATE_HINTS.get(this.details['certificate']);
    if (this.definite && certificateHint !== undefined) return certificateHint;
    if (this.details['load_timeout_ms'] !== undefined)
      return 'Check the data source that the load function queries, or raise `load_timeout_ms`.';
    if (this.details['restoring'] === true)
      return 'If no restore is running and you do not need the data of the backup, cancel the restore: delete the queue.';
    if (this.details['other_lock'] !== undefined)
      return 'If this call is nested in another lock, pass the outer `lock.context` as `context`, so that the cluster detects a deadlock, or pass all names to one `withLock()`. Otherwise retry.';
    // Override the hint in `CODES`, which assumes an unknown outcome. A retry after INTERNAL would hit the bug again.
    if (this.definite && !CODES[this.code].definite && this.code !== 'INTERNAL')
      return 'The operation did not happen, so it is safe to retry.';
    return CODES[this.code].hint;
  }
}

// A process can load several copies of this class, for example from `concord-client` and from `concord/testing`.
// `instanceof` accepts the errors of all of them.
Object.defineProperty(ConcordError.prototype, ERROR_BRAND, { value: true });
Object.defineProperty(ConcordError, Symbol.hasInstance, {
  value(this: unknown, value: unknown): boolean {
    if (this !== ConcordError) return Function.prototype[Symbol.hasInstance].call(this, value);
    return typeof value === 'object' && value !== null && ERROR_BRAND in value;
  },
});

export function isUnknownCommand(error: unknown): boolean {
  return error instanceof ConcordError && error.code === 'UNKNOWN_COMMAND';
}

const UNAVAILABLE_CODES: ReadonlySet<string> = new Set<ErrorCode>([
  'NO_LEADER',
  'NOT_LEADER',
  'MOVED',
  'STOPPING',
  'DEADLINE',
  'TIMEOUT',
  'UNREACHABLE',
]);

/** True if `error` means that a Raft group is temporarily unavailable, so that a listing can skip that group. */
export function isUnavailable(error: unknown): error is ConcordError {
  return error instanceof ConcordError && UNAVAILABLE_CODES.has(error.code);
}
