/** Joins the holders and waiters of a lock with the processes of their sessions. */

import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { HOLDER_SERVICE } from '../../../protocol/schema/services/holders.js';
import { encodeResult, type GroupService, type Handlers, type Instant, type OutcomeOf } from '../../engine/service.js';
import type { SessionService } from '../sessions/sessions.js';
import type { LockQueries } from './queries.js';

export class HolderService implements GroupService<typeof HOLDER_SERVICE> {
  readonly declaration = HOLDER_SERVICE;
  readonly #locks: LockQueries;
  readonly #sessions: SessionService;
  readonly handlers: Handlers<typeof HOLDER_SERVICE> = {
    'lock.describe': (argument, _query, now) => this.#describe(argument, now),
  };

  constructor(locks: LockQueries, sessions: SessionService) {
    this.#locks = locks;
    this.#sessions = sessions;
  }

  #describe(argument: FieldsOf<'lock.describe'>, now: Instant): OutcomeOf<'lock.describe'> {
    const { value = null, parties = [] } = this.#locks.findPage(argument, now) ?? {};
    return encodeResult([value, this.#sessions.listProcesses(parties.map(([session]) => session))]);
  }
}
