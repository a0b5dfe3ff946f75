/** Quorum calculations for simple and joint configurations (thesis 4.3), as pure functions. */
import type { Configuration, NodeId } from './types.js';

export type ElectionResult = 'won' | 'lost' | 'open';

/** Counts votes (true: granted, false: refused, undefined: pending). A joint configuration needs both majorities. */
export function tallyVotes(configuration: Configuration, voteOf: (id: NodeId) => boolean | undefined): ElectionResult {
  const incoming = tallyVoterSet(configuration.voters, voteOf);
  const outgoing = tallyVoterSet(configuration.outgoing, voteOf);
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'open';
}

/** Returns the highest value that a quorum of voters has reached, such as a log index or a heartbeat round. */
export function quorumValue(configuration: Configuration, getValue: (id: NodeId) => number): number {
  return Math.min(majorityValue(configuration.voters, getValue), majorityValue(configuration.outgoing, getValue));
}

export function isQuorum(configuration: Configuration, has: (id: NodeId) => boolean): boolean {
  return tallyVotes(configuration, has) === 'won';
}

export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.outgoing.includes(id);
}

/** Returns all voters and learners without duplicates, in a deterministic order. */
export function allMembers(configuration: Configuration): NodeId[] {
  return [...new Set([...configuration.voters, ...configuration.outgoing, ...configuration.learners])];
}

// An empty voter set always agrees, so a simple configuration is a special case of a joint one.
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

function majorityValue(voters: readonly NodeId[], getValue: (id: NodeId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  // Insertion sort, descending. This runs for every acknowledgement, and `sort` is slower for so few values.
  const values: number[] = [];
  for (const id of voters) {
    const value = getValue(id);
    let position = values.length;
    for (; position > 0 && (values[position - 1] as number) < value; position--)
      values[position] = values[position - 1] as number;
    values[position] = value;
  }
  return values[voters.length >> 1] ?? 0;
}

const CLOCK_SKEW_MS_MAX = 60_000;

/**
 * Returns the latest time that a quorum with agreeing clocks has reached, or undefined if there is no such quorum. Some
 * clocks can be unknown. If only a minority of clocks is wrong, the result is never later than the latest correct
 * clock. If in addition all clocks are known, it is never earlier than the earliest correct clock.
 */
export function quorumTime(config: Configuration, clockOf: (id: NodeId) => number | undefined): number | undefined {
  const incoming = majorityTime(config.voters, clockOf);
  if (config.outgoing.length === 0 || incoming === undefined) return incoming;
  const outgoing = majorityTime(config.outgoing, clockOf);
  return outgoing === undefined ? undefined : Math.min(incoming, outgoing);
}

function majorityTime(voters: readonly NodeId[], clockOf: (id: NodeId) => number | undefined): number | undefined {
  const othersNeeded = voters.length >> 1;
  const clocks = voters.flatMap((id) => clockOf(id) ?? []).sort((a, b) => b - a);
  return clocks.find((clock, i) => i >= othersNeeded && (clocks[i - othersNeeded] ?? 0) - clock <= CLOCK_SKEW_MS_MAX);
}
