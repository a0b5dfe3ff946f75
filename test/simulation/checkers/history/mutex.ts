/**
 * Sequential mutex models, like those used to test Hazelcast's CP subsystem. They cover ownership, reentrancy and
 * fencing tokens. They ignore lock modes, so every request in the history must be for mode x.
 */
import {
  collectTokens,
  describeHold,
  dropUnobservedOwners,
  type HoldInput,
  type HoldOutput,
  isNoOpRelease,
} from './holds.js';
import type { SequentialModel } from './model.js';

interface MutexState {
  /** How many of the fencing tokens that clients received in the history the model has issued so far. */
  readonly knownTokensIssued: number;
  /** The current owner, or '' if the mutex is free. */
  readonly owner: string;
  /** The number of the owner's acquisitions that have not been released. */
  readonly count: number;
  /** The last issued token, or its lowest possible value if unknown. 0 if the model ignores tokens. */
  readonly token: number;
  /** True if a response contained the last issued token. */
  readonly isTokenKnown: boolean;
}

type MutexModel = SequentialModel<MutexState, HoldInput, HoldOutput>;

interface MutexRules {
  readonly name: string;
  /** Maximum number of times that an owner can acquire the mutex without releasing it. */
  readonly limit: number;
  readonly fenced: boolean;
}

/** A non-reentrant mutex that only its owner can release. */
export const ownerAwareMutexModel: MutexModel = createMutexModel({
  name: 'owner-aware mutex',
  limit: 1,
  fenced: false,
});

/** A mutex that its owner can acquire up to `limit` times, and holds until it has released each acquisition. */
export function reentrantMutexModel(limit: number): MutexModel {
  return createMutexModel({ name: 'reentrant mutex', limit, fenced: false });
}

/** A non-reentrant mutex that returns a higher fencing token on each acquire. */
export const fencedMutexModel: MutexModel = createMutexModel({ name: 'fenced mutex', limit: 1, fenced: true });

/** A reentrant mutex that returns a higher fencing token on each first acquire, and the same token on re-entry. */
export function reentrantFencedMutexModel(limit: number): MutexModel {
  return createMutexModel({ name: 'reentrant fenced mutex', limit, fenced: true });
}

/** `tokens` lists the tokens that appear in responses, in ascending order. Null if tokens are ignored. */
function createMutexModel(rules: MutexRules, tokens: readonly number[] | null = null): MutexModel {
  return {
    name: rules.name,
    init: { knownTokensIssued: 0, owner: '', count: 0, token: 0, isTokenKnown: true },
    step: (state, input, output) => {
      const returnsToken = output !== undefined && input.op === 'acquire';
      if (returnsToken && tokens !== null && tokens[state.knownTokensIssued] !== output) return undefined;
      const after = step(rules, state, input, output);
      return returnsToken && after !== undefined ? { ...after, knownTokensIssued: state.knownTokensIssued + 1 } : after;
    },
    key: ({ owner, count, token, isTokenKnown }) => `${owner} ${count} ${token} ${isTokenKnown}`,
    isReadOnly: isNoOpRelease,
    effectKey: ({ op, owner }) => `${op} ${owner}`,
    formatOperation: describeHold,
    formatState,
    reduceHistory: (operations) => {
      const model = createMutexModel(rules, rules.fenced ? collectTokens(operations) : null);
      return { model, operations: dropUnobservedOwners(operations), contradictions: [] };
    },
  };
}

function step(
  rules: MutexRules,
  state: MutexState,
  { op, owner }: HoldInput,
  output: HoldOutput | undefined,
): MutexState | undefined {
  switch (op) {
    case 'acquire': {
      const hasResponse = output !== undefined;
      if (state.owner !== '' && (state.owner !== owner || state.count >= rules.limit))
        return hasResponse ? undefined : state;
      return state.owner === '' ? acquireFreeMutex(rules, state, owner, output) : reenter(rules, state, output);
    }
    case 'release':
      if (state.owner !== owner) return output === true ? undefined : state;
      if (output === false) return undefined;
      return state.count === 1 ? { ...state, owner: '', count: 0 } : { ...state, count: state.count - 1 };
    case 'end':
      return state.owner === owner ? { ...state, owner: '', count: 0 } : state;
    case 'convert':
      return state;
  }
}

function acquireFreeMutex(
  { fenced }: MutexRules,
  state: MutexState,
  owner: string,
  output: HoldOutput | undefined,
): MutexState | undefined {
  const held = { ...state, owner, count: 1 };
  if (!fenced) return held;
  if (output === undefined) return { ...held, token: state.token + 1, isTokenKnown: false };
  return Number(output) > state.token ? { ...held, token: Number(output), isTokenKnown: true } : undefined;
}

function reenter({ fenced }: MutexRules, state: MutexState, output: HoldOutput | undefined): MutexState | undefined {
  const held = { ...state, count: state.count + 1 };
  if (!fenced || output === undefined) return held;
  const isSameToken = state.isTokenKnown ? output === state.token : Number(output) >= state.token;
  return isSameToken ? { ...held, token: Number(output), isTokenKnown: true } : undefined;
}

function formatState({ owner, count, token, isTokenKnown }: MutexState): string {
  const tokens = isTokenKnown ? `the last token is ${token}` : `the last token is ${token} or greater`;
  return owner === '' ? `the mutex is free and ${tokens}` : `${owner} holds the mutex ${count} times and ${tokens}`;
}
