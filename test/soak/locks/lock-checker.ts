/** Checks the history of a soak run against the guarantees of locks. */
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import { groupByKey } from '../../simulation/checkers/history/history.js';
import { multiModeLockModel } from '../../simulation/checkers/history/lock-modes.js';
import { findConflicts, type HoldInterval, holdValidUntil, toHoldIntervals } from './hold-intervals.js';
import { type LockHistory, type LockOperation, splitByOwnerAndLock, toHoldOperations } from './lock-history.js';

/** The length of history that a failure report shows before and after a violation, in ms. */
const EXCERPT_RADIUS_MS = 3000;

/** A violated guarantee. */
export interface LockViolation {
  readonly guarantee: 'exclusion' | 'fencing' | 'linearizability' | 'leak' | 'lost update' | 'process';
  /** A human-readable description of the violation. */
  readonly description: string;
  readonly lock: string;
  /** The time of the violation in ms, around which the history is shown. If null, the whole history is shown. */
  readonly at: number | null;
}

/** Returns the first violation of each guarantee, or an empty array if there is none. */
export function checkLockHistory(history: LockHistory): LockViolation[] {
  return [...checkExclusion(history), ...checkFencing(history), ...checkLinearizability(history)];
}

/** Checks that no two clients relied on incompatible holds of a lock at the same time. */
function checkExclusion(history: LockHistory): LockViolation[] {
  const intervals = splitByOwnerAndLock(history).flatMap(({ operations, observations }) =>
    toHoldIntervals(observations, holdValidUntil(operations)),
  );
  const [pair] = findConflicts(intervals);
  if (pair === undefined) return [];
  const [first, second] = pair;
  const description = `${first.lock} had two holders: ${formatInterval(first)}; ${formatInterval(second)}`;
  return [{ guarantee: 'exclusion', description, lock: first.lock, at: second.from }];
}

/** Checks that each exclusive grant has a higher token than all earlier ones, and that no two owners share a token. */
function checkFencing({ operations }: LockHistory): LockViolation[] {
  const byLock = groupByKey(
    operations.filter(({ ending }) => ending === 'ok').flatMap(exclusiveGrantsOf),
    ({ lock }) => lock,
  );
  for (const [lock, grants] of byLock) {
    const byResponseTime = grants.toSorted((a, b) => a.respondedAt - b.respondedAt);
    const owners = new Map<number, string>();
    let highest = byResponseTime[0];
    let next = 0;
    for (const grant of grants) {
      for (
        let earlier = byResponseTime[next];
        earlier !== undefined && earlier.respondedAt < grant.requestedAt;
        earlier = byResponseTime[++next]
      )
        if (highest === undefined || earlier.token > highest.token) highest = earlier;
      const before = next > 0 ? highest : undefined;
      const owner = owners.get(grant.token) ?? grant.owner;
      owners.set(grant.token, grant.owner);
      if (owner !== grant.owner)
        return [
          {
            guarantee: 'fencing',
            description: `${owner} and ${grant.owner} were both granted ${lock} exclusively with token ${grant.token}`,
            lock,
            at: grant.respondedAt,
          },
        ];
      if (before !== undefined && before.token >= grant.token && before.owner !== grant.owner) {
        const description = `${grant.owner} was granted ${lock} with token ${grant.token} after ${before.owner} had token ${before.token}`;
        return [{ guarantee: 'fencing', description, lock, at: grant.respondedAt }];
      }
    }
  }
  return [];
}

/** Checks that the lock operations are linearizable. */
function checkLinearizability(history: LockHistory): LockViolation[] {
  const { verdict, object, explanation, longest } = checkLinearizable(
    multiModeLockModel,
    toHoldOperations(splitByOwnerAndLock(history)),
  );
  if (verdict === 'ok') return [];
  return [{ guarantee: 'linearizability', description: explanation, lock: object, at: longest.at(-1)?.call ?? null }];
}

/** Formats the part of the history around a violation, with one line for each operation and observation. */
export function formatExcerpt(
  { operations, observations }: LockHistory,
  { lock, at, description, guarantee }: LockViolation,
): string {
  const isNear = (time: number) => at === null || Math.abs(time - at) < EXCERPT_RADIUS_MS;
  const lines = [
    ...operations
      .filter(
        ({ locks, requestedAt, respondedAt }) =>
          locks.some(([name]) => name === lock) && (isNear(requestedAt) || isNear(respondedAt)),
      )
      .map((operation) => [operation.requestedAt, formatOperation(operation)] as const),
    ...observations
      .filter((observation) => observation.lock === lock && isNear(observation.at))
      .map(
        (observation) =>
          [
            observation.at,
            `${observation.at.toFixed(3)} ${observation.owner} sees ${observation.mode} ${observation.token}`,
          ] as const,
      ),
  ];
  const sortedLines = lines.sort(([a], [b]) => a - b).map(([, line]) => line);
  return [`${guarantee}: ${description}`, '', ...sortedLines, ''].join('\n');
}

interface ExclusiveGrant {
  readonly lock: string;
  readonly owner: string;
  readonly token: number;
  readonly requestedAt: number;
  readonly respondedAt: number;
}

/** Returns the exclusive grants of an operation. */
function exclusiveGrantsOf({ verb, locks, tokens, owner, requestedAt, respondedAt }: LockOperation): ExclusiveGrant[] {
  if (verb === 'release') return [];
  return locks.flatMap(([lock, mode], i) =>
    mode === 'x' ? [{ lock, owner, token: tokens[i] ?? 0, requestedAt, respondedAt }] : [],
  );
}

function formatInterval({ owner, mode, token, from, to }: HoldInterval): string {
  return `${owner} in mode ${mode} with token ${token} from ${from.toFixed(3)} to ${to.toFixed(3)} ms`;
}

function formatOperation({
  owner,
  verb,
  locks,
  hold_ms,
  requestedAt,
  respondedAt,
  ending,
  code,
  tokens,
}: LockOperation): string {
  const lockList = locks.map(([lock, mode]) => `${lock}:${mode}`).join(' ');
  const hold = hold_ms > 0 ? ` for ${hold_ms} ms` : '';
  return `${requestedAt.toFixed(3)} .. ${respondedAt.toFixed(3)} ${owner} ${verb} ${lockList}${hold} -> ${ending} ${code}${tokens.join()}`;
}
