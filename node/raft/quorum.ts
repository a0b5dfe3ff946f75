/** Majorities, simple and joint (thesis 4.3). Pure functions over a configuration. */
import type { Configuration, NodeId } from './types.js';

/** The state of an election. */
export type Tally = 'won' | 'lost' | 'open';

/** Counts votes: true granted, false refused, undefined not answered. In a joint configuration, both halves have to be won. */
export function tally(configuration: Configuration, voteOf: (id: NodeId) => boolean | undefined): Tally {
  const incoming = tallyHalf(configuration.voters, voteOf);
  const outgoing = tallyHalf(configuration.outgoing, voteOf);
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'open';
}

/** The greatest value that a quorum has reached, given the value of each voter: for example the commit index, or a confirmed round. */
export function reached(configuration: Configuration, at: (id: NodeId) => number): number {
  return Math.min(reachedHalf(configuration.voters, at), reachedHalf(configuration.outgoing, at));
}

/** True when the members for which `has` holds form a quorum. */
export function isQuorum(configuration: Configuration, has: (id: NodeId) => boolean): boolean {
  return tally(configuration, has) === 'won';
}

/** True when `id` has a vote in either half. */
export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.outgoing.includes(id);
}

/** All members, each once, in a fixed order. */
export function everyone(configuration: Configuration): NodeId[] {
  return [...new Set([...configuration.voters, ...configuration.outgoing, ...configuration.learners])];
}

// An empty half agrees with everything: so a simple configuration is a special case of a joint one.
function tallyHalf(voters: readonly NodeId[], voteOf: (id: NodeId) => boolean | undefined): Tally {
  if (voters.length === 0) return 'won';
  const majority = (voters.length >> 1) + 1;
  let granted = 0;
  let refused = 0;
  for (const id of voters) {
    const vote = voteOf(id);
    if (vote === true) granted++;
    else if (vote === false) refused++;
  }
  if (granted >= majority) return 'won';
  return refused > voters.length - majority ? 'lost' : 'open';
}

function reachedHalf(voters: readonly NodeId[], at: (id: NodeId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  // By insertion, the greatest first: this runs for every acknowledgement, and `sort` takes longer to begin than a few values take here.
  const values: number[] = [];
  for (const id of voters) {
    const value = at(id);
    let place = values.length;
    for (; place > 0 && (values[place - 1] as number) < value; place--) values[place] = values[place - 1] as number;
    values[place] = value;
  }
  return values[voters.length >> 1] ?? 0;
}

/** Largest difference between clocks that agree, ms. */
const AGREEMENT_MS = 60_000;

/**
 * The latest time that a quorum with agreeing clocks has reached; undefined when there is no such quorum. `clockOf` may not know all clocks. As long as only a
 * minority of clocks is wrong, the result is never later than the latest right one; and if all clocks are known, never earlier than the earliest right one.
 */
export function agreedTime(
  configuration: Configuration,
  clockOf: (id: NodeId) => number | undefined,
): number | undefined {
  const incoming = agreedTimeOfHalf(configuration.voters, clockOf);
  if (configuration.outgoing.length === 0 || incoming === undefined) return incoming;
  const outgoing = agreedTimeOfHalf(configuration.outgoing, clockOf);
  return outgoing === undefined ? undefined : Math.min(incoming, outgoing);
}

function agreedTimeOfHalf(voters: readonly NodeId[], clockOf: (id: NodeId) => number | undefined): number | undefined {
  const others = voters.length >> 1;
  const clocks = voters.flatMap((id) => clockOf(id) ?? []).sort((a, b) => b - a);
  return clocks.find((clock, i) => i >= others && (clocks[i - others] ?? 0) - clock <= AGREEMENT_MS);
}
