import type { LostHolds, RecentItems } from '../../../protocol/schema/node-state.js';
import { RECENT_ITEMS_MAX } from '../../../protocol/schema/recent-items.js';

/** Maximum number of locks, and of semaphores, that one loss names. */
export const LOST_NAMES_MAX = 5;

/** The locks and permits that clients have lost, for the node's status. No state machine depends on them. */
export class LostHoldLog implements RecentItems<LostHolds> {
  count = 0;
  readonly latest: LostHolds[] = [];

  /** Merges the losses of one session that have the same log entry and cause. */
  record(loss: Omit<LostHolds, 'truncated'>): void {
    const last = this.latest.at(-1);
    const isContinued = last?.index === loss.index && last.session === loss.session && last.cause === loss.cause;
    const earlier = isContinued ? this.latest.pop() : undefined;
    const locks = [...(earlier?.locks ?? []), ...loss.locks];
    const semaphores = [...(earlier?.semaphores ?? []), ...loss.semaphores];
    if (locks.length + semaphores.length === 0) return;
    if (!isContinued) this.count++;
    this.latest.push({
      ...loss,
      // Several owners of a session can hold the same lock or semaphore.
      locks: [...new Map(locks.slice(0, LOST_NAMES_MAX).map((lock) => [lock.name, lock])).values()],
      semaphores: [...new Set(semaphores.slice(0, LOST_NAMES_MAX))],
      truncated: earlier?.truncated === true || Math.max(locks.length, semaphores.length) > LOST_NAMES_MAX,
    });
    if (this.latest.length > RECENT_ITEMS_MAX) this.latest.shift();
  }
}
