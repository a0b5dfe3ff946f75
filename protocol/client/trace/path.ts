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
export interface Entry {
  readonly leader: string;
  readonly times: EntryTimings;
  readonly stay: MemberDiskTime;
  /** Who has sent the command, and which, for those that ended the wait of another one; else ''. */
  readonly sender: string;
}

/** What has been found out about entries; undefined where nobody has told. */
export type EntryOf = (group: string, index: number) => Entry | undefined;

/** A part of the way. Those that are not `beside` follow each other without gaps, from the call to its end. */
export interface Part extends WaitInterval {
  /** It went on meanwhile, and nobody waited for it. */
  readonly beside?: true;
}

/** The way of a call that lasted from `began` to `ended`. `leaderless`: the group whose leader the client did not know at first, or ''. */
export function pathOf(
  hops: readonly TraceHop[],
  { began, ended, leaderless }: { readonly began: number; readonly ended: number; readonly leaderless: string },
  entryOf: EntryOf,
): Part[] {
  return new Walk(entryOf, leaderless).call(TRACE_CLIENT, hops, began, ended).filter(({ from, to }) => to > from);
}

class Walk {
  readonly #entryOf: EntryOf;
  readonly #leaderless: string;

  constructor(entryOf: EntryOf, leaderless: string) {
    this.#entryOf = entryOf;
    this.#leaderless = leaderless;
  }

  /** Goes back from the end: of requests that were under way together, the one that was answered last held the call up. */
  call(where: string, hops: readonly TraceHop[], began: number, ended: number): Part[] {
    const parts: Part[][] = [];
    const endOf = (hop: TraceHop) => (hop.isWaiting ? ended : (hop.ended ?? hop.answered ?? ended));
    let next: TraceHop | undefined;
    for (let end = ended; end > began; end = next.sent) {
      const last = hops
        .filter((hop) => hop.sent < end && endOf(hop) <= end)
        .reduce<TraceHop | undefined>((a, b) => (a === undefined || endOf(b) >= endOf(a) ? b : a), undefined);
      const from = last === undefined ? began : endOf(last);
      parts.unshift([this.#pause(where, last, next, from, end)]);
      if (last === undefined) break;
      parts.unshift(this.#hop(where, last, from));
      next = last;
    }
    return parts.flat();
  }

  /** Between two requests. Where the one before was refused, or nobody was known to ask, the next one waited for a leader. */
  #pause(
    where: string,
    last: TraceHop | undefined,
    next: TraceHop | undefined,
    from: number,
    to: number,
  ): WaitInterval {
    const isLost = last === undefined ? this.#leaderless === next?.group : last.refused !== '';
    if (!isLost || next === undefined || next.group === '') return workInterval(where, from, to);
    return { what: 'leader', where: next.group, who: '', from, to };
  }

  #hop(where: string, hop: TraceHop, end: number): Part[] {
    const { node, sent, refused, told } = hop;
    const answered = hop.answered ?? end;
    if (refused !== '') return [{ what: 'refused', where: node, who: refused, from: sent, to: answered }];
    const entry = hop.group === '' ? undefined : this.#entryOf(hop.group, hop.index);
    // The cache of a node asks without being told: then its command was with the leader for as long as its entry needed.
    const { appended = null, committed = null } = entry?.times ?? {};
    const stay = told ?? (appended === null || committed === null ? null : { arrived: appended, answered: committed });
    const way = stay === null ? 0 : Math.max(0, answered - sent - (stay.answered - stay.arrived)) / 2;
    const ahead = stay === null ? 0 : sent + way - stay.arrived;
    const asked: Part[] =
      stay === null
        ? [{ what: 'member', where: node, who: '', from: sent, to: answered }]
        : [
            between(where, node, sent, sent + way),
            ...within(moved(this.#at(hop, entry, stay.arrived, stay.answered), ahead), sent + way, answered - way),
            between(where, node, answered - way, answered),
          ];
    return hop.ended === null && !hop.isWaiting ? asked : [...asked, ...this.#line(where, hop, answered, end, ahead)];
  }

  /** What the node did between the arrival of the request and its answer. */
  #at({ node, told }: TraceHop, entry: Entry | undefined, arrived: number, answered: number): Part[] {
    if (entry !== undefined)
      return [...breakDownEntry(node, arrived, answered, entry.times, entry.stay), ...othersOf(entry)];
    const { by = '', stored = false, hops = [] } = told ?? {};
    const waits = this.call(node, hops, arrived, answered);
    const last = waits.at(-1);
    if (by === '' || last?.what !== 'work') return waits;
    const waited = stored ? ({ what: 'member', where: by } as const) : ({ what: 'way', who: by } as const);
    return [...waits.slice(0, -1), { ...last, ...waited }];
  }

  /** The wait in a line: until somebody else did something, and then until that was safe. `ahead`: of the clock of the leader. */
  #line(where: string, { group, endedBy, heldBy }: TraceHop, from: number, to: number, ahead: number): Part[] {
    const entry = endedBy === 0 ? undefined : this.#entryOf(group, endedBy);
    const { appended = null, committed = null } = entry?.times ?? {};
    const who = heldBy || (entry?.sender ?? '');
    if (entry === undefined || appended === null || committed === null)
      return [{ what: 'line', where: group, who, from, to }];
    const given = clamp(appended + ahead, from, to);
    const safe = clamp(committed + ahead, given, to);
    return [
      { what: 'line', where: group, who, from, to: given },
      ...within(moved(breakDownEntry(entry.leader, appended, committed, entry.times, entry.stay), ahead), given, safe),
      between(where, entry.leader, safe, to),
    ];
  }
}

/** Disks that had the entry too, and that nobody waited for. */
function othersOf({ leader, times, stay }: Entry): Part[] {
  const { appended, saved, committed, members } = times;
  const own = appended === null || saved === null || saved === committed ? [] : [{ from: appended, to: saved }];
  const others = members.flatMap(([member, left, answered]) =>
    left === null || answered === null || answered === committed
      ? []
      : breakDownReplication(leader, member, left, answered, stay(member)),
  );
  return [...own.map((span) => ({ what: 'disk', where: leader, who: '', ...span }) as const), ...others].map(
    (wait) => ({
      ...wait,
      beside: true,
    }),
  );
}

/** The way from one node to another. The cache of a node may ask the node itself. */
function between(where: string, who: string, from: number, to: number): WaitInterval {
  return where === who ? workInterval(where, from, to) : { what: 'way', where, who, from, to };
}

function moved(parts: readonly Part[], by: number): Part[] {
  return parts.map((part) => ({ ...part, from: part.from + by, to: part.to + by }));
}

/** No clock is so exact that what a node did always fits between question and answer. */
function within(parts: readonly Part[], least: number, most: number): Part[] {
  return parts.map((part) =>
    part.beside ? part : { ...part, from: clamp(part.from, least, most), to: clamp(part.to, least, most) },
  );
}

function clamp(value: number, least: number, most: number): number {
  return Math.min(Math.max(value, least), most);
}
