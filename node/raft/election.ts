/** Elections: paper 5.2 and 5.4.1, with PreVote (thesis 9.6) so that a node that returns never deposes a working leader. */
import { isHardStateDurable, sendWhenDurable } from './durability.js';
import { becomeLeader } from './leadership.js';
import { isVoter, tallyVotes } from './quorum.js';
import {
  becomeFollower,
  clearLeader,
  configurationOf,
  enterTerm,
  otherMembers,
  type RaftState,
  randomDelay,
  resetElectionTimer,
  send,
  shouldYieldElection,
} from './state.js';
import { invariant, type NodeId, type VoteReply, type VoteRequest } from './types.js';

/** After a lost round, the next one starts after a random delay. The longest delay doubles from this with each attempt, up to an election timeout, ms. */
const ELECTION_BACKOFF_MS = 50;
/** Longest delay before an election, ms, when the connection to the leader has closed, or when no leader is known and a majority can be asked. */
const FAST_ELECTION_DELAY_MS = 100;
/** Delay before the successor of a lost leader stands, ms: the other voters have to miss the leader too, or they would refuse. */
const SUCCESSOR_DELAY_MS = 5;
/** Longest delay before a replica stands in place of one with a shorter log, ms: several may have been asked, and should not stand at once. */
const SUBSTITUTE_DELAY_MS = 10;
/** A candidate extends its wait for votes by this many times the duration of saving its own vote. */
const SLOW_VOTER_FACTOR = 3;

/** The election timer has run out: first asks whether an election could be won (PreVote). */
export function campaign(s: RaftState): void {
  resetElectionTimer(s);
  // Forget the leader even without a vote: a leader that is not heard answers no reads.
  clearLeader(s);
  // If the own vote is still being saved, the election goes on: another round would wait behind that save and make the vote worthless.
  if (!canCampaign(s) || (s.vote !== '' && !isHardStateDurable(s))) return;
  s.electionAttempts++;
  s.out.changed ||= s.role !== 'precandidate';
  s.role = 'precandidate';
  s.isTransferTarget = false;
  startRound(s);
  // The own pre-vote counts at once; the own vote in the election counts only when it is durable.
  s.votes.set(s.self, true);
  advanceIfWon(s);
}

/** The leader has chosen this replica as its transfer target: so it skips PreVote, and voters do not protect the old leader. */
export function campaignAsTransferTarget(s: RaftState): void {
  if (!canCampaign(s)) return;
  s.isTransferTarget = true;
  becomeCandidate(s);
}

/** Shortens the wait for an election: no leader is known, and a majority can be asked. */
export function expediteElection(s: RaftState): void {
  if (!shouldYieldElection(s)) campaignWithin(s, randomDelay(s, FAST_ELECTION_DELAY_MS));
}

/**
 * The connection to the leader has closed. All voters see that together, so they can agree without a word on one that stands at once, and votes are seldom split.
 * The others stand a little later, in case it cannot, or sees things differently.
 */
export function scheduleFailover(s: RaftState): void {
  const remaining = configurationOf(s).voters.filter((id) => id === s.self || s.connectedPeers.has(id));
  const isSuccessor = remaining[s.groupNumber % remaining.length] === s.self;
  campaignWithin(
    s,
    isSuccessor ? SUCCESSOR_DELAY_MS : (FAST_ELECTION_DELAY_MS + randomDelay(s, FAST_ELECTION_DELAY_MS)) / 2,
  );
}

function campaignWithin(s: RaftState, ms: number): void {
  s.leaderContactAt = Number.NEGATIVE_INFINITY;
  s.electionAt = Math.min(s.electionAt, s.now + ms);
}

/** Asks `id` for its vote again: the request may have been lost with the last link. */
export function resendVoteRequest(s: RaftState, id: NodeId): void {
  if (isCampaigning(s) && !s.votes.has(id) && isVoter(configurationOf(s), id)) requestVote(s, id);
}

/** Ends a round that can no longer be won, instead of waiting for its timeout. */
export function retryIfLost(s: RaftState): void {
  if (!isCampaigning(s)) return;
  if (tallyVotes(configurationOf(s), (id) => voteOf(s, id)) === 'lost') retrySoon(s);
}

/** A candidate asks for this replica's vote. */
export function onVoteRequest(s: RaftState, from: NodeId, request: VoteRequest): void {
  const { pre } = request;
  const makeReply = (granted: boolean, term: number): VoteReply => ({
    kind: 'vote_reply',
    group: s.group,
    term,
    pre,
    granted,
  });
  // Do not tell a term that is not durable here: others would enter a term in which nobody can be elected yet.
  const refuse = () => sendWhenDurable(s, from, makeReply(false, s.term));
  // A replica that hears a leader protects it: it neither votes nor changes its term. Together with PreVote, this keeps a returning node from deposing the
  // leader.
  const hasLeaderContact =
    s.role === 'leader' || (s.leader !== '' && s.now - s.leaderContactAt < s.settings.election_ms);
  const protectsLeader = hasLeaderContact && !request.transfer;
  const isLogUpToDate = isUpToDate(s, request.lastTerm, request.lastIndex);
  if (pre) {
    if (protectsLeader) s.cutOffAt.set(from, s.now);
    else if (shouldIgnorePreVote(s, from, request)) return;
    // A pre-vote changes nothing here. It is granted even if the real vote of that term went to another candidate.
    const granted = request.term > s.term && isLogUpToDate && !protectsLeader && s.repair === null;
    if (granted) send(s, from, makeReply(true, request.term));
    else refuse();
    if (!isLogUpToDate && !protectsLeader) campaignInstead(s);
    return;
  }
  if (request.term > s.term && !protectsLeader)
    becomeFollower(s, request.term, '', `a candidate of term ${request.term}`);
  const canVote = (s.vote === '' || s.vote === from) && s.role !== 'leader' && s.repair === null;
  const granted = request.term === s.term && canVote && isLogUpToDate;
  if (!granted) {
    refuse();
    return;
  }
  if (s.vote !== from) {
    s.vote = from;
    s.isHardStateDirty = true;
  }
  // A replica that votes for another one stops its own PreVote.
  if (s.role === 'precandidate') becomeFollower(s, s.term, '', '');
  resetElectionTimer(s);
  sendWhenDurable(s, from, makeReply(true, s.term));
}

/** A voter has answered this replica's request. */
export function onVoteReply(s: RaftState, from: NodeId, reply: VoteReply): void {
  if (reply.pre && !reply.granted) s.preVoteRefusedAt.set(from, s.now);
  if (!reply.granted && reply.term > s.term) {
    const wasCampaigning = isCampaigning(s);
    becomeFollower(s, reply.term, '', `${from} is in term ${reply.term}`);
    // The round was in a term that is already over: this does not speak against a round in the next term.
    if (wasCampaigning) retrySoon(s);
    return;
  }
  // A granted pre-vote is not a vote: only answers to the current question count.
  if (s.role !== (reply.pre ? 'precandidate' : 'candidate')) return;
  if (!reply.granted) {
    if (!s.votes.has(from)) s.votes.set(from, false);
    retryIfLost(s);
  } else if (reply.term === campaignTerm(s)) {
    s.votes.set(from, true);
    advanceIfWon(s);
  }
}

/** The own vote has become durable after `took` ms. Only now are others asked for theirs, and only now does the wait for answers begin. */
export function onVoteDurable(s: RaftState, write_ms: number): void {
  if (s.role === 'leader' || s.leader !== '' || s.vote === '') return;
  resetElectionTimer(s);
  if (s.role !== 'candidate') return;
  s.electionAt += SLOW_VOTER_FACTOR * write_ms;
  startRound(s);
  s.votes.set(s.self, true);
  advanceIfWon(s);
}

/**
 * Another member misses the leader too, but has a shorter log and cannot win this vote: it may have been spared the last entries (thrift.ts). So this replica
 * stands without waiting for its own turn, unless an election has begun since its last leader.
 */
function campaignInstead(s: RaftState): void {
  if (s.role !== 'follower' || s.log.lastTerm !== s.term) return;
  s.electionAt = Math.min(s.electionAt, s.now + randomDelay(s, SUBSTITUTE_DELAY_MS));
}

/**
 * True while this replica stands for election and has not lost yet: a request for the next term would only end that. A candidate with a longer log is heard
 * nevertheless, because it may win where this replica cannot.
 */
function shouldIgnorePreVote(s: RaftState, from: NodeId, { lastTerm, lastIndex }: VoteRequest): boolean {
  if (s.vote === '' || s.vote === from || s.leader !== '' || isUpToDate(s, lastTerm, lastIndex - 1)) return false;
  return (
    !isHardStateDurable(s) ||
    (s.role === 'candidate' && tallyVotes(configurationOf(s), (id) => voteOf(s, id)) === 'open')
  );
}

/** The vote of a member. A member that cannot be asked counts as a refusal. */
function voteOf(s: RaftState, id: NodeId): boolean | undefined {
  return s.votes.get(id) ?? (id === s.self || s.connectedPeers.has(id) ? undefined : false);
}

function isCampaigning(s: RaftState): boolean {
  return s.role === 'precandidate' || s.role === 'candidate';
}

function canCampaign(s: RaftState): boolean {
  return isVoter(configurationOf(s), s.self) && s.role !== 'leader' && s.repair === null;
}

function becomeCandidate(s: RaftState): void {
  resetElectionTimer(s);
  clearLeader(s);
  s.role = 'candidate';
  enterTerm(s, s.term + 1, s.self);
  s.out.changed = true;
  s.votes.clear();
}

function startRound(s: RaftState): void {
  s.votes.clear();
  for (const id of otherMembers(s)) if (isVoter(configurationOf(s), id)) requestVote(s, id);
}

function requestVote(s: RaftState, id: NodeId): void {
  const pre = s.role === 'precandidate';
  // Others are asked for votes only when the own vote is durable.
  if (!pre && !isHardStateDurable(s)) return;
  send(s, id, {
    kind: 'vote_request',
    group: s.group,
    term: campaignTerm(s),
    pre,
    // Only durable entries are claimed: entries that a crash could take away must not decide an election.
    lastIndex: s.log.durable,
    lastTerm: s.log.termAt(s.log.durable) ?? 0,
    transfer: s.isTransferTarget,
  });
}

function campaignTerm(s: RaftState): number {
  return s.role === 'precandidate' ? s.term + 1 : s.term;
}

function advanceIfWon(s: RaftState): void {
  if (tallyVotes(configurationOf(s), (id) => s.votes.get(id)) !== 'won') return;
  if (s.role === 'precandidate') becomeCandidate(s);
  else {
    invariant(
      s.role === 'candidate' && s.vote === s.self,
      'a replica must be a candidate and have voted for itself to win an election',
    );
    becomeLeader(s);
  }
}

function retrySoon(s: RaftState): void {
  const backoff_ms_max = Math.min(s.settings.election_ms, ELECTION_BACKOFF_MS * 2 ** Math.min(s.electionAttempts, 10));
  s.electionAt = Math.min(s.electionAt, s.now + ELECTION_BACKOFF_MS / 2 + randomDelay(s, backoff_ms_max));
}

// A later last term wins, then a greater length. Only entries that are durable here count, because entries that may get lost must not decide an election.
function isUpToDate(s: RaftState, lastTerm: number, lastIndex: number): boolean {
  const ownTerm = s.log.termAt(s.log.durable) ?? 0;
  return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= s.log.durable);
}
