/** Validates the first message in each direction (hello and welcome), and decides which messages may follow. */
import { ConcordError, isErrorCode, toErrorDetails } from '../errors.js';
import {
  MESSAGES,
  type MessageName,
  type MessageOf,
  messageFromArray,
  PROTOCOL_VERSION,
  type SenderRole,
  type WireMessage,
} from './messages.js';
import { translateError } from './released-texts.js';

export type ConnectionRole = 'client' | 'peer';

function isRole(role: string): role is ConnectionRole {
  return role === 'client' || role === 'peer';
}

/** Returns the hello in a decoded first message, or the error VERSION, HELLO_EXPECTED or BAD_MESSAGE. */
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

/** Returns the `welcome` or `refused` response to a hello, or the error VERSION, HELLO_EXPECTED or BAD_MESSAGE. */
export function parseWelcome(decoded: unknown): MessageOf<'welcome'> | MessageOf<'refused'> | ConcordError {
  const message = parseFirstMessage(decoded, 'welcome');
  if (message instanceof ConcordError || message.kind === 'welcome' || message.kind === 'refused') return message;
  return new ConcordError('HELLO_EXPECTED', `the response to hello must be welcome, got ${message.kind}`);
}

function parseFirstMessage(decoded: unknown, kind: 'hello' | 'welcome'): WireMessage | ConcordError {
  const versionError = findVersionError(decoded, kind);
  if (versionError !== null) return versionError;
  try {
    return messageFromArray(decoded);
  } catch (error) {
    return new ConcordError('BAD_MESSAGE', (error as Error).message);
  }
}

/** Hello and welcome always start with their number and version, so that any two versions can detect a mismatch. */
function findVersionError(decoded: unknown, kind: 'hello' | 'welcome'): ConcordError | null {
  if (!Array.isArray(decoded) || decoded[0] !== MESSAGES[kind].number) return null;
  const remoteVersion: unknown = decoded[1];
  if (typeof remoteVersion !== 'number' || remoteVersion === PROTOCOL_VERSION) return null;
  return new ConcordError(
    'VERSION',
    `protocol version mismatch: received version ${remoteVersion}, expected version ${PROTOCOL_VERSION}`,
  );
}

/** True if a side with the role `sender` may send a message of `kind` after the handshake. */
export function isAllowedAfterHello(kind: MessageName, sender: SenderRole): boolean {
  return MESSAGES[kind].sender === sender || kind === 'ping' || kind === 'pong' || kind === 'refused';
}

/** Converts a `refused` message to an error. An unknown code becomes INTERNAL, and is kept in the message text. */
export function errorFromRefused(refused: MessageOf<'refused'>): ConcordError {
  const { code, message, details } = translateError({ ...refused, details: toErrorDetails(refused.details) });
  if (isErrorCode(code)) return new ConcordError(code, message, { details });
  return new ConcordError('INTERNAL', `${code}: ${message}`, { details });
}
