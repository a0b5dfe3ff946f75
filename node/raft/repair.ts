/**
 * Repair: how a replica that has lost entries, its vote or its whole disk rejoins without the Raft group losing
 * anything that was acknowledged.
 *
 * A repair has three phases. In `asking`, the replica is inactive until it knows the highest term of the other members.
 * In `filling`, it follows, persists and acknowledges entries, but neither votes nor campaigns. In `full`, it again has
 * every entry that it may have acknowledged, and waits for the node to persist that fact. This is safe while a majority
 * of voters is intact, for three reasons:
 *
 * 1. No node relies on the replica's old votes or acknowledgements in a term later than the one that the replica
 *    enters. The replica sent them over links that closed before it queried the terms. A leader that used one of them
 *    is in that term itself, or was elected by a majority that includes an intact member. The replica
 *    queried all other members, so the entered term is no lower. A candidacy of the replica that no peer saw ended with
 *    the replica's process. In the entered term, the replica counts as having voted for itself, but never uses that
 *    vote. If the replica participated before it knew the term, it could help an old leader in a lower term to commit
 *    entries. A newer leader, elected with the lost vote, would overwrite them. Hence the inactive `asking` phase.
 * 2. Committed entries that the replica lost are not lost to the group. Let m be the majority of n voters. If m
 *    replicas committed an entry and k of them are under repair, m - k others still have it, and a candidate needs m
 *    votes from the n - k that vote. Since (m - k) + m > n - k, some voter has the entry and refuses every candidate
 *    without it. With three voters and one under repair, both others must agree, and one has the entry. With five
 *    voters and one under repair, three of four must agree, and two of the four have it. With two under repair, all
 *    three others must agree, and one has it.
 * 3. A leader may still commit entries based on the replica's old `match`. By 2, that is harmless while the replica
 *    cannot vote, so it must not vote until the leader's `match` is correct. The leader appends after `match`. Either
 *    the replica has that entry, so `match` is correct, or it rejects the append and reports its repair, so the leader
 *    resets `match` and probes again. The replica therefore requests a read index only after it has accepted an append.
 *    That index covers everything committed with its old acknowledgements to this leader. A read index is issued only
 *    after the leader's no-op is committed, so it also covers what earlier leaders committed (by 2, those entries are
 *    in this leader's log). Once the log is durable and verified up to that index, and the term is durable, the replica
 *    again has everything that it ever acknowledged.
 *
 * The membership can change during a repair:
 *
 * - The other members in 1 are those of the active configuration. A replica that lost its log does not know them, so
 *   the node must query every possible member. A node that has left the group need not respond, because the members
 *   that committed its removal are in no lower term than it was.
 * - The majorities in 2 belong to one set of voters. An entry and a candidate that lacks it always share such a set,
 *   because changes use joint consensus and no node becomes a voter while it is under repair.
 * - No leader resyncs a replica that is in no configuration. Such a replica must not vote until it is a member again
 *   and repaired. The replica has lost its record of the membership change, so its vote could elect an old member that
 *   also missed the change.
 */
import { isHardStateDurable } from './durability.js';
import { becomeFollower, enterTerm, type RaftRepairState, type RaftState, send } from './state.js';
import { invariant, type ReadIndexReply } from './types.js';

export function createRepairState(): RaftRepairState {
  return { phase: 'asking', requestTerm: 0, requestedAt: 0, targetIndex: Number.POSITIVE_INFINITY };
}

export function enterRepairTerm(s: RaftState, term: number): void {
  const { repair } = s;
  if (repair?.phase !== 'asking') return;
  becomeFollower(s, Math.max(term, s.term), '', '');
  // Re-enter the term even if it is the current one, because the record of a vote in it may have been lost.
  enterTerm(s, s.term, s.self);
  repair.phase = 'filling';
}

/** Requests the index that the repair must reach. Call after accepting an append, which corrects the leader's view. */
export function requestRepairTarget(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm === s.term) return;
  repair.requestTerm = s.term;
  repair.targetIndex = Number.POSITIVE_INFINITY;
  sendTargetRequest(s, repair);
}

/** On contact with the leader, repeats an overdue request for the repair target, which may have been lost. */
export function retryRepairTarget(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm !== s.term || repair.targetIndex < Number.POSITIVE_INFINITY)
    return;
  if (s.now - repair.requestedAt > s.settings.resend_ms) sendTargetRequest(s, repair);
}

/** Handles the read index reply that sets the repair target. Returns false if the reply is for an ordinary read. */
export function acceptRepairTarget(s: RaftState, { context, index, refused }: ReadIndexReply): boolean {
  const { repair } = s;
  if (repair === null || context !== repairContextOf(repair.requestTerm)) return false;
  if (!refused && repair.requestTerm === s.term) repair.targetIndex = Math.min(repair.targetIndex, index);
  return true;
}

/** Completes the resync if the log has reached the target. Called whenever entries become durable or verified. */
export function checkRepairComplete(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm !== s.term) return;
  // After a restart the replica trusts the term on disk, so the term must be durable before the repair ends.
  if (s.durableTerm < s.term || !isHardStateDurable(s)) return;
  if (Math.min(s.log.durable, s.leaderMatchIndex) < repair.targetIndex) return;
  repair.phase = 'full';
  s.out.isRepairComplete = true;
  s.out.hasStateChanged = true;
}

/** Restores the replica's vote. Call this once the node has persisted that the repair is complete. */
export function endRepair(s: RaftState): void {
  invariant(s.repair?.phase === 'full', 'only a fully resynced replica can end its repair');
  s.repair = null;
  s.out.hasStateChanged = true;
}

function sendTargetRequest(s: RaftState, repair: RaftRepairState): void {
  repair.requestedAt = s.now;
  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context: repairContextOf(s.term) });
}

// Returns the ID of a term's repair target request. It counts down, to avoid read IDs, which count up from 1.
function repairContextOf(term: number): number {
  return Number.MAX_SAFE_INTEGER - term;
}
