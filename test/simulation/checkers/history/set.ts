/** Sequential model of a set with the operations add, remove, contains and members. */
import type { SequentialModel } from './model.js';

export type SetInput =
  | { readonly op: 'add' | 'remove' | 'contains'; readonly member: string }
  | { readonly op: 'members' };

/**
 * For `add` and `remove`, whether they changed the set; for `contains`, whether it has the member; for `members`, the
 * members in any order.
 */
export type SetOutput = boolean | readonly string[];

/** Bit set of the members. Bit i belongs to the i-th distinct member that the model encountered. */
export type SetState = bigint;

/**
 * Creates the model of an initially empty set. It numbers members as it encounters them, so each check needs a new
 * model.
 */
export function createSetModel(): SequentialModel<SetState, SetInput, SetOutput> {
  const members = new MemberBits();
  return {
    name: 'set',
    init: 0n,
    step: (state, input, output) => step(members, state, input, output),
    key: (state) => state.toString(36),
    isReadOnly: ({ op }, output) => op === 'contains' || op === 'members' || output === false,
    effectKey: (input) => (input.op === 'members' ? input.op : `${input.op} ${input.member}`),
    partitionOf: (input) => (input.op === 'members' ? undefined : input.member),
    formatOperation,
    formatState: (state) => `the set is {${members.toMembers(state).join(', ')}}`,
  };
}

function step(
  members: MemberBits,
  state: SetState,
  input: SetInput,
  output: SetOutput | undefined,
): SetState | undefined {
  if (input.op === 'members') return output === undefined || members.toState(output) === state ? state : undefined;
  const bit = members.bitOf(input.member);
  const contained = (state & bit) !== 0n;
  const response = input.op === 'add' ? !contained : contained;
  if (output !== undefined && output !== response) return undefined;
  if (input.op === 'contains' || !response) return state;
  return state ^ bit;
}

/** Assigns a bit to each set member, in order of first appearance. */
class MemberBits {
  readonly #bits = new Map<string, bigint>();
  /** Memoizes the bit set of each `members` response. */
  readonly #cachedStates = new WeakMap<readonly string[], bigint>();

  bitOf(member: string): bigint {
    let bit = this.#bits.get(member);
    if (bit === undefined) {
      bit = 1n << BigInt(this.#bits.size);
      this.#bits.set(member, bit);
    }
    return bit;
  }

  /** Returns the bit set for a `members` response, or -1n if the response has a duplicate or is not a list. */
  toState(response: SetOutput): bigint {
    if (typeof response === 'boolean') return -1n;
    let state = this.#cachedStates.get(response);
    if (state === undefined) {
      const unique = new Set(response);
      state = unique.size < response.length ? -1n : [...unique].reduce((bits, member) => bits | this.bitOf(member), 0n);
      this.#cachedStates.set(response, state);
    }
    return state;
  }

  toMembers(state: SetState): string[] {
    return [...this.#bits].filter(([, bit]) => (state & bit) !== 0n).map(([member]) => member);
  }
}

function formatOperation(input: SetInput, output: SetOutput | undefined): string {
  const request = input.op === 'members' ? input.op : `${input.op} ${input.member}`;
  return `${request} -> ${output === undefined ? '?' : typeof output === 'boolean' ? output : `{${output.join(', ')}}`}`;
}
