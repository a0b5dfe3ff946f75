/** Sequential model of a semaphore: owners acquire and release permits, and never hold more than the limit in total. */
import { type HistoryOperation, isOk } from './history.js';
import type { SequentialModel } from './model.js';

export type PermitsInput =
  | { readonly op: 'acquire' | 'release'; readonly owner: string; readonly permits: number }
  /** The owner loses all its permits, at an unknown time, because its session ends. */
  | { readonly op: 'end'; readonly owner: string };

/** For a release, whether the owner held enough permits. */
export type PermitsOutput = boolean;

/** The number of permits that each owner holds, sorted by owner. */
type PermitsState = readonly (readonly [owner: string, permits: number])[];

type PermitsModel = SequentialModel<PermitsState, PermitsInput, PermitsOutput>;

/** Creates the model of a semaphore with `limit` permits, all initially free. */
export function createSemaphoreModel(limit: number): PermitsModel {
  const model: PermitsModel = {
    name: 'semaphore',
    init: [],
    step: (state, input, output) => step(limit, state, input, output),
    key: (state) => state.join(' '),
    isReadOnly: ({ op }, output) => op === 'release' && output === false,
    effectKey: (input) => `${input.op} ${input.owner} ${'permits' in input ? input.permits : ''}`,
    formatOperation: (input, output) => {
      const request = `${input.op} ${'permits' in input ? input.permits : 'all'} by ${input.owner}`;
      return `${request} -> ${output === undefined ? '?' : output}`;
    },
    formatState: (state) =>
      `the semaphore has ${limit} permits: ${state.map(([owner, held]) => `${held} are held by ${owner}`).join(', ') || 'all are free'}`,
    reduceHistory: (operations) => ({ model, operations: dropUnobservedOwners(operations), contradictions: [] }),
  };
  return model;
}

function step(
  limit: number,
  state: PermitsState,
  input: PermitsInput,
  output: PermitsOutput | undefined,
): PermitsState | undefined {
  const { owner } = input;
  const others = state.filter(([other]) => other !== owner);
  const held = state.find(([other]) => other === owner)?.[1] ?? 0;
  switch (input.op) {
    case 'acquire': {
      const totalHeld = others.reduce((sum, [, permits]) => sum + permits, held);
      if (totalHeld + input.permits > limit) return output === undefined ? state : undefined;
      return withOwnerPermits(others, owner, held + input.permits);
    }
    case 'release':
      if (held < input.permits) return output === true ? undefined : state;
      return output === false ? undefined : withOwnerPermits(others, owner, held - input.permits);
    case 'end':
      return held === 0 ? state : others;
  }
}

function withOwnerPermits(others: PermitsState, owner: string, permits: number): PermitsState {
  if (permits === 0) return others;
  const all: PermitsState = [...others, [owner, permits]];
  return [...all].sort(([a], [b]) => (a < b ? -1 : 1));
}

// Drop owners that never received a response. Omitting their permits only leaves more for the other owners.
function dropUnobservedOwners(
  operations: readonly HistoryOperation<PermitsInput, PermitsOutput>[],
): readonly HistoryOperation<PermitsInput, PermitsOutput>[] {
  const owners = new Set(operations.filter(isOk).map(({ input }) => input.owner));
  return operations.filter(({ input }) => owners.has(input.owner));
}
