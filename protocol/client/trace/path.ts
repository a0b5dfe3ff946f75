/**
 * The way of a call, put together from what its client noted and what nodes have told. Each tells times by its own clock, so only durations count: what a node
 * did is put in the middle between question and answer, and half of the rest is the way there.
 */
import type { EntryTimings, TraceHop } from '../../told.js';
import {
  breakDownEntry,
  breakDownReplication,
  type MemberDiskTime,
  TRACE_CLIENT,
  type WaitInterval,
  workInterval,
} from '../../waits.js';

/** An entry of a log, as its leader and the other members tell of it. */
export interface TracedEntry {
  readonly leader: string;
  readonly times: EntryTimings;
  readonly memberDuration: MemberDiskTime;
  /** Who has sent the command, and which, for those that ended the wait of another one; else ''. */
  readonly sender: string;
}

/** What has been found out about entries; undefined where nobody has told. */
export type EntryLookup = (group: string, index: number) => TracedEntry | undefined;

/** A part of the way. Those that are not `beside` follow each other without gaps, from the call to its end. */
export interface PathSegment extends WaitInterval {
  /** It went on meanwhile, and nobody waited for it. */
  readonly isConcurrent?: true;
}

/** The way of a call that lasted from `began` to `ended`. `leaderless`: the group whose leader the client did not know at first, or ''. */
export function buildPath(
  hops: readonly TraceHop[],
  {
    started_ms,
    ended_ms,
    leaderlessGroup,
  }: { readonly started_ms: number; readonly ended_ms: number; readonly leaderlessGroup: string },
  findEntry: EntryLookup,
): PathSegment[] {
  return new PathBuilder(findEntry, leaderlessGroup)
    .callSegments(TRACE_CLIENT, hops, started_ms, ended_ms)
    .filter(({ from, to }) => to > from);
}

class PathBuilder {
  readonly #findEntry: EntryLookup;
  readonly #leaderlessGroup: string;

  constructor(findEntry: EntryLookup, leaderlessGroup: string) {
    this.#findEntry = findEntry;
    this.#leaderlessGroup = leaderlessGroup;
  }

  /** Goes back from the end: of requests that were under way together, the one that was answered last held the call up. */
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

  /** Between two requests. Where the one before was refused, or nobody was known to ask, the next one waited for a leader. */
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
    // The cache of a node asks without being told: then its command was with the leader for as long as its entry needed.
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

  /** What the node did between the arrival of the request and its answer. */
  #nodeSegments(
    { node, told }: TraceHop,
    entry: TracedEntry | undefined,
    arrived: number,
    answered: number,
  ): PathSegment[] {
    if (entry !== undefined)
      return [
        ...breakDownEntry(node, arrived, answered, entry.times, entry.memberDuration),
        ...concurrentWrites(entry),
      ];
    const { by = '', stored = false, hops = [] } = told ?? {};
    const waits = this.callSegments(node, hops, arrived, answered);
    const last = waits.at(-1);
    if (by === '' || last?.what !== 'work') return waits;
    const waitDetails = stored ? ({ what: 'member', where: by } as const) : ({ what: 'way', who: by } as const);
    return [...waits.slice(0, -1), { ...last, ...waitDetails }];
  }

  /** The wait in a line: until somebody else did something, and then until that was safe. `ahead`: of the clock of the leader. */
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
          breakDownEntry(entry.leader, appended, committed, entry.times, entry.memberDuration),
          clockOffset_ms,
        ),
        granted_ms,
        committed_ms,
      ),
      networkSegment(where, entry.leader, committed_ms, to),
    ];
  }
}

/** Disks that had the entry too, and that nobody waited for. */
function concurrentWrites({ leader, times, memberDuration }: TracedEntry): PathSegment[] {
  const { appended, saved, committed, members } = times;
  const leaderWrites =
    appended === null || saved === null || saved === committed ? [] : [{ from: appended, to: saved }];
  const followerWrites = members.flatMap(([member, sent, answered]) =>
    sent === null || answered === null || answered === committed
      ? []
      : breakDownReplication(leader, member, sent, answered, memberDuration(member)),
  );
  return [
    ...leaderWrites.map((span) => ({ what: 'disk', where: leader, who: '', ...span }) as const),
    ...followerWrites,
  ].map((wait) => ({
    ...wait,
    isConcurrent: true,
  }));
}

/** The way from one node to another. The cache of a node may ask the node itself. */
function networkSegment(where: string, who: string, from: number, to: number): WaitInterval {
  return where === who ? workInterval(where, from, to) : { what: 'way', where, who, from, to };
}

function shiftSegments(segments: readonly PathSegment[], offset_ms: number): PathSegment[] {
  return segments.map((segment) => ({ ...segment, from: segment.from + offset_ms, to: segment.to + offset_ms }));
}

/** No clock is so exact that what a node did always fits between question and answer. */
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
