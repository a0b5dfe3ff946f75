/** Leader election (Raft paper 5.2, 5.4.1). PreVote (thesis 9.6) keeps a returning node from deposing a leader. */
import { isHardStateDurable, sendWhenDurable } from './durability.js';
import type { TimeoutObstacle, VoteRefusal } from './history.js';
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

/** Initial limit of the random backoff after a lost election. It doubles with each attempt, up to `election_ms`. */
const ELECTION_BACKOFF_MS = 50;
/** Maximum delay before an election if the leader's link has closed, or if a reachable quorum has no leader. */
const FAST_ELECTION_DELAY_MS = 100;
/** A failed leader's successor waits this long to campaign, so that the other voters notice the failure first. */
const SUCCESSOR_CAMPAIGN_DELAY_MS = 5;
/** Maximum jitter before a replica campaigns in place of a candidate with a shorter log, as several may do so. */
const EARLY_CAMPAIGN_JITTER_MS = 10;
/** A candidate extends its election timeout by this multiple of the time that it took to persist its own vote. */
const VOTE_WRITE_TIME_FACTOR = 3;

/** Starts a PreVote round. Called when the election timer fires. */
export function campaign(s: RaftState): void {
  resetElectionTimer(s);
  // Even a replica that cannot campaign forgets the leader, because an unresponsive leader confirms no reads.
  clearLeader(s);
  if (findCampaignObstacle(s) !== null) return;
  s.electionAttempts++;
  s.out.hasStateChanged ||= s.role !== 'precandidate';
  s.role = 'precandidate';
  s.isTransferTarget = false;
  s.history.onPreVote(campaignTerm(s), configurationOf(s));
  startVoteRound(s);
  // A replica's pre-vote for itself counts immediately. Its real vote counts only once it is durable.
  s.votes.set(s.self, true);
  advanceIfWon(s);
}

/** Fires the election timer now, as an injected fault. The usual rules then decide the election. */
export function forceElectionTimeout(s: RaftState): void {
  const term = s.term + 1;
  const obstacle = s.role === 'leader' ? 'leader' : findCampaignObstacle(s);
  if (obstacle === null) campaign(s);
  s.history.onTimeoutForced(term, obstacle);
}

function findCampaignObstacle(s: RaftState): TimeoutObstacle | null {
  if (!canCampaign(s)) return s.repair === null ? 'learner' : 'repairing';
  // While this replica's vote is being written, a new round would only queue behind that write and waste the vote.
  return s.vote !== '' && !isHardStateDurable(s) ? 'voting' : null;
}

/** Campaigns at the leader's request. The replica skips PreVote, and voters do not protect the current leader. */
export function campaignAsTransferTarget(s: RaftState): void {
  if (!canCampaign(s)) return;
  s.isTransferTarget = true;
  s.history.onLeaderLost('transfer');
  becomeCandidate(s);
}

/** Shortens the election timer. Called when no leader is known and a quorum is reachable. */
export function expediteElection(s: RaftState): void {
  if (!shouldYieldElection(s)) campaignWithin(s, randomDelay(s, FAST_ELECTION_DELAY_MS));
}

/**
 * Schedules an election after the link to the leader has closed. All voters see that event, so they derive the same
 * successor without communicating, and split votes are rare. The other voters campaign slightly later, in case the
 * successor cannot campaign or sees different links.
 */
export function scheduleFailover(s: RaftState): void {
  const remaining = configurationOf(s).voters.filter((id) => id === s.self || s.connectedPeers.has(id));
  const isSuccessor = remaining[s.groupNumber % remaining.length] === s.self;
  campaignWithin(
    s,
    isSuccessor ? SUCCESSOR_CAMPAIGN_DELAY_MS : (FAST_ELECTION_DELAY_MS + randomDelay(s, FAST_ELECTION_DELAY_MS)) / 2,
  );
}

function campaignWithin(s: RaftState, ms: number): void {
  s.leaderContactAt = Number.NEGATIVE_INFINITY;
  s.electionAt = Math.min(s.electionAt, s.now + ms);
}

/** Repeats a vote request to `id`, because the first may have been lost with the previous link. */
export function resendVoteRequest(s: RaftState, id: NodeId): void {
  if (isCampaigning(s) && !s.votes.has(id) && isVoter(configurationOf(s), id)) requestVote(s, id);
}

export function retryIfElectionLost(s: RaftState): void {
  if (!isCampaigning(s)) return;
  if (tallyVotes(configurationOf(s), (id) => voteOf(s, id)) === 'lost') scheduleElectionRetry(s);
}

export function onVoteRequest(s: RaftState, from: NodeId, request: VoteRequest): void {
  const { pre } = request;
  const makeReply = (granted: boolean, term: number): VoteReply => ({
    kind: 'vote_reply',
    group: s.group,
    term,
    pre,
    granted,
  });
  // Never reveal a term that is not durable here: peers would enter a term in which no leader can be elected yet.
  const refuse = () => sendWhenDurable(s, from, makeReply(false, s.term));
  // A replica in contact with a leader neither votes nor changes its term. Together with PreVote, this keeps a
  // returning node from deposing the leader.
  const hasLeaderContact =
    s.role === 'leader' || (s.leader !== '' && s.now - s.leaderContactAt < s.settings.election_ms);
  const protectsLeader = hasLeaderContact && !request.transfer;
  const isLogUpToDate = isUpToDate(s, request.lastTerm, request.lastIndex);
  if (pre) {
    if (protectsLeader) s.cutOffAtByPeer.set(from, s.now);
    else if (shouldIgnorePreVote(s, from, request)) return;
    // A pre-vote changes no state, so it can be granted even if another candidate has the real vote of that term.
    const granted = request.term > s.term && isLogUpToDate && !protectsLeader && s.repair === null;
    if (granted) send(s, from, makeReply(true, request.term));
    else refuse();
    recordBallot(s, from, request, granted, protectsLeader);
    if (!isLogUpToDate && !protectsLeader) campaignForStaleCandidate(s);
    return;
  }
  if (request.term > s.term && !protectsLeader)
    becomeFollower(s, request.term, '', `a candidate of term ${request.term}`);
  const canVote = (s.vote === '' || s.vote === from) && s.role !== 'leader' && s.repair === null;
  const granted = request.term === s.term && canVote && isLogUpToDate;
  recordBallot(s, from, request, granted, protectsLeader);
  if (!granted) {
    refuse();
    return;
  }
  if (s.vote !== from) {
    s.vote = from;
    s.isHardStateDirty = true;
  }
  // A replica that votes for another candidate abandons its own PreVote round.
  if (s.role === 'precandidate') becomeFollower(s, s.term, '', '');
  resetElectionTimer(s);
  sendWhenDurable(s, from, makeReply(true, s.term));
}

function recordBallot(
  s: RaftState,
  from: NodeId,
  request: VoteRequest,
  granted: boolean,
  protectsLeader: boolean,
): void {
  const refusal = granted ? null : refusalOf(s, request, protectsLeader);
  s.history.onBallot({ candidate: from, term: request.term, pre: request.pre, refusal });
}

/** Names the first rule that forbids a vote which this replica has refused. */
function refusalOf(
  s: RaftState,
  { pre, term, lastTerm, lastIndex }: VoteRequest,
  protectsLeader: boolean,
): VoteRefusal {
  if (s.repair !== null) return 'repairing';
  if (term < s.term || (pre && term === s.term)) return 'term';
  if (protectsLeader) return 'leader';
  return isUpToDate(s, lastTerm, lastIndex) ? 'voted' : 'log';
}

export function onVoteReply(s: RaftState, from: NodeId, reply: VoteReply): void {
  if (reply.pre) s.history.onPreVoteReply(from);
  if (reply.pre && !reply.granted) s.preVoteRefusedAt.set(from, s.now);
  if (!reply.granted && reply.term > s.term) {
    const wasCampaigning = isCampaigning(s);
    becomeFollower(s, reply.term, '', `${from} is in term ${reply.term}`);
    // The election round failed only because its term was outdated, so a round in the next term may succeed.
    if (wasCampaigning) scheduleElectionRetry(s);
    return;
  }
  // A granted pre-vote is not a vote, so only replies to the current kind of request count.
  if (s.role !== (reply.pre ? 'precandidate' : 'candidate')) return;
  if (!reply.granted) {
    if (!s.votes.has(from)) s.votes.set(from, false);
    retryIfElectionLost(s);
  } else if (reply.term === campaignTerm(s)) {
    s.votes.set(from, true);
    advanceIfWon(s);
  }
}

/** Called once this replica's vote is durable. Only then does a candidate request votes and start its timeout. */
export function onVoteDurable(s: RaftState, write_ms: number): void {
  if (s.role === 'leader' || s.leader !== '' || s.vote === '') return;
  resetElectionTimer(s);
  if (s.role !== 'candidate') return;
  s.electionAt += VOTE_WRITE_TIME_FACTOR * write_ms;
  startVoteRound(s);
  s.votes.set(s.self, true);
  advanceIfWon(s);
}

/**
 * Campaigns early because another member has lost the leader but cannot get this replica's vote: that member's log is
 * shorter, possibly due to thrifty replication. Does nothing if an election has begun since the last leader.
 */
function campaignForStaleCandidate(s: RaftState): void {
  if (s.role !== 'follower' || s.log.lastTerm !== s.term) return;
  s.electionAt = Math.min(s.electionAt, s.now + randomDelay(s, EARLY_CAMPAIGN_JITTER_MS));
}

/**
 * True if a pre-vote request must be ignored because it would abort this replica's undecided election. A candidate with
 * a longer log is not ignored, because it may win where this replica cannot.
 */
function shouldIgnorePreVote(s: RaftState, from: NodeId, { lastTerm, lastIndex }: VoteRequest): boolean {
  if (s.vote === '' || s.vote === from || s.leader !== '' || isUpToDate(s, lastTerm, lastIndex - 1)) return false;
  return (
    !isHardStateDurable(s) ||
    (s.role === 'candidate' && tallyVotes(configurationOf(s), (id) => voteOf(s, id)) === 'open')
  );
}

/** Returns a member's vote, or undefined if it is still pending. A disconnected member counts as a refusal. */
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
  s.history.onCandidacy(s.term, configurationOf(s));
  s.out.hasStateChanged = true;
  s.votes.clear();
}

function startVoteRound(s: RaftState): void {
  s.votes.clear();
  for (const id of otherMembers(s)) if (isVoter(configurationOf(s), id)) requestVote(s, id);
}

function requestVote(s: RaftState, id: NodeId): void {
  const pre = s.role === 'precandidate';
  // A candidate requests votes only after its own vote is durable.
  if (!pre && !isHardStateDurable(s)) return;
  send(s, id, {
    kind: 'vote_request',
    group: s.group,
    term: campaignTerm(s),
    pre,
    // Report only durable entries, because entries that a crash could erase must not decide an election.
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

function scheduleElectionRetry(s: RaftState): void {
  const backoff_ms_max = Math.min(s.settings.election_ms, ELECTION_BACKOFF_MS * 2 ** Math.min(s.electionAttempts, 10));
  s.electionAt = Math.min(s.electionAt, s.now + ELECTION_BACKOFF_MS / 2 + randomDelay(s, backoff_ms_max));
}

// True if a candidate's log is at least as up to date as the durable part of this log. A crash can erase the rest.
function isUpToDate(s: RaftState, lastTerm: number, lastIndex: number): boolean {
  const ownTerm = s.log.termAt(s.log.durable) ?? 0;
  return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= s.log.durable);
}
