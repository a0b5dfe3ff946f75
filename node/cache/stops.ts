/**
 * Lets nodes stop safely, one or all of them. A node that stops may leave the others without a majority, and then what caches have in memory could no longer be
 * written to the log. So a stopping node first asks all others, and goes on serving until none of them needs it: until everything that was acknowledged is in
 * the log, or is with two caches that stay and have a majority.
 */
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { MessageOf } from '../../protocol/messages.js';

/** Interval between questions of a node that is about to stop, ms. */
const QUERY_INTERVAL_MS = 20;

/** The cache of this node. */
export type ShutdownHost = Pick<CacheHost<unknown>, 'alarms' | 'areWritesSafe' | 'trackPendingFlushes'>;

/** What this node keeps in memory for others, and others for it. */
export interface BackupControl {
  /** True while records are being written to the log. */
  isFlushingOrphans(): boolean;
  /** Looks for a new backup, because a node that is about to stop cannot be one. */
  chooseBackup(): void;
}

/** What a stopping node needs to know about the other nodes. */
export interface ShutdownPeers {
  /** Connected other members. */
  connected(): readonly string[];
  /** True when that member can answer the question. */
  supportsShutdownQuery(node: string): boolean;
  send(to: string, message: MessageOf<'stopping'> | MessageOf<'needed'>): void;
}

export class ShutdownCoordinator {
  readonly #host: ShutdownHost;
  readonly #peers: ShutdownPeers;
  readonly #backups: BackupControl;
  /** Other nodes that are about to stop. Each function tells whether everything is in the log that was on its way there when the node said so. */
  readonly #stoppingPeers = new Map<string, () => boolean>();
  /** Nodes that no longer need this one, which is about to stop. */
  readonly #releasedBy = new Set<string>();
  #nextQueryAt_ms = Number.NEGATIVE_INFINITY;

  constructor(host: ShutdownHost, peers: ShutdownPeers, backups: BackupControl) {
    this.#host = host;
    this.#peers = peers;
    this.#backups = backups;
  }

  /** True for a node that is about to stop. */
  isStopping(node: string): boolean {
    return this.#stoppingPeers.has(node);
  }

  /** Members have joined or left. */
  onPeersChanged(): void {
    const connected = this.#peers.connected();
    for (const node of this.#stoppingPeers.keys()) if (!connected.includes(node)) this.#stoppingPeers.delete(node);
    for (const node of this.#releasedBy) if (!connected.includes(node)) this.#releasedBy.delete(node);
  }

  /** `node` is about to stop, and asks whether this one needs it. */
  onQuery(node: string): void {
    const isFlushed = this.#stoppingPeers.get(node);
    if (isFlushed !== undefined) {
      const needed = !isFlushed() || !this.#host.areWritesSafe || this.#backups.isFlushingOrphans();
      this.#peers.send(node, { kind: 'needed', needed });
      return;
    }
    this.#stoppingPeers.set(node, () => false);
    this.#backups.chooseBackup();
    // Wait until this turn's messages are on their way.
    this.#host.alarms.defer(() => {
      if (!this.#stoppingPeers.has(node)) return;
      this.#stoppingPeers.set(node, this.#host.trackPendingFlushes());
      this.onQuery(node);
    });
  }

  onResponse(node: string, { needed }: MessageOf<'needed'>): void {
    if (needed) this.#releasedBy.delete(node);
    else this.#releasedBy.add(node);
  }

  /** Asks those of `others` that still need this node. True when there are none. */
  isReleasedBy(peers: readonly string[]): boolean {
    const waiting = peers.filter((node) => this.#peers.supportsShutdownQuery(node) && !this.#releasedBy.has(node));
    const now_ms = this.#host.alarms.now();
    if (waiting.length > 0 && now_ms >= this.#nextQueryAt_ms) {
      this.#nextQueryAt_ms = now_ms + QUERY_INTERVAL_MS;
      for (const node of waiting) this.#peers.send(node, { kind: 'stopping' });
    }
    return waiting.length === 0;
  }
}
