/**
 * Builds a call's critical path from the timings of the client and the nodes. Their clocks differ, so only durations
 * are used: a node's work is centered between request and response, and the rest counts as network time.
 */

import {
  breakDownLatency,
  breakDownReplication,
  type DiskTimeLookup,
  TRACE_CLIENT,
  type WaitInterval,
  workInterval,
} from '../../schema/latency-breakdown.js';
import type { EntryTimings, TraceHop } from '../../schema/trace-data.js';

/** The timings of a Raft log entry, as reported by the leader and the other members. */
export interface TracedEntry {
  readonly leader: string;
  readonly times: EntryTimings;
  readonly diskTimeOf: DiskTimeLookup;
  /** If the entry ended another command's wait, describes the client and command that sent it. Otherwise ''. */
  readonly sender: string;
}

export type EntryLookup = (group: string, index: number) => TracedEntry | undefined;

/** An interval of a traced call. Segments that are not concurrent cover the whole call without gaps. */
export interface PathSegment extends WaitInterval {
  /** True if the segment ran concurrently with the critical path, so the call did not wait for it. */
  readonly isConcurrent?: true;
}

/** Returns the segments of a call. `leaderlessGroup` is a Raft group whose leader was unknown at first, or ''. */
export function buildPath(
  hops: readonly TraceHop[],
  {
    started_ms,
    ended_ms,
    leaderlessGroup,
  }: { readonly started_ms: number; readonly ended_ms: number; readonly leaderlessGroup: string },
  findEntry: EntryLookup,
): PathSegment[] {
  const segments = new PathBuilder(findEntry, leaderlessGroup).callSegments(TRACE_CLIENT, hops, started_ms, ended_ms);
  return nameInterruptedWaits(segments).filter(({ from, to }) => to > from);
}

/** A leader change splits a wait into several segments, and only the last one knows whom the call waited for. */
function nameInterruptedWaits(segments: readonly PathSegment[]): PathSegment[] {
  return segments.map((segment, i) => {
    if (segment.what !== 'line' || segment.who !== '') return segment;
    const last = segments.slice(i).find(({ what, where, who }) => what === 'line' && where === segment.where && who);
    return { ...segment, who: last?.who ?? '' };
  });
}

class PathBuilder {
  readonly #findEntry: EntryLookup;
  readonly #leaderlessGroup: string;

  constructor(findEntry: EntryLookup, leaderlessGroup: string) {
    this.#findEntry = findEntry;
    this.#leaderlessGroup = leaderlessGroup;
  }

  /** Walks backward from the end of the call. Among concurrent requests, the last to finish is on the critical path. */
  callSegments(where: string, hops: readonly TraceHop[], started_ms: number, ended_ms: number): PathSegment[] {
    const segments: PathSegment[][] = [];
    const endOf = (hop: TraceHop) => (hop.isWaiting ? ended_ms : (hop.ended ?? hop.answered ?? ended_ms));
    let next: TraceHop | undefined;
    for (let end = ended_ms; end > started_ms; end = next.sent) {
      const last = hops
        .filter((hop) => hop.sent < end && endOf(hop) <= end)
        .reduce<TraceHop | undefined>((a, b) => (a === undefined || endOf(b) >= endOf(a) ? b : a), undefined);
      const from = last === undefined ? started_ms : endOf(last);
      segments.unshift([this.#gapSegment(where, last, next, from, end)]);
      if (last === undefined) break;
      segments.unshift(this.#hopSegments(where, last, from));
      next = last;
    }
    return segments.flat();
  }

  /** The gap between two requests counts as waiting for a leader if it follows a rejection or no leader was known. */
  #gapSegment(
    where: string,
    last: TraceHop | undefined,
    next: TraceHop | undefined,
    from: number,
    to: number,
  ): WaitInterval {
    const lackedLeader = last === undefined ? this.#leaderlessGroup === next?.group : last.refused !== '';
    if (!lackedLeader || next === undefined || next.group === '') return workInterval(where, from, to);
    return { what: 'leader', where: next.group, who: '', from, to };
  }

  #hopSegments(where: string, hop: TraceHop, end: number): PathSegment[] {
    const { node, sent, refused, told } = hop;
    const answered = hop.answered ?? end;
    if (refused !== '') return [{ what: 'refused', where: node, who: refused, from: sent, to: answered }];
    const entry = hop.group === '' ? undefined : this.#findEntry(hop.group, hop.index);
    // A node's cache sends commands without tracing them, so use the entry's append and commit times instead.
    const { appended = null, committed = null } = entry?.times ?? {};
    const atNode =
      told ?? (appended === null || committed === null ? null : { arrived: appended, answered: committed });
    const oneWay_ms = atNode === null ? 0 : Math.max(0, answered - sent - (atNode.answered - atNode.arrived)) / 2;
    const clockOffset_ms = atNode === null ? 0 : sent + oneWay_ms - atNode.arrived;
    const requestSegments: PathSegment[] =
      atNode === null
        ? [{ what: 'member', where: node, who: '', from: sent, to: answered }]
        : [
            networkSegment(where, node, sent, sent + oneWay_ms),
            ...clampSegments(
              shiftSegments(this.#nodeSegments(hop, entry, atNode.arrived, atNode.answered), clockOffset_ms),
              sent + oneWay_ms,
              answered - oneWay_ms,
            ),
            networkSegment(where, node, answered - oneWay_ms, answered),
          ];
    return hop.ended === null && !hop.isWaiting
      ? requestSegments
      : [...requestSegments, ...this.#waitQueueSegments(where, hop, answered, end, clockOffset_ms)];
  }

  /** Returns what the node did between the arrival of the request and its response. */
  #nodeSegments(
    { node, told }: TraceHop,
    entry: TracedEntry | undefined,
    arrived: number,
    answered: number,
  ): PathSegment[] {
    if (entry !== undefined)
      return [...breakDownLatency(node, arrived, answered, entry.times, entry.diskTimeOf), ...concurrentWrites(entry)];
    const { by = '', stored = false, hops = [] } = told ?? {};
    const waits = this.callSegments(node, hops, arrived, answered);
    const last = waits.at(-1);
    if (by === '' || last?.what !== 'work') return waits;
    const waitDetails = stored ? ({ what: 'member', where: by } as const) : ({ what: 'way', who: by } as const);
    return [...waits.slice(0, -1), { ...last, ...waitDetails }];
  }

  /** Splits the time in a wait queue into the wait for another client's command, and the commit of that command. */
  #waitQueueSegments(
    where: string,
    { group, endedBy, heldBy }: TraceHop,
    from: number,
    to: number,
    clockOffset_ms: number,
  ): PathSegment[] {
    const entry = endedBy === 0 ? undefined : this.#findEntry(group, endedBy);
    const { appended = null, committed = null } = entry?.times ?? {};
    const who = heldBy || (entry?.sender ?? '');
    if (entry === undefined || appended === null || committed === null)
      return [{ what: 'line', where: group, who, from, to }];
    const granted_ms = clamp(appended + clockOffset_ms, from, to);
    const committed_ms = clamp(committed + clockOffset_ms, granted_ms, to);
    return [
      { what: 'line', where: group, who, from, to: granted_ms },
      ...clampSegments(
        shiftSegments(
          breakDownLatency(entry.leader, appended, committed, entry.times, entry.diskTimeOf),
          clockOffset_ms,
        ),
        granted_ms,
        committed_ms,
      ),
      networkSegment(where, entry.leader, committed_ms, to),
    ];
  }
}

/** Returns the disk writes of the entry that its commit did not wait for. */
function concurrentWrites({ leader, times, diskTimeOf }: TracedEntry): PathSegment[] {
  const { appended, saved, committed, members } = times;
  const leaderWrites =
    appended === null || saved === null || saved === committed ? [] : [{ from: appended, to: saved }];
  const followerWrites = members.flatMap(([member, sent, answered]) =>
    sent === null || answered === null || answered === committed
      ? []
      : breakDownReplication(leader, member, sent, answered, diskTimeOf(member)),
  );
  return [
    ...leaderWrites.map((span) => ({ what: 'disk', where: leader, who: '', ...span }) as const),
    ...followerWrites,
  ].map((wait) => ({
    ...wait,
    isConcurrent: true,
  }));
}

/** Returns the network time between two nodes. A request from a node's cache to the same node counts as work. */
function networkSegment(where: string, who: string, from: number, to: number): WaitInterval {
  return where === who ? workInterval(where, from, to) : { what: 'way', where, who, from, to };
}

function shiftSegments(segments: readonly PathSegment[], offset_ms: number): PathSegment[] {
  return segments.map((segment) => ({ ...segment, from: segment.from + offset_ms, to: segment.to + offset_ms }));
}

/** Clock errors can make a node's work appear to extend beyond the request or the response, so clamp it. */
function clampSegments(segments: readonly PathSegment[], min: number, max: number): PathSegment[] {
  return segments.map((segment) =>
    segment.isConcurrent
      ? segment
      : { ...segment, from: clamp(segment.from, min, max), to: clamp(segment.to, min, max) },
  );
}

function clamp(value: number, min: number, max: number): number {
  return Math.min(Math.max(value, min), max);
}
