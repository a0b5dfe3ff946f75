/** Describes the votes of an election and the outcome of a forced timeout, for replies and for the screen. Pure. */
import type { Ballot, Campaign, ForcedTimeout, GroupState, ReplicaHistory } from '../../protocol/schema/node-state.js';
import { formatList } from '../syntax/names.js';

export interface VoterReport {
  readonly node: { readonly id: string };
  readonly replica: Pick<GroupState, 'role' | 'term' | 'leader' | 'voters'>;
  readonly history: ReplicaHistory | undefined;
}

export interface TimeoutOutcome {
  readonly outcome: 'won' | 'lost' | 'undecided' | 'ignored';
  readonly reason: string;
  /** The voters whose answer could still change the outcome or its reason. */
  readonly awaited: readonly string[];
}

export const REFUSAL_TEXTS: Readonly<Record<NonNullable<Ballot['refusal']>, string>> = {
  leader: 'still has a leader',
  term: 'is in a later term',
  voted: 'voted for another',
  log: 'has a newer log',
  repairing: 'is repairing its data',
};

export const OBSTACLE_TEXTS: Readonly<Record<NonNullable<ForcedTimeout['obstacle']>, string>> = {
  leader: 'a leader has no election timeout',
  learner: 'it is not a voter',
  repairing: 'it is repairing its data',
  voting: 'it was still writing its last vote',
};

const NO_ANSWER = 'did not answer';
/** The candidate has the voter's answer, but the voter's report is older, or a later round has replaced the ballot. */
const UNKNOWN_ANSWER = 'answered (ballot not known)';

const describeRefusal = (refusal: NonNullable<Ballot['refusal']>) => `refused (${REFUSAL_TEXTS[refusal]})`;

type VoteRound = Pick<Campaign, 'term' | 'voters' | 'votes'> & {
  /** If present, the ballots of other voters are those of an earlier round for the same term. */
  readonly answered?: readonly string[];
};

/** Lists the voters by their answer to a candidate, as in `n1 and n3 voted for it; n2 did not answer`. */
export function describeVotes(
  reports: readonly VoterReport[],
  candidate: string,
  round: VoteRound,
  pre: boolean,
): string {
  return [...groupVoters(reports, candidate, round, pre)]
    .filter(([, ids]) => ids.length > 0)
    .map(([answer, ids]) => `${formatList(ids)} ${answer}`)
    .join('; ');
}

function groupVoters(
  reports: readonly VoterReport[],
  candidate: string,
  { term, voters, votes, answered }: VoteRound,
  pre: boolean,
): Map<string, string[]> {
  const granted = pre ? 'agreed' : 'voted for it';
  const votersByAnswer = new Map<string, string[]>([[granted, pre ? [] : [candidate]]]);
  for (const id of voters) {
    if (id === candidate) continue;
    const { history, replica } = reports.find(({ node }) => node.id === id) ?? {};
    const hasAnswered = answered?.includes(id);
    const ballot = history?.ballots.find(
      (item) => item.candidate === candidate && item.term === term && item.pre === pre && hasAnswered !== false,
    );
    // A voter that has restarted has forgotten its ballots, and one that has left the group reports none.
    const hasVoted = votes.includes(id) || (!pre && replica?.term === term && history?.vote === candidate);
    const missing = hasAnswered ? UNKNOWN_ANSWER : NO_ANSWER;
    const refusal = ballot?.refusal == null ? missing : describeRefusal(ballot.refusal);
    const answer = hasVoted || ballot?.refusal === null ? granted : refusal;
    votersByAnswer.set(answer, [...(votersByAnswer.get(answer) ?? []), id]);
  }
  return votersByAnswer;
}

/** Explains what has followed the replica's last forced timeout. Undefined if it reports none. */
export function explainForcedTimeout(
  { node: { id }, replica, history }: VoterReport,
  reports: readonly VoterReport[],
): TimeoutOutcome | undefined {
  if (history?.forced_timeout === undefined) return undefined;
  const { term: forcedTerm, obstacle, answered } = history.forced_timeout;
  if (obstacle !== null)
    return { outcome: 'ignored', reason: `${id} did not campaign: ${OBSTACLE_TEXTS[obstacle]}`, awaited: [] };
  // A replica that learns of a later term retries at once, and the voters then replace their ballots.
  const campaign = history.campaign !== null && history.campaign.term >= forcedTerm ? history.campaign : null;
  const retry = history.pre_vote !== null && history.pre_vote.term > forcedTerm ? history.pre_vote : null;
  const pre = campaign === null;
  const round = campaign ?? retry ?? { term: forcedTerm, voters: replica.voters, votes: [], answered };
  const { term } = round;
  const subject = term === forcedTerm ? id : `${id} tried term ${forcedTerm}, and then`;
  const votes = describeVotes(reports, id, round, pre);
  if (campaign?.won) return { outcome: 'won', reason: `${subject} won term ${term}: ${votes}`, awaited: [] };
  const answers = groupVoters(reports, id, round, pre);
  const awaited = [NO_ANSWER, UNKNOWN_ANSWER].flatMap((answer) => answers.get(answer) ?? []);
  const isOver = replica.leader !== '' || replica.term > (pre ? term - 1 : term);
  // A candidate wins only when the votes have reached it, which is later than their voters report them.
  const isWinning = !isOver && 2 * (answers.values().next().value?.length ?? 0) > round.voters.length;
  const willRetry = replica.leader === '' && answers.has(describeRefusal('term'));
  const verb = isOver || (awaited.length === 0 && !isWinning) ? 'lost' : 'has no majority yet in';
  return {
    outcome: verb === 'lost' ? 'lost' : 'undecided',
    reason: `${subject} ${verb} the ${pre ? 'pre-vote' : 'vote'} for term ${term}: ${votes}`,
    awaited: isWinning || willRetry ? [id] : awaited,
  };
}
