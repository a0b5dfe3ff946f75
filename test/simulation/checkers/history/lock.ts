/** Sequential model of an exclusive lock with fencing tokens, and of the resource that the tokens protect. */
import { type HistoryOperation, isOk } from './history.js';
import type { ReducedHistory, SequentialModel } from './model.js';

export type LockInput =
  | { readonly op: 'acquire' }
  | { readonly op: 'release'; readonly token: number }
  /**
   * A fenced command. It succeeds only if the resource has seen no higher token, and the resource then records its
   * token.
   */
  | { readonly op: 'check'; readonly token: number };

/**
 * For an acquire, the token, or null if another owner held the lock. For a release or a check, whether it succeeded.
 */
export type LockOutput = number | boolean | null;

export interface LockModelOptions {
  /** True if a hold can end at any time without a release, because the holder's session expires. */
  readonly may_expire: boolean;
}

export interface LockModelState {
  /** How many of the fencing tokens that clients received in the history the model has issued so far. */
  readonly knownTokensIssued: number;
  /** The last issued token, or its lowest possible value if unknown. The next token is higher. */
  readonly lastToken: number;
  /** The holder's token, or `FREE`, or `UNKNOWN_HOLDER`. */
  readonly holder: number;
  readonly highestFenceToken: number;
}

/** Holder value of a free lock. Real tokens are positive. */
const FREE = 0;
/** Holder value of a lock whose owner never received its token. */
const UNKNOWN_HOLDER = -1;

type LockModel = SequentialModel<LockModelState, LockInput, LockOutput>;

/**
 * Creates the model of an initially free lock. Tokens are integers that increase with each grant. A history must not
 * release a token that appears in no response, because the model could not identify the hold.
 */
export function createLockModel(options: LockModelOptions): LockModel {
  return createModelWithTokens(options, []);
}

/** `tokens` lists the tokens that appear in responses, in the order in which they were issued. */
function createModelWithTokens(options: LockModelOptions, tokens: readonly number[]): LockModel {
  return {
    name: 'lock',
    init: { knownTokensIssued: 0, lastToken: 0, holder: FREE, highestFenceToken: 0 },
    step: (state, input, output) => step(options, tokens, state, input, output),
    key: ({ lastToken, holder, highestFenceToken }) => `${lastToken},${holder},${highestFenceToken}`,
    // A failed release is not read-only if holds can expire, because it may be the first evidence of the expiry.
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
  const { knownTokensIssued, lastToken, holder, highestFenceToken } = state;
  // Tokens increase, so every grant before the next known token must have a lower token.
  const nextKnownToken = tokens[knownTokensIssued] ?? Number.POSITIVE_INFINITY;
  switch (input.op) {
    case 'acquire':
      if (output === null) return holder === FREE ? undefined : state;
      if (holder !== FREE && !may_expire) return output === undefined ? state : undefined;
      if (output !== undefined)
        return output === nextKnownToken && nextKnownToken > lastToken
          ? {
              knownTokensIssued: knownTokensIssued + 1,
              lastToken: nextKnownToken,
              holder: nextKnownToken,
              highestFenceToken,
            }
          : undefined;
      // Give a grant with an unknown outcome the lowest possible token, which constrains later grants the least.
      return lastToken + 1 < nextKnownToken
        ? { knownTokensIssued, lastToken: lastToken + 1, holder: UNKNOWN_HOLDER, highestFenceToken }
        : state;
    case 'release':
      if (holder !== input.token) return output === true ? undefined : state;
      if (output === false && !may_expire) return undefined;
      return { ...state, holder: FREE };
    case 'check':
      if (input.token < highestFenceToken) return output === true ? undefined : state;
      if (output === false) return undefined;
      return input.token === highestFenceToken ? state : { ...state, highestFenceToken: input.token };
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
  const model = createModelWithTokens(
    options,
    [...tokens].sort((a, b) => a - b),
  );
  return { model, operations, contradictions };
}

function formatOperation(input: LockInput, output: LockOutput | undefined): string {
  const request = input.op === 'acquire' ? input.op : `${input.op} ${input.token}`;
  return `${request} -> ${output === undefined ? '?' : output}`;
}

function formatState({ lastToken, holder, highestFenceToken }: LockModelState): string {
  const held =
    holder === FREE ? 'free' : holder === UNKNOWN_HOLDER ? 'held by an unknown grant' : `held with token ${holder}`;
  return `the lock is ${held}, the last issued token is ${lastToken}, and the highest presented token is ${highestFenceToken}`;
}
