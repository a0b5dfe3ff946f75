/** Rewrites a listing by a user without `read all` into a listing of only the names that the user can read. */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { FieldError } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { findOperation, OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import type { Permission } from '../../protocol/schema/primitives/permissions.js';
import type { ListingScope, NameSelection } from '../../protocol/schema/services/scoped.js';
import { canMatchPrefix, hasCommonName } from '../../protocol/util/glob-sets.js';
import { decodeEnvelope, type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';

type OperationCall = Pick<Envelope, 'operation' | 'body'>;

/** Maps the operation number of each listing to that of its scoped variant, and to the kind of names listed. */
const SCOPED_OPERATIONS = new Map(
  Object.values<{ readonly number: number; readonly scoping?: ListingScope }>(OPERATIONS).flatMap(
    ({ number, scoping }) => (scoping === undefined ? [] : [[scoping.replaces, { number, ...scoping }] as const]),
  ),
);

/** Returns the kind of names that a request lists, if the listing can be limited to a user's names. */
export function listedKindOf(description: string): ListingScope['kind'] | undefined {
  return SCOPED_OPERATIONS.get(OPERATIONS[description as OperationName]?.number)?.kind;
}

/**
 * Limits a listing request to the names that the user can read. Authorize the result. Returns `FORBIDDEN` if the user
 * can read no name that the listing selects, because an empty result would pass for missing data. Returns undefined if
 * the request is no listing, or if the user can read no name of its kind.
 */
export function scopeListing(
  message: WireMessage,
  user: string,
  rights: readonly Permission[],
): WireMessage | ConcordError | undefined {
  try {
    if (message.kind === 'read') return withScope(message, user, rights);
    if (message.kind !== 'command') return undefined;
    const envelope = withScope(decodeEnvelope(message.envelope), user, rights);
    if (envelope === undefined || envelope instanceof ConcordError) return envelope;
    return { ...message, envelope: encodeEnvelope(envelope) };
  } catch {
    return undefined;
  }
}

function withScope<R extends OperationCall>(
  request: R,
  user: string,
  rights: readonly Permission[],
): R | ConcordError | undefined {
  const scoped = SCOPED_OPERATIONS.get(request.operation);
  if (scoped === undefined) return undefined;
  const patterns = rights
    .filter(({ level, kind }) => kind === scoped.kind && (level === 'read' || level === 'write'))
    .map(({ names }) => names);
  if (patterns.length === 0) return undefined;
  const argument = decode(request.body);
  const { prefix = '', glob = '' } = readSelection(scoped, argument);
  if (patterns.some((pattern) => (glob === '' ? canMatchPrefix(pattern, prefix) : hasCommonName(pattern, glob))))
    return { ...request, operation: scoped.number, body: encode([[...new Set(patterns)], argument]) };
  const operation = findOperation(request.operation)?.name ?? '';
  const needs = `read ${scoped.kind}=${glob || `${prefix}*`}`;
  const message = `${operation}: user ${user} lacks the permission \`${needs}\`, and can read none of these names`;
  return new ConcordError('FORBIDDEN', message, { details: { user, operation, needs } });
}

/** An invalid argument selects all names, so that the validation of the scoped listing reports its mistake. */
function readSelection({ selectionOf }: ListingScope, argument: unknown): NameSelection {
  try {
    return selectionOf(argument);
  } catch (error) {
    if (error instanceof FieldError) return {};
    throw error;
  }
}
