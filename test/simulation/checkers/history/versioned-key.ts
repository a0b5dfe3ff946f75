/** Sequential model of a versioned key: a register whose responses also contain the version of its value. */
import { deduceCompletion, type HistoryOperation, isOk, type OkOperation } from './history.js';
import type { ReducedHistory, SequentialModel } from './model.js';
import type { RegisterInput, RegisterValue } from './register.js';

/** The value and version of a key, as returned to a client. */
export interface VersionedValue {
  /** Null if the key does not exist. */
  readonly value: RegisterValue;
  /** 0 if the response contained no version. */
  readonly version: number;
}

export type VersionedKeyInput =
  /** Written values are unique, except for null. */
  | RegisterInput
  /** Writes `value` if the key still has the value of version `at`. */
  | { readonly op: 'cas'; readonly expected: RegisterValue; readonly at: number; readonly value: RegisterValue }
  /**
   * Reverts the key to the value of the older version `former`, under the new version number `version`. All writes in
   * between are lost.
   */
  | { readonly op: 'reset'; readonly value: RegisterValue; readonly former: number; readonly version: number };

/** The value of a read that reveals only that the key exists. */
export const ANY_VALUE = '*';

const CONTRADICTIONS_SHOWN_MAX = 5;

type VersionedKeyModel = SequentialModel<VersionedValue, VersionedKeyInput, VersionedValue>;
type VersionedKeyOperation = HistoryOperation<VersionedKeyInput, VersionedValue>;
type OkKeyOperation = OkOperation<VersionedKeyInput, VersionedValue>;

/**
 * The model of a versioned key. Every write increments the version, except a delete of a missing key. Every response
 * contains the key's state after the operation.
 */
export const versionedKeyModel: VersionedKeyModel = createVersionedKeyModel(new Map(), () => true);

/**
 * `known` maps each version that a client received to its value, so no other write can have created that version.
 * `isObserved` returns true for values that an operation compares with or returns. All other values are equivalent.
 */
function createVersionedKeyModel(
  known: ReadonlyMap<number, RegisterValue>,
  isObserved: (value: RegisterValue) => boolean,
): VersionedKeyModel {
  const valueKey = (value: RegisterValue) => JSON.stringify(value === null || isObserved(value) ? [value] : []);
  return {
    name: 'key',
    init: { value: null, version: 0 },
    step(state, input, output) {
      if (output !== undefined && !hasWritten(input, output)) {
        const mustWrite = input.op === 'cas' && isConditionMet(input, state) && input.value !== state.value;
        return !mustWrite && matchesOutput(state, output) ? state : undefined;
      }
      const next = applyInput(state, input);
      if (output !== undefined) return next !== undefined && matchesOutput(next, output) ? next : undefined;
      if (next === undefined) return state;
      return !known.has(next.version) || known.get(next.version) === next.value ? next : undefined;
    },
    key: ({ value, version }) => `${version} ${valueKey(value)}`,
    isReadOnly: (input, output) => input.op === 'read' || (output !== undefined && !hasWritten(input, output)),
    effectKey: (input) => {
      if (input.op === 'read') return 'read';
      if (input.op === 'reset') return `${input.version}`;
      if (input.op === 'write') return valueKey(input.value);
      return `${JSON.stringify([input.expected, 'at' in input && input.at])} ${valueKey(input.value)}`;
    },
    formatOperation,
    formatState: ({ value, version }) => `the key has value ${value} at version ${version}`,
    reduceHistory,
  };
}

function isConditionMet(
  input: VersionedKeyInput & { readonly op: 'cas' },
  { value, version }: VersionedValue,
): boolean {
  return input.expected === value && (!('at' in input) || input.at === version);
}

/**
 * Returns true if the operation wrote. A successful compare-and-set returns its own value, and a failed one the value
 * that it found.
 */
function hasWritten(input: VersionedKeyInput, { value, version }: VersionedValue): boolean {
  if (input.op === 'cas') return value === input.value && (value !== null || version > 0);
  return input.op !== 'read';
}

/** Returns the state after an operation, or undefined if the condition of a write is not met. */
function applyInput(state: VersionedValue, input: VersionedKeyInput): VersionedValue | undefined {
  const { value, version } = state;
  switch (input.op) {
    case 'read':
      return state;
    case 'reset':
      return input.version > version ? { value: input.value, version: input.version } : undefined;
    default:
      if (input.op === 'cas' && !isConditionMet(input, state)) return undefined;
      return input.value === null && value === null ? state : { value: input.value, version: version + 1 };
  }
}

function matchesOutput(state: VersionedValue, { value, version }: VersionedValue): boolean {
  if (value === ANY_VALUE) return state.value !== null;
  return state.value === value && (version === 0 || state.version === version);
}

/**
 * Evidence that a write with an unknown outcome took effect: the first response that implies it, and its version (0 if
 * unknown).
 */
interface WriteEvidence {
  readonly observer: OkKeyOperation;
  readonly version: number;
}

// If a client observed the value of a write with an unknown outcome, that write took effect and created the observed
// version. If it was a compare-and-set, the write of its expected value also took effect.
function reduceHistory(
  history: readonly VersionedKeyOperation[],
): ReducedHistory<VersionedValue, VersionedKeyInput, VersionedValue> {
  const unknown = new Map<RegisterValue, VersionedKeyOperation>();
  const resets = new Set<number>();
  const observedValues = new Set<RegisterValue>();
  for (const operation of history) {
    const { input, ending } = operation;
    if (input.op === 'reset') resets.add(input.version);
    else if (input.op !== 'read' && input.value !== null && ending === 'unknown') unknown.set(input.value, operation);
    if (input.op === 'cas') observedValues.add(input.expected);
  }
  const evidenceByWrite = new Map<VersionedKeyOperation, WriteEvidence>();
  const recordObservation = (value: RegisterValue, version: number, observer: OkKeyOperation): void => {
    observedValues.add(value);
    const writer = unknown.get(value);
    if (writer === undefined) return;
    const before = evidenceByWrite.get(writer) ?? { observer, version: 0 };
    const evidence = {
      observer: observer.returned < before.observer.returned ? observer : before.observer,
      version: before.version === 0 && !resets.has(version) ? version : before.version,
    };
    if (evidenceByWrite.has(writer) && evidence.observer === before.observer && evidence.version === before.version)
      return;
    evidenceByWrite.set(writer, evidence);
    if (writer.input.op === 'cas')
      recordObservation(writer.input.expected, Math.max(0, evidence.version - 1), evidence.observer);
  };
  for (const operation of history.filter(isOk)) {
    const { input, output } = operation;
    if (!hasWritten(input, output)) recordObservation(output.value, output.version, operation);
    else if (input.op === 'reset') recordObservation(input.value, input.former, operation);
    else if (input.op === 'cas') recordObservation(input.expected, output.version - 1, operation);
  }
  const operations = history.map((operation) => {
    const evidence = evidenceByWrite.get(operation);
    if (evidence === undefined || operation.input.op === 'read') return operation;
    return deduceCompletion(operation, { value: operation.input.value, version: evidence.version }, evidence.observer);
  });
  const known = new Map<number, RegisterValue>();
  for (const { output } of operations.filter(isOk)) if (output.version > 0) known.set(output.version, output.value);
  const contradictions = findContradictions(history.filter(isOk));
  return { model: createVersionedKeyModel(known, (value) => observedValues.has(value)), operations, contradictions };
}

/**
 * Finds contradictions without a search: a version with two values, or a version that was returned after a newer one.
 */
function findContradictions(responses: readonly OkKeyOperation[]): string[] {
  const versioned = responses.filter(({ output }) => output.version > 0);
  const returns = [...versioned].sort((a, b) => a.returned - b.returned);
  const first = new Map<number, OkKeyOperation>();
  const contradictions: string[] = [];
  let newest: OkKeyOperation | undefined;
  let before = 0;
  for (const response of versioned.sort((a, b) => a.called - b.called)) {
    const { value, version } = response.output;
    const same = first.get(version) ?? response;
    first.set(version, same);
    if (same.output.value !== value) contradictions.push(`${formatResponse(response)}, and ${formatResponse(same)}`);
    for (
      let earlier = returns[before];
      earlier !== undefined && earlier.returned < response.called;
      earlier = returns[++before]
    )
      if (earlier.output.version > (newest?.output.version ?? 0)) newest = earlier;
    if (newest !== undefined && newest.output.version > version)
      contradictions.push(`${formatResponse(response)}, called after ${formatResponse(newest)}`);
  }
  return contradictions.slice(0, CONTRADICTIONS_SHOWN_MAX);
}

function formatResponse({ call, return: end, client, input, output }: OkKeyOperation): string {
  return `[${call} .. ${end} ms] ${client}: ${formatOperation(input, output)}`;
}

function formatOperation(input: VersionedKeyInput, output: VersionedValue | undefined): string {
  const result = output === undefined ? '?' : `${output.value}${output.version > 0 ? ` (${output.version})` : ''}`;
  switch (input.op) {
    case 'read':
      return `read -> ${result}`;
    case 'write':
      return `write ${input.value} -> ${result}`;
    case 'cas':
      return `cas ${input.expected} to ${input.value} -> ${result}`;
    case 'reset':
      return `reset to ${input.value} (${input.former}) as ${input.version}`;
  }
}
