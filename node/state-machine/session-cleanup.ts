/** Removes the waits and then the holds of ended sessions, in as many log entries as the work budget requires. */
import { firstItems, hasBudget } from '../engine/entry-budget.js';
import type { Lanes } from '../engine/lanes.js';
import type { Effects, GroupService, Position } from '../engine/service.js';
import { numberRow } from '../engine/tables/stored-table.js';
import type { Table } from '../engine/tables/table.js';
import { numberKey } from '../engine/tables/table-keys.js';
import type { Tables } from '../engine/tables/tables.js';
import { WAITS_PER_STEP, type WaitingCommands } from './waiting-commands.js';

const SESSIONS_PER_STEP = 16;

export class SessionCleanup {
  /** The sessions that have lost their lane, and can still have waits or holds. */
  readonly #ended: Table<number, number>;
  readonly #services: readonly GroupService[];
  readonly #lanes: Lanes;
  readonly #waits: WaitingCommands;

  constructor(tables: Tables, services: readonly GroupService[], lanes: Lanes, waits: WaitingCommands) {
    this.#ended = tables.open('lanes.ended', numberKey, { ...numberRow, since: 7 });
    this.#services = services;
    this.#lanes = lanes;
    this.#waits = waits;
  }

  get isUnfinished(): boolean {
    return this.#ended.size > 0;
  }

  has(session: number): boolean {
    return this.#ended.size > 0 && this.#ended.get(session) !== undefined;
  }

  /** Begins with these sessions, so that an ordinary session's end does not wait for the cleanup of a large one. */
  add(sessions: readonly number[], at: Position, effects: Effects): void {
    if (at.work !== undefined) for (const session of sessions) this.#ended.put(session, 0);
    this.#clean(at.work === undefined ? sessions : sessions.slice(0, SESSIONS_PER_STEP), at, effects);
  }

  advance(at: Position, effects: Effects): void {
    for (let steps = 0; this.isUnfinished && hasBudget(at, steps); steps++) {
      const sessions = firstItems(this.#ended.scan(), SESSIONS_PER_STEP).map(([session]) => session);
      this.#clean(sessions, at, effects);
    }
  }

  #clean(sessions: readonly number[], at: Position, effects: Effects): void {
    const count_max = at.work === undefined ? Number.POSITIVE_INFINITY : WAITS_PER_STEP;
    for (let steps = 0; ; steps++) {
      if (!hasBudget(at, steps)) return;
      const commands = this.#lanes.dropOutcomes(sessions, count_max);
      for (const { session, lane } of commands) this.#waits.fenced.remove(session, lane);
      // The services remove the last waits together with the holds.
      if (commands.length < count_max) break;
      this.#waits.remove(commands, at);
    }
    at.work?.spend(sessions.length);
    for (const service of this.#services) service.onSessionsEnded?.(sessions, at, effects);
    for (const session of sessions)
      if (this.has(session) && !this.#services.some((service) => service.hasHolds?.(session)))
        this.#ended.delete(session);
  }
}
