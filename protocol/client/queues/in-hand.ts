/** The messages that this client was given and has yet to decide about, and its workers. When the client closes, these messages go back. */

import { encode } from '../../codec.js';
import type { ConcordError } from '../../errors.js';
import type { Destination } from '../../groups.js';
import { OPERATIONS } from '../../operations.js';
import { ANSWERS_MS, type ClusterConnection, type Service } from '../session/connection.js';
import { same } from '../session/receipts.js';

/** [id, delivery] of a message. */
export type DeliveryKey = readonly [id: number, delivery: number];

/** Messages that are remembered. A program may never say what became of its messages: older ones are left until their time is up. */
const TRACKED_MESSAGES_MAX = 10_000;

/** A worker, as its client sees it. */
export interface WorkerHooks {
  /** The session may have ended, or has. */
  sessionLost(): void;
  /** Aborts the running handlers, whose messages the cluster has taken back. */
  abortHandlers(error: ConcordError): void;
  /** The client closes: the worker gives back what it has in hand. */
  close(): void;
}

export class InFlightMessages implements Service {
  readonly connection: ClusterConnection;
  readonly workers = new Set<WorkerHooks>();
  /** Acknowledgements that wait until others are answered. */
  readonly unsentAcks = new Set<{ flush(): void }>();
  readonly #messages = new Map<DeliveryKey, Destination>();

  constructor(connection: ClusterConnection) {
    this.connection = connection;
    connection.watch(this);
  }

  add(key: DeliveryKey, target: Destination): void {
    this.#messages.set(key, target);
    if (this.#messages.size <= TRACKED_MESSAGES_MAX) return;
    const [oldest] = this.#messages.keys();
    if (oldest !== undefined) this.#messages.delete(oldest);
  }

  delete(key: DeliveryKey): void {
    this.#messages.delete(key);
  }

  sessionInDanger(): void {
    this.sessionLost();
  }

  userRemoved(error: ConcordError): void {
    for (const worker of this.workers) worker.abortHandlers(error);
  }

  sessionLost(): void {
    for (const worker of this.workers) worker.sessionLost();
  }

  closing(): void {
    for (const worker of [...this.workers]) worker.close();
  }

  /** Gives back the messages in hand before the session ends: its end would count as a failure of theirs. */
  leaving(): void {
    for (const acks of this.unsentAcks) acks.flush();
    if (!this.connection.session.isOpen) return;
    for (const [[id, delivery], { group, name }] of this.#messages) {
      const body = encode([id, delivery, null, true]);
      const task = { operation: OPERATIONS['queue.nack'].number, name, body, fence: '', take: same };
      this.connection.lane(group).submitOwn(task, ANSWERS_MS, () => {});
    }
    this.#messages.clear();
  }
}
