/**
 * Merges the clients' journals into one history of lock operations and observations, and converts that history for the
 * linearizability checker.
 */
import { groupByKey } from '../../simulation/checkers/history/history.js';
import type { HoldInput, HoldMode, HoldOperation } from '../../simulation/checkers/history/holds.js';
import type { JournalRecord, RequestRecord, ResponseRecord } from '../journal.js';
import { type HoldObservation, holdValidUntil } from './hold-intervals.js';

/** A lock request and its outcome. Times are in ms. */
export interface LockOperation {
  readonly client: string;
  readonly owner: string;
  readonly verb: RequestRecord['verb'];
  readonly locks: RequestRecord['locks'];
  readonly hold_ms: number;
  readonly requestedAt: number;
  /** When the response arrived, or Infinity if there was none. */
  readonly respondedAt: number;
  /** The error code. It is an empty string on success, and 'none' if there was no response. */
  readonly code: string;
  readonly ending: 'ok' | 'refused' | 'unknown';
  readonly tokens: readonly number[];
}

/** All lock operations and observations of a run. */
export interface LockHistory {
  /** The operations, sorted by request time. */
  readonly operations: readonly LockOperation[];
  /** The observations of lock handles, sorted by time. */
  readonly observations: readonly HoldObservation[];
}

/**
 * Errors that are definite for the caller, although the lock may have been granted and then released by the library.
 */
const POSSIBLY_GRANTED_CODES: ReadonlySet<string> = new Set(['LOCK_LOST', 'CANCELLED']);

/** Merges the journals of several processes into one history. */
export function mergeJournals(journals: readonly (readonly JournalRecord[])[]): LockHistory {
  const operations: LockOperation[] = [];
  const observations: HoldObservation[] = [];
  for (const records of journals) {
    const responses = new Map<number, ResponseRecord>();
    for (const record of records) if (record.kind === 'told') responses.set(record.op, record);
    for (const record of records) {
      if (record.kind === 'asked') operations.push(toLockOperation(record, responses.get(record.op)));
      else if (record.kind === 'saw') observations.push(record);
    }
  }
  return {
    operations: operations.sort((a, b) => a.requestedAt - b.requestedAt),
    observations: observations.sort((a, b) => a.at - b.at),
  };
}

/** The operations and observations of one owner on one lock. */
export interface OwnerLockHistory {
  readonly owner: string;
  readonly lock: string;
  readonly operations: readonly LockOperation[];
  readonly observations: readonly HoldObservation[];
}

/** Splits the history by owner and lock. */
export function splitByOwnerAndLock({ operations, observations }: LockHistory): OwnerLockHistory[] {
  const lockOperations = operations.flatMap((operation) => operation.locks.map(([lock]) => ({ lock, operation })));
  const operationsByKey = groupByKey(lockOperations, ({ lock, operation }) => `${operation.owner} ${lock}`);
  const observationsByKey = groupByKey(observations, ({ owner, lock }) => `${owner} ${lock}`);
  return [...operationsByKey].map(([key, entries]) => {
    const [owner = '', lock = ''] = key.split(' ');
    return {
      owner,
      lock,
      operations: entries.map(({ operation }) => operation),
      observations: observationsByKey.get(key) ?? [],
    };
  });
}

/**
 * Returns the operations for the linearizability checker, including those with unknown outcomes, ordered by timestamps.
 */
export function toHoldOperations(parts: readonly OwnerLockHistory[]): HoldOperation[] {
  return parts.flatMap((part) => [
    ...part.operations.flatMap((operation) => toCheckerOperations(part, operation)),
    ...impliedReleases(part),
  ]);
}

function toLockOperation(
  { client, owner, verb, locks, hold_ms, at }: RequestRecord,
  response: ResponseRecord | undefined,
): LockOperation {
  const base = { client, owner, verb, locks, hold_ms, requestedAt: at };
  if (response === undefined)
    return { ...base, respondedAt: Number.POSITIVE_INFINITY, code: 'none', ending: 'unknown', tokens: [] };
  const { code, tokens } = response;
  const ending = code === '' ? 'ok' : response.definite && !POSSIBLY_GRANTED_CODES.has(code) ? 'refused' : 'unknown';
  return { ...base, respondedAt: response.at, code, ending, tokens };
}

function toCheckerOperations(part: OwnerLockHistory, operation: LockOperation): HoldOperation[] {
  const index = operation.locks.findIndex(([lock]) => lock === part.lock);
  const [, mode] = operation.locks[index] ?? [part.lock, 'x' as const];
  const { owner, verb, requestedAt, respondedAt, ending } = operation;
  const input: HoldInput = verb === 'release' ? { op: 'release', owner } : { op: verb, owner, mode };
  if (ending === 'unknown') return expandUnknownOutcome(part, operation, input);
  const base = {
    client: operation.client,
    object: part.lock,
    input,
    call: requestedAt,
    called: requestedAt,
    return: respondedAt,
    returned: respondedAt,
  };
  if (ending === 'refused') return [{ ...base, ending }];
  return [{ ...base, ending, output: verb === 'release' ? true : (operation.tokens[index] ?? 0) }];
}

/**
 * Models an unknown outcome: the operation may have taken effect, and been undone by the library or the session's end.
 */
function expandUnknownOutcome(part: OwnerLockHistory, operation: LockOperation, input: HoldInput): HoldOperation[] {
  const { owner, verb, requestedAt } = operation;
  const inputs: HoldInput[] = [input, { op: 'end', owner }];
  if (verb === 'convert')
    for (const mode of lastObservedModes(part, operation)) inputs.push({ op: 'convert', owner, mode });
  return inputs.map((possibleInput) => unknownOperation(part, operation.client, possibleInput, requestedAt));
}

function lastObservedModes({ observations }: OwnerLockHistory, { requestedAt }: LockOperation): HoldMode[] {
  const last = observations.findLast(({ at }) => at <= requestedAt);
  return last === undefined ? [] : [last.mode];
}

/** Models holds that were never released: each ended at some time after it was last known to be held. */
function impliedReleases(part: OwnerLockHistory): HoldOperation[] {
  const { owner, operations, observations } = part;
  const countSucceeded = (verb: RequestRecord['verb']) =>
    operations.filter((operation) => operation.verb === verb && operation.ending === 'ok').length;
  const first = operations.find(({ verb, ending }) => verb === 'acquire' && ending === 'ok');
  const unreleased = countSucceeded('acquire') - countSucceeded('release');
  if (first === undefined || unreleased <= 0) return [];
  const since = Math.min(observations.at(-1)?.at ?? first.requestedAt, holdValidUntil(operations));
  return Array.from({ length: unreleased }, () => unknownOperation(part, first.client, { op: 'end', owner }, since));
}

function unknownOperation({ lock }: OwnerLockHistory, client: string, input: HoldInput, since: number): HoldOperation {
  const never = Number.POSITIVE_INFINITY;
  return { client, object: lock, input, call: since, called: since, ending: 'unknown', return: never, returned: never };
}
