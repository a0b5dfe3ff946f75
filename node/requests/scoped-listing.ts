/** Turns a listing by a user without `read all` into its scoped form (protocol/services/scoped.ts). */
import { decode, encode } from '../../protocol/codec.js';
import { decodeEnvelope, type Envelope, encodeEnvelope } from '../../protocol/envelope.js';
import type { Message } from '../../protocol/messages.js';
import { OPERATIONS } from '../../protocol/operations.js';
import type { Permission } from '../../protocol/rights.js';
import type { ListingScope } from '../../protocol/services/scoped.js';

type OperationCall = Pick<Envelope, 'operation' | 'body'>;

/** By the number of the listing that each replaces. */
const SCOPED_OPERATIONS = new Map(
  Object.values<{ readonly number: number; readonly scoping?: ListingScope }>(OPERATIONS).flatMap(
    ({ number, scoping }) =>
      scoping === undefined ? [] : [[scoping.replaces, { number, kind: scoping.kind }] as const],
  ),
);

/**
 * Returns undefined if the request is not a listing, is malformed, or lists a kind of names for which the user has no
 * permission. The returned request must still pass the permission check.
 */
export function scopeListing(message: Message, rights: readonly Permission[]): Message | undefined {
  try {
    if (message.kind === 'read') return withScope(message, rights);
    if (message.kind !== 'command') return undefined;
    const envelope = withScope(decodeEnvelope(message.envelope), rights);
    return envelope && { ...message, envelope: encodeEnvelope(envelope) };
  } catch {
    return undefined;
  }
}

function withScope<R extends OperationCall>(request: R, rights: readonly Permission[]): R | undefined {
  const scoped = SCOPED_OPERATIONS.get(request.operation);
  if (scoped === undefined) return undefined;
  const patterns = rights
    .filter(({ level, kind }) => kind === scoped.kind && (level === 'read' || level === 'write'))
    .map(({ names }) => names);
  if (patterns.length === 0) return undefined;
  return { ...request, operation: scoped.number, body: encode([[...new Set(patterns)], decode(request.body)]) };
}
