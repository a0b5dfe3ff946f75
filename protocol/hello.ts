/** The first message each way on a connection: who is there, whether the two understand each other, and what may follow. */
import { ConcordError, isErrorCode, toErrorDetails } from './errors.js';
import {
  MESSAGES,
  type Message,
  type MessageName,
  type MessageOf,
  messageFromArray,
  PROTOCOL_VERSION,
  type SenderRole,
} from './messages.js';

/** What a connection is for, as a hello says it. */
export type ConnectionRole = 'client' | 'peer';

/** True for the roles there are. */
function isRole(role: string): role is ConnectionRole {
  return role === 'client' || role === 'peer';
}

/** The hello in a decoded first message, or why it is refused: VERSION, HELLO_EXPECTED, BAD_MESSAGE. */
export function parseHello(decoded: unknown): MessageOf<'hello'> | ConcordError {
  const message = parseFirstMessage(decoded, 'hello');
  if (message instanceof ConcordError) return message;
  if (message.kind !== 'hello')
    return new ConcordError('HELLO_EXPECTED', `the first message must be hello, got ${message.kind}`);
  if (!isRole(message.role))
    return new ConcordError(
      'BAD_MESSAGE',
      `hello.role must be "client" or "peer", got ${JSON.stringify(message.role)}`,
    );
  return message;
}

/** The welcome or refusal in a decoded first answer, or what is wrong with it: VERSION, HELLO_EXPECTED, BAD_MESSAGE. */
export function parseWelcome(decoded: unknown): MessageOf<'welcome'> | MessageOf<'refused'> | ConcordError {
  const message = parseFirstMessage(decoded, 'welcome');
  if (message instanceof ConcordError || message.kind === 'welcome' || message.kind === 'refused') return message;
  return new ConcordError('HELLO_EXPECTED', `the response to hello must be welcome, got ${message.kind}`);
}

function parseFirstMessage(decoded: unknown, kind: 'hello' | 'welcome'): Message | ConcordError {
  const versionError = findVersionError(decoded, kind);
  if (versionError !== null) return versionError;
  try {
    return messageFromArray(decoded);
  } catch (error) {
    return new ConcordError('BAD_MESSAGE', (error as Error).message);
  }
}

/** Hello and welcome keep number and version in their place for ever, so that any two versions can tell each other apart. */
function findVersionError(decoded: unknown, kind: 'hello' | 'welcome'): ConcordError | null {
  if (!Array.isArray(decoded) || decoded[0] !== MESSAGES[kind].number) return null;
  const remoteVersion: unknown = decoded[1];
  if (typeof remoteVersion !== 'number' || remoteVersion === PROTOCOL_VERSION) return null;
  return new ConcordError(
    'VERSION',
    `protocol version mismatch: received version ${remoteVersion}, expected version ${PROTOCOL_VERSION}`,
  );
}

/** True when a side may send `kind` once hello is done, its messages being those of `sender`. */
export function isAllowedAfterHello(kind: MessageName, sender: SenderRole): boolean {
  return MESSAGES[kind].sender === sender || kind === 'ping' || kind === 'pong' || kind === 'refused';
}

/** A `refused` message as an error. A code that this version does not know becomes INTERNAL and stays in the text. */
export function errorFromRefused(message: MessageOf<'refused'>): ConcordError {
  const details = toErrorDetails(message.details);
  if (isErrorCode(message.code)) return new ConcordError(message.code, message.message, { details });
  return new ConcordError('INTERNAL', `${message.code}: ${message.message}`, { details });
}
