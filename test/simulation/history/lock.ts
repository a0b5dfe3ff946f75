/** A model of an exclusive lock with fencing tokens, and of what the tokens protect. */
import { isOk, type Operation } from './history.js';
import type { Model, Settled } from './model.js';

export type LockInput =
  | { readonly op: 'acquire' }
  | { readonly op: 'release'; readonly token: number }
  /** A fenced command: it succeeds only if no greater token was seen before, and its token counts as seen. */
  | { readonly op: 'check'; readonly token: number };

/** For an acquire, the token, or null when another owner held the lock; for a release or a check, whether it succeeded. */
export type LockOutput = number | boolean | null;

/** What the sessions of the holders can do. */
export interface LockOptions {
  /** True when a grant may end at any time without its holder, because the session has expired. */
  readonly may_expire: boolean;
}

export interface LockState {
  /** How many of the tokens in answers have been given. */
  readonly named: number;
  /** The last token, or the smallest that it can have been. The next one is greater. */
  readonly granted: number;
  /** Token of the holder, FREE or UNNAMED. */
  readonly holder: number;
  /** The greatest token that a check has shown. */
  readonly seen: number;
}

/** The lock is free. Tokens are positive. */
const FREE = 0;
/** The lock is held by an owner that was never told its token. */
const UNNAMED = -1;

type LockModel = Model<LockState, LockInput, LockOutput>;

/**
 * A model of a lock that is free at first. Tokens are integers, and rise by at least one with each grant. A history must not have a release with a token that
 * no answer has given, because the model could not tell whose hold it ends.
 */
export function lock(options: LockOptions): LockModel {
  return lockModel(options, []);
}

/** `tokens`: those in answers, in the order in which they were given. */
function lockModel(options: LockOptions, tokens: readonly number[]): LockModel {
  return {
    name: 'lock',
    init: { named: 0, granted: 0, holder: FREE, seen: 0 },
    step: (state, input, output) => step(options, tokens, state, input, output),
    key: ({ granted, holder, seen }) => `${granted},${holder},${seen}`,
    // A late release may have been the first to show that the grant had ended.
    reads: ({ op }, output) => {
      if (op === 'acquire') return output === null;
      return output === false && (op === 'check' || !options.may_expire);
    },
    alike: (input) => (input.op === 'acquire' ? input.op : `${input.op} ${input.token}`),
    describe,
    show,
    settle: (history) => settle(options, history),
  };
}

function step(
  { may_expire }: LockOptions,
  tokens: readonly number[],
  state: LockState,
  input: LockInput,
  output: LockOutput | undefined,
): LockState | undefined {
  const { named, granted, holder, seen } = state;
  // Tokens rise, so before this one is given, no grant may have this or a greater token.
  const due = tokens[named] ?? Number.POSITIVE_INFINITY;
  switch (input.op) {
    case 'acquire':
      if (output === null) return holder === FREE ? undefined : state;
      if (holder !== FREE && !may_expire) return output === undefined ? state : undefined;
      if (output !== undefined)
        return output === due && due > granted ? { named: named + 1, granted: due, holder: due, seen } : undefined;
      // Give an unknown grant the smallest possible token, which leaves the most room for later ones.
      return granted + 1 < due ? { named, granted: granted + 1, holder: UNNAMED, seen } : state;
    case 'release':
      if (holder !== input.token) return output === true ? undefined : state;
      if (output === false && !may_expire) return undefined;
      return { ...state, holder: FREE };
    case 'check':
      if (input.token < seen) return output === true ? undefined : state;
      if (output === false) return undefined;
      return input.token === seen ? state : { ...state, seen: input.token };
  }
}

function settle(
  options: LockOptions,
  operations: readonly Operation<LockInput, LockOutput>[],
): Settled<LockState, LockInput, LockOutput> {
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
  const model = lockModel(
    options,
    [...tokens].sort((a, b) => a - b),
  );
  return { model, operations, contradictions };
}

function describe(input: LockInput, output: LockOutput | undefined): string {
  const asked = input.op === 'acquire' ? input.op : `${input.op} ${input.token}`;
  return `${asked} -> ${output === undefined ? '?' : output}`;
}

function show({ granted, holder, seen }: LockState): string {
  const held = holder === FREE ? 'free' : holder === UNNAMED ? 'held by an unknown grant' : `held with token ${holder}`;
  return `the lock is ${held}, the last issued token is ${granted}, and the highest presented token is ${seen}`;
}
