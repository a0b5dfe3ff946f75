/** Checks the committed log of `c`: the session of a living cache may be ended only by itself, by a cache of the same name, or by its TTL. */
import type { ApplyResult } from '../../node/services/group-machine.js';
import type { LogPosition } from '../../node/services/machine.js';
import type { SessionService } from '../../node/services/sessions.js';
import { isCacheClient } from '../../protocol/services/cache.js';
import { InvariantViolation } from './promise.js';

/** Watches a machine of `c` while it applies entries. */
export class CacheSessionChecker {
  readonly #sessions: SessionService;
  /** The client names of all sessions so far. */
  readonly #clientNames = new Map<number, string>();

  constructor(sessions: SessionService) {
    this.#sessions = sessions;
  }

  /** An entry has been applied. @throws BrokenPromise */
  onApplied({ index }: LogPosition, { session: sender, ended }: ApplyResult): void {
    const opened = this.#sessions.find(index);
    if (opened !== undefined) this.#clientNames.set(index, opened.client);
    // The entry was no command: the session has expired.
    if (sender === 0) return;
    for (const session of ended) {
      const client = this.#clientNames.get(session) ?? '';
      if (isCacheClient(client) && client !== this.#clientNames.get(sender))
        throw new InvariantViolation(
          `session ${session} of ${client} was closed by ${this.#clientNames.get(sender)} although the cache may be alive`,
        );
    }
  }
}
