/**
 * Scoped listings. A listing needs `read all`, or `monitor` for queues. For any other user, the node substitutes its
 * scoped variant, which carries the user's permission patterns. The patterns are part of the argument so that every
 * replica computes the same response to a fenced listing, whatever it knows about users.
 */
import { list, text } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { type Argument, type Decoded, param, params } from '../primitives/params.js';
import { patternReadAccess, type ResourceKind } from '../primitives/permissions.js';
import { type Operation, read } from './service.js';
import { USER_SERVICE } from './users.js';

const NAME_PATTERNS = list(text(LIMITS.name_length_max), USER_SERVICE.limits.rights_max.value);

/** Links a scoped listing, which returns only the names that a user may read, to its unrestricted operation. */
export interface ListingScope {
  /** The operation number of the unrestricted listing that the scoped listing replaces. */
  readonly replaces: number;
  readonly kind: ResourceKind;
  /** Returns the prefix or the glob by which a listing selects names, if any. @throws FieldError */
  selectionOf(argument: unknown): NameSelection;
}

export interface NameSelection {
  readonly prefix?: string;
  /** '' selects all names. */
  readonly glob?: string;
}

/** Declares a variant of `listing`, the operation called `name`, that returns only the names that a user may read. */
export function scopedListing<A, R, L extends Argument<A>>(
  number: number,
  kind: ResourceKind,
  name: string,
  listing: Operation<A, R, 'read', L>,
) {
  const operation = read(number, {
    ...(listing.listsShard && { listsShard: true }),
    since: Math.max(4, listing.since),
    needs: ({ patterns }) => patterns.map((pattern) => patternReadAccess(kind, pattern)),
    argument: params(
      param('patterns', NAME_PATTERNS, "name patterns, each of which must be one of the user's permissions"),
      param<'argument', A>('argument', listing.argument, `the argument of \`${name}\``),
    ),
    result: listing.result,
    description: `Lists only the ${kind}s that a user is permitted to read, and otherwise works like \`${name}\`. A node substitutes this operation if a user without the permission \`read all\` sends \`${name}\`. The result has only the ${kind}s that match a pattern.`,
    text: ({ patterns, argument }, target, lane) =>
      `${listing.explain(argument, target, lane)} within ${patterns.join(' ')}`,
  });
  // The handler receives the listing's argument as the unrestricted handler does, so that both can share their code.
  const toFields = ([patterns, argument]: readonly [string[], A]) => ({
    patterns,
    listing: listing.argument.toFields(argument) as Decoded<L>,
  });
  const toTuple = (fields: ReturnType<typeof toFields>) =>
    operation.argument.toTuple({ patterns: fields.patterns, argument: listing.argument.toTuple(fields.listing) as A });
  const argument = { ...operation.argument, toFields, toTuple };
  const scoping: ListingScope = {
    replaces: listing.number,
    kind,
    selectionOf: (value) => listing.argument.toFields(listing.argument.check(value)) as NameSelection,
  };
  return { ...operation, argument, scoping };
}
