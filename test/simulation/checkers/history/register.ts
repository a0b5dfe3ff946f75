/** Sequential model of a register with read, write and compare-and-set. */
import { deduceCompletion, type HistoryOperation, isOk, type OkOperation } from './history.js';
import type { ReducedHistory, SequentialModel } from './model.js';

/** The value of a register; null before the first write and after a deletion. */
export type RegisterValue = string | null;

export type RegisterInput =
  | { readonly op: 'read' }
  /** Writing null deletes the value. */
  | { readonly op: 'write'; readonly value: RegisterValue }
  /** Writes `value` if the register holds `expected`. */
  | { readonly op: 'cas'; readonly expected: RegisterValue; readonly value: RegisterValue };

/** The value for a read, whether it succeeded for a compare-and-set, or null for a write. */
export type RegisterOutput = RegisterValue | boolean;

type RegisterModel = SequentialModel<RegisterValue, RegisterInput, RegisterOutput>;
type RegisterOperation = HistoryOperation<RegisterInput, RegisterOutput>;

/** The model of a register that is initially null. */
export const registerModel: RegisterModel = createRegisterModel(() => true);

/** `isObserved` returns true for values that an operation compares with or returns. All other values are equivalent. */
function createRegisterModel(isObserved: (value: RegisterValue) => boolean): RegisterModel {
  const valueKey = (value: RegisterValue) => JSON.stringify(isObserved(value) ? [value] : []);
  return {
    name: 'register',
    init: null,
    step,
    key: valueKey,
    isReadOnly: ({ op }, output) => op === 'read' || (op === 'cas' && output === false),
    effectKey: (input) => {
      if (input.op === 'read') return 'read';
      return `${input.op === 'cas' ? JSON.stringify([input.expected]) : ''} ${valueKey(input.value)}`;
    },
    formatOperation,
    formatState: (value) => `the register holds ${value}`,
    reduceHistory,
  };
}

function step(
  value: RegisterValue,
  input: RegisterInput,
  output: RegisterOutput | undefined,
): RegisterValue | undefined {
  switch (input.op) {
    case 'read':
      return output === undefined || output === value ? value : undefined;
    case 'write':
      return output === undefined || output === null ? input.value : undefined;
    case 'cas':
      if (value === input.expected) return output === false ? undefined : input.value;
      return output === true ? undefined : value;
  }
}

// If a response shows a value that only one operation writes, that operation took effect before the response.
function reduceHistory(
  history: readonly RegisterOperation[],
): ReducedHistory<RegisterValue, RegisterInput, RegisterOutput> {
  const writerCounts = new Map<RegisterValue, number>([[null, 1]]);
  const observers = new Map<RegisterValue, OkOperation<RegisterInput, RegisterOutput>>();
  const observedValues = new Set<RegisterValue>();
  for (const operation of history) {
    const { input, ending } = operation;
    if (input.op !== 'read' && ending !== 'refused')
      writerCounts.set(input.value, (writerCounts.get(input.value) ?? 0) + 1);
    if (input.op === 'cas') observedValues.add(input.expected);
    if (!isOk(operation)) continue;
    const observedValue = valueObservedBy(operation);
    if (observedValue === undefined) continue;
    observedValues.add(observedValue);
    const first = observers.get(observedValue);
    if (first === undefined || operation.returned < first.returned) observers.set(observedValue, operation);
  }
  const operations = history.map((operation) => {
    const { input, ending } = operation;
    if (ending !== 'unknown' || input.op === 'read' || writerCounts.get(input.value) !== 1) return operation;
    const observer = observers.get(input.value);
    return observer === undefined ? operation : deduceCompletion(operation, input.op === 'cas' ? true : null, observer);
  });
  return { model: createRegisterModel((value) => observedValues.has(value)), operations, contradictions: [] };
}

// Returns the value that the register must have had when the operation took effect.
function valueObservedBy({ input, output }: OkOperation<RegisterInput, RegisterOutput>): RegisterValue | undefined {
  if (input.op === 'read') return typeof output === 'boolean' ? undefined : output;
  return input.op === 'cas' && output === true ? input.expected : undefined;
}

function formatOperation(input: RegisterInput, output: RegisterOutput | undefined): string {
  const response = output === undefined ? '?' : output;
  switch (input.op) {
    case 'read':
      return `read -> ${response}`;
    case 'write':
      return `write ${input.value}${output === undefined ? ' -> ?' : ''}`;
    case 'cas':
      return `cas ${input.expected} to ${input.value} -> ${response}`;
  }
}
