/**
 * The logged switch to a newer release's apply behaviour. A leader proposes a run with a new version of entries only
 * when all members support that version. The first such run switches the group permanently, at the same index on every
 * replica. Earlier entries keep the meaning that the previous release gave them.
 */
import { numberKey } from './keys.js';
import type { LogPosition } from './machine.js';
import { numberRow } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';

/** The apply behaviour of releases up to 0.2.0, which is active until the first switch. */
export const RULES_V3 = 3;
/** The apply behaviour of release 0.3.0. */
export const RULES_V4 = 4;

const ROW_KEY = 0;

export class Rules {
  /** The version of entries whose apply behaviour is active. */
  version = RULES_V3;
  readonly #table: Table<number, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('rules', numberKey, { ...numberRow, since: 5 });
  }

  onRestored(): void {
    this.version = this.#table.get(ROW_KEY) ?? RULES_V3;
  }

  /** Switches if the entry's run has a newer version. Returns the version that applies to the entry. */
  advance({ version = RULES_V3 }: LogPosition): number {
    if (version > this.version) {
      this.version = version;
      this.#table.put(ROW_KEY, version);
    }
    return this.version;
  }
}
