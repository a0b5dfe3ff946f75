/** The messages that this client was given and has yet to decide about, and its workers. When the client closes, these messages go back. */

import { encode } from '../../codec.js';
import type { ConcordError } from '../../errors.js';
import type { Destination } from '../../groups.js';
import { OPERATIONS } from '../../operations.js';
import { type ClientService, type ClusterConnection, DRAIN_TIMEOUT_MS } from '../session/connection.js';
import { fullResponse } from '../session/receipts.js';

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

export class InFlightMessages implements ClientService {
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

  onSessionSuspended(): void {
    this.onSessionLost();
  }

  onUserRemoved(error: ConcordError): void {
    for (const worker of this.workers) worker.abortHandlers(error);
  }

  onSessionLost(): void {
    for (const worker of this.workers) worker.sessionLost();
  }

  onClosing(): void {
    for (const worker of [...this.workers]) worker.close();
  }

  /** Gives back the messages in hand before the session ends: its end would count as a failure of theirs. */
  onDraining(): void {
    for (const acks of this.unsentAcks) acks.flush();
    if (!this.connection.session.isOpen) return;
    for (const [[id, delivery], { group, name }] of this.#messages) {
      const body = encode([id, delivery, null, true]);
      const task = { operation: OPERATIONS['queue.nack'].number, name, body, fence: '', toResult: fullResponse };
      this.connection.lane(group).submitInternal(task, DRAIN_TIMEOUT_MS, () => {});
    }
    this.#messages.clear();
  }
}
