/** Implements `Trace`: records the requests of traced calls, then queries the nodes for their timings. */

import { describeWait, type WaitInterval } from '../../schema/latency-breakdown.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { type EntryTimings, type TraceHop, toMemberTimes } from '../../schema/trace-data.js';
import { HopTracer } from '../session/calls/hop-tracer.js';
import { fullResponse } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import { noOptions } from '../session/option-names.js';
import type { Trace, TraceReport } from '../session/types.js';
import { buildPath, type PathSegment, type TracedEntry } from './critical-path.js';

const REPORT_OPTIONS = noOptions('trace.report');
const QUERY_TIMEOUT_MS = 1000;
/** Delays between timing queries to the leader, which repeat while a slower member is still writing the entry. */
const POLL_DELAYS_MS = [0, 20, 80, 250] as const;
/** Maximum number of log entries to search for the commands that ended a traced command's wait. */
const LOG_ROWS_MAX = 100;

const UNKNOWN_TIMES: EntryTimings = { appended: null, saved: null, committed: null, members: [] };

interface TracedLogRow {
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

  async report(...unused: unknown[]): Promise<TraceReport> {
    REPORT_OPTIONS.checkSurplusArgument(...unused);
    const ended_ms = this.now();
    await this.#awaitTimings();
    const entries = new Map<string, TracedEntry>();
    await Promise.all(
      commandHops(this.hops).map(async ({ node, group, index, endedBy }) => {
        const [commandEntry, grantEntry] = await Promise.all([
          this.#fetchEntry(node, group, index),
          endedBy > 0 ? this.#fetchEntry(node, group, endedBy, index) : undefined,
        ]);
        if (commandEntry !== undefined) entries.set(`${group} ${index}`, commandEntry);
        if (grantEntry !== undefined) entries.set(`${group} ${endedBy}`, grantEntry);
      }),
    );
    const { started_ms, leaderlessGroup } = this;
    return buildReport(
      buildPath(this.hops, { started_ms, ended_ms, leaderlessGroup }, (group, index) =>
        entries.get(`${group} ${index}`),
      ),
      started_ms,
    );
  }

  /** Resolves when every node has reported its timings, or after `QUERY_TIMEOUT_MS`. */
  #awaitTimings(): Promise<void> {
    return new Promise((resolve) => {
      const timeoutTimer = this.#connection.timers.setStrict(QUERY_TIMEOUT_MS, resolve);
      this.whenComplete(() => {
        timeoutTimer.cancel();
        resolve();
      });
    });
  }

  /** Fetches a log entry's timings. `waiterIndex` is the index of the command whose wait the entry ended, if any. */
  async #fetchEntry(
    leader: string,
    group: string,
    index: number,
    waiterIndex?: number,
  ): Promise<TracedEntry | undefined> {
    const sender = waiterIndex === undefined ? '' : this.#describeSender(leader, group, index, waiterIndex);
    let times: EntryTimings | undefined;
    for (const delay_ms of POLL_DELAYS_MS) {
      if (delay_ms > 0) await new Promise<void>((resolve) => this.#connection.timers.setStrict(delay_ms, resolve));
      times = await this.#queryAdmin<EntryTimings>(leader, 'trace', { group, index });
      if (times?.members.map(toMemberTimes).every(({ sent, answered }) => sent === null || answered !== null) !== false)
        break;
    }
    // A leader that reports no timings can still identify the entry's sender.
    if (times === undefined) return { leader, times: UNKNOWN_TIMES, diskTimeOf: () => undefined, sender: await sender };
    const durations = new Map<string, number>();
    const acknowledged = times.members.map(toMemberTimes).filter(({ answered }) => answered !== null);
    await Promise.all(
      acknowledged.map(async ({ id: member }) => {
        const { appended = null, saved = null } =
          (await this.#queryAdmin<EntryTimings>(member, 'trace', { group, index })) ?? {};
        if (appended !== null && saved !== null) durations.set(member, saved - appended);
      }),
    );
    return { leader, times, diskTimeOf: (member) => durations.get(member), sender: await sender };
  }

  /**
   * Describes the client and command that ended a wait, such as `ada (release deploy)`. Also names other clients that
   * sent the same command during the wait, because each of them held part of what was requested.
   */
  async #describeSender(leader: string, group: string, index: number, waiterIndex: number): Promise<string> {
    const from = Math.max(waiterIndex + 1, index - LOG_ROWS_MAX + 1);
    const rows =
      (await this.#queryAdmin<TracedLogRow[]>(leader, 'log', { group, from, count: index - from + 1 })) ?? [];
    const grantRow = rows.find((row) => row.index === index);
    if (grantRow === undefined || grantRow.session === null) return '';
    const summary = summarizeCommand(grantRow.command);
    const sessions = new Set(
      rows.filter(({ command }) => summarizeCommand(command) === summary).map(({ session }) => session ?? 0),
    );
    const names = await Promise.all([...sessions].map((session) => this.#fetchClientName(session)));
    return `${names.join(' and ')} (${summary})`;
  }

  async #fetchClientName(session: number): Promise<string> {
    const leader = this.#connection.links.leaderOf(COORDINATION_GROUP);
    const rows = await this.#queryAdmin<{ id: number; client: string }[]>(leader, 'sessions', { after: session - 1 });
    const [row] = rows ?? [];
    if (row?.id !== session) return `session ${session}`;
    return row.client.replace(/^cache:/, 'the cache of ');
  }

  /** Sends an admin request to `node`. Returns undefined if it fails, for example as forbidden or unsupported. */
  async #queryAdmin<T>(node: string, command: string, argument: object): Promise<T | undefined> {
    const options = { timeout_ms: QUERY_TIMEOUT_MS, signal: undefined, node, fence: '', onReceipt: undefined };
    const buildMessage = (correlation: number, deadline_ms: number) =>
      ({ kind: 'admin', correlation, deadline_ms, word: command, argument }) as const;
    try {
      const kind = { hasEffect: false, responseKind: 'answer', group: '' } as const;
      return (await this.#connection.query(options, kind, buildMessage, fullResponse)).value as T;
    } catch {
      return undefined;
    }
  }
}

/** Returns the hops that ran a command, including those that a node's cache sent on behalf of the call. */
function commandHops(hops: readonly TraceHop[]): TraceHop[] {
  return hops.flatMap((hop) => [
    ...(hop.group !== '' && hop.index > 0 && hop.refused === '' ? [hop] : []),
    ...commandHops(hop.told?.hops ?? []),
  ]);
}

/** Returns a command's verb and object, such as `release deploy` for `release deploy x1`. */
function summarizeCommand(command: string): string {
  return command.split(/[ ,]+/).slice(0, 2).join(' ');
}

function buildReport(segments: readonly PathSegment[], started_ms: number): TraceReport {
  const spans = segments.map(({ where, what, who, from, to, isConcurrent }) => ({
    where,
    what,
    who: who === '' ? null : who,
    at_us: Math.round((from - started_ms) * 1000),
    us: Math.round((to - from) * 1000),
    waited: isConcurrent !== true,
  }));
  return {
    text: formatSummary(segments.filter(({ isConcurrent }) => isConcurrent !== true)),
    spans: spans.sort((a, b) => a.at_us - b.at_us),
  };
}

/** Returns a sentence with the total time and its largest component. */
function formatSummary(waits: readonly WaitInterval[]): string {
  const sums = new Map<string, number>();
  for (const wait of waits) sums.set(describeWait(wait), (sums.get(describeWait(wait)) ?? 0) + wait.to - wait.from);
  const total_ms = [...sums.values()].reduce((sum, ms) => sum + ms, 0);
  const [largest] = [...sums].sort(([, a], [, b]) => b - a);
  if (largest === undefined) return 'no request was sent to any node';
  const [text, ms] = largest;
  const unit = total_ms >= 1000 ? 's' : 'ms';
  const formatDuration = (duration_ms: number) => {
    const value = unit === 's' ? duration_ms / 1000 : duration_ms;
    return value >= 10 ? String(Math.round(value)) : String(Number(value.toFixed(1)));
  };
  const share = formatDuration(ms) === formatDuration(total_ms) ? 'all' : formatDuration(ms);
  return `${formatDuration(total_ms)} ${unit}, ${share} of them waiting for ${text}`;
}
