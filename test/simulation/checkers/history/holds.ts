/** Lock operations and history preprocessing that the mutex and multi-mode lock models share. */
import { type HistoryOperation, isOk } from './history.js';

/** Lock mode: `s` is shared, `u` is update, `x` is exclusive. */
export type HoldMode = 's' | 'u' | 'x';

export type HoldInput =
  /** Acquires the lock, or re-enters it if the owner already holds it. */
  | { readonly op: 'acquire'; readonly owner: string; readonly mode: HoldMode }
  | { readonly op: 'convert'; readonly owner: string; readonly mode: HoldMode }
  /** Releases one acquisition of the lock. */
  | { readonly op: 'release'; readonly owner: string }
  /** The owner loses all its holds, at an unknown time, because its session ends or the lock is revoked. */
  | { readonly op: 'end'; readonly owner: string };

/** The fencing token for an acquire or convert. For a release, whether the owner held the lock. */
export type HoldOutput = number | boolean;

export type HoldOperation = HistoryOperation<HoldInput, HoldOutput>;

/**
 * Drops the operations of lock owners that never received a response. Nothing shows that they held the lock, and the
 * other owners' operations remain possible without them, because tokens need not be consecutive. The linearizability
 * verdict is unchanged, and the search avoids hundreds of `end` operations with an unknown outcome.
 */
export function dropUnobservedOwners(operations: readonly HoldOperation[]): readonly HoldOperation[] {
  const owners = new Set(operations.filter(isOk).map(({ input }) => input.owner));
  return operations.filter(({ input }) => owners.has(input.owner));
}

/**
 * Returns the fencing tokens of all responses in ascending order. Tokens never decrease, so every linearization issues
 * them in this order and a model need not try any other.
 */
export function collectTokens(operations: readonly HoldOperation[]): number[] {
  return operations
    .filter(isOk)
    .flatMap(({ input: { op }, output }) => (op === 'acquire' || op === 'convert' ? [Number(output)] : []))
    .sort((a, b) => a - b);
}

/** Returns true for a release that had no effect because the owner held nothing. */
export function isNoOpRelease({ op }: HoldInput, output: HoldOutput | undefined): boolean {
  return op === 'release' && output === false;
}

export function describeHold(input: HoldInput, output: HoldOutput | undefined): string {
  const { op, owner } = input;
  const mode = op === 'acquire' || op === 'convert' ? ` ${input.mode}` : '';
  if (op === 'end') return `all holds of ${owner} end`;
  return `${op}${mode} by ${owner} -> ${output === undefined ? '?' : output}`;
}
