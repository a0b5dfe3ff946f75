/**
 * Sequential model of a lock with the modes s, u and x. Mode s is compatible with s and u; all other pairs conflict.
 * The lock gets a new, higher token whenever it enters or leaves mode x, and an owner that joins other holders receives
 * their token. An apparently sole holder can still receive the token of earlier holders, because an owner that never
 * got a response may have held the lock throughout.
 */
import {
  collectTokens,
  describeHold,
  dropUnobservedOwners,
  type HoldInput,
  type HoldMode,
  type HoldOutput,
  isNoOpRelease,
} from './holds.js';
import type { SequentialModel } from './model.js';

interface ModeHolder {
  readonly owner: string;
  readonly mode: HoldMode;
  readonly count: number;
}

interface MultiModeLockState {
  /** How many of the fencing tokens that clients received in the history the model has issued so far. */
  readonly knownTokensIssued: number;
  /** The current holders, sorted by owner. */
  readonly holders: readonly ModeHolder[];
  /** The last issued token, or its lowest possible value if unknown. */
  readonly token: number;
  /** True if a response contained the last issued token. */
  readonly isTokenKnown: boolean;
  /** True if the last token was issued in exclusive mode. */
  readonly wasExclusive: boolean;
}

type MultiModeLockModel = SequentialModel<MultiModeLockState, HoldInput, HoldOutput>;

const MODE_STRENGTH = { s: 1, u: 2, x: 3 } satisfies Record<HoldMode, number>;

/** Returns true if two owners can hold a lock in these modes at the same time. */
export function areModesCompatible(a: HoldMode, b: HoldMode): boolean {
  return MODE_STRENGTH[a] + MODE_STRENGTH[b] <= MODE_STRENGTH.s + MODE_STRENGTH.u;
}

/** The model of an initially free multi-mode lock. */
export const multiModeLockModel: MultiModeLockModel = createMultiModeModel(null);

/** `tokens` lists the tokens that appear in responses, in ascending order. */
function createMultiModeModel(tokens: readonly number[] | null): MultiModeLockModel {
  return {
    name: 'multi-mode lock',
    init: { knownTokensIssued: 0, holders: [], token: 0, isTokenKnown: true, wasExclusive: true },
    step: (state, input, output) => {
      const returnsToken = output !== undefined && (input.op === 'acquire' || input.op === 'convert');
      if (returnsToken && tokens !== null && tokens[state.knownTokensIssued] !== output) return undefined;
      const after = step(state, input, output);
      return returnsToken && after !== undefined ? { ...after, knownTokensIssued: state.knownTokensIssued + 1 } : after;
    },
    key: ({ holders, token, isTokenKnown, wasExclusive }) =>
      `${holders.map(({ owner, mode, count }) => `${owner} ${mode}${count}`).join()} ${token} ${isTokenKnown} ${wasExclusive}`,
    isReadOnly: isNoOpRelease,
    effectKey: (input) => `${input.op} ${input.owner} ${'mode' in input ? input.mode : ''}`,
    formatOperation: describeHold,
    formatState,
    reduceHistory: (operations) => {
      const model = createMultiModeModel(collectTokens(operations));
      return { model, operations: dropUnobservedOwners(operations), contradictions: [] };
    },
  };
}

function step(
  state: MultiModeLockState,
  input: HoldInput,
  output: HoldOutput | undefined,
): MultiModeLockState | undefined {
  const { op, owner } = input;
  const own = state.holders.find((holder) => holder.owner === owner);
  const others = state.holders.filter((holder) => holder !== own);
  switch (op) {
    case 'acquire': {
      const mode = own === undefined || MODE_STRENGTH[input.mode] > MODE_STRENGTH[own.mode] ? input.mode : own.mode;
      return grantHold(state, others, own, { owner, mode, count: (own?.count ?? 0) + 1 }, output);
    }
    case 'convert':
      if (own === undefined) return output === undefined ? state : undefined;
      return grantHold(state, others, own, { ...own, mode: input.mode }, output);
    case 'release':
      if (own === undefined) return output === true ? undefined : state;
      if (output === false) return undefined;
      return {
        ...state,
        holders: own.count === 1 ? others : sortByOwner([...others, { ...own, count: own.count - 1 }]),
      };
    case 'end':
      return own === undefined ? state : { ...state, holders: others };
  }
}

function grantHold(
  state: MultiModeLockState,
  others: readonly ModeHolder[],
  before: ModeHolder | undefined,
  after: ModeHolder,
  output: HoldOutput | undefined,
): MultiModeLockState | undefined {
  if (others.some(({ mode }) => !areModesCompatible(mode, after.mode))) return output === undefined ? state : undefined;
  const holders = sortByOwner([...others, after]);
  const { token, isTokenKnown } = state;
  const isExclusive = after.mode === 'x';
  const needsNewToken = isExclusive
    ? before?.mode !== 'x'
    : before?.mode === 'x' || (others.length === 0 && state.wasExclusive);
  const { knownTokensIssued } = state;
  if (output === undefined)
    return {
      knownTokensIssued,
      holders,
      token: needsNewToken ? token + 1 : token,
      isTokenKnown: isTokenKnown && !needsNewToken,
      wasExclusive: isExclusive,
    };
  const isFirst = others.length === 0 && before === undefined;
  const isValidToken = needsNewToken
    ? Number(output) > token
    : isTokenKnown && !isFirst
      ? output === token
      : Number(output) >= token;
  return isValidToken
    ? { knownTokensIssued, holders, token: Number(output), isTokenKnown: true, wasExclusive: isExclusive }
    : undefined;
}

function sortByOwner(holders: readonly ModeHolder[]): ModeHolder[] {
  return [...holders].sort((a, b) => (a.owner < b.owner ? -1 : 1));
}

function formatState({ holders, token, isTokenKnown }: MultiModeLockState): string {
  const holderTexts = holders.map(({ owner, mode, count }) => `${owner} holds the lock in mode ${mode} ${count} times`);
  return `${holderTexts.length === 0 ? 'the lock is free' : holderTexts.join(', ')}; the last token is ${token}${isTokenKnown ? '' : ' or greater'}`;
}
