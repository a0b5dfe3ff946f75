/** Heartbeats from the view of one group: its row in a round of the node, and what the answer to a round tells the leader (multi.ts). */
import { advanceCommit } from './entries.js';
import { heardLeader } from './following.js';
import { putOffCheck } from './leadership.js';
import { confirmReads, passOnAgain } from './reads.js';
import { askForTargetAgain } from './repair.js';
import { probe } from './replication.js';
import { clusterTime, follow, hearTime, type State } from './state.js';
import { ForgottenError, type Heartbeat, type NodeId } from './types.js';

/** The pause before a silent member is sent something again doubles this many times: its disk may be slow. */
const RESEND_DOUBLINGS = 6;

/** The row of a leader for `peer` in heartbeat `round`, or null when this replica does not lead `peer`. */
export function heartbeatFor(s: State, peer: NodeId, round: number): Heartbeat['groups'][number] | null {
  const progress = s.progress.get(peer);
  if (s.role !== 'leader' || progress === undefined) return null;
  if (progress.firstRound === 0) progress.firstRound = round;
  // The commit index is limited to what this peer is known to hold: behind that, its log may differ.
  return [s.group, s.term, Math.min(progress.match, s.commit), clusterTime(s)];
}

/**
 * Takes a leader's heartbeat. Returns null when this replica follows that leader in that term, else this replica's own term, as far as it is durable.
 * @throws ForgottenError when the leader has acknowledgements from this replica for entries that are not here
 */
export function onHeartbeat(s: State, from: NodeId, term: number, commit: number, time: number): number | null {
  if (term < s.term || s.repair?.phase === 'asking') return Math.min(s.term, s.durableTerm);
  heardLeader(s, from, term);
  // The cluster time of a leader counts only when the leader's first entry is here.
  if (term === s.log.lastTerm) hearTime(s, term, time);
  s.told = Math.max(s.told, commit);
  if (s.repair !== null) {
    // The leader may rely on acknowledgements of entries that are lost here: only entries that were verified since the loss count.
    advanceCommit(s, Math.min(commit, s.verified));
    askForTargetAgain(s);
  } else {
    // The leader knows only from this replica itself that it holds these entries.
    if (commit > s.log.last)
      throw new ForgottenError(
        `this replica of Raft group ${s.group} acknowledged entries up to ${commit}, but its log ends at ${s.log.last}`,
      );
    advanceCommit(s, commit);
  }
  passOnAgain(s);
  return null;
}

/** `from` has answered heartbeat `round`, which was sent at `sentAt`: it follows (`stray` null), or is in term `stray`. */
export function onHeartbeatReply(s: State, from: NodeId, round: number, sentAt: number, stray: number | null): void {
  if (stray !== null) {
    if (stray > s.term) follow(s, stray, '', `${from} is in term ${stray}`);
    return;
  }
  const progress = s.progress.get(from);
  if (s.role !== 'leader' || progress === undefined) return;
  // Rounds are numbered for the node, not for the group: answers to rounds before this leadership prove nothing.
  if (progress.firstRound === 0 || round < progress.firstRound) return;
  progress.round = Math.max(progress.round, round);
  progress.contactAt = Math.max(progress.contactAt, sentAt);
  putOffCheck(s);
  // The member hears this leader, but has owed an answer for long: the append or its answer was lost, or a snapshot has failed. So try again.
  const waits = progress.inFlight > 0 || progress.next <= s.log.last;
  const owed = progress.state === 'snapshot' ? !progress.streaming : waits;
  const silent = sentAt - progress.sentAt > s.settings.resend_ms * 2 ** Math.min(progress.resent, RESEND_DOUBLINGS);
  if (owed && silent && !progress.loading) {
    progress.resent++;
    probe(s, from, progress.restart);
  }
  confirmReads(s);
}
