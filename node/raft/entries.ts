/** Changes to the log of a replica, and what follows from them: what has to be saved, the configuration in force, the commit index. */
import { configurationIn } from './configuration.js';
import { Progress } from './progress.js';
import { lastOf, type Run } from './run.js';
import { hearTime, inForce, others, reconfigured, type State } from './state.js';
import { invariant } from './types.js';

/** Appends a run that continues the log. */
export function append(s: State, run: Run): void {
  s.log.append(run);
  s.appended.note(s.log.last, s.now);
  s.unsaved.push(run);
  hearTime(s, run.term, run.time);
  rememberConfiguration(s, run);
}

/** Removes the entries from `index` on. */
export function truncate(s: State, index: number): void {
  invariant(index > s.commit, `entry ${index} is committed (${s.commit}) and must not be truncated`);
  invariant(index > s.verified, `entry ${index} matches the leader's log (${s.verified}) and must not be truncated`);
  s.log.truncate(index);
  s.appended.cut(index);
  s.saved.cut(index);
  // Running saves may be overwritten by what follows, so they no longer prove entries from `index` on.
  for (const save of s.saves) save.last = Math.min(save.last, index - 1);
  s.unsaved = s.unsaved.filter((run) => run.first < index);
  if (inForce(s).index < index) return;
  while (inForce(s).index >= index) s.configurations.pop();
  reconfigured(s);
}

/** Moves the commit index forward, never back. */
export function advanceCommit(s: State, index: number): void {
  if (index <= s.commit) return;
  invariant(index <= s.log.last, `cannot commit entry ${index}: the log ends at entry ${s.log.last}`);
  if (s.role === 'leader') {
    releaseBytes(s, index);
    s.committed.note(index, s.now);
  }
  s.commit = index;
  s.told = Math.max(s.told, index);
  for (const read of s.reads) if (read.index < 0 && s.commit >= s.termStart) read.index = s.commit;
}

/**
 * Makes a leader track exactly the members of the configuration in force. New members are sent entries from `next` on. A removed member is tracked until it has
 * learned of its removal, as long as there is a link to it.
 */
export function trackMembers(s: State, next: number): void {
  const members = others(s);
  for (const [id, progress] of s.progress) {
    progress.parting = !members.includes(id);
    if (progress.parting && !progress.connected) s.progress.delete(id);
  }
  for (const id of members) if (!s.progress.has(id)) s.progress.set(id, new Progress(next, s.now, s.connected.has(id)));
}

// A configuration is in force from the moment it is in the log; when it is cut from the log, the one before it is in force again (paper section 6).
function rememberConfiguration(s: State, run: Run): void {
  const configuration = configurationIn(run);
  if (configuration === null) return;
  s.configurations.push({ index: run.first, configuration });
  reconfigured(s);
  if (s.role === 'leader') trackMembers(s, run.first);
}

function releaseBytes(s: State, commit: number): void {
  let index = Math.max(s.commit + 1, s.termStart);
  while (index <= commit) {
    const run = s.log.runAt(index);
    if (run === undefined) return;
    if (lastOf(run) <= commit) s.uncommittedBytes -= run.size;
    index = lastOf(run) + 1;
  }
}
