/**
 * Finds the replicas whose report is older than another node's report proves. Nodes report at different moments, so
 * their reports together can form a state that Raft does not allow, such as a follower of a candidate. Pure.
 */
import { majorityOf } from '../../../protocol/schema/primitives/replication.js';
import { type NodeLog, termAt } from './raft-logs.js';
import type { ScreenState } from './screen-state.js';
import { isLive } from './selectors.js';

/** The part of a report that is out of date: the role or term, or only the end of the log. */
export type OlderPart = 'role' | 'log';

/** Returns null if no live node's report contradicts `log`, which is one of `logs`. */
export function findOlderPart(state: ScreenState, log: NodeLog, logs: readonly NodeLog[]): OlderPart | null {
  // A replica that has lost its data can be in an earlier term than the others remember.
  const intact = logs.filter(({ node, replica }) => isLive(state, node) && !replica.repairing);
  if (!intact.includes(log)) return null;
  const others = intact.filter((other) => other !== log);
  if (others.some((other) => provesLaterRole(other, log, intact))) return 'role';
  return others.some((other) => provesLongerLog(other, log, intact)) ? 'log' : null;
}

function provesLaterRole(witness: NodeLog, log: NodeLog, logs: readonly NodeLog[]): boolean {
  const { id } = log.node;
  const { term, role } = log.replica;
  const { replica, history } = witness;
  if (replica.term > term && (replica.leader === id || history?.vote === id)) return true;
  const { campaign } = history ?? {};
  if (campaign?.won && campaign.term > term && campaign.votes.includes(id)) return true;
  if (role === 'candidate') {
    const hasEntries = history?.terms.some((start) => start.term === term) === true;
    const winner = findWinner(logs, term);
    if (winner === id || (hasEntries && winner === undefined)) return true;
  }
  // A term has a leader only after a majority has entered it.
  const ledTerm = replica.leader === '' ? (termAt(witness, replica.last) ?? 0) : replica.term;
  return preventsMajority(witness, log, logs, (other) => other.replica.term < ledTerm);
}

function findWinner(logs: readonly NodeLog[], term: number): string | undefined {
  return (
    logs.find(({ replica }) => replica.term === term && replica.leader !== '')?.replica.leader ??
    logs.find(({ history }) => history?.campaign?.term === term && history.campaign.won)?.node.id
  );
}

function provesLongerLog(witness: NodeLog, log: NodeLog, logs: readonly NodeLog[]): boolean {
  const { role, term, last } = log.replica;
  // A leader has every entry of its own term.
  if (role === 'leader' && termAt(witness, last + 1) === term) return true;
  const { commit } = witness.replica;
  const committedTerm = termAt(witness, commit);
  return preventsMajority(witness, log, logs, (other) => {
    const own = termAt(other, commit);
    return other.replica.last < commit || (own !== undefined && committedTerm !== undefined && own !== committedTerm);
  });
}

/** True if `log` is among the voters that lag, and so many do that the rest of the witness's voters is no majority. */
function preventsMajority(
  { replica: { voters } }: NodeLog,
  log: NodeLog,
  logs: readonly NodeLog[],
  lags: (log: NodeLog) => boolean,
): boolean {
  const isLaggingVoter = (other: NodeLog) => voters.includes(other.node.id) && lags(other);
  return isLaggingVoter(log) && voters.length - logs.filter(isLaggingVoter).length < majorityOf(voters.length);
}
