/** Majorities, simple and joint (thesis 4.3). Pure functions over a configuration. */
import type { Configuration, NodeId } from './types.js';

/** The state of an election. */
export type ElectionResult = 'won' | 'lost' | 'open';

/** Counts votes: true granted, false refused, undefined not answered. In a joint configuration, both halves have to be won. */
export function tallyVotes(configuration: Configuration, voteOf: (id: NodeId) => boolean | undefined): ElectionResult {
  const incoming = tallyVoterSet(configuration.voters, voteOf);
  const outgoing = tallyVoterSet(configuration.outgoing, voteOf);
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'open';
}

/** The greatest value that a quorum has reached, given the value of each voter: for example the commit index, or a confirmed round. */
export function quorumValue(configuration: Configuration, valueOf: (id: NodeId) => number): number {
  return Math.min(majorityValue(configuration.voters, valueOf), majorityValue(configuration.outgoing, valueOf));
}

/** True when the members for which `has` holds form a quorum. */
export function isQuorum(configuration: Configuration, has: (id: NodeId) => boolean): boolean {
  return tallyVotes(configuration, has) === 'won';
}

/** True when `id` has a vote in either half. */
export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.outgoing.includes(id);
}

/** All members, each once, in a fixed order. */
export function allMembers(configuration: Configuration): NodeId[] {
  return [...new Set([...configuration.voters, ...configuration.outgoing, ...configuration.learners])];
}

// An empty half agrees with everything: so a simple configuration is a special case of a joint one.
function tallyVoterSet(voters: readonly NodeId[], voteOf: (id: NodeId) => boolean | undefined): ElectionResult {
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

function majorityValue(voters: readonly NodeId[], valueOf: (id: NodeId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  // By insertion, the greatest first: this runs for every acknowledgement, and `sort` takes longer to begin than a few values take here.
  const values: number[] = [];
  for (const id of voters) {
    const value = valueOf(id);
    let position = values.length;
    for (; position > 0 && (values[position - 1] as number) < value; position--)
      values[position] = values[position - 1] as number;
    values[position] = value;
  }
  return values[voters.length >> 1] ?? 0;
}

/** Largest difference between clocks that agree, ms. */
const CLOCK_SKEW_MS_MAX = 60_000;

/**
 * The latest time that a quorum with agreeing clocks has reached; undefined when there is no such quorum. `clockOf` may not know all clocks. As long as only a
 * minority of clocks is wrong, the result is never later than the latest right one; and if all clocks are known, never earlier than the earliest right one.
 */
export function quorumTime(
  configuration: Configuration,
  clockOf: (id: NodeId) => number | undefined,
): number | undefined {
  const incoming = majorityTime(configuration.voters, clockOf);
  if (configuration.outgoing.length === 0 || incoming === undefined) return incoming;
  const outgoing = majorityTime(configuration.outgoing, clockOf);
  return outgoing === undefined ? undefined : Math.min(incoming, outgoing);
}

function majorityTime(voters: readonly NodeId[], clockOf: (id: NodeId) => number | undefined): number | undefined {
  const othersNeeded = voters.length >> 1;
  const clocks = voters.flatMap((id) => clockOf(id) ?? []).sort((a, b) => b - a);
  return clocks.find((clock, i) => i >= othersNeeded && (clocks[i - othersNeeded] ?? 0) - clock <= CLOCK_SKEW_MS_MAX);
}
