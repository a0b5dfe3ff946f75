/** Where the time of a command went: what each part of it was spent on, and the way of an entry from the arrival of its command to the answer. */
import type { EntryTimes } from './told.js';

/**
 * What a part of a request's time was spent on.
 *
 * - `way`: network time between `where` and `who`.
 * - `disk`: a write to the disk of `where`.
 * - `work`: processing on `where`, of this request or of others.
 * - `line`: waiting for a lock, message or other resource, until the action in `who` made it available.
 * - `leader`: waiting for the Raft group `where` to elect a leader.
 * - `refused`: an attempt that the node `where` rejected with the error code `who`, or lost by disconnecting.
 * - `member`: waiting for the member `where`, with no further breakdown available.
 */
export type WaitKind = 'way' | 'disk' | 'work' | 'line' | 'leader' | 'refused' | 'member';

/** One interval of a request's time, and what it was spent on. */
export interface Wait {
  /** What the time was spent on. */
  readonly what: WaitKind;
  /** Where the time was spent: a node ID, `client`, or a Raft group. */
  readonly where: string;
  /** The other party or the error code, depending on `what`. Empty if there is none. */
  readonly who: string;
  /** Start of the interval, in milliseconds on the clock of the process that reports it. */
  readonly from: number;
  /** End of the interval, in milliseconds on the clock of the process that reports it. */
  readonly to: number;
}

/** How the one that asks is called among the nodes. */
export const CLIENT = 'client';

/** How long an entry was at a member, from its arrival there until it was on the disk, ms; undefined when nobody knows. */
export type StayAt = (member: string) => number | undefined;

/** What a leader did and waited for from the arrival of a command to its answer, without gaps. The answer that made the majority tells whom it waited for. */
export function waitsOfEntry(
  leader: string,
  arrived: number,
  answered: number,
  times: EntryTimes,
  stay: StayAt,
): Wait[] {
  const { appended, committed, members } = times;
  if (appended === null || committed === null || committed > answered || committed < arrived)
    return [work(leader, arrived, answered)];
  const began = Math.max(appended, arrived);
  const last = members.find(([, , at]) => at === committed);
  if (last === undefined)
    return [
      work(leader, arrived, began),
      { what: 'disk', where: leader, who: '', from: began, to: committed },
      work(leader, committed, answered),
    ];
  const [member, at] = last;
  const left = Math.min(Math.max(at ?? began, began), committed);
  return [
    work(leader, arrived, left),
    ...waitsOfMember(leader, member, left, committed, stay(member)),
    work(leader, committed, answered),
  ];
}

/** An entry on its way to a member, on the disk there, and the answer on its way back. Both ways count as equally long, for no two clocks agree. */
export function waitsOfMember(
  leader: string,
  member: string,
  left: number,
  answered: number,
  stay: number | undefined,
): Wait[] {
  if (stay === undefined) return [{ what: 'member', where: member, who: '', from: left, to: answered }];
  const way = Math.max(0, answered - left - stay) / 2;
  return [
    { what: 'way', where: leader, who: member, from: left, to: left + way },
    { what: 'disk', where: member, who: '', from: left + way, to: answered - way },
    { what: 'way', where: leader, who: member, from: answered - way, to: answered },
  ];
}

export function work(where: string, from: number, to: number): Wait {
  return { what: 'work', where, who: '', from, to };
}

/** What somebody waited for, in words: `the disk of n2`. */
export function waitText({ what, where, who }: Pick<Wait, 'what' | 'where' | 'who'>): string {
  switch (what) {
    case 'way':
      return where === CLIENT ? `the round trip to ${who}` : `the link between ${[where, who].sort().join(' and ')}`;
    case 'disk':
      return `the disk of ${where}`;
    case 'line':
      return who === '' ? 'its turn' : who;
    case 'leader':
      return `a leader of ${where}`;
    case 'refused':
      return `${where}, which returned ${who}`;
    case 'work':
      return where === CLIENT ? 'the client' : where;
    case 'member':
      return where;
  }
}
