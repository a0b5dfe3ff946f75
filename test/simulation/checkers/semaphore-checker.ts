/** Checks the permit counts and waiters of all semaphores after each committed entry of the coordination group. */

import { readArgument } from '../../../node/engine/fast-codec.js';
import type { LogPosition } from '../../../node/engine/service.js';
import type { Tables } from '../../../node/engine/tables/tables.js';
import { SemaphoreTables } from '../../../node/services/semaphores/state.js';
import type { SessionService } from '../../../node/services/sessions/sessions.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { responseOf } from '../../support/services/test-replica.js';
import { InvariantViolation } from './invariant-violation.js';
import type { LaneCommand } from './lane-model.js';

const ACQUIRE_OPERATION = OPERATIONS['sem.acquire'].number;
const FIND_OPERATION = OPERATIONS['sem.find'].number;

/** Checks the semaphore tables while the coordination group's log is replayed. */
export class SemaphoreChecker {
  readonly #machine: GroupMachine;
  readonly #sessions: SessionService;
  readonly #tables: SemaphoreTables;

  constructor(tables: Tables, machine: GroupMachine, sessions: SessionService) {
    this.#machine = machine;
    this.#sessions = sessions;
    this.#tables = new SemaphoreTables(tables);
  }

  /** Checks all semaphore invariants after an entry has been applied. @throws InvariantViolation */
  onApplied(commands: readonly LaneCommand[], { time }: LogPosition): void {
    const heldBySemaphore = new Map<string, number>();
    for (const [[session, , name], permits] of this.#tables.permits.scan()) {
      if (!this.#sessions.isOpen(session))
        throw new InvariantViolation(`${permits} permits of ${name} are held by session ${session}, which has ended`);
      heldBySemaphore.set(name, (heldBySemaphore.get(name) ?? 0) + permits);
    }
    const limitByName = new Map<string, number>();
    for (const [key, { limit }] of this.#tables.grants.scan()) {
      const [session, , name] = key;
      if (this.#tables.permits.get(key) === undefined)
        throw new InvariantViolation(`a grant of ${name} to session ${session} has outlived its permits`);
      limitByName.set(name, Math.max(limit, limitByName.get(name) ?? 0));
    }
    for (const [name, limit] of this.#tables.storedLimits.scan()) limitByName.set(name, limit);
    for (const [name, limit] of limitByName) {
      const held = heldBySemaphore.get(name) ?? 0;
      if (held > limit)
        throw new InvariantViolation(`Exclusion: ${held} permits of ${name} are held, but the limit is ${limit}`);
      const [, free] = responseOf(this.#machine.read(FIND_OPERATION, encode([name]))) as number[];
      if (free !== limit - held)
        throw new InvariantViolation(`${name} counts ${free} of ${limit} permits as free, but its owners hold ${held}`);
      this.#checkWaiters(name, free, time);
    }
    for (const command of commands) this.#checkGrant(command, heldBySemaphore);
  }

  #checkWaiters(name: string, free: number, time: number): void {
    const first = this.#tables.waiters.first(name);
    for (const wait of this.#tables.waiters.waitersFor(name)) {
      const { session, lane, permits, deadline } = wait;
      const description = `session ${session} waits for ${permits} permits of ${name}`;
      if (!this.#sessions.isOpen(session)) throw new InvariantViolation(`${description}, but the session has ended`);
      if (this.#machine.cachedResponse(session, lane)?.form !== 'pending')
        throw new InvariantViolation(`${description}, but its command ${lane} has already completed`);
      if (deadline <= time) throw new InvariantViolation(`${description} ${time - deadline} ms past its deadline`);
      if (wait === first && permits <= free) throw new InvariantViolation(`${description} although they are free`);
    }
  }

  // A new request must not be granted immediately while other requests are waiting.
  #checkGrant(
    { session, operation, body, hasSucceeded }: LaneCommand,
    heldBySemaphore: ReadonlyMap<string, number>,
  ): void {
    if (operation !== ACQUIRE_OPERATION || !hasSucceeded) return;
    const { name = '' } = readArgument('sem.acquire', body) ?? {};
    if (!heldBySemaphore.has(name))
      throw new InvariantViolation(`session ${session} was granted permits of ${name}, but none are recorded as held`);
    if (this.#tables.waiters.first(name) !== undefined)
      throw new InvariantViolation(`session ${session} was granted permits of ${name} ahead of earlier waiters`);
  }
}
