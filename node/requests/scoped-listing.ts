/** Rewrites a listing by a user without `read all` into a listing of only the names that the user can read. */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import type { Permission } from '../../protocol/schema/primitives/permissions.js';
import type { ListingScope } from '../../protocol/schema/services/scoped.js';
import { decodeEnvelope, type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';

type OperationCall = Pick<Envelope, 'operation' | 'body'>;

/** Maps the operation number of each listing to that of its scoped variant, and to the kind of names listed. */
const SCOPED_OPERATIONS = new Map(
  Object.values<{ readonly number: number; readonly scoping?: ListingScope }>(OPERATIONS).flatMap(
    ({ number, scoping }) =>
      scoping === undefined ? [] : [[scoping.replaces, { number, kind: scoping.kind }] as const],
  ),
);

/** Returns the kind of names that a request lists, if the listing can be limited to a user's names. */
export function listedKindOf(description: string): ListingScope['kind'] | undefined {
  return SCOPED_OPERATIONS.get(OPERATIONS[description as OperationName]?.number)?.kind;
}

/** Limits a listing request to the names that the user can read, or returns undefined. Authorize the result. */
export function scopeListing(message: WireMessage, rights: readonly Permission[]): WireMessage | undefined {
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
