/** Whether a queue keeps what becomes of its jobs. Workers ask that only where handlers return something, and now and then. */
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { Destination } from '../../groups.js';
import type { ResultOf } from '../../operations.js';
import type { ClusterConnection } from '../session/connection.js';
import { valueIn } from '../session/receipts.js';
import { decodeSummary } from './upkeep.js';

/** For how long an answer counts, ms. */
const KNOWN_MS = { on: 30_000, off: 1000 };

export class Keeping {
  readonly #connection: ClusterConnection;
  readonly #place: Destination;
  #known: Promise<boolean> = Promise.resolve(false);
  #until_ms = Number.NEGATIVE_INFINITY;

  constructor(connection: ClusterConnection, place: Destination) {
    this.#connection = connection;
    this.#place = place;
  }

  isOn(): Promise<boolean> {
    const { alarms } = this.#connection;
    if (alarms.now() >= this.#until_ms) {
      this.#until_ms = alarms.now() + KNOWN_MS.off;
      this.#known = this.#ask();
    }
    return this.#known;
  }

  async #ask(): Promise<boolean> {
    try {
      const found = await this.#connection.askAt(
        this.#place,
        'queue.find',
        [],
        undefined,
        valueIn<ResultOf<'queue.find'>>,
      );
      const isOn = decodeSummary(found).settings.keep_ms > 0;
      if (isOn) this.#until_ms = this.#connection.alarms.now() + KNOWN_MS.on;
      return isOn;
    } catch (error) {
      // A node of an earlier release keeps nothing. When the answer was lost, results are sent, and the queue keeps them or not.
      // Without permission a result would be rejected, whereas a plain acknowledgement is still allowed.
      return !isUnknownCommand(error) && !(error instanceof ConcordError && error.code === 'FORBIDDEN');
    }
  }
}
