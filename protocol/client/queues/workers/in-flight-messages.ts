/** Tracks a client's unsettled messages and its workers. A closing client requeues the messages of no running handler. */

import { encode } from '../../../encoding/codec.js';
import type { ConcordError } from '../../../errors.js';
import { OPERATIONS } from '../../../schema/operations.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { fullResponse } from '../../session/calls/results.js';
import type { ClientService, ClusterConnection } from '../../session/connection.js';
import { DRAIN_TIMEOUT_MS, type EndOfCode } from '../../session/session-keeper.js';

export type DeliveryKey = readonly [id: number, delivery: number];

/** Bounds memory if the application never acks. Older messages are redelivered after their visibility timeout. */
const TRACKED_MESSAGES_MAX = 10_000;

export interface WorkerHooks {
  /** Called when the session has ended or may have ended. */
  onSessionLost(): void;
  /** Aborts the running handlers, because the cluster has revoked their messages. */
  abortHandlers(error: ConcordError): void;
  /** Called when this client has sent a command that pauses `queue`. `reply` is the response to that command. */
  onThrottle(queue: string, reply: Promise<unknown>): void;
  /** Called when the client closes. The worker keeps the jobs of its running handlers. */
  onClientClosing(): void;
}

export class InFlightMessages implements ClientService {
  readonly connection: ClusterConnection;
  readonly workers = new Set<WorkerHooks>();
  readonly unflushedAckBatchers = new Set<{ flush(): void }>();
  readonly #queueByDelivery = new Map<DeliveryKey, RequestDestination>();
  readonly #keptDeliveries = new Set<DeliveryKey>();

  constructor(connection: ClusterConnection) {
    this.connection = connection;
    connection.watch(this);
  }

  add(key: DeliveryKey, target: RequestDestination): void {
    this.#queueByDelivery.set(key, target);
    if (this.#queueByDelivery.size <= TRACKED_MESSAGES_MAX) return;
    const [oldest] = this.#queueByDelivery.keys();
    if (oldest !== undefined) this.#queueByDelivery.delete(oldest);
  }

  delete(key: DeliveryKey): void {
    this.#queueByDelivery.delete(key);
  }

  /** Keeps a message and the session for a running handler, even if the client closes. */
  keep(key: DeliveryKey): EndOfCode {
    const { session, sessionKeeper } = this.connection;
    const onEnded = session.isOpen ? sessionKeeper.keep() : undefined;
    this.#keptDeliveries.add(key);
    return async () => {
      this.#keptDeliveries.delete(key);
      await onEnded?.();
    };
  }

  onSessionSuspended(): void {
    this.onSessionLost();
  }

  onUserRemoved(error: ConcordError): void {
    for (const worker of this.workers) worker.abortHandlers(error);
  }

  onSessionLost(): void {
    for (const worker of this.workers) worker.onSessionLost();
  }

  onClosing(): void {
    for (const worker of [...this.workers]) worker.onClientClosing();
  }

  /** Requeues the unacked messages before the session ends, which would count as a failed attempt for each message. */
  onDraining(): void {
    for (const acks of this.unflushedAckBatchers) acks.flush();
    if (!this.connection.session.isOpen) return;
    for (const [key, { group, name }] of this.#queueByDelivery) {
      if (this.#keptDeliveries.has(key)) continue;
      const [id, delivery] = key;
      const body = encode([id, delivery, null, true]);
      const task = { operation: OPERATIONS['queue.nack'].number, name, body, fence: '', toResult: fullResponse };
      this.connection.lane(group).submitInternal(task, DRAIN_TIMEOUT_MS, () => {});
    }
    this.#queueByDelivery.clear();
  }
}
