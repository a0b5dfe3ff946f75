/** Whether what the clients of a drill were told can be true of a cluster that keeps its promises, and how long it did not serve. */

/** What the load beside a drill does; each is a service by itself. */
export const VERBS = ['produce', 'dequeue', 'acquire', 'write', 'read'] as const;
export type Verb = (typeof VERBS)[number];

/** One call of the load. */
export interface Call {
  readonly verb: Verb;
  readonly asked_ms: number;
  readonly told_ms: number;
  /** unknown: nobody can say whether it was carried out. */
  readonly ending: 'done' | 'refused' | 'unknown';
  /** Of the error; '' when it was done. */
  readonly code: string;
  /** The number of the message, the token of the lock, or the value of the key; null for an empty queue and a key that is not there. */
  readonly number: number | null;
  /** Made because the one before had failed. */
  readonly again: boolean;
}

/** The longest time in which no call of a kind was done. */
export interface Outage {
  readonly verb: Verb;
  readonly ms: number;
  /** When it began, from the beginning of the time that is judged. */
  readonly from_ms: number;
}

/** A promise of the cluster, and what broke it. */
export interface Checked {
  readonly promise: 'nothing lost' | 'nothing doubled' | 'tokens rising' | 'no stale read';
  /** How many answers it was held against. */
  readonly checked: number;
  /** One line for each time that it was broken, the first ones. */
  readonly broken: readonly string[];
  /** When each of these was told, from the beginning of the time that is judged. */
  readonly broken_ms: readonly number[];
}

/** A promise that was seen to be broken. */
interface Breach {
  readonly at_ms: number;
  readonly text: string;
}

/** What the load has seen. */
export interface Findings {
  /** The longest first. */
  readonly outages: readonly Outage[];
  readonly calls: number;
  readonly failed: number;
  readonly retried: number;
  /** Failures by their codes. */
  readonly errors: Readonly<Record<string, number>>;
  readonly promises: readonly Checked[];
}

/** More of them tell nothing new. */
const BROKEN_MAX = 5;

/** Judges all calls of a load, and its service from `from_ms` to `to_ms`. `isEmptied`: it got out of its queue all that was in there at the end. */
export function judge(calls: readonly Call[], from_ms: number, to_ms: number, isEmptied = true): Findings {
  const of = (verb: Verb) => calls.filter((call) => call.verb === verb);
  const [produced, taken, grants, writes, reads] = VERBS.map(of) as [Call[], Call[], Call[], Call[], Call[]];
  const failures = calls.filter(({ ending }) => ending !== 'done');
  const errors: Record<string, number> = {};
  for (const { code } of failures) errors[code] = (errors[code] ?? 0) + 1;
  return {
    outages: VERBS.map((verb) => outageOf(verb, of(verb), from_ms, to_ms)).sort((a, b) => b.ms - a.ms),
    calls: calls.length,
    failed: failures.length,
    retried: calls.filter(({ again }) => again).length,
    errors,
    promises: [lost(produced, taken, isEmptied, to_ms), doubled(taken), rising(grants), stale(writes, reads)].map(
      (one) => ({
        ...one,
        broken_ms: one.broken_ms.map((at_ms) => at_ms - from_ms),
      }),
    ),
  };
}

/** A promise that was held against nothing has not been shown to hold. */
export function isKept({ checked, broken }: Checked): boolean {
  return checked > 0 && broken.length === 0;
}

function outageOf(verb: Verb, calls: readonly Call[], from_ms: number, to_ms: number): Outage {
  const done = calls.filter(isDone).map(({ told_ms }) => told_ms);
  let last = from_ms;
  let longest = { from_ms: 0, ms: 0 };
  for (const told of [...done.filter((at) => at > from_ms && at < to_ms).sort((a, b) => a - b), to_ms]) {
    if (told - last > longest.ms) longest = { from_ms: last - from_ms, ms: told - last };
    last = told;
  }
  return { verb, ...longest };
}

function lost(produced: readonly Call[], taken: readonly Call[], isEmptied: boolean, to_ms: number): Checked {
  const out = new Set(taken.filter(isDone).map(({ number }) => number));
  const acknowledged = produced.filter(isDone);
  const missing = acknowledged.filter(({ number }) => !out.has(number));
  if (!isEmptied && missing.length > 0) {
    const [which, it] = missing.length === 1 ? ['1 message', 'it'] : [`${missing.length} messages`, 'them'];
    const unknown = `cannot verify ${which}: the cluster was unavailable at the end of the drill, and may still have ${it}`;
    return toGuaranteeResult('nothing lost', acknowledged.length, [{ at_ms: to_ms, text: unknown }]);
  }
  // One whose end nobody knows may have taken one of them.
  const may = taken.filter(({ ending }) => ending === 'unknown').length;
  const broken = missing
    .slice(may)
    .map(({ number, told_ms }) => breach(told_ms, `message ${number} was acknowledged but never delivered`));
  return toGuaranteeResult('nothing lost', acknowledged.length, broken);
}

function doubled(taken: readonly Call[]): Checked {
  const seen = new Set<number>();
  const broken: Breach[] = [];
  for (const { number, told_ms } of taken.filter(isDone)) {
    if (number === null) continue;
    if (seen.has(number)) broken.push(breach(told_ms, `message ${number} was delivered twice`));
    seen.add(number);
  }
  return toGuaranteeResult('nothing doubled', seen.size, broken);
}

/** Whoever asks for the lock after somebody was given it has the greater token. */
function rising(grants: readonly Call[]): Checked {
  const done = grants.filter(isDone);
  const before = newest(done);
  const given = new Set<number | null>();
  const broken: Breach[] = [];
  for (const { number: token, asked_ms, told_ms } of done.toSorted((a, b) => a.asked_ms - b.asked_ms)) {
    const greatest = before(asked_ms);
    if (given.has(token)) broken.push(breach(told_ms, `fencing token ${token} was issued twice`));
    else if ((token ?? 0) <= greatest)
      broken.push(breach(told_ms, `fencing token ${token} was issued after token ${greatest}`));
    given.add(token);
  }
  return toGuaranteeResult('tokens rising', done.length, broken);
}

/**
 * Values are written by one client, each greater than the one before. Whoever begins to read when a value was acknowledged, or read by somebody, gets
 * that or a later one. Only a write whose end nobody knows may still take effect after later ones.
 */
function stale(writes: readonly Call[], reads: readonly Call[]): Checked {
  const late = new Set(writes.filter(({ ending }) => ending === 'unknown').map(({ number }) => number));
  const done = reads.filter(isDone);
  const before = newest([...writes.filter(isDone), ...done.filter(({ number }) => !late.has(number))]);
  const broken = done
    .toSorted((a, b) => a.asked_ms - b.asked_ms)
    .flatMap(({ number, asked_ms, told_ms }) => {
      const known = before(asked_ms);
      const isStale = (number ?? 0) < known && !late.has(number);
      const what = number === null ? 'nothing' : `value ${number}`;
      return isStale ? [breach(told_ms, `a read returned ${what} after value ${known} had been written`)] : [];
    });
  return toGuaranteeResult('no stale read', done.length, broken);
}

/** Tells the greatest number that anybody had been told before a time. To be asked for later and later times. */
function newest(calls: readonly Call[]): (time_ms: number) => number {
  const told = calls.toSorted((a, b) => a.told_ms - b.told_ms);
  let next = 0;
  let greatest = 0;
  return (time_ms) => {
    for (let call = told[next]; call !== undefined && call.told_ms < time_ms; call = told[++next])
      greatest = Math.max(greatest, call.number ?? 0);
    return greatest;
  };
}

function isDone({ ending }: Call): boolean {
  return ending === 'done';
}

function toGuaranteeResult(promise: Checked['promise'], count: number, breaches: readonly Breach[]): Checked {
  const first = breaches.slice(0, BROKEN_MAX);
  return {
    promise,
    checked: count,
    broken: first.map(({ text }) => text),
    broken_ms: first.map(({ at_ms }) => at_ms),
  };
}

function breach(at_ms: number, text: string): Breach {
  return { at_ms, text };
}
