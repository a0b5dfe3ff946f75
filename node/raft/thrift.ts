/**
 * Thrifty replication. An entry is committed once a majority has it, so while proposals follow each other closely, only the quickest voters that make one get
 * each of them at once. The others are spared: they get all that came in `thrift_ms` in one append, for one sync. A sync and the waking of a process are most of
 * what a small batch costs, and a group of three saves up to a third of them.
 *
 * Nothing is committed on fewer disks for it. When a voter that was counted on hangs, its entries wait for the spared ones, `thrift_ms` at most. That would be
 * a bad trade where disks or links take as long anyway, and there nobody is spared.
 */
import type { Progress } from './progress.js';
import { configurationOf, type State } from './state.js';

/** Nobody is spared before so many proposals have followed each other closely: what a person types reaches every member at once. */
const STREAK_MIN = 8;
/** Disks and links are quick when they take less than this share of `thrift_ms`. */
const QUICK_SHARE = 1 / 2;
/** One voter takes the place of another when it is so many times as quick: to take turns by chance would have both work in fits. */
const QUICKER = 4;
/** Of so many bytes a sync is the smaller part, and nothing more is gained. As a share of what one append may have. */
const BYTES_SHARE = 1 / 2;

/** Decides who is spared the entries from `first` on, which were just proposed and have so many bytes. */
export function spare(s: State, first: number, bytes: number): void {
  const { thrift_ms, append_bytes_max } = s.settings;
  s.streak = s.now - s.proposedAt < thrift_ms ? s.streak + 1 : 0;
  s.proposedAt = s.now;
  const needed = s.streak >= STREAK_MIN ? neededFor(s, first) : null;
  for (const progress of s.progress.values()) {
    const until = progress.leftAt + thrift_ms;
    progress.isNeeded = needed?.includes(progress) ?? true;
    progress.sparedBytes = bytes + (progress.sparedUntil === null ? 0 : progress.sparedBytes);
    const mayWait = until > s.now && isInStep(progress, first) && progress.sparedBytes < append_bytes_max * BYTES_SHARE;
    progress.sparedUntil = mayWait && !progress.isNeeded ? until : null;
  }
}

/** When the first member that is spared has to get its entries, monotonic ms; Infinity when there is none. */
export function sparedUntil(s: State): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (const { sparedUntil } of s.progress.values()) earliest = Math.min(earliest, sparedUntil ?? earliest);
  return earliest;
}

/** The voters that make a quick majority with this leader; null when there are too few, or the members are changing. */
function neededFor(s: State, first: number): Progress[] | null {
  const { voters, outgoing } = configurationOf(s);
  const quick_ms = s.settings.thrift_ms * QUICK_SHARE;
  const own_ms = Math.max(s.saveTook, s.now - (s.saves[0]?.since ?? s.now));
  if (outgoing.length > 0 || s.change?.aim != null || own_ms >= quick_ms) return null;
  const fit: Progress[] = [];
  for (const id of voters) {
    const progress = s.progress.get(id);
    if (progress !== undefined && isInStep(progress, first) && progress.slowness(s.now) < quick_ms) fit.push(progress);
  }
  const wanted = voters.length >> 1;
  if (fit.length < wanted) return null;
  const cost = (progress: Progress) => progress.slowness(s.now) * (progress.isNeeded ? 1 : QUICKER);
  // Those that lack nothing come first: the others would have to catch up before they could answer.
  while (fit.length > wanted) {
    const last = fit.reduce((a, b) => ((a.next - b.next || cost(b) - cost(a)) >= 0 ? b : a));
    fit.splice(fit.indexOf(last), 1);
  }
  return fit;
}

/** True for a member that was sent everything before `first`, unless it was spared. */
function isInStep({ state, next, sparedUntil }: Progress, first: number): boolean {
  return state === 'replicate' && (next === first || sparedUntil !== null);
}
