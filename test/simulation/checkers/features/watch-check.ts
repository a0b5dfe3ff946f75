/** Checks what watchers and readers saw against the states that each key had in the committed log of its shard. */
import { InvariantViolation } from '../invariant-violation.js';

/** The state of a key from the log entry `index` on. */
export interface KeyState {
  readonly index: number;
  readonly version: number;
  readonly value: string | undefined;
  readonly hasExpiry: boolean;
}

/** A state of a key that a client saw. `value` is undefined if the key did not exist. */
export interface KeyObservation {
  readonly value: string | undefined;
  readonly version: number | undefined;
  /** The shard's commit index when the client had received the state. */
  readonly commitIndex: number;
}

/** What had happened to a key when a watch or a read began. */
export interface ObservationStart {
  readonly commitIndex: number;
  /** The highest version that a writer had received. A loss in the log skips versions, and so passes this version. */
  readonly ackedVersion: number;
}

/**
 * Checks that the observations are states of the key, in log order and without a repeat, and that none precedes `start`.
 * @throws InvariantViolation
 */
export function checkObservations(
  description: string,
  states: readonly KeyState[],
  start: ObservationStart,
  observations: readonly KeyObservation[],
): void {
  let position = states.findIndex(
    ({ version }, i) =>
      version >= start.ackedVersion && (states[i + 1]?.index ?? Number.POSITIVE_INFINITY) > start.commitIndex,
  );
  if (position === -1)
    throw new InvariantViolation(
      `Watches: ${description} has no acknowledged version ${start.ackedVersion} in the log`,
    );
  for (const seen of observations) {
    const match = states.findIndex((state, i) => i >= position && canAppearAs(state, seen));
    if (match === -1)
      throw new InvariantViolation(
        `Watches: ${description} showed ${JSON.stringify(seen)}, expected ${JSON.stringify(states[position])} or a later state`,
      );
    // A listing omits a value whose time to live has ended, even before the log entry that deletes it.
    position = seen.value !== undefined && states[match]?.hasExpiry !== true ? match + 1 : match;
  }
  const versions = observations.flatMap(({ version }) => version ?? []);
  if (new Set(versions).size < versions.length)
    throw new InvariantViolation(`Watches: ${description} repeated a version: ${versions.join()}`);
}

function canAppearAs(state: KeyState, { value, version, commitIndex }: KeyObservation): boolean {
  if (state.index > commitIndex) return false;
  if (value === undefined) return state.value === undefined || state.hasExpiry;
  return state.value === value && state.version === version;
}
