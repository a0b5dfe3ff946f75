/** Merges the commands of a paged action, such as a large purge, into one audit line with the total number of jobs. */
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { AuditProgress } from '../../protocol/schema/services/service.js';

/** The line is written if no further page arrives for this long, because the client may have died. */
const PAGE_WAIT_MS = 1500;
/** A longer action gets several lines, each with its own jobs. */
const LINE_DELAY_MS_MAX = 30_000;
const OPEN_ACTIONS_MAX = 1024;

export interface AuditedPage extends AuditProgress {
  readonly group: string;
  readonly index: number;
  readonly isLaterPage: boolean;
  /** Writes the line of an action that begins with this page. */
  write(jobs: number | null): void;
}

interface OpenAction {
  readonly first: AuditedPage;
  readonly startedAt: number;
  jobs: number | null;
  timer?: Timer;
}

export class AuditPages {
  readonly #scheduler: Scheduler;
  readonly #open = new Map<string, OpenAction>();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** All pages of one action have the same `key`. */
  add(key: string, page: AuditedPage): void {
    if (!page.isLaterPage) this.#write(key);
    const now = this.#scheduler.now();
    const action = this.#open.get(key) ?? { first: page, startedAt: now, jobs: null };
    this.#open.set(key, action);
    if (page.jobs !== null) action.jobs = (action.jobs ?? 0) + page.jobs;
    action.timer?.cancel();
    if (page.isLast || now - action.startedAt >= LINE_DELAY_MS_MAX || this.#open.size > OPEN_ACTIONS_MAX)
      this.#write(key);
    else action.timer = this.#scheduler.after(PAGE_WAIT_MS, () => this.#write(key));
  }

  /** Returns the lowest log index of the group's pages that no line covers yet, or Infinity. */
  firstUnwrittenIndex(group: string): number {
    return Math.min(...this.#open.values().flatMap(({ first }) => (first.group === group ? [first.index] : [])));
  }

  /** Writes the lines of the unfinished actions in `group`, or in all Raft groups. */
  flush(group?: string): void {
    for (const [key, { first }] of this.#open) if (group === undefined || first.group === group) this.#write(key);
  }

  #write(key: string): void {
    const action = this.#open.get(key);
    this.#open.delete(key);
    action?.timer?.cancel();
    action?.first.write(action.jobs);
  }
}
