/**
 * Membership changes (thesis 4). The leader is given the target members and moves the Raft group there one
 * configuration at a time. Each configuration must be committed before the next:
 *
 * 1. New members join as learners and catch up.
 * 2. Old and new voters decide together (joint consensus).
 * 3. The new voters decide alone. Every leader takes this step, even without a target, so no change stops halfway. A
 *    leader that is not a new voter first transfers leadership (thesis 4.2.2), so a non-member never leads.
 */
import { encodeConfiguration } from './configuration.js';
import { beginTransfer, bestTransferTarget } from './leadership.js';
import { FollowerProgress } from './progress.js';
import { isQuorum } from './quorum.js';
import { appendAsLeader, replicateAll, sendProbe } from './replication.js';
import { activeConfiguration, configurationOf, type RaftState } from './state.js';
import { CONFIGURATION_ENTRY, type Configuration, type Members, type NodeId, type VoteRequest } from './types.js';

/** Election timeouts between a leaving leader's attempts to transfer leadership. Each attempt delays clients. */
const LEAVE_RETRY_ELECTION_TIMEOUTS = 5;
/** Election timeouts for which a leaving leader keeps serving clients if all its possible successors are behind. */
const SUCCESSOR_WAIT_ELECTION_TIMEOUTS = 30;

export function setTargetMembers(s: RaftState, target: Members | null): void {
  if (s.membership === null) return;
  const voters = [...new Set(target?.voters)];
  const learners = [...new Set(target?.learners)].filter((id) => !voters.includes(id));
  s.membership.target = voters.length > 0 ? { voters, learners } : null;
  advanceMembership(s);
}

/** Takes the next step of a membership change if it is due. Called after every event that could enable one. */
export function advanceMembership(s: RaftState): void {
  const { membership } = s;
  if (membership === null || s.transfer !== null) return;
  const { index, configuration } = activeConfiguration(s);
  const isJoint = configuration.outgoing.length > 0;
  // Only after committing an entry of its own term does a leader know that the last change is complete and no later one
  // was committed. Without this wait, single-member changes allowed two disjoint majorities (thesis errata).
  if ((membership.target === null && !isJoint) || s.commit < Math.max(index, s.termStartIndex)) return;
  if (isJoint && !configuration.voters.includes(s.self)) {
    if (s.now >= membership.nextTransferAt && beginTransfer(s, chooseSuccessor(s, membership.roundStartedAt)))
      membership.nextTransferAt = s.now + LEAVE_RETRY_ELECTION_TIMEOUTS * s.settings.election_ms;
    return;
  }
  const next = nextConfiguration(configuration, membership.target, (voters) => areCaughtUp(s, voters));
  if (next !== null) {
    appendAsLeader(s, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(next) }]);
    replicateAll(s);
  } else if (membership.target !== null && hasSameIds(configuration.voters, membership.target.voters))
    membership.target = null;
}

/** Returns the voter that should succeed a leaving leader, or ''. The new voters had the log at `caughtUpAt`. */
function chooseSuccessor(s: RaftState, caughtUpAt: number): NodeId {
  const isReady = (id: NodeId) => !s.isPeerBehind(id);
  // A new voter may still replay the log without having reported that.
  const wasVoter = (id: NodeId) => configurationOf(s).outgoing.includes(id) && !s.isAvoided(id);
  const ready = bestTransferTarget(s, (id) => isReady(id) && wasVoter(id)) || bestTransferTarget(s, isReady);
  if (ready !== '' || s.now < caughtUpAt + SUCCESSOR_WAIT_ELECTION_TIMEOUTS * s.settings.election_ms) return ready;
  return bestTransferTarget(s, wasVoter) || bestTransferTarget(s);
}

/**
 * Returns the next configuration towards `target`, or null if it is reached or its voters are not ready. A voter that
 * is demoted to learner leaves and rejoins, because it must not learn of the demotion before the commit.
 */
export function nextConfiguration(
  current: Configuration,
  target: Members | null,
  areVotersReady: (voters: readonly NodeId[]) => boolean,
): Configuration | null {
  if (current.outgoing.length > 0) return { voters: current.voters, outgoing: [], learners: current.learners };
  if (target === null) return null;
  const { voters } = target;
  const isNew = (id: NodeId) => !current.voters.includes(id);
  const learners = [...voters, ...target.learners].filter(isNew);
  if (!hasSameIds(learners, current.learners)) return { voters: current.voters, outgoing: [], learners };
  if (hasSameIds(voters, current.voters) || !areVotersReady(voters)) return null;
  return { voters, outgoing: current.voters, learners: target.learners.filter(isNew) };
}

/**
 * If a node that was removed while offline requests a vote, sends it the log up to its removal, so that it stops
 * campaigning. Ignores a node with a later term, whose reply would depose the leader (thesis 4.2.3).
 */
export function informRemovedNode(s: RaftState, from: NodeId, { term, pre }: VoteRequest): void {
  if (s.role !== 'leader' || s.progress.has(from) || !s.connectedPeers.has(from) || term > s.term + (pre ? 1 : 0))
    return;
  const progress = new FollowerProgress(s.log.last + 1, s.now, true);
  progress.isLeaving = true;
  s.progress.set(from, progress);
  sendProbe(s, from, activeConfiguration(s).index);
}

/**
 * New voters catch up in rounds (thesis 4.2.1). They are ready if, within an election timeout, they have responded and
 * reached the index at which the log ended when the round began. A majority of all target voters must be ready too,
 * because remaining voters may be down and a change must not stall the group.
 *
 * No round is shorter than one disk sync. A second slow round therefore counts too, if the new voters have been sent
 * all committed entries: their backlog is then at most one flow control window, so no later round would be faster.
 */
function areCaughtUp(s: RaftState, voters: readonly NodeId[]): boolean {
  const { membership } = s;
  if (membership === null) return false;
  const { voters: currentVoters } = configurationOf(s);
  const isCaughtUp = (id: NodeId) => {
    const progress = s.progress.get(id);
    if (progress === undefined) return id === s.self;
    return (
      !progress.isRepairing &&
      progress.match >= membership.catchUpIndex &&
      progress.contactAt > membership.roundStartedAt
    );
  };
  const areReady = (test: (id: NodeId) => boolean) =>
    voters.every((id) => currentVoters.includes(id) || test(id)) &&
    isQuorum({ voters, outgoing: [], learners: [] }, test);
  if (!areReady(isCaughtUp)) return false;
  const recently = s.now - s.settings.election_ms;
  const isKeepingUp = (id: NodeId) => {
    const progress = s.progress.get(id);
    if (progress === undefined) return id === s.self;
    return isCaughtUp(id) && progress.contactAt > recently && progress.lastSent >= s.commit;
  };
  const isReady = membership.roundStartedAt > recently || (membership.followsSlowRound && areReady(isKeepingUp));
  membership.followsSlowRound = !isReady && Number.isFinite(membership.roundStartedAt);
  if (isReady) return true;
  membership.catchUpIndex = s.log.last;
  membership.roundStartedAt = s.now;
  return false;
}

function hasSameIds(ids: readonly NodeId[], otherIds: readonly NodeId[]): boolean {
  return ids.length === otherIds.length && ids.every((id) => otherIds.includes(id));
}
