/**
 * Delays the keepalives of sessions that are late in relinquishing a recalled cache line. Runs on the coordination
 * leader. A cache that complies in time keeps its session and its other cache lines; otherwise the session expires.
 * Delaying a keepalive is always safe, so this state is not replicated.
 */

/** A report of overdue sessions expires after this time unless it is repeated, because its sender may have failed. */
const REPORT_TTL_MS = 1000;

interface OverdueReport {
  readonly sessions: ReadonlySet<number>;
  readonly expiresAt: number;
}

export class RenewalGate {
  readonly #reportsByNode = new Map<string, OverdueReport>();
  /** The delayed keepalives by session. The request limit of each connection bounds their number. */
  readonly #delayedBySession = new Map<number, (() => void)[]>();

  /** Replaces the overdue sessions of the shards that `node` leads. */
  reportOverdue(node: string, sessions: readonly number[], now: number): void {
    if (sessions.length === 0) this.#reportsByNode.delete(node);
    else this.#reportsByNode.set(node, { sessions: new Set(sessions), expiresAt: now + REPORT_TTL_MS });
    this.#releaseDelayed();
  }

  /** Calls `renew` immediately, or delays the call until the session is no longer overdue. */
  admit(session: number, renew: () => void): void {
    const delayed = this.#delayedBySession.get(session);
    if (delayed !== undefined) delayed.push(renew);
    else if (this.#isOverdue(session)) this.#delayedBySession.set(session, [renew]);
    else renew();
  }

  /** Drops expired reports. Returns the monotonic time at which the next report expires. */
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
    for (const [session, delayed] of this.#delayedBySession) {
      if (this.#isOverdue(session)) continue;
      this.#delayedBySession.delete(session);
      for (const renew of delayed) renew();
    }
  }
}
