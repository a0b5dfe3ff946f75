/** Breaks a command's latency down into intervals, each attributed to a cause such as a disk or a network link. */
import type { EntryTimings } from './trace-data.js';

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

export interface WaitInterval {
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

/** The name that represents the client in the `where` and `who` of an interval. */
export const TRACE_CLIENT = 'client';

/** Returns the ms from a log entry's arrival at `member` until it was on disk there, or undefined if unknown. */
export type DiskTimeLookup = (member: string) => number | undefined;

/**
 * Divides the leader's time from a command's arrival to its response into contiguous intervals. The wait for
 * replication is attributed to the member whose acknowledgement completed the majority.
 */
export function breakDownLatency(
  leader: string,
  arrived: number,
  responded: number,
  timings: EntryTimings,
  diskTimeOf: DiskTimeLookup,
): WaitInterval[] {
  const { appended, committed, members } = timings;
  if (appended === null || committed === null || committed > responded || committed < arrived)
    return [workInterval(leader, arrived, responded)];
  const started = Math.max(appended, arrived);
  const decidingMember = members.find(([, , time]) => time === committed);
  if (decidingMember === undefined)
    return [
      workInterval(leader, arrived, started),
      { what: 'disk', where: leader, who: '', from: started, to: committed },
      workInterval(leader, committed, responded),
    ];
  const [member, time] = decidingMember;
  const sent = Math.min(Math.max(time ?? started, started), committed);
  return [
    workInterval(leader, arrived, sent),
    ...breakDownReplication(leader, member, sent, committed, diskTimeOf(member)),
    workInterval(leader, committed, responded),
  ];
}

/** Splits replication time into send, disk and return. The two trips are assumed equal, because clocks differ. */
export function breakDownReplication(
  leader: string,
  member: string,
  sent: number,
  responded: number,
  disk_ms: number | undefined,
): WaitInterval[] {
  if (disk_ms === undefined) return [{ what: 'member', where: member, who: '', from: sent, to: responded }];
  const one_way_ms = Math.max(0, responded - sent - disk_ms) / 2;
  return [
    { what: 'way', where: leader, who: member, from: sent, to: sent + one_way_ms },
    { what: 'disk', where: member, who: '', from: sent + one_way_ms, to: responded - one_way_ms },
    { what: 'way', where: leader, who: member, from: responded - one_way_ms, to: responded },
  ];
}

export function workInterval(where: string, from: number, to: number): WaitInterval {
  return { what: 'work', where, who: '', from, to };
}

/** Describes what an interval was spent waiting for, such as `the disk of n2`. */
export function describeWait({ what, where, who }: Pick<WaitInterval, 'what' | 'where' | 'who'>): string {
  switch (what) {
    case 'way':
      return where === TRACE_CLIENT
        ? `the round trip to ${who}`
        : `the link between ${[where, who].sort().join(' and ')}`;
    case 'disk':
      return `the disk of ${where}`;
    case 'line':
      return who === '' ? 'its turn' : who;
    case 'leader':
      return `a leader of ${where}`;
    case 'refused':
      return `${where}, which returned ${who}`;
    case 'work':
      return where === TRACE_CLIENT ? 'the client' : where;
    case 'member':
      return where;
  }
}
