/** Checks the call history of a drill's load against the cluster's guarantees, and measures the outages. */

/** The operations of a drill's background load. Outages are measured for each operation separately. */
export const LOAD_OPERATIONS = ['produce', 'dequeue', 'acquire', 'write', 'read'] as const;
export type LoadOperation = (typeof LOAD_OPERATIONS)[number];

export interface LoadCall {
  readonly verb: LoadOperation;
  readonly started_ms: number;
  readonly completed_ms: number;
  /** 'unknown' means an indefinite error: the call may or may not have taken effect. */
  readonly outcome: 'done' | 'refused' | 'unknown';
  readonly code: string;
  /** The message number, fencing token or cache value of the call; null for an empty queue or a missing key. */
  readonly value: number | null;
  readonly isRetry: boolean;
}

/** The longest interval in which no call of one operation succeeded. */
export interface DrillOutage {
  readonly verb: LoadOperation;
  readonly ms: number;
  /** Start of the outage, relative to the start of the checked period. */
  readonly from_ms: number;
}

export interface GuaranteeResult {
  readonly promise: 'nothing lost' | 'nothing doubled' | 'tokens rising' | 'no stale read';
  /** Number of responses that were checked against the guarantee. */
  readonly checked: number;
  /** Descriptions of the first violations of the guarantee. */
  readonly broken: readonly string[];
  /** The time of each violation, relative to the start of the checked period. */
  readonly broken_ms: readonly number[];
}

interface Violation {
  readonly at_ms: number;
  readonly text: string;
}

export interface DrillFindings {
  /** The longest outage of each operation, longest first. */
  readonly outages: readonly DrillOutage[];
  readonly calls: number;
  readonly failed: number;
  readonly retried: number;
  readonly errors: Readonly<Record<string, number>>;
  readonly promises: readonly GuaranteeResult[];
}

const REPORTED_VIOLATIONS_MAX = 5;

/** Checks the guarantees, and finds outages from `from_ms` to `to_ms`. `isDrained` is true if the queue was emptied. */
export function checkHistory(
  calls: readonly LoadCall[],
  from_ms: number,
  to_ms: number,
  isDrained = true,
): DrillFindings {
  const callsOf = (verb: LoadOperation) => calls.filter((call) => call.verb === verb);
  const [produced, dequeued, grants, writes, reads] = LOAD_OPERATIONS.map(callsOf) as [
    LoadCall[],
    LoadCall[],
    LoadCall[],
    LoadCall[],
    LoadCall[],
  ];
  const failures = calls.filter(({ outcome }) => outcome !== 'done');
  const errors: Record<string, number> = {};
  for (const { code } of failures) errors[code] = (errors[code] ?? 0) + 1;
  return {
    outages: LOAD_OPERATIONS.map((verb) => findLongestOutage(verb, callsOf(verb), from_ms, to_ms)).sort(
      (a, b) => b.ms - a.ms,
    ),
    calls: calls.length,
    failed: failures.length,
    retried: calls.filter(({ isRetry }) => isRetry).length,
    errors,
    promises: [
      checkNoLoss(produced, dequeued, isDrained, to_ms),
      checkNoDuplicates(dequeued),
      checkTokenOrder(grants),
      checkNoStaleReads(writes, reads),
    ].map((result) => ({
      ...result,
      broken_ms: result.broken_ms.map((at_ms) => at_ms - from_ms),
    })),
  };
}

/** True if the guarantee was checked against at least one response and never violated. */
export function isUpheld({ checked, broken }: GuaranteeResult): boolean {
  return checked > 0 && broken.length === 0;
}

function findLongestOutage(
  verb: LoadOperation,
  calls: readonly LoadCall[],
  from_ms: number,
  to_ms: number,
): DrillOutage {
  const successTimes = calls.filter(isSuccess).map(({ completed_ms }) => completed_ms);
  let last = from_ms;
  let longest = { from_ms: 0, ms: 0 };
  for (const time of [...successTimes.filter((time) => time > from_ms && time < to_ms).sort((a, b) => a - b), to_ms]) {
    if (time - last > longest.ms) longest = { from_ms: last - from_ms, ms: time - last };
    last = time;
  }
  return { verb, ...longest };
}

function checkNoLoss(
  produced: readonly LoadCall[],
  dequeued: readonly LoadCall[],
  isDrained: boolean,
  to_ms: number,
): GuaranteeResult {
  const delivered = new Set(dequeued.filter(isSuccess).map(({ value }) => value));
  const acknowledged = produced.filter(isSuccess);
  const missing = acknowledged.filter(({ value }) => !delivered.has(value));
  if (!isDrained && missing.length > 0) {
    const [subject, pronoun] = missing.length === 1 ? ['1 message', 'it'] : [`${missing.length} messages`, 'them'];
    const unknown = `cannot verify ${subject}: the cluster was unavailable at the end of the drill, and may still have ${pronoun}`;
    return toGuaranteeResult('nothing lost', acknowledged.length, [{ at_ms: to_ms, text: unknown }]);
  }
  // Each dequeue with an unknown outcome may have removed one of the missing messages.
  const uncertain = dequeued.filter(({ outcome }) => outcome === 'unknown').length;
  const violations = missing
    .slice(uncertain)
    .map(({ value, completed_ms }) =>
      createViolation(completed_ms, `message ${value} was acknowledged but never delivered`),
    );
  return toGuaranteeResult('nothing lost', acknowledged.length, violations);
}

function checkNoDuplicates(dequeued: readonly LoadCall[]): GuaranteeResult {
  const seen = new Set<number>();
  const violations: Violation[] = [];
  for (const { value, completed_ms } of dequeued.filter(isSuccess)) {
    if (value === null) continue;
    if (seen.has(value)) violations.push(createViolation(completed_ms, `message ${value} was delivered twice`));
    seen.add(value);
  }
  return toGuaranteeResult('nothing doubled', seen.size, violations);
}

/** Checks that an acquire that starts after another has succeeded gets a higher fencing token. */
function checkTokenOrder(grants: readonly LoadCall[]): GuaranteeResult {
  const done = grants.filter(isSuccess);
  const highestBefore = createHighestValueLookup(done);
  const issued = new Set<number | null>();
  const violations: Violation[] = [];
  for (const { value: token, started_ms, completed_ms } of done.toSorted((a, b) => a.started_ms - b.started_ms)) {
    const highest = highestBefore(started_ms);
    if (issued.has(token)) violations.push(createViolation(completed_ms, `fencing token ${token} was issued twice`));
    else if ((token ?? 0) <= highest)
      violations.push(createViolation(completed_ms, `fencing token ${token} was issued after token ${highest}`));
    issued.add(token);
  }
  return toGuaranteeResult('tokens rising', done.length, violations);
}

/**
 * One client writes increasing values. A read that starts after a value was acknowledged or read must return that value
 * or a later one. Only a write with an unknown outcome can still take effect after later writes.
 */
function checkNoStaleReads(writes: readonly LoadCall[], reads: readonly LoadCall[]): GuaranteeResult {
  const uncertain = new Set(writes.filter(({ outcome }) => outcome === 'unknown').map(({ value }) => value));
  const done = reads.filter(isSuccess);
  const highestBefore = createHighestValueLookup([
    ...writes.filter(isSuccess),
    ...done.filter(({ value }) => !uncertain.has(value)),
  ]);
  const violations = done
    .toSorted((a, b) => a.started_ms - b.started_ms)
    .flatMap(({ value, started_ms, completed_ms }) => {
      const known = highestBefore(started_ms);
      const isStale = (value ?? 0) < known && !uncertain.has(value);
      const returned = value === null ? 'nothing' : `value ${value}`;
      return isStale
        ? [createViolation(completed_ms, `a read returned ${returned} after value ${known} had been written`)]
        : [];
    });
  return toGuaranteeResult('no stale read', done.length, violations);
}

/** Returns a lookup of the highest value that any call had returned before a time. Times must not decrease. */
function createHighestValueLookup(calls: readonly LoadCall[]): (time_ms: number) => number {
  const sorted = calls.toSorted((a, b) => a.completed_ms - b.completed_ms);
  let next = 0;
  let highest = 0;
  return (time_ms) => {
    for (let call = sorted[next]; call !== undefined && call.completed_ms < time_ms; call = sorted[++next])
      highest = Math.max(highest, call.value ?? 0);
    return highest;
  };
}

function isSuccess({ outcome }: LoadCall): boolean {
  return outcome === 'done';
}

function toGuaranteeResult(
  promise: GuaranteeResult['promise'],
  count: number,
  violations: readonly Violation[],
): GuaranteeResult {
  const first = violations.slice(0, REPORTED_VIOLATIONS_MAX);
  return {
    promise,
    checked: count,
    broken: first.map(({ text }) => text),
    broken_ms: first.map(({ at_ms }) => at_ms),
  };
}

function createViolation(at_ms: number, text: string): Violation {
  return { at_ms, text };
}
