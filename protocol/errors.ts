/** The catalogue of error codes: what each means, whether the command may have taken effect, and what to do next. */

interface Code {
  /** true: it did not and will not happen. false: it may have happened. */
  readonly definite: boolean;
  /** One sentence for documents and `help`. */
  readonly meaning: string;
  /** The next step for an application. It names no CLI command or flag: the CLI has its own hints. */
  readonly hint: string;
}

const code = (definite: boolean, meaning: string, hint: string): Code => ({ definite, meaning, hint });

/** Every code that Concord can answer with. Codes are stable: a meaning never changes, a code is never used again. */
export const CODES = {
  // The connection. The node closes it after each of these.
  BAD_FRAME: code(
    true,
    'The bytes are no frame of this protocol.',
    'Check that the client speaks the Concord protocol and that nothing else writes to this port.',
  ),
  FRAME_TOO_BIG: code(
    true,
    'A frame is larger than the limit.',
    'Send less in one command: a frame holds at most 1 MiB.',
  ),
  BAD_MESSAGE: code(
    true,
    'A message has a wrong kind, field or type.',
    'Compare the message with the catalogue in protocol/README.md.',
  ),
  NOT_ALLOWED: code(
    true,
    'This connection may not send that message.',
    'A client connection can never send the messages of a peer.',
  ),
  HELLO_EXPECTED: code(true, 'The first message has to be a hello, in time.', 'Send HELLO first, within five seconds.'),
  VERSION: code(
    true,
    'The other side speaks another version of the protocol.',
    'Run the same version of Concord on both sides.',
  ),
  WRONG_CLUSTER: code(
    true,
    'This node belongs to another cluster.',
    'Check the address, or leave the cluster name out.',
  ),
  WRONG_NODE: code(
    true,
    'This address belongs to another node than the one expected.',
    'Check the peers in the configuration of both nodes.',
  ),
  UNKNOWN_MEMBER: code(
    true,
    'This node is not a member of the cluster, or lost its data and came back empty.',
    'Restore its data folder, or remove the member and add a new one under another name.',
  ),
  REMOVED: code(
    true,
    'This node was removed from the cluster.',
    'Stop it. To bring the machine back, join with an empty data folder and another name.',
  ),
  TOO_MANY_CONNECTIONS: code(
    true,
    'The node has as many connections as it allows.',
    'Close connections that are not used, or use another node.',
  ),
  TLS_NEEDED: code(
    true,
    'The node takes encrypted connections only.',
    'Pass the `secret` option to connect(). An operator creates a secret for each user.',
  ),
  LOGIN_FAILED: code(
    true,
    'There is no such secret, or none was shown.',
    'Pass the complete secret in the `secret` option of connect(), or ask an operator for a new one.',
  ),
  FORBIDDEN: code(
    true,
    'This user may not do that.',
    'Ask an operator to grant this user a permission for that queue, lock, semaphore, key or file.',
  ),
  NO_SUCH_USER: code(true, 'There is no such user.', 'Check the name of the user, or create the user first.'),
  USER_LIMIT: code(true, 'There are as many users as there may be.', 'Remove a user that is no longer needed.'),
  SILENT: code(
    true,
    'Nothing came over the connection for too long.',
    'Send a ping now and then; the client library does so.',
  ),
  TOO_SLOW: code(true, 'The other side does not read what it is sent.', 'Read replies as fast as requests are sent.'),

  // Where a command goes.
  NOT_LEADER: code(true, 'This node does not lead the group.', 'Send the command to the leader that the reply names.'),
  NO_LEADER: code(
    true,
    'The group has no leader at the moment.',
    'Retry shortly. If the error persists, check that a majority of the nodes is running.',
  ),
  MOVED: code(
    true,
    'This node has no replica of the group.',
    'Send it to the node that the reply names, or to another one.',
  ),
  NO_SUCH_GROUP: code(true, 'There is no group of that name.', 'Use a name from cluster.groups.'),
  STOPPING: code(true, 'The node is stopping.', 'Use another node.'),
  OVERLOADED: code(true, 'The node has as much work waiting as it allows.', 'Slow down and try again.'),
  NO_SPACE: code(true, 'The disk of the node is nearly full.', 'Make room; commands that free space still work.'),
  RETRY: code(
    true,
    'The command met a change and was not executed.',
    'Send it again; the client library does so by itself.',
  ),

  // Time.
  DEADLINE: code(
    true,
    'The deadline passed before the command was started.',
    'Retry, with a larger `timeout_ms` if necessary. If the error persists, check the health of the cluster.',
  ),
  TIMEOUT: code(
    false,
    'No answer came before the deadline; the command may have taken effect.',
    'Look before repeating it: read the state it would have changed.',
  ),
  UNREACHABLE: code(
    true,
    'No node of the cluster could be reached.',
    'Check that the nodes run, and that the addresses are right.',
  ),
  CANCELLED: code(false, 'The call was given up by its caller; it may have taken effect.', 'Look before repeating it.'),
  CLOSED: code(false, 'The client was closed before an answer came.', 'Look before repeating it.'),

  // Sessions and lanes.
  SESSION_EXPIRED: code(
    false,
    'The session has ended, and with it the record of what it did: an earlier copy of the command may have been executed.',
    'Open a new one, as the client library does by itself; what the old one held is released.',
  ),
  LANE_GAP: code(
    true,
    'A command arrived before one that was numbered before it.',
    'Send the unanswered commands again, in order.',
  ),
  LANE_FORGOTTEN: code(
    false,
    'The reply to this command was confirmed or is too old to be remembered.',
    'Do not repeat a command whose reply was received.',
  ),
  WINDOW_FULL: code(
    true,
    'The session has too many replies unconfirmed.',
    'Confirm replies, or send fewer commands at once.',
  ),
  VOID: code(
    true,
    'The command was closed before it ran.',
    'It never happened; send it again as a new command if it is still wanted.',
  ),

  // Commands.
  INVALID: code(
    true,
    'The command has a wrong argument.',
    'Correct the argument that the message names. A retry with the same argument fails again.',
  ),
  UNKNOWN_COMMAND: code(
    true,
    'The node does not know this command, or a member does not.',
    'Run the same version of Concord everywhere.',
  ),
  TOO_BIG: code(
    true,
    'A value is larger than the limit.',
    'Reduce the value to the limit, or store the data as a file and pass its path.',
  ),
  QUEUE_FULL: code(
    true,
    'The queue has as many messages as it allows.',
    'Retry after workers have consumed messages, or purge the queue. If deduplication ids fill the queue, lower `dedup_window_ms`.',
  ),
  QUEUE_LIMIT: code(
    true,
    'There are as many queues as there may be.',
    'Take out what is left in some: an empty queue does not count.',
  ),
  WAIT_LIMIT: code(true, 'Too many commands wait already.', 'Wait for fewer things at once.'),
  STALE_RECEIPT: code(
    true,
    'The message was given to another worker since.',
    'Another worker may process the message too. If processing takes long, extend the visibility timeout in time.',
  ),
  NOT_FOUND: code(
    true,
    'There is no such message.',
    'The message may have been acknowledged or removed. queue.peek() lists the remaining messages.',
  ),
  // Locks.
  WOULD_BLOCK: code(
    true,
    'It is held by others, or others wait for it already.',
    'Retry later, or set `wait_ms` to wait for the current holders.',
  ),
  LOCK_TIMEOUT: code(
    true,
    'It was not free in time.',
    'Retry, or set a larger `wait_ms`. Holders can limit how long they keep a lock with `hold_ms`.',
  ),
  DEADLOCK: code(
    true,
    'Waiting would never end: owners wait for each other in a circle.',
    'Release all that this owner holds and begin again; to read first and write later acquire mode u.',
  ),
  NOT_HOLDER: code(
    true,
    'This owner does not hold it.',
    'The hold may have expired or been revoked. Acquire it again before you continue.',
  ),
  STALE_TOKEN: code(true, 'The lock was given anew since that token.', 'Acquire it again; the old hold is gone.'),
  FENCED: code(
    true,
    'The fencing token is older than one that was seen here.',
    'The lock has had another holder since: stop, and acquire it again.',
  ),
  REENTRANCY_LIMIT: code(true, 'The owner holds it as many times as it may.', 'Release it as often as it is acquired.'),
  LOCK_LIMIT: code(true, 'There are as many locks, holds or waits as there may be.', 'Release some first.'),
  LOCK_LOST: code(
    true,
    'The lock is no longer ours, or nobody can be sure that it is.',
    'Stop what it guarded; acquire it again, and use fencing tokens for what others guard by it.',
  ),
  NO_SUCH_SEMAPHORE: code(
    true,
    'There is no semaphore of that name.',
    "Create it first: cluster.command('sem.set', [name, permits]).",
  ),
  // Keys.
  CONFLICT: code(true, 'The value is not the one that the command expects.', 'Read it, and decide anew.'),
  KEY_LIMIT: code(true, 'There are as many keys as there may be.', 'Delete some, or let them expire.'),
  // Files.
  NO_SUCH_FILE: code(
    true,
    'There is no such file, or not that version of it.',
    'Check the path with files.list(), and the version with files.versions().',
  ),
  BAD_PATH: code(
    true,
    'That cannot be the path of a file.',
    'Write it as in `docs/notes.txt`: parts with `/` between them, none of them empty, `.` or `..`.',
  ),
  FILE_LIMIT: code(true, 'There are as many files as there may be.', 'Remove some: they count for another 24 hours.'),
  RESTAGE: code(
    true,
    'The bytes of the file are not on enough nodes, or were sent too long ago.',
    'Put it again; the client library does so by itself.',
  ),
  TOO_FEW_COPIES: code(
    true,
    'Too few nodes could take the bytes of the file.',
    'Retry when a majority of the nodes is running and has free disk space.',
  ),
  NO_COPY: code(
    true,
    'No node that could be asked has those bytes undamaged.',
    'Bring back the nodes that are down, and try again.',
  ),
  LOCAL_FILE: code(
    true,
    'A file of this machine cannot be read or written.',
    'Check its name, who may use it, and the room on its disk.',
  ),
  // Members.
  NOT_FOUNDED: code(
    true,
    'The cluster has no members yet.',
    'Start all of its first members: it is founded once each has met the others.',
  ),
  NAME_TAKEN: code(
    true,
    'A node of that name was a member before, with other data.',
    'Take another name for the new node, or start it with the data that it had: a name stays with its data for ever.',
  ),
  MEMBER_LIMIT: code(
    true,
    'There are as many members as there may be.',
    'Remove one first, or bring back one that was there before.',
  ),
  LAST_MEMBER: code(
    true,
    'The last member cannot leave.',
    'Add another one first; to end the cluster, stop its nodes.',
  ),
  TRANSFER_FAILED: code(
    true,
    'The leadership was not handed over.',
    'Retry when the target node is running and has caught up.',
  ),
  FAULTS_OFF: code(
    true,
    'This node takes no faults: it was started without --faults.',
    'Enable fault injection on the nodes, for example with startTestCluster({ faults: true }).',
  ),

  // The terminal.
  USAGE: code(true, 'The command line could not be understood.', 'Look at `help`.'),
  UNKNOWN_WORD: code(true, 'There is no such word.', 'Type `help` for the list.'),
  UNKNOWN_NODE: code(true, 'There is no node of that name.', 'Use the id of a node from cluster.members.'),
  NO_KEEPER: code(
    true,
    'The nodes of this cluster were not started from here.',
    'Start and stop them where they were started.',
  ),
  ALREADY: code(true, 'It is so already.', 'Nothing to do.'),
  NOT_RUNNING: code(true, 'The node is not running.', 'Start the node first.'),
  REMOVAL_BLOCKED: code(
    true,
    'The removal of a member could not finish, so it was not started.',
    'Resolve the cause, then repeat the removal.',
  ),
  PORT_TAKEN: code(true, 'A port is in use by another program.', 'Free it, or name another one in the configuration.'),
  START_FAILED: code(true, 'A node did not start.', 'Mend that, then start it again.'),
  BAD_CONFIG: code(true, 'The configuration has a mistake.', 'Mend that, then try again.'),
  CONFIRM: code(true, 'This destroys something and needs a yes.', 'Repeat it with --yes.'),
  INTERNAL: code(false, 'A defect of Concord.', 'Please report it with the log of the node.'),
} as const satisfies Record<string, Code>;

/** A code of the catalogue. */
export type ErrorCode = keyof typeof CODES;

/** True when `text` is a code of the catalogue. */
export function isErrorCode(text: string): text is ErrorCode {
  return Object.hasOwn(CODES, text);
}

/** Further facts of an error, plain data: `{leader: 'n2', address: '127.0.0.1:7102'}`. */
export type ErrorDetails = Readonly<Record<string, unknown>>;

/** The details that came with an error; none when somebody has sent anything else. */
export function detailsIn(value: unknown): ErrorDetails {
  const isMap = typeof value === 'object' && value !== null && !Array.isArray(value) && !Buffer.isBuffer(value);
  return isMap ? (value as ErrorDetails) : {};
}

/** Marks the errors of every copy of the library in a process. */
const BRAND = Symbol.for('concord.error');

/** An error of the catalogue with what happened to what. */
export class ConcordError extends Error {
  override readonly name = 'ConcordError';
  readonly code: ErrorCode;
  /** false: the command may have taken effect. */
  readonly definite: boolean;
  readonly details: ErrorDetails;

  /** `definite` overrides the catalogue, for example when a first attempt may have gone through. */
  constructor(code: ErrorCode, message?: string, options: { definite?: boolean; details?: ErrorDetails } = {}) {
    super(message ?? CODES[code].meaning);
    this.code = code;
    this.definite = options.definite ?? CODES[code].definite;
    this.details = options.details ?? {};
  }

  /** The next step for the application. */
  get hint(): string {
    // The catalogue speaks of a command that may have taken effect. A retry would only hit a bug again.
    if (this.definite && !CODES[this.code].definite && this.code !== 'INTERNAL')
      return 'It did not happen: repeat it if it is still wanted.';
    return CODES[this.code].hint;
  }
}

// A process can load several copies of this class, for example from `concord-client` and from `concord/testing`.
// `instanceof` accepts the errors of all of them.
Object.defineProperty(ConcordError.prototype, BRAND, { value: true });
Object.defineProperty(ConcordError, Symbol.hasInstance, {
  value(this: unknown, value: unknown): boolean {
    if (this !== ConcordError) return Function.prototype[Symbol.hasInstance].call(this, value);
    return typeof value === 'object' && value !== null && BRAND in value;
  },
});

/** True when a node refuses an operation because its release does not know it. */
export function isUnknownCommand(error: unknown): boolean {
  return error instanceof ConcordError && error.code === 'UNKNOWN_COMMAND';
}
