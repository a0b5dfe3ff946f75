/**
 * Delays the keepalives of sessions that are late in returning a recalled line (recall-limit.ts). Runs on the leader of
 * `c`. A cache that returns the line in time keeps its session and all other lines; otherwise the session expires.
 * Delaying a keepalive is always safe, so none of this state is replicated.
 */

/** A report that is not repeated counts for this long, ms. Its sender may have failed. */
const REPORT_TTL_MS = 1000;

interface OverdueReport {
  readonly sessions: ReadonlySet<number>;
  /** Monotonic ms. */
  readonly expiresAt: number;
}

export class RenewalGate {
  /** By the node that sent the report. */
  readonly #reportsByNode = new Map<string, OverdueReport>();
  /** By session. The request limit of each connection bounds their number. */
  readonly #delayed = new Map<number, (() => void)[]>();

  /** Replaces the overdue sessions of the shards that `node` leads. */
  reportOverdue(node: string, sessions: readonly number[], now: number): void {
    if (sessions.length === 0) this.#reportsByNode.delete(node);
    else this.#reportsByNode.set(node, { sessions: new Set(sessions), expiresAt: now + REPORT_TTL_MS });
    this.#releaseDelayed();
  }

  /** Calls `renew` as soon as the session is not overdue. */
  admit(session: number, renew: () => void): void {
    const delayed = this.#delayed.get(session);
    if (delayed !== undefined) delayed.push(renew);
    else if (this.#isOverdue(session)) this.#delayed.set(session, [renew]);
    else renew();
  }

  /** Drops expired reports. Returns the monotonic time at which the next report expires, ms. */
  expireReports(now: number): number {
    let next = Number.POSITIVE_INFINITY;
    if (this.#reportsByNode.size === 0) return next;
    for (const [node, { expiresAt }] of this.#reportsByNode) {
      if (expiresAt <= now) this.reportOverdue(node, [], now);
      else next = Math.min(next, expiresAt);
    }
    return next;
  }

  #isOverdue(session: number): boolean {
    for (const { sessions } of this.#reportsByNode.values()) if (sessions.has(session)) return true;
    return false;
  }

  #releaseDelayed(): void {
    for (const [session, delayed] of this.#delayed) {
      if (this.#isOverdue(session)) continue;
      this.#delayed.delete(session);
      for (const renew of delayed) renew();
    }
  }
}
