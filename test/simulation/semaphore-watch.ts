/** Checks the committed log of `c` entry by entry: how many permits of each semaphore are taken, and which commands wait for some. */
import { decodeEntry } from '../../node/services/entry.js';
import type { ApplyResult, GroupMachine } from '../../node/services/group-machine.js';
import type { LogPosition } from '../../node/services/machine.js';
import { openPermits, openPermitWaiters, openSemaphores } from '../../node/services/semaphores/semaphores.js';
import type { SessionService } from '../../node/services/sessions.js';
import type { Table } from '../../node/services/table.js';
import type { Tables } from '../../node/services/tables.js';
import { readArgument } from '../../node/services/values.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { BrokenPromise } from './promise.js';

interface Row {
  readonly limit: number;
  readonly held: number;
}

type BySession = readonly [session: number, owner: number, name: string];

const ACQUIRE = OPERATIONS['sem.acquire'].number;

/** Watches a machine of `c` while it applies entries. */
export class SemaphoreWatch {
  readonly #machine: GroupMachine;
  readonly #sessions: SessionService;
  readonly #rows: Table<string, Row>;
  readonly #permits: Table<BySession, number>;
  readonly #lines: ReturnType<typeof openPermitWaiters>;
  /** Commands that have ended: a repeat is answered from the record, even if others are waiting by then. */
  readonly #ended = new Set<string>();

  constructor(tables: Tables, machine: GroupMachine, sessions: SessionService) {
    this.#machine = machine;
    this.#sessions = sessions;
    this.#rows = openSemaphores(tables);
    this.#permits = openPermits(tables);
    this.#lines = openPermitWaiters(tables);
  }

  /** An entry has been applied. @throws BrokenPromise */
  applied(entry: Buffer, { time }: LogPosition, applied: ApplyResult): void {
    const out = new Map<string, number>();
    for (const [[session, , name], permits] of this.#permits.scan()) {
      if (!this.#sessions.isOpen(session))
        throw new BrokenPromise(`${permits} permits of ${name} are held by session ${session}, which has ended`);
      out.set(name, (out.get(name) ?? 0) + permits);
    }
    for (const [name, row] of this.#rows.scan()) {
      const { limit, held } = row;
      const given = out.get(name) ?? 0;
      if (held !== given)
        throw new BrokenPromise(`${name} counts ${held} permits as held, but its owners hold ${given}`);
      if (held > limit)
        throw new BrokenPromise(`Exclusion: ${held} permits of ${name} are held, but the limit is ${limit}`);
      this.#checkLine(name, row, time);
    }
    this.#checkGrant(entry, applied, out);
  }

  #checkLine(name: string, { limit, held }: Row, time: number): void {
    const first = this.#lines.first(name);
    for (const wait of this.#lines.waitersFor(name)) {
      const { session, lane, permits, deadline } = wait;
      const what = `session ${session} waits for ${permits} permits of ${name}`;
      if (!this.#sessions.isOpen(session)) throw new BrokenPromise(`${what}, but the session has ended`);
      if (this.#machine.cachedResponse(session, lane)?.form !== 'pending')
        throw new BrokenPromise(`${what}, but its command ${lane} has already completed`);
      if (deadline <= time) throw new BrokenPromise(`${what} ${time - deadline} ms past its deadline`);
      if (wait === first && permits <= limit - held) throw new BrokenPromise(`${what} although they are free`);
    }
  }

  // Nobody may get permits at once while others are waiting.
  #checkGrant(entry: Buffer, { session, lane, outcome, settled }: ApplyResult, out: ReadonlyMap<string, number>): void {
    const key = `${session}/${lane}`;
    for (const one of settled) this.#ended.add(`${one.session}/${one.lane}`);
    // A repeat may arrive just when the first copy has got its permits.
    const isNew = !this.#ended.has(key);
    if (outcome !== undefined && outcome.form !== 'pending') this.#ended.add(key);
    const decoded = decodeEntry(entry);
    if (decoded === undefined || !('envelope' in decoded) || decoded.envelope.operation !== ACQUIRE) return;
    if (outcome?.form !== 'result' || !isNew) return;
    const [, name = ''] = readArgument('sem.acquire', decoded.envelope.body) ?? [];
    if (!out.has(name))
      throw new BrokenPromise(`session ${session} was granted permits of ${name}, but none are recorded as held`);
    if (this.#lines.first(name) !== undefined)
      throw new BrokenPromise(`session ${session} was granted permits of ${name} ahead of earlier waiters`);
  }
}
