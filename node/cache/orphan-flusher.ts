/**
 * Flushes orphans: the writes that this node holds as backup replica for an unresponsive cache. They go to the Raft log
 * immediately, because a second failure would lose them. That cache may still be alive, so its cache lines are granted
 * to no other cache until its session ends.
 */

import type { CacheHost } from '../../protocol/client/cache/host.js';
import { CallbackTimer, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';
import type { BackupRecords } from './backup-records.js';

/** A member is unresponsive after this time without a message. Leaders send a message four times per second. */
const PEER_IDLE_TIMEOUT_MS = 500;
const LIVENESS_CHECK_INTERVAL_MS = 250;

export interface PeerLiveness {
  /** Returns the node whose cache has the session; undefined if the session has ended or is not a node cache's. */
  nodeOf(session: number): string | undefined;
  isUp(node: string): boolean;
  messagesReceivedFrom(node: string): number;
}

export class OrphanFlusher {
  readonly #cacheHost: Pick<CacheHost<unknown>, 'timers' | 'saveBackedUpRecords'>;
  readonly #peers: PeerLiveness;
  readonly #records: BackupRecords;
  /** For each node, the count of received messages and the time at which that count was last seen to change. */
  readonly #lastActivityByNode = new Map<string, { readonly messages: number; readonly at_ms: number }>();
  /** The sessions of unresponsive caches whose records have been flushed or are being flushed. */
  readonly #handledOwners = new Set<number>();
  readonly #flushingOwners = new Set<number>();
  readonly #checkTimer = new CallbackTimer(() => this.checkOwners());

  constructor(
    host: Pick<CacheHost<unknown>, 'timers' | 'saveBackedUpRecords'>,
    peers: PeerLiveness,
    records: BackupRecords,
  ) {
    this.#cacheHost = host;
    this.#peers = peers;
    this.#records = records;
  }

  get isFlushing(): boolean {
    return this.#flushingOwners.size > 0;
  }

  /** Starts the periodic liveness check. */
  onRecordStored(owner: number): void {
    // The owner can fail again before a check has found it responsive, and an earlier flush lacks this record.
    this.#handledOwners.delete(owner);
    if (this.#checkTimer.slot === UNSET_SLOT) this.#cacheHost.timers.set(this.#checkTimer, LIVENESS_CHECK_INTERVAL_MS);
  }

  /** Flushes the writes held for unresponsive caches. Called periodically, and when peers connect or disconnect. */
  checkOwners(): void {
    const { owners } = this.#records;
    for (const owner of this.#handledOwners) if (!owners.includes(owner)) this.#handledOwners.delete(owner);
    for (const owner of owners) {
      const node = this.#peers.nodeOf(owner);
      if (node === undefined) continue;
      if (this.isResponsive(node)) this.#handledOwners.delete(owner);
      else if (!this.#handledOwners.has(owner)) this.#flushOwner(owner);
    }
    if (owners.length > 0) this.#cacheHost.timers.set(this.#checkTimer, LIVENESS_CHECK_INTERVAL_MS);
  }

  isResponsive(node: string): boolean {
    const messages = this.#peers.messagesReceivedFrom(node);
    const now_ms = this.#cacheHost.timers.now();
    const last = this.#lastActivityByNode.get(node);
    if (last?.messages !== messages) this.#lastActivityByNode.set(node, { messages, at_ms: now_ms });
    const isTimedOut = last?.messages === messages && now_ms - last.at_ms >= PEER_IDLE_TIMEOUT_MS;
    return this.#peers.isUp(node) && !isTimedOut;
  }

  #flushOwner(owner: number): void {
    this.#handledOwners.add(owner);
    this.#flushingOwners.add(owner);
    const onWritten = (key: string, version: number) => this.#records.dropFlushed(owner, key, version);
    this.#cacheHost.saveBackedUpRecords(owner, this.#records.recordsOf(owner), onWritten, () =>
      this.#flushingOwners.delete(owner),
    );
  }
}
