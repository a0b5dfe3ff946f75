/** A trace as programs use it: notes what their calls ask, and then has the nodes tell what they did meanwhile. */
import { COORDINATION_GROUP } from '../../groups.js';
import type { EntryTimings, TraceHop } from '../../told.js';
import { describeWait, type WaitInterval } from '../../waits.js';
import type { ClusterConnection } from '../session/connection.js';
import { HopTracer } from '../session/hops.js';
import { fullResponse } from '../session/receipts.js';
import type { Trace, TraceReport } from '../session/types.js';
import { type Entry, type Part, pathOf } from './path.js';

/** Time for each question about what has been, ms. */
const ASK_MS = 1000;
/** A member that nobody waited for may still be writing. The leader is asked again after these pauses, ms. */
const PAUSES_MS = [0, 20, 80, 250] as const;
/** Entries that are looked through for those that gave a waiting command what it wanted. */
const ROWS_MAX = 100;

const UNKNOWN: EntryTimings = { appended: null, saved: null, committed: null, members: [] };

interface LogRow {
  readonly index: number;
  readonly session: number | null;
  readonly command: string;
}

export class CallTrace extends HopTracer implements Trace {
  readonly #connection: ClusterConnection;

  constructor(connection: ClusterConnection) {
    super(() => connection.timers.now(), true);
    this.#connection = connection;
  }

  async report(): Promise<TraceReport> {
    const ended = this.now();
    await this.#told();
    const entries = new Map<string, Entry>();
    await Promise.all(
      asked(this.hops).map(async ({ node, group, index, endedBy }) => {
        const [ran, gave] = await Promise.all([
          this.#entry(node, group, index),
          endedBy > 0 ? this.#entry(node, group, endedBy, index) : undefined,
        ]);
        if (ran !== undefined) entries.set(`${group} ${index}`, ran);
        if (gave !== undefined) entries.set(`${group} ${endedBy}`, gave);
      }),
    );
    const { started_ms, leaderlessGroup } = this;
    return reportOf(
      pathOf(this.hops, { began: started_ms, ended, leaderless: leaderlessGroup }, (group, index) =>
        entries.get(`${group} ${index}`),
      ),
      started_ms,
    );
  }

  /** Resolves when each node has told of its requests, or does not do so in time. */
  #told(): Promise<void> {
    return new Promise((resolve) => {
      const late = this.#connection.timers.setStrict(ASK_MS, resolve);
      this.whenComplete(() => {
        late.cancel();
        resolve();
      });
    });
  }

  /** `behind`: the entry of the command that waited for this one. */
  async #entry(leader: string, group: string, index: number, behind?: number): Promise<Entry | undefined> {
    const sender = behind === undefined ? '' : this.#sender(leader, group, index, behind);
    let times: EntryTimings | undefined;
    for (const pause_ms of PAUSES_MS) {
      if (pause_ms > 0) await new Promise<void>((resolve) => this.#connection.timers.setStrict(pause_ms, resolve));
      times = await this.#ask<EntryTimings>(leader, 'trace', { group, index });
      if (times?.members.every(([, left, answered]) => left === null || answered !== null) !== false) break;
    }
    // A leader of an earlier release can still tell who sent the entry.
    if (times === undefined) return { leader, times: UNKNOWN, stay: () => undefined, sender: await sender };
    const stays = new Map<string, number>();
    const there = times.members.filter(([, , answered]) => answered !== null);
    await Promise.all(
      there.map(async ([member]) => {
        const { appended = null, saved = null } =
          (await this.#ask<EntryTimings>(member, 'trace', { group, index })) ?? {};
        if (appended !== null && saved !== null) stays.set(member, saved - appended);
      }),
    );
    return { leader, times, stay: (member) => stays.get(member), sender: await sender };
  }

  /**
   * Who sent the command that ended a wait, and what it was: `ada (release deploy)`. Whoever did the same since the wait began is named too, for each had a
   * part of what was wanted.
   */
  async #sender(leader: string, group: string, index: number, behind: number): Promise<string> {
    const from = Math.max(behind + 1, index - ROWS_MAX + 1);
    const rows = (await this.#ask<LogRow[]>(leader, 'log', { group, from, count: index - from + 1 })) ?? [];
    const gave = rows.find((row) => row.index === index);
    if (gave === undefined || gave.session === null) return '';
    const gist = gistOf(gave.command);
    const sessions = new Set(rows.filter(({ command }) => gistOf(command) === gist).map(({ session }) => session ?? 0));
    const names = await Promise.all([...sessions].map((session) => this.#nameOf(session)));
    return `${names.join(' and ')} (${gist})`;
  }

  async #nameOf(session: number): Promise<string> {
    const leader = this.#connection.links.leaderOf(COORDINATION_GROUP);
    const rows = await this.#ask<{ id: number; client: string }[]>(leader, 'sessions', { after: session - 1 });
    const [row] = rows ?? [];
    if (row?.id !== session) return `session ${session}`;
    return row.client.replace(/^cache:/, 'the cache of ');
  }

  /** What a node answers; undefined when it cannot, may not, or does not know the word. */
  async #ask<T>(node: string, word: string, argument: object): Promise<T | undefined> {
    const terms = { timeout_ms: ASK_MS, signal: undefined, node, fence: '', onReceipt: undefined };
    const message = (correlation: number, deadline_ms: number) =>
      ({ kind: 'admin', correlation, deadline_ms, word, argument }) as const;
    try {
      const kind = { hasEffect: false, responseKind: 'answer', group: '' } as const;
      return (await this.#connection.query(terms, kind, message, fullResponse)).value as T;
    } catch {
      return undefined;
    }
  }
}

/** Commands among these requests, and among what caches asked for them. */
function asked(hops: readonly TraceHop[]): TraceHop[] {
  return hops.flatMap((hop) => [
    ...(hop.group !== '' && hop.index > 0 && hop.refused === '' ? [hop] : []),
    ...asked(hop.told?.hops ?? []),
  ]);
}

/** What a command does to what: `release deploy` of `release deploy x1`. */
function gistOf(command: string): string {
  return command.split(/[ ,]+/).slice(0, 2).join(' ');
}

function reportOf(parts: readonly Part[], began: number): TraceReport {
  const spans = parts.map(({ where, what, who, from, to, beside }) => ({
    where,
    what,
    who: who === '' ? null : who,
    at_us: Math.round((from - began) * 1000),
    us: Math.round((to - from) * 1000),
    waited: beside !== true,
  }));
  return {
    text: sentenceOf(parts.filter(({ beside }) => beside !== true)),
    spans: spans.sort((a, b) => a.at_us - b.at_us),
  };
}

/** The whole time, and what most of it was spent on. */
function sentenceOf(waits: readonly WaitInterval[]): string {
  const sums = new Map<string, number>();
  for (const wait of waits) sums.set(describeWait(wait), (sums.get(describeWait(wait)) ?? 0) + wait.to - wait.from);
  const all = [...sums.values()].reduce((sum, ms) => sum + ms, 0);
  const [first] = [...sums].sort(([, a], [, b]) => b - a);
  if (first === undefined) return 'no request was sent to any node';
  const [text, ms] = first;
  const unit = all >= 1000 ? 's' : 'ms';
  const spelled = (one: number) => {
    const value = unit === 's' ? one / 1000 : one;
    return value >= 10 ? String(Math.round(value)) : String(Number(value.toFixed(1)));
  };
  const most = spelled(ms) === spelled(all) ? 'all' : spelled(ms);
  return `${spelled(all)} ${unit}, ${most} of them waiting for ${text}`;
}
