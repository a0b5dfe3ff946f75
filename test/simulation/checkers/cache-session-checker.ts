/**
 * Checks the committed log of the coordination group: a cache's session may be ended only by that cache, by a cache of
 * the same name, or by its TTL.
 */

import type { LogPosition } from '../../../node/engine/service.js';
import type { SessionService } from '../../../node/services/sessions/sessions.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { isCacheClient } from '../../../protocol/schema/services/cache.js';
import { InvariantViolation } from './invariant-violation.js';

/** Checks which client ends each cache session while the coordination group's log is replayed. */
export class CacheSessionChecker {
  readonly #sessions: SessionService;
  /** The client name of every session so far, by session ID. */
  readonly #clientNameBySession = new Map<number, string>();

  constructor(sessions: SessionService) {
    this.#sessions = sessions;
  }

  /** Checks the sessions that an applied entry has ended. @throws InvariantViolation */
  onApplied({ index }: LogPosition, { session: sender, ended }: ApplyResult): void {
    const opened = this.#sessions.find(index);
    if (opened !== undefined) this.#clientNameBySession.set(index, opened.client);
    // The log entry is not a client command, so any session that it ended has expired by its TTL.
    if (sender === 0) return;
    for (const session of ended) {
      const client = this.#clientNameBySession.get(session) ?? '';
      if (isCacheClient(client) && client !== this.#clientNameBySession.get(sender))
        throw new InvariantViolation(
          `session ${session} of ${client} was closed by ${this.#clientNameBySession.get(sender)} although the cache may be alive`,
        );
    }
  }
}
