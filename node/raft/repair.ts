/**
 * Repair: how a replica comes back whose disk has lost entries, its vote or everything, without making the group forget what was acknowledged.
 *
 * It passes three phases. *Asking*: it takes part in nothing until it knows the greatest term that the others are in. *Filling*: it follows, saves entries and
 * acknowledges them, but neither votes nor stands for election. *Full*: it holds everything again that it can have acknowledged, and waits for the node to
 * record that. This is safe as long as a majority of voters is undamaged, for three reasons:
 *
 * 1. Nobody relies on its old votes and acknowledgements for terms beyond the one that it enters. Whatever it promised went over links that were gone before it
 *    asked. A leader that was helped by its vote or its acknowledgement is in that term itself, or was elected by a majority that has an undamaged member in
 *    it. All others were asked, so the term that it enters is no lower. A candidacy of its own that nobody heard of ended with its process. In the term that it
 *    enters, it counts as having voted for itself, but makes no use of that vote. If it took part earlier, in a lower term, an old leader could commit entries
 *    with its help that a newer leader, elected with the forgotten vote, overrides: so nothing that it says counts until the term is known.
 * 2. Entries that were committed and are lost here are not lost to the group. Let m be the majority of n voters. An entry that was committed by m replicas, k
 *    of them under repair, is on m - k others, and a candidate needs m votes of the n - k that vote. Since (m - k) + m > n - k, some voter holds the entry and
 *    refuses every candidate without it. With three voters, one of them under repair, both others have to agree, and one of the two has the entry. With five
 *    voters and one under repair, three of four have to agree, and two of the four have it; with two under repair, all three others have to agree, and one of
 *    the three has it.
 * 3. A leader may still rely on an old `match` of this replica, and commit entries because of it. By 2, that does no harm while the replica has no vote: so it
 *    must not vote before the leader has given up that `match`. The leader sends its appends from behind the `match`. Either this replica holds that entry, and
 *    the `match` is true; or it rejects the append and says that it is under repair, and the leader gives up the `match` and looks for the end of this log
 *    anew. So the replica asks for a read index only when it has accepted an append. That index covers everything that was ever committed with its old
 *    acknowledgements to this leader. Since the index is given only after the leader's no-op is committed, it also covers what was committed with
 *    acknowledgements to earlier leaders (by 2, their committed entries are in this leader's log). Once the durable log is verified up to that index, and the
 *    term is durable too, the replica holds everything again that it ever promised.
 *
 * Members may come and go meanwhile (membership.ts):
 *
 * - *All others* in 1 are those of the configuration in force. A replica that lost its log does not know them, so the node has to ask every node that may be a
 *   member. A node that has left the group need not answer: the members that decided its removal are in no lower term than it was.
 * - The majorities in 2 are those of one set of voters. An entry and a candidate that lacks it always have such a set in common, because a change goes through
 *   joint consensus, and no node gets a vote while it is under repair.
 * - A replica that is in no configuration is filled by nobody. It must stay without a vote until it is a member again and whole: it has lost what it knew of
 *   the change, so it could elect an old member that has not heard of the change either.
 */
import { isHardStateDurable } from './durability.js';
import { becomeFollower, enterTerm, type RaftState, type RepairState, send } from './state.js';
import { invariant, type ReadIndexReply } from './types.js';

/** The state of a repair when it begins. */
export function newRepair(): RepairState {
  return { phase: 'asking', requestTerm: 0, requestedAt: 0, target: Number.POSITIVE_INFINITY };
}

/** `term` is the greatest of all other members. Each was asked over a link that came up after this replica had started. */
export function enterRepairTerm(s: RaftState, term: number): void {
  const { repair } = s;
  if (repair?.phase !== 'asking') return;
  becomeFollower(s, Math.max(term, s.term), '', '');
  // Enter the term anew even when it is the present one: a vote in it may be lost, with only the older record left.
  enterTerm(s, s.term, s.self);
  repair.phase = 'filling';
}

/**
 * This replica has accepted an append of the present leader, so what that leader believes about its log is true from now on. Asks for the index that the repair
 * has to reach.
 */
export function requestRepairTarget(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm === s.term) return;
  repair.requestTerm = s.term;
  repair.target = Number.POSITIVE_INFINITY;
  sendTargetRequest(s, repair);
}

/** Called when the leader is heard: asks again if it has not answered for long, because a message may be lost. */
export function retryRepairTarget(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm !== s.term || repair.target < Number.POSITIVE_INFINITY) return;
  if (s.now - repair.requestedAt > s.settings.resend_ms) sendTargetRequest(s, repair);
}

/** Takes the answer to the question of a repair. False when the answer is for an ordinary read. */
export function acceptRepairTarget(s: RaftState, { context, index, refused }: ReadIndexReply): boolean {
  const { repair } = s;
  if (repair === null || context !== repairContextOf(repair.requestTerm)) return false;
  if (!refused && repair.requestTerm === s.term) repair.target = Math.min(repair.target, index);
  return true;
}

/** Ends the repair when the log has reached the target. Called after every event that makes entries durable or verified. */
export function checkRepairComplete(s: RaftState): void {
  const { repair } = s;
  if (repair?.phase !== 'filling' || repair.requestTerm !== s.term) return;
  // The next start will trust the term on disk, so it has to be durable first.
  if (s.durableTerm < s.term || !isHardStateDurable(s)) return;
  if (Math.min(s.log.durable, s.verified) < repair.target) return;
  repair.phase = 'full';
  s.out.repaired = true;
  s.out.changed = true;
}

/** The node has recorded that the replica is whole: from now on it is like all others. */
export function endRepair(s: RaftState): void {
  invariant(s.repair?.phase === 'full', 'only a fully resynced replica can end its repair');
  s.repair = null;
  s.out.changed = true;
}

function sendTargetRequest(s: RaftState, repair: RepairState): void {
  repair.requestedAt = s.now;
  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context: repairContextOf(s.term) });
}

// One context for each term. Reads of this node count from 1, so their contexts never meet these.
function repairContextOf(term: number): number {
  return Number.MAX_SAFE_INTEGER - term;
}
