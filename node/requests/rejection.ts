/**
 * Rejects a command but still consumes its sequence number, by proposing a `lane.void` in its place. A plain `failure`
 * would leave a gap in the session's sequence numbers, and clients retry acks and releases indefinitely.
 */
import { decode, encode } from '../../protocol/encoding/codec.js';
import type { ConcordError } from '../../protocol/errors.js';
import { ERROR_RESULT, OPERATIONS } from '../../protocol/schema/operations.js';
import { type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { type Requester, replaceResponse, toFailureFields } from '../network/client.js';

const LANE_VOID = { operation: OPERATIONS['lane.void'].number, body: encode([]) };

/** Encodes the `lane.void` that replaces a command. It keeps the fencing token, as any rejected command does. */
export function encodeLaneVoid(command: Envelope): Buffer {
  return encodeEnvelope({ ...command, ...LANE_VOID });
}

/** Encodes the `lane.void` for a forbidden command. It drops the fencing token, which needs a permission too. */
export function encodeUnfencedLaneVoid(command: Envelope): Buffer {
  return encodeEnvelope({ ...command, ...LANE_VOID, fence: '' });
}

/**
 * Wraps `client` so that it receives `error` in place of the VOID error. Other responses pass unchanged: if an earlier
 * leader has accepted the command, the `lane.void` returns the cached response.
 */
export function replaceVoidError(client: Requester, error: ConcordError): Requester {
  const { code, message, details } = toFailureFields(error);
  const result = encode([code, message, details]);
  return replaceResponse(client, (response) =>
    rejectionCodeOf(response) === 'VOID' ? ({ ...response, result } as WireMessage) : response,
  );
}

/** Returns the error code if a state machine has rejected the command, and undefined for any other response. */
export function rejectionCodeOf(response: WireMessage): string | undefined {
  if (response.kind !== 'reply' || response.ok) return undefined;
  const [code] = ERROR_RESULT.check(decode(response.result));
  return code;
}
