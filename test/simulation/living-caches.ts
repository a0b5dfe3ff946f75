/** Checks the committed log of `c`: the session of a living cache may be ended only by itself, by a cache of the same name, or by its TTL. */
import type { ApplyResult } from '../../node/services/group-machine.js';
import type { LogPosition } from '../../node/services/machine.js';
import type { SessionService } from '../../node/services/sessions.js';
import { isCacheClient } from '../../protocol/services/cache.js';
import { BrokenPromise } from './promise.js';

/** Watches a machine of `c` while it applies entries. */
export class LivingCaches {
  readonly #sessions: SessionService;
  /** The client names of all sessions so far. */
  readonly #clients = new Map<number, string>();

  constructor(sessions: SessionService) {
    this.#sessions = sessions;
  }

  /** An entry has been applied. @throws BrokenPromise */
  applied({ index }: LogPosition, { session: by, ended }: ApplyResult): void {
    const opened = this.#sessions.find(index);
    if (opened !== undefined) this.#clients.set(index, opened.client);
    // The entry was no command: the session has expired.
    if (by === 0) return;
    for (const session of ended) {
      const client = this.#clients.get(session) ?? '';
      if (isCacheClient(client) && client !== this.#clients.get(by))
        throw new BrokenPromise(
          `session ${session} of ${client} was closed by ${this.#clients.get(by)} although the cache may be alive`,
        );
    }
  }
}
