/** A model of an exclusive lock with fencing tokens, and of what the tokens protect. */
import { type HistoryOperation, isOk } from './history.js';
import type { ReducedHistory, SequentialModel } from './model.js';

export type LockInput =
  | { readonly op: 'acquire' }
  | { readonly op: 'release'; readonly token: number }
  /** A fenced command: it succeeds only if no greater token was seen before, and its token counts as seen. */
  | { readonly op: 'check'; readonly token: number };

/** For an acquire, the token, or null when another owner held the lock; for a release or a check, whether it succeeded. */
export type LockOutput = number | boolean | null;

/** What the sessions of the holders can do. */
export interface LockModelOptions {
  /** True when a grant may end at any time without its holder, because the session has expired. */
  readonly may_expire: boolean;
}

export interface LockModelState {
  /** How many of the tokens in answers have been given. */
  readonly knownIssued: number;
  /** The last token, or the smallest that it can have been. The next one is greater. */
  readonly lastToken: number;
  /** Token of the holder, FREE or UNNAMED. */
  readonly holder: number;
  /** The greatest token that a check has shown. */
  readonly highestSeen: number;
}

/** The lock is free. Tokens are positive. */
const FREE = 0;
/** The lock is held by an owner that was never told its token. */
const UNKNOWN_HOLDER = -1;

type LockModel = SequentialModel<LockModelState, LockInput, LockOutput>;

/**
 * A model of a lock that is free at first. Tokens are integers, and rise by at least one with each grant. A history must not have a release with a token that
 * no answer has given, because the model could not tell whose hold it ends.
 */
export function createLockModel(options: LockModelOptions): LockModel {
  return modelWithTokens(options, []);
}

/** `tokens`: those in answers, in the order in which they were given. */
function modelWithTokens(options: LockModelOptions, tokens: readonly number[]): LockModel {
  return {
    name: 'lock',
    init: { knownIssued: 0, lastToken: 0, holder: FREE, highestSeen: 0 },
    step: (state, input, output) => step(options, tokens, state, input, output),
    key: ({ lastToken, holder, highestSeen }) => `${lastToken},${holder},${highestSeen}`,
    // A late release may have been the first to show that the grant had ended.
    isReadOnly: ({ op }, output) => {
      if (op === 'acquire') return output === null;
      return output === false && (op === 'check' || !options.may_expire);
    },
    effectKey: (input) => (input.op === 'acquire' ? input.op : `${input.op} ${input.token}`),
    formatOperation,
    formatState,
    reduceHistory: (history) => reduceHistory(options, history),
  };
}

function step(
  { may_expire }: LockModelOptions,
  tokens: readonly number[],
  state: LockModelState,
  input: LockInput,
  output: LockOutput | undefined,
): LockModelState | undefined {
  const { knownIssued, lastToken, holder, highestSeen } = state;
  // Tokens rise, so before this one is given, no grant may have this or a greater token.
  const nextKnownToken = tokens[knownIssued] ?? Number.POSITIVE_INFINITY;
  switch (input.op) {
    case 'acquire':
      if (output === null) return holder === FREE ? undefined : state;
      if (holder !== FREE && !may_expire) return output === undefined ? state : undefined;
      if (output !== undefined)
        return output === nextKnownToken && nextKnownToken > lastToken
          ? { knownIssued: knownIssued + 1, lastToken: nextKnownToken, holder: nextKnownToken, highestSeen }
          : undefined;
      // Give an unknown grant the smallest possible token, which leaves the most room for later ones.
      return lastToken + 1 < nextKnownToken
        ? { knownIssued, lastToken: lastToken + 1, holder: UNKNOWN_HOLDER, highestSeen }
        : state;
    case 'release':
      if (holder !== input.token) return output === true ? undefined : state;
      if (output === false && !may_expire) return undefined;
      return { ...state, holder: FREE };
    case 'check':
      if (input.token < highestSeen) return output === true ? undefined : state;
      if (output === false) return undefined;
      return input.token === highestSeen ? state : { ...state, highestSeen: input.token };
  }
}

function reduceHistory(
  options: LockModelOptions,
  operations: readonly HistoryOperation<LockInput, LockOutput>[],
): ReducedHistory<LockModelState, LockInput, LockOutput> {
  const tokens = new Set<number>();
  const contradictions: string[] = [];
  for (const { client, output } of operations.filter(isOk)) {
    if (typeof output !== 'number') continue;
    if (tokens.has(output)) contradictions.push(`token ${output} was issued twice, the second time to ${client}`);
    tokens.add(output);
  }
  for (const { input } of operations)
    if (input.op === 'release' && !tokens.has(input.token))
      throw new RangeError(`token ${input.token} is released, but appears in no response`);
  const model = modelWithTokens(
    options,
    [...tokens].sort((a, b) => a - b),
  );
  return { model, operations, contradictions };
}

function formatOperation(input: LockInput, output: LockOutput | undefined): string {
  const request = input.op === 'acquire' ? input.op : `${input.op} ${input.token}`;
  return `${request} -> ${output === undefined ? '?' : output}`;
}

function formatState({ lastToken, holder, highestSeen }: LockModelState): string {
  const held =
    holder === FREE ? 'free' : holder === UNKNOWN_HOLDER ? 'held by an unknown grant' : `held with token ${holder}`;
  return `the lock is ${held}, the last issued token is ${lastToken}, and the highest presented token is ${highestSeen}`;
}
