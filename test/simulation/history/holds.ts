/** Operations on locks that owners hold, and what answers tell before any order is looked for. Several models use this. */
import { type HistoryOperation, isOk } from './history.js';

/** s shared, u update, x exclusive. */
export type HoldMode = 's' | 'u' | 'x';

export type HoldInput =
  /** Acquires the lock; once more if the owner has it already. */
  | { readonly op: 'acquire'; readonly owner: string; readonly mode: HoldMode }
  | { readonly op: 'convert'; readonly owner: string; readonly mode: HoldMode }
  /** Releases one acquire. */
  | { readonly op: 'release'; readonly owner: string }
  /** The owner loses all its holds, because its session ends or the lock is revoked. Nobody is told when. */
  | { readonly op: 'end'; readonly owner: string };

/** For an acquire or a convert, the fencing token; for a release, whether there was anything to release. */
export type HoldOutput = number | boolean;

export type HoldOperation = HistoryOperation<HoldInput, HoldOutput>;

/**
 * Leaves out owners without any answer. Nothing shows that they held the lock, and everything that others did meanwhile is possible without them, because
 * tokens need not follow each other directly. This does not change the verdict, and spares the search hundreds of unknown ends.
 */
export function dropUnobservedOwners(operations: readonly HoldOperation[]): readonly HoldOperation[] {
  const owners = new Set(operations.filter(isOk).map(({ input }) => input.owner));
  return operations.filter(({ input }) => owners.has(input.owner));
}

/**
 * The tokens in all answers, in the order in which they were given in any possible order of operations, because tokens never fall. A model that knows them need
 * not try other ones.
 */
export function collectTokens(operations: readonly HoldOperation[]): number[] {
  return operations
    .filter(isOk)
    .flatMap(({ input: { op }, output }) => (op === 'acquire' || op === 'convert' ? [Number(output)] : []))
    .sort((a, b) => a - b);
}

/** True for an answer to an operation without effect: there was nothing to release. */
export function isNoOpRelease({ op }: HoldInput, output: HoldOutput | undefined): boolean {
  return op === 'release' && output === false;
}

export function describeHold(input: HoldInput, output: HoldOutput | undefined): string {
  const { op, owner } = input;
  const mode = op === 'acquire' || op === 'convert' ? ` ${input.mode}` : '';
  if (op === 'end') return `all holds of ${owner} end`;
  return `${op}${mode} by ${owner} -> ${output === undefined ? '?' : output}`;
}
