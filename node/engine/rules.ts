/**
 * Tracks which release's behaviour a Raft group uses to apply entries. A leader proposes an entry batch with a new
 * format version only when all members support it. The first such batch switches the group permanently, at the same
 * index on every replica. Earlier entries keep the meaning that the previous release gave them.
 */

import type { LogPosition } from './service.js';
import { numberRow } from './tables/stored-table.js';
import type { Table } from './tables/table.js';
import { numberKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

/** The state machine behaviour of releases up to 0.2.0, which is active until a Raft group switches. */
export const RULES_V3 = 3;
/** The state machine behaviour of release 0.3.0. */
export const RULES_V4 = 4;
/** The state machine behaviour of release 0.4.0. */
export const RULES_V5 = 5;

/** The state machine behaviour of release 0.5.0. */
export const RULES_V6 = 6;
/** The state machine behaviour of release 0.6.0. */
export const RULES_V7 = 7;
/** The state machine behaviour of release 0.8.0. */
export const RULES_V8 = 8;
/** The state machine behaviour of release 0.9.0. */
export const RULES_V9 = 9;
/** The state machine behaviour of release 0.10.0. */
export const RULES_V10 = 10;
/** The state machine behaviour of release 0.11.0. */
export const RULES_V11 = 11;

const RULES_ROW_KEY = 0;

/** Each rules version has its own row format version, so that no release opens a state whose rules it lacks. */
export function rowsVersionOf(rulesVersion: number): number {
  return rulesVersion + 1;
}

export class StateMachineRules {
  /** The log entry format version whose state machine behaviour is active. */
  version = RULES_V3;
  readonly #table: Table<number, number>;

  constructor(tables: Tables) {
    const rules = this;
    this.#table = tables.open('rules', numberKey, {
      ...numberRow,
      get since() {
        return rowsVersionOf(rules.version);
      },
    });
    // A service can have an instance of its own, which shares the table.
    this.#table.observe((_, __, version = RULES_V3) => {
      this.version = version;
    });
  }

  /** Calls `listener` whenever a log entry or a loaded checkpoint sets the version. */
  observe(listener: (version: number) => void): void {
    this.#table.observe((_, __, version = RULES_V3) => listener(version));
  }

  /** Switches to the version of the entry's batch if that is newer. Returns the version that applies to the entry. */
  advance({ version = RULES_V3 }: LogPosition): number {
    if (version > this.version) this.#table.put(RULES_ROW_KEY, version);
    return this.version;
  }
}
