/**
 * How the members of a group change (thesis 4). Its leader is told which members the group is to get, and goes there by itself, one configuration after the
 * other. Each has to be committed before the next:
 *
 * 1. New members join as learners, and are caught up.
 * 2. Old and new voters decide together: joint consensus.
 * 3. The new voters decide alone. Every leader takes this step, even one that was told nothing: so no change stops half-way. A leader that is not among the new
 *    voters transfers leadership first (thesis 4.2.2), so no group is ever led by a node outside of it.
 */
import { encodeConfiguration } from './configuration.js';
import { beginTransfer, bestTransferTarget } from './leadership.js';
import { FollowerProgress } from './progress.js';
import { isQuorum } from './quorum.js';
import { appendAsLeader, replicateAll, sendProbe } from './replication.js';
import { activeConfiguration, configurationOf, type RaftState } from './state.js';
import { CONFIGURATION_ENTRY, type Configuration, type Members, type NodeId, type VoteRequest } from './types.js';

/** Election timeouts between two attempts of a leaving leader to transfer leadership: clients wait during each attempt. */
const LEAVE_RETRY_TIMEOUTS = 5;

/** Sets the members that the group is to get; null: those that it has. A target without voters is ignored. */
export function setTargetMembers(s: RaftState, target: Members | null): void {
  if (s.membership === null) return;
  const voters = [...new Set(target?.voters)];
  const learners = [...new Set(target?.learners)].filter((id) => !voters.includes(id));
  s.membership.target = voters.length > 0 ? { voters, learners } : null;
  advanceMembership(s);
}

/** Takes the next step if it is time for it. Called after every event that may make it so. */
export function advanceMembership(s: RaftState): void {
  const { membership } = s;
  if (membership === null || s.transfer !== null) return;
  const { index, configuration } = activeConfiguration(s);
  const isJoint = configuration.outgoing.length > 0;
  // Only when an entry of its own term is committed does a leader know that the last change is complete, and that no later one was. In changes of one member at
  // a time, leaders that did not wait for this made two majorities possible that have no member in common (errata of the thesis).
  if ((membership.target === null && !isJoint) || s.commit < Math.max(index, s.termStart)) return;
  if (isJoint && !configuration.voters.includes(s.self)) {
    if (s.now >= membership.nextTransferAt && beginTransfer(s, bestTransferTarget(s)))
      membership.nextTransferAt = s.now + LEAVE_RETRY_TIMEOUTS * s.settings.election_ms;
    return;
  }
  const next = nextConfiguration(configuration, membership.target, (voters) => areCaughtUp(s, voters));
  if (next !== null) {
    appendAsLeader(s, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(next) }]);
    replicateAll(s);
  } else if (membership.target !== null && hasSameIds(configuration.voters, membership.target.voters))
    membership.target = null;
}

/**
 * The configuration that follows `now` on the way to `target`; null when the target is reached, or its voters are not `ready`. A voter that is to become a
 * learner leaves first and then joins again: it must not learn that it loses its vote before that is certain (replication.ts).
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
 * A node without a vote asks for votes: it was away when it was removed. It is sent the log up to its removal, and then stops asking. If its term is later than
 * the leader's, it is ignored, because its answer would end this leadership (thesis 4.2.3).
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
 * New voters are caught up in rounds (thesis 4.2.1). They are ready when, within an election timeout, they have reached the end that the log had when the round
 * began, and have answered since. A majority of all voters of the target must be ready too: voters that stay may be down, and no change may stop the group.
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
  if (!voters.every((id) => currentVoters.includes(id) || isCaughtUp(id))) return false;
  if (!isQuorum({ voters, outgoing: [], learners: [] }, isCaughtUp)) return false;
  if (s.now - membership.roundStartedAt < s.settings.election_ms) return true;
  membership.catchUpIndex = s.log.last;
  membership.roundStartedAt = s.now;
  return false;
}

function hasSameIds(ids: readonly NodeId[], otherIds: readonly NodeId[]): boolean {
  return ids.length === otherIds.length && ids.every((id) => otherIds.includes(id));
}
