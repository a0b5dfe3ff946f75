/**
 * Caches that this node no longer hears, and whose records it keeps. They may be dead, and this node may be the next: so it writes their records to the log at
 * once. Their lines stay closed until their sessions have ended, because they may also be alive.
 */
import { CallbackTimer, UNSET_SLOT } from '../../protocol/alarms.js';
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { BackupRecords } from './backups.js';

/** A member counts as silent when no message has come from it for this time, ms: leaders send something four times a second. */
const UNRESPONSIVE_MS = 500;
/** How often to check while any records are kept, ms. */
const CHECK_INTERVAL_MS = 250;

/** The other nodes, and whether they are heard. */
export interface PeerLiveness {
  /** The node whose cache has that session; undefined when the session has ended, or belongs to no node's cache. */
  nodeOf(session: number): string | undefined;
  isUp(node: string): boolean;
  /** Number of messages that have come from that node. */
  messagesReceivedFrom(node: string): number;
}

export class OrphanFlusher {
  readonly #host: Pick<CacheHost<unknown>, 'alarms' | 'save'>;
  readonly #peers: PeerLiveness;
  readonly #records: BackupRecords;
  /** By node: the number of messages when it was last seen to have risen, and the time of that. */
  readonly #lastActivity = new Map<string, { readonly messages: number; readonly at_ms: number }>();
  /** Sessions of silent caches whose records have been written, or are being written. */
  readonly #handledOwners = new Set<number>();
  readonly #flushingOwners = new Set<number>();
  readonly #checkTimer = new CallbackTimer(() => this.checkOwners());

  constructor(host: Pick<CacheHost<unknown>, 'alarms' | 'save'>, peers: PeerLiveness, records: BackupRecords) {
    this.#host = host;
    this.#peers = peers;
    this.#records = records;
  }

  /** True while records are being written to the log. */
  get isFlushing(): boolean {
    return this.#flushingOwners.size > 0;
  }

  /** Called when a record is kept: begins to check. */
  startChecking(): void {
    if (this.#checkTimer.slot === UNSET_SLOT) this.#host.alarms.set(this.#checkTimer, CHECK_INTERVAL_MS);
  }

  /** Called when members may have come or gone, and regularly. */
  checkOwners(): void {
    const { owners } = this.#records;
    for (const owner of this.#handledOwners) if (!owners.includes(owner)) this.#handledOwners.delete(owner);
    for (const owner of owners) {
      const node = this.#peers.nodeOf(owner);
      if (node === undefined) continue;
      if (this.isResponsive(node)) this.#handledOwners.delete(owner);
      else if (!this.#handledOwners.has(owner)) this.#flushOwner(owner);
    }
    if (owners.length > 0) this.#host.alarms.set(this.#checkTimer, CHECK_INTERVAL_MS);
  }

  isResponsive(node: string): boolean {
    const messages = this.#peers.messagesReceivedFrom(node);
    const now_ms = this.#host.alarms.now();
    const last = this.#lastActivity.get(node);
    if (last?.messages !== messages) this.#lastActivity.set(node, { messages, at_ms: now_ms });
    const isTimedOut = last?.messages === messages && now_ms - last.at_ms >= UNRESPONSIVE_MS;
    return this.#peers.isUp(node) && !isTimedOut;
  }

  #flushOwner(owner: number): void {
    this.#handledOwners.add(owner);
    this.#flushingOwners.add(owner);
    const onWritten = (key: string, version: number) => this.#records.dropFlushed(owner, key, version);
    this.#host.save(owner, this.#records.recordsOf(owner), onWritten, () => this.#flushingOwners.delete(owner));
  }
}
