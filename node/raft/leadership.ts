/** The duties of a leader: beginning its term, watching that it may go on, and transferring leadership (thesis 3.10). */
import { trackMembers } from './entries.js';
import type { Progress } from './progress.js';
import { isVoter, reached } from './quorum.js';
import { appendOwn, hurry, replicateAll } from './replication.js';
import { CLUSTER_TIME_STEP_MS_MAX, clusterTime, configurationOf, follow, type State, send } from './state.js';
import { invariant, NOOP, type NodeId } from './types.js';

/**
 * A voter that missed this many heartbeats cannot take over, because it may be hanging although its link is up. Where intervals are short, the limit is a
 * quarter of an election timeout, since contact is recorded less often than that (multi.ts).
 */
const MISSED_HEARTBEATS_MAX = 3;

/** A disk is slow when another one takes less than this part of its time. */
const OUTPACED = 4;

/** A check is put off when it is due within this share of an election timeout: in time before the next round at rest, and seldom where reads bring many. */
const PUT_OFF_SHARE = 2 / 3;

/** This replica has won an election. Its no-op commits the entries of earlier terms, and only after that may reads be answered (paper 5.4.2, 8). */
export function becomeLeader(s: State): void {
  invariant(s.role !== 'leader', 'a replica that is already the leader must not be elected again');
  s.role = 'leader';
  s.leader = s.self;
  s.attempts = 0;
  s.transferring = false;
  s.electionAt = Number.POSITIVE_INFINITY;
  s.timeAt = s.now;
  s.transfer = null;
  s.uncommittedBytes = 0;
  s.quorumCheckAt = s.now + s.settings.election_ms;
  s.out.changed = true;
  s.change = { aim: null, goal: 0, since: Number.NEGATIVE_INFINITY, leaveAt: s.now };
  s.progress.clear();
  trackMembers(s, s.log.last + 1);
  s.termStart = s.log.last + 1;
  appendOwn(s, [{ kind: NOOP, payload: Buffer.alloc(0) }]);
  replicateAll(s);
}

/**
 * Begins to transfer leadership to `to`. False when this replica does not lead, `to` is no fit voter, or a transfer is under way. From now on proposals are
 * refused, until the transfer target has won, its link is gone or an election timeout has passed.
 */
export function beginTransfer(s: State, to: NodeId): boolean {
  const progress = s.progress.get(to);
  if (s.role !== 'leader' || s.transfer !== null || progress === undefined) return false;
  if (!isVoter(configurationOf(s), to) || !isFit(s, progress)) return false;
  s.transfer = { to, until: s.now + s.settings.election_ms, told: false };
  hurry(s, to);
  tellTransferTarget(s);
  return true;
}

/** Tells the transfer target to begin its election once it has all entries. Called whenever it acknowledges some. */
export function tellTransferTarget(s: State): void {
  if (s.transfer === null || s.transfer.told) return;
  const progress = s.progress.get(s.transfer.to);
  if (progress?.match !== s.log.last || progress.repairing) return;
  s.transfer.told = true;
  send(s, s.transfer.to, { kind: 'timeout_now', group: s.group, term: s.term });
}

/**
 * The best transfer target: of the voters that are connected and were heard lately, the one with the longest durable log; '' when there is none. A voter that
 * is about to leave the group is never chosen.
 */
export function bestTransferTarget(s: State, among: (id: NodeId) => boolean = () => true): NodeId {
  let best = '';
  let match = -1;
  for (const [id, progress] of s.progress) {
    if (!isFit(s, progress) || !configurationOf(s).voters.includes(id) || progress.match <= match || !among(id))
      continue;
    best = id;
    match = progress.match;
  }
  return best;
}

// Commands wait until the transfer target has won: they would wait in vain for a voter that hangs, has no vote yet or is far behind.
function isFit({ now, settings }: State, { connected, contactAt, repairing, state }: Progress): boolean {
  const heardSince = now - Math.max(MISSED_HEARTBEATS_MAX * settings.heartbeat_ms, settings.election_ms / 4);
  return connected && contactAt >= heardSince && !repairing && state !== 'snapshot';
}

/** Lets a leader check whether it may go on leading. */
export function watchOver(s: State): void {
  clusterTime(s);
  if (s.transfer !== null && s.now >= s.transfer.until) s.transfer = null;
  if (s.now < s.quorumCheckAt) return;
  const { election_ms } = s.settings;
  const contactAt = quorumContactAt(s);
  // Not before contact can have been lost for too long, unless the disk has to be watched.
  s.quorumCheckAt = Math.max(s.now + election_ms / 4, s.saves.length > 0 ? 0 : contactAt + election_ms);
  if (s.now - contactAt >= election_ms) follow(s, s.term, '', 'no majority answers');
  else if (s.transfer === null && isOutpaced(s)) beginTransfer(s, bestTransferTarget(s));
}

/** A member has answered a heartbeat. Puts off a check that would find nothing wrong, so that a leader at rest does not wake for it. */
export function putOffCheck(s: State): void {
  const { election_ms } = s.settings;
  if (s.saves.length > 0 || s.quorumCheckAt - s.now > election_ms * PUT_OFF_SHARE) return;
  s.quorumCheckAt = Math.max(s.quorumCheckAt, quorumContactAt(s) + election_ms);
}

/** When `watchOver` has to be called next. */
export function watchDeadline(s: State): number {
  return Math.min(s.quorumCheckAt, s.timeAt + CLUSTER_TIME_STEP_MS_MAX, s.transfer?.until ?? Number.POSITIVE_INFINITY);
}

// A majority of voters has answered heartbeats that were sent then or later. A leader needs that within an election timeout (CheckQuorum, thesis 6.2).
function quorumContactAt(s: State): number {
  return reached(configurationOf(s), (id) =>
    id === s.self ? s.now : (s.progress.get(id)?.contactAt ?? Number.NEGATIVE_INFINITY),
  );
}

/**
 * True when this leader's disk does not sync, but that of another voter does: the other voter has already saved what is still being saved here, in far less
 * time. If all disks are equally slow, the leader stays, because an election would have to wait for them too.
 */
function isOutpaced(s: State): boolean {
  const [save] = s.saves;
  const other = s.progress.get(bestTransferTarget(s));
  if (save === undefined || other === undefined) return false;
  const waited = s.now - save.since;
  return waited > s.settings.election_ms && other.match >= save.last && other.took * OUTPACED < waited;
}

/**
 * True when a transfer to `to` makes commands wait for less time than an election: neither disk is slow, and `to` has all that is committed, except what it is
 * being spared.
 */
export function isQuick(s: State, to: NodeId): boolean {
  const longest = s.settings.election_ms / 4;
  const [save] = s.saves;
  const target = s.progress.get(to);
  if (target === undefined) return false;
  const due = target.sparedUntil === null ? s.commit : Math.min(s.commit, target.next - 1);
  if (target.match < due) return false;
  return s.now - (save?.since ?? s.now) < longest && target.slowness(s.now) < longest;
}
