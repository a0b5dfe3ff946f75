/** A model of a key whose writes are numbered: a register that tells the version of its value too. */
import { deduced, isOk, type OkOperation, type Operation } from './history.js';
import type { Model, Settled } from './model.js';
import type { RegisterInput, RegisterValue } from './register.js';

/** What a client was told about a key. */
export interface Version {
  /** null: there is no such key. */
  readonly value: RegisterValue;
  /** 0: the version was not told. */
  readonly version: number;
}

export type VersionsInput =
  /** Values are unique, except null. */
  | RegisterInput
  /** Writes `value` if the key still has the value of version `at`. */
  | { readonly op: 'cas'; readonly expected: RegisterValue; readonly at: number; readonly value: RegisterValue }
  /** The value of version `former` counts again, as `version`: everything between them is lost. */
  | { readonly op: 'reset'; readonly value: RegisterValue; readonly former: number; readonly version: number };

/** Most contradictions that are shown. */
const CONTRADICTIONS_MAX = 5;

type VersionsModel = Model<Version, VersionsInput, Version>;
type VersionsOperation = Operation<VersionsInput, Version>;
type Observer = OkOperation<VersionsInput, Version>;

/** Every write makes the next version, except when it deletes a key that does not exist. Every answer tells what the key has after the operation. */
export const versions: VersionsModel = versionsModel(new Map(), () => true);

/**
 * `known`: the values of versions that a client was told: no other write can have made these versions. `noted`: true for values that an operation compares with
 * or was told. All other values are equivalent.
 */
function versionsModel(
  known: ReadonlyMap<number, RegisterValue>,
  noted: (value: RegisterValue) => boolean,
): VersionsModel {
  const name = (value: RegisterValue) => JSON.stringify(value === null || noted(value) ? [value] : []);
  return {
    name: 'key',
    init: { value: null, version: 0 },
    step(state, input, output) {
      if (output !== undefined && !wrote(input, output)) {
        const isDue = input.op === 'cas' && holds(input, state) && input.value !== state.value;
        return !isDue && fits(state, output) ? state : undefined;
      }
      const next = after(state, input);
      if (output !== undefined) return next !== undefined && fits(next, output) ? next : undefined;
      if (next === undefined) return state;
      return !known.has(next.version) || known.get(next.version) === next.value ? next : undefined;
    },
    key: ({ value, version }) => `${version} ${name(value)}`,
    reads: (input, output) => input.op === 'read' || (output !== undefined && !wrote(input, output)),
    alike: (input) => {
      if (input.op === 'read') return 'read';
      if (input.op === 'reset') return `${input.version}`;
      if (input.op === 'write') return name(input.value);
      return `${JSON.stringify([input.expected, 'at' in input && input.at])} ${name(input.value)}`;
    },
    describe,
    show: ({ value, version }) => `the key has ${value} as version ${version}`,
    settle,
  };
}

function holds(input: VersionsInput & { readonly op: 'cas' }, { value, version }: Version): boolean {
  return input.expected === value && (!('at' in input) || input.at === version);
}

/** True when a compare-and-set has written: it is told its own value with the version. Otherwise it is told the value that it found. */
function wrote(input: VersionsInput, { value, version }: Version): boolean {
  if (input.op === 'cas') return value === input.value && (value !== null || version > 0);
  return input.op !== 'read';
}

/** The state after an operation; undefined when the condition of a write does not hold. */
function after(state: Version, input: VersionsInput): Version | undefined {
  const { value, version } = state;
  switch (input.op) {
    case 'read':
      return state;
    case 'reset':
      return input.version > version ? { value: input.value, version: input.version } : undefined;
    default:
      if (input.op === 'cas' && !holds(input, state)) return undefined;
      return input.value === null && value === null ? state : { value: input.value, version: version + 1 };
  }
}

function fits(state: Version, { value, version }: Version): boolean {
  return state.value === value && (version === 0 || state.version === version);
}

/** Proof that an unknown write was done: the first answer that needs it, and the version that it made; 0 when nobody was told that. */
interface Proof {
  readonly by: Observer;
  readonly version: number;
}

// An unknown write whose value was seen has run, and has made that version. If it was a compare-and-set, the write before it has run too.
function settle(history: readonly VersionsOperation[]): Settled<Version, VersionsInput, Version> {
  const unknown = new Map<RegisterValue, VersionsOperation>();
  const resets = new Set<number>();
  const noted = new Set<RegisterValue>();
  for (const operation of history) {
    const { input, ending } = operation;
    if (input.op === 'reset') resets.add(input.version);
    else if (input.op !== 'read' && input.value !== null && ending === 'unknown') unknown.set(input.value, operation);
    if (input.op === 'cas') noted.add(input.expected);
  }
  const proofs = new Map<VersionsOperation, Proof>();
  const see = (value: RegisterValue, version: number, by: Observer): void => {
    noted.add(value);
    const writer = unknown.get(value);
    if (writer === undefined) return;
    const before = proofs.get(writer) ?? { by, version: 0 };
    const proof = {
      by: by.returned < before.by.returned ? by : before.by,
      version: before.version === 0 && !resets.has(version) ? version : before.version,
    };
    if (proofs.has(writer) && proof.by === before.by && proof.version === before.version) return;
    proofs.set(writer, proof);
    if (writer.input.op === 'cas') see(writer.input.expected, Math.max(0, proof.version - 1), proof.by);
  };
  for (const operation of history.filter(isOk)) {
    const { input, output } = operation;
    if (!wrote(input, output)) see(output.value, output.version, operation);
    else if (input.op === 'reset') see(input.value, input.former, operation);
    else if (input.op === 'cas') see(input.expected, output.version - 1, operation);
  }
  const operations = history.map((operation) => {
    const proof = proofs.get(operation);
    if (proof === undefined || operation.input.op === 'read') return operation;
    return deduced(operation, { value: operation.input.value, version: proof.version }, proof.by);
  });
  const known = new Map<number, RegisterValue>();
  for (const { output } of operations.filter(isOk)) if (output.version > 0) known.set(output.version, output.value);
  const contradictions = contradictionsIn(history.filter(isOk));
  return { model: versionsModel(known, (value) => noted.has(value)), operations, contradictions };
}

/** Contradictions that can be found without a search: a version with two values, and a version that was told after a newer one. */
function contradictionsIn(answers: readonly Observer[]): string[] {
  const told = answers.filter(({ output }) => output.version > 0);
  const returns = [...told].sort((a, b) => a.returned - b.returned);
  const first = new Map<number, Observer>();
  const contradictions: string[] = [];
  let newest: Observer | undefined;
  let before = 0;
  for (const answer of told.sort((a, b) => a.called - b.called)) {
    const { value, version } = answer.output;
    const same = first.get(version) ?? answer;
    first.set(version, same);
    if (same.output.value !== value) contradictions.push(`${tell(answer)}, and ${tell(same)}`);
    for (let one = returns[before]; one !== undefined && one.returned < answer.called; one = returns[++before])
      if (one.output.version > (newest?.output.version ?? 0)) newest = one;
    if (newest !== undefined && newest.output.version > version)
      contradictions.push(`${tell(answer)}, called after ${tell(newest)}`);
  }
  return contradictions.slice(0, CONTRADICTIONS_MAX);
}

function tell({ call, return: end, client, input, output }: Observer): string {
  return `[${call} .. ${end} ms] ${client}: ${describe(input, output)}`;
}

function describe(input: VersionsInput, output: Version | undefined): string {
  const told = output === undefined ? '?' : `${output.value}${output.version > 0 ? ` (${output.version})` : ''}`;
  switch (input.op) {
    case 'read':
      return `read -> ${told}`;
    case 'write':
      return `write ${input.value} -> ${told}`;
    case 'cas':
      return `cas ${input.expected} to ${input.value} -> ${told}`;
    case 'reset':
      return `reset to ${input.value} (${input.former}) as ${input.version}`;
  }
}
