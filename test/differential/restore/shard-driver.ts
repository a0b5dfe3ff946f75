/** Sends requests to a pair of replicas, as one client that waits for each response. */

import {
  encodePressureEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../node/engine/log-entries.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { MessageLocation } from '../../../node/services/messages/backlog.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { QueueExporter } from '../../../node/services/queues/restore/queue-exporter.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import { declarationOf, SimulatedClients } from '../clients.js';
import { WALL_CLOCK_START_MS } from '../housekeeping.js';
import type { ReplicaPair } from '../replica-pair.js';

const DUE_ENTRIES_MAX = 5000;
let valueCount = 0;

/** A random run can end without a known time of day, but a restore waits until its target has one. */
export function wallOf({ machine, time }: ReplicaPair): number {
  return machine.timeline.wallAt(time) || WALL_CLOCK_START_MS + time;
}

export class ShardDriver {
  readonly pair: ReplicaPair;
  readonly #clients: SimulatedClients;
  #session = 0;

  /** The sessions below `sessionIdBound` belong to earlier clients. */
  constructor(pair: ReplicaPair, sessionIdBound = 1) {
    this.pair = pair;
    pair.rulesVersion = NEWEST_ENTRY_VERSION;
    this.#clients = new SimulatedClients(pair, () => {});
    this.#clients.readsChunks = () => true;
    while (this.#clients.sessionIdBound < sessionIdBound) this.#clients.openSession();
    this.#openSession();
  }

  get queues(): ShardQueueService {
    return this.pair.machine.service(ShardQueueService) as ShardQueueService;
  }

  get wall(): number {
    return wallOf(this.pair);
  }

  /** @throws ConcordError if the request is rejected */
  send<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name: string): ResultOf<N> {
    const outcome = this.#clients.send({ declared: declarationOf(operation), session: this.#session, name, argument });
    if (outcome?.form === 'rejection') throw new ConcordError(outcome.code, outcome.message);
    if (outcome?.form !== 'result') throw new Error(`${operation} has no result`);
    return decode(outcome.bytes) as ResultOf<N>;
  }

  /** Returns the number in a job's current receipt. Listings show the delivery count, which differs after a merge. */
  deliveryNumberOf(queue: string, id: number): number {
    const { lifecycle } = this.queues;
    const { page, slot } = lifecycle.locate(queue, id) as MessageLocation;
    return lifecycle.deliveryNumbers.lastNumber(queue, id, page.recordAt(slot).bits);
  }

  /** The timeline then advances like cluster time, even if it was ahead of the clocks. */
  setClock(wall: number): void {
    this.#clients.propose(encodeTimestampEntry(wall, true), () => 'date');
  }

  endDiskPressure(): void {
    this.#clients.propose(encodePressureEntry({ jobs_max: null, dropTarget: 0 }), () => 'pressure');
  }

  /** Ends all sessions, and continues in a new one. */
  endSessions(): void {
    const ids = this.#clients.sessions.map(({ id }) => id);
    this.#clients.propose(encodeSweepEntry(this.#clients.sessionIdBound, ids), () => 'sweep');
    this.#clients.forgetSessions(ids);
    this.#openSession();
  }

  /** Runs the work that is due after `ms`. */
  pass(ms = 0): void {
    const { pair } = this;
    pair.time += ms;
    for (let entries = 0; entries === 0 || pair.machine.deadline(pair.time) <= pair.time; entries++) {
      if (entries === DUE_ENTRIES_MAX) throw new Error('due work does not end');
      this.#clients.propose(encodeTickEntry(), () => 'tick');
    }
  }

  deleteQueue(queue: string): void {
    for (const [name] of this.send('schedule.list', ['', 1000], queue)) this.send('queue.unschedule', [name], queue);
    for (let passes = 0; passes < 2; passes++) {
      let cursor = 0;
      do [, cursor] = this.send('queue.empty', [cursor], queue);
      while (cursor !== 0);
    }
  }

  #openSession(): void {
    this.#clients.openSession();
    this.#session = this.#clients.sessionIdBound - 1;
  }
}

/** Exports the state of a pair as a backup of it would be exported at the Unix time `now`. */
export function createExporter({ machine }: ReplicaPair, now?: number): QueueExporter {
  const { timeline, time, rules } = machine;
  const takenAt = {
    time,
    date: timeline.dateAt(time),
    wall: timeline.wallAt(time),
    hasTimestamp: timeline.hasTimestamp,
    rulesVersion: rules.version,
  };
  const createValueId = () => `f${++valueCount}`.padEnd(VALUE_ID_LENGTH, 'f');
  return new QueueExporter(
    machine.service(ShardQueueService) as ShardQueueService,
    takenAt,
    now ?? takenAt.wall,
    createValueId,
  );
}
