/**
 * Lets any number of nodes stop without losing cache writes. A stopping node may leave its peers without a majority,
 * and so unable to flush. It therefore queries them, and keeps serving until every acknowledged write is in the Raft
 * log, or in two caches that stay up and keep a majority.
 */
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { MessageOf } from '../../protocol/wire/messages.js';

/** Interval at which a stopping node asks its peers whether they still need it. */
const SHUTDOWN_QUERY_INTERVAL_MS = 20;

export type ShutdownHost = Pick<CacheHost<unknown>, 'timers' | 'areWritesSafe' | 'trackPendingFlushes'>;

export interface BackupControl {
  isFlushingOrphans(): boolean;
  /** Chooses a new backup replica, because a stopping node cannot be one. */
  chooseBackup(): void;
}

export interface ShutdownPeers {
  connected(): readonly string[];
  send(to: string, message: MessageOf<'stopping'> | MessageOf<'needed'>): void;
}

export class ShutdownCoordinator {
  readonly #host: ShutdownHost;
  readonly #peers: ShutdownPeers;
  readonly #backups: BackupControl;
  /** For each stopping peer, a check of whether the flushes that were in flight when it began to stop are done. */
  readonly #stoppingPeers = new Map<string, () => boolean>();
  /** The peers that no longer need this stopping node. */
  readonly #releasedBy = new Set<string>();
  #nextQueryAt_ms = Number.NEGATIVE_INFINITY;

  constructor(host: ShutdownHost, peers: ShutdownPeers, backups: BackupControl) {
    this.#host = host;
    this.#peers = peers;
    this.#backups = backups;
  }

  isStopping(node: string): boolean {
    return this.#stoppingPeers.has(node);
  }

  onPeersChanged(): void {
    const connected = this.#peers.connected();
    for (const node of this.#stoppingPeers.keys()) if (!connected.includes(node)) this.#stoppingPeers.delete(node);
    for (const node of this.#releasedBy) if (!connected.includes(node)) this.#releasedBy.delete(node);
  }

  onQuery(node: string): void {
    const isFlushed = this.#stoppingPeers.get(node);
    if (isFlushed !== undefined) {
      const needed = !isFlushed() || !this.#host.areWritesSafe || this.#backups.isFlushingOrphans();
      this.#peers.send(node, { kind: 'needed', needed });
      return;
    }
    this.#stoppingPeers.set(node, () => false);
    this.#backups.chooseBackup();
    // Wait until the flushes of this loop iteration are in flight.
    this.#host.timers.defer(() => {
      if (!this.#stoppingPeers.has(node)) return;
      this.#stoppingPeers.set(node, this.#host.trackPendingFlushes());
      this.onQuery(node);
    });
  }

  onResponse(node: string, { needed }: MessageOf<'needed'>): void {
    if (needed) this.#releasedBy.delete(node);
    else this.#releasedBy.add(node);
  }

  /** Queries the peers that may still need this node. Returns true if no such peer is left. */
  isReleasedBy(peers: readonly string[]): boolean {
    const waiting = peers.filter((node) => !this.#releasedBy.has(node));
    const now_ms = this.#host.timers.now();
    if (waiting.length > 0 && now_ms >= this.#nextQueryAt_ms) {
      this.#nextQueryAt_ms = now_ms + SHUTDOWN_QUERY_INTERVAL_MS;
      for (const node of waiting) this.#peers.send(node, { kind: 'stopping' });
    }
    return waiting.length === 0;
  }
}
