/**
 * Models of a mutex, like those for tests of Hazelcast's CP subsystem: who owns it, how often the owner may acquire it again, and which fencing tokens it gets.
 * They ignore modes, so they are for histories in which all requests are for mode x.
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
  /** How many of the tokens in answers have been given. */
  readonly knownIssued: number;
  /** '' while it is free. */
  readonly owner: string;
  /** How often the owner has acquired the mutex and not released it. */
  readonly count: number;
  /** The last token, or the smallest that it can have been; 0 when tokens are ignored. */
  readonly token: number;
  /** True when an answer has told the last token. */
  readonly isTokenKnown: boolean;
}

type MutexModel = SequentialModel<MutexState, HoldInput, HoldOutput>;

interface MutexRules {
  readonly name: string;
  /** How often an owner may acquire the mutex without releasing it. */
  readonly limit: number;
  readonly fenced: boolean;
}

/** A mutex that its owner acquires once, and that only the owner can release. */
export const ownerAwareMutex: MutexModel = createMutexModel({ name: 'owner-aware mutex', limit: 1, fenced: false });

/** The owner may acquire it up to `limit` times, and keeps it until it was released as often. */
export function reentrantMutex(limit: number): MutexModel {
  return createMutexModel({ name: 'reentrant mutex', limit, fenced: false });
}

/** Like `ownerAwareMutex`; in addition, the token of each acquire is greater than all before. */
export const fencedMutex: MutexModel = createMutexModel({ name: 'fenced mutex', limit: 1, fenced: true });

/**
 * Like `reentrantMutex`; in addition, the token of a first acquire is greater than all before, and the owner is told the same one when it acquires the mutex
 * again.
 */
export function reentrantFencedMutex(limit: number): MutexModel {
  return createMutexModel({ name: 'reentrant fenced mutex', limit, fenced: true });
}

/** `tokens`: those in answers, ascending; null when tokens are ignored. */
function createMutexModel(rules: MutexRules, tokens: readonly number[] | null = null): MutexModel {
  return {
    name: rules.name,
    init: { knownIssued: 0, owner: '', count: 0, token: 0, isTokenKnown: true },
    step: (state, input, output) => {
      const returnsToken = output !== undefined && input.op === 'acquire';
      if (returnsToken && tokens !== null && tokens[state.knownIssued] !== output) return undefined;
      const after = step(rules, state, input, output);
      return returnsToken && after !== undefined ? { ...after, knownIssued: state.knownIssued + 1 } : after;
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
      return state.owner === '' ? acquireFirst(rules, state, owner, output) : reenter(rules, state, output);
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

function acquireFirst(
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
  return owner === '' ? `the mutex is free and ${tokens}` : `${owner} holds it ${count} times and ${tokens}`;
}
