/** What must hold for a replica after every event. Cheap enough to be checked at every step of a simulation (after LogCabin's list, shortened). */
import { isVoter } from './quorum.js';
import { configurationOf, others, type State } from './state.js';
import { invariant } from './types.js';

/** @throws InvariantError that names what does not hold */
export function checkInvariants(s: State): void {
  const { log } = s;
  invariant(log.start.index <= s.snapshot, `purged up to ${log.start.index}, the last checkpoint is at ${s.snapshot}`);
  invariant(s.snapshot <= s.applied, `a checkpoint at ${s.snapshot}, applied is ${s.applied}`);
  invariant(s.applied <= s.commit, `applied ${s.applied} beyond commit ${s.commit}`);
  invariant(s.commit <= log.last, `commit ${s.commit} beyond last ${log.last}`);
  invariant(log.durable <= log.last, `durable ${log.durable} beyond last ${log.last}`);
  invariant(log.durable >= log.start.index, `durable ${log.durable} before the start ${log.start.index}`);
  invariant(s.durableTerm <= s.term, `term ${s.durableTerm} is durable in term ${s.term}`);
  invariant(s.verified <= log.last, `verified ${s.verified} beyond last ${log.last}`);
  invariant(log.lastTerm <= s.term, `an entry of term ${log.lastTerm} in term ${s.term}`);
  invariant(log.lastTime <= s.time, `an entry of cluster time ${log.lastTime} at ${s.time}`);
  invariant((s.configurations.at(-1)?.index ?? 0) <= log.last, 'a configuration beyond the end of the log');
  invariant(
    s.configurations[0] !== undefined && s.configurations[0].index <= s.snapshot,
    'no configuration before the log',
  );
  invariant((s.configurations[1]?.index ?? log.first) >= log.first, 'obsolete configurations must be dropped');
  invariant(
    s.saves.every(({ last }) => last <= log.last),
    'a pending write refers to entries that no longer exist',
  );
  if (s.role === 'leader') checkLeader(s);
  else {
    invariant(s.progress.size === 0 && s.reads.length === 0, 'only a leader has progress and reads');
    invariant(s.transfer === null, 'only a leader transfers leadership');
    invariant(s.out.snapshots.length === 0, 'only a leader sends snapshots');
    invariant(s.electionAt < Number.POSITIVE_INFINITY, 'a non-leader must have an election timer');
  }
  invariant(
    (s.role === 'learner') !== isVoter(configurationOf(s), s.self),
    `the role ${s.role} does not match the list of voters`,
  );
  if (s.role === 'candidate') invariant(s.vote === s.self, 'a candidate voted for itself');
  if (s.repair !== null)
    invariant(s.role === 'follower' || s.role === 'learner', 'a replica under repair must not campaign');
  if (s.role === 'candidate' || s.role === 'precandidate')
    invariant(s.leader === '', 'a candidate must not have a leader');
}

function checkLeader(s: State): void {
  invariant(s.leader === s.self, 'a leader must record itself as the leader');
  invariant(s.vote === s.self, 'a leader voted for itself');
  invariant(s.electionAt === Number.POSITIVE_INFINITY, 'a leader must not have an election timer');
  invariant(isVoter(configurationOf(s), s.self), 'a leader must be a voter');
  invariant(
    s.termStart <= s.log.start.index || s.log.termAt(s.termStart) === s.term,
    'the no-op begins the term, or is purged',
  );
  invariant(s.forwarded.size === 0, 'a leader must not forward reads');
  invariant(s.uncommittedBytes >= 0, 'uncommitted bytes below zero');
  const members = others(s);
  invariant(
    members.every((id) => s.progress.has(id)),
    'a leader must track the progress of every member',
  );
  for (const [id, progress] of s.progress) {
    invariant(progress.parting !== members.includes(id), `${id} must be either a member or leaving`);
    invariant(progress.match < progress.next, `${id}: match ${progress.match}, next ${progress.next}`);
    invariant(progress.match <= s.log.last, `${id}: match ${progress.match} beyond ${s.log.last}`);
    invariant(progress.inFlight <= s.settings.appends_in_flight_max, `${id}: ${progress.inFlight} appends in flight`);
    invariant(progress.state !== 'snapshot' || progress.inFlight === 0, `${id}: appends in flight during a snapshot`);
  }
}
