/** Stores the time at which the last complete backup finished. */
import { BACKUP_SERVICE } from '../../../protocol/schema/services/backups.js';
import { encodeResult, type GroupService, type Handlers } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

const BACKUP_TIME_KEY = 0;

export class LastBackup implements GroupService<typeof BACKUP_SERVICE> {
  readonly declaration = BACKUP_SERVICE;
  readonly #table: Table<number, number>;
  readonly handlers: Handlers<typeof BACKUP_SERVICE> = {
    'backup.done': ({ client_time }, _command, { wall = 0 }) => {
      // Prefer the cluster's clock: a client clock that is ahead would hide missed backups from the alert.
      const time = Math.min(Math.floor(wall) || client_time, Number.MAX_SAFE_INTEGER);
      this.#table.put(BACKUP_TIME_KEY, time);
      return encodeResult(time);
    },
    'backup.restore': () => encodeResult(true),
  };

  constructor(tables: Tables) {
    this.#table = tables.open('backups.last', numberKey, { ...numberRow, since: 5 });
  }

  /** When the last backup finished, as Unix time in ms. 0 if no backup was recorded. */
  get time(): number {
    return this.#table.get(BACKUP_TIME_KEY) ?? 0;
  }
}
