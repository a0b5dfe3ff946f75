/** Invariants of a replica, after LogCabin's list. They are cheap enough to check at every step of a simulation. */
import { isVoter } from './quorum.js';
import { configurationOf, otherMembers, type RaftState } from './state.js';
import { invariant } from './types.js';

/** @throws InvariantError that describes the violated invariant */
export function checkInvariants(s: RaftState): void {
  const { log } = s;
  invariant(
    log.start.index <= s.checkpointIndex,
    `the log is compacted up to entry ${log.start.index}, past the last checkpoint at entry ${s.checkpointIndex}`,
  );
  invariant(s.checkpointIndex <= s.applied, `checkpoint index ${s.checkpointIndex} exceeds applied index ${s.applied}`);
  invariant(s.applied <= s.commit, `applied index ${s.applied} exceeds commit index ${s.commit}`);
  invariant(s.commit <= log.last, `commit index ${s.commit} exceeds last log index ${log.last}`);
  invariant(log.durable <= log.last, `durable index ${log.durable} exceeds last log index ${log.last}`);
  invariant(
    log.durable >= log.start.index,
    `durable index ${log.durable} is below the log's start index ${log.start.index}`,
  );
  invariant(s.durableTerm <= s.term, `the term on disk, ${s.durableTerm}, exceeds the current term ${s.term}`);
  invariant(
    s.leaderMatchIndex <= log.last,
    `the log is recorded as matching the leader's up to entry ${s.leaderMatchIndex}, but ends at entry ${log.last}`,
  );
  invariant(
    log.lastTerm <= s.term,
    `the last log entry has term ${log.lastTerm}, which exceeds the current term ${s.term}`,
  );
  invariant(
    log.lastTime <= s.time,
    `the last log entry has timestamp ${log.lastTime}, which is after the current cluster time ${s.time}`,
  );
  invariant(
    (s.configurations.at(-1)?.index ?? 0) <= log.last,
    'the index of the latest Raft configuration exceeds the last log index',
  );
  invariant(
    s.configurations[0] !== undefined && s.configurations[0].index <= s.checkpointIndex,
    'no Raft configuration is known at the index of the last checkpoint',
  );
  invariant((s.configurations[1]?.index ?? log.first) >= log.first, 'obsolete configurations must be dropped');
  invariant(
    s.pendingWrites.every(({ last }) => last <= log.last),
    'a pending write refers to entries that no longer exist',
  );
  if (s.role === 'leader') checkLeader(s);
  else {
    invariant(
      s.progress.size === 0 && s.reads.length === 0,
      "a non-leader must not track follower progress or hold a leader's pending reads",
    );
    invariant(s.transfer === null, 'a non-leader must not have a leadership transfer in progress');
    invariant(s.out.snapshotTargets.length === 0, 'a non-leader must not send snapshots');
    invariant(s.electionAt < Number.POSITIVE_INFINITY, 'a non-leader must have an election timer');
  }
  invariant(
    (s.role === 'learner') !== isVoter(configurationOf(s), s.self),
    `the role ${s.role} does not match the list of voters`,
  );
  if (s.role === 'candidate') invariant(s.vote === s.self, 'a candidate must have voted for itself');
  if (s.repair !== null)
    invariant(s.role === 'follower' || s.role === 'learner', 'a replica under repair must not campaign');
  if (s.role === 'candidate' || s.role === 'precandidate')
    invariant(s.leader === '', 'a candidate must not have a leader');
}

function checkLeader(s: RaftState): void {
  invariant(s.leader === s.self, 'a leader must record itself as the leader');
  invariant(s.vote === s.self, 'a leader must have voted for itself');
  invariant(s.electionAt === Number.POSITIVE_INFINITY, 'a leader must not have an election timer');
  invariant(isVoter(configurationOf(s), s.self), 'a leader must be a voter');
  invariant(
    s.termStartIndex <= s.log.start.index || s.log.termAt(s.termStartIndex) === s.term,
    "a leader's initial no-op entry must have the current term, unless the entry was compacted",
  );
  invariant(s.forwardedAtByRead.size === 0, 'a leader must not forward reads');
  invariant(s.uncommittedBytes >= 0, "the leader's count of uncommitted bytes must not be negative");
  const members = otherMembers(s);
  invariant(
    members.every((id) => s.progress.has(id)),
    'a leader must track the progress of every member',
  );
  for (const [id, progress] of s.progress) {
    invariant(progress.isLeaving !== members.includes(id), `${id} must be either a member or leaving`);
    invariant(
      progress.match < progress.next,
      `follower ${id}: match index ${progress.match} must be below next index ${progress.next}`,
    );
    invariant(
      progress.match <= s.log.last,
      `follower ${id}: match index ${progress.match} exceeds the leader's last log index ${s.log.last}`,
    );
    invariant(
      progress.appendsInFlight <= s.settings.appends_in_flight_max,
      `follower ${id} has ${progress.appendsInFlight} appends in flight (maximum: ${s.settings.appends_in_flight_max})`,
    );
    invariant(
      progress.state !== 'snapshot' || progress.appendsInFlight === 0,
      `follower ${id} must not have appends in flight while it is sent a snapshot`,
    );
  }
}
