/** Chooses the backup replica that holds this cache's unflushed writes, and holds such writes for other caches. */

import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { LineRecord } from '../../protocol/coherence/cache-line.js';
import type { CacheController } from '../../protocol/coherence/controller.js';
import { decodeBackupRecord, encodeBackupRecord, type RecallNotice } from '../../protocol/coherence/wire.js';
import { AMPLE_BUFFER_LIMITS } from '../../protocol/config/buffer-limits.js';
import { CallbackTimer } from '../../protocol/platform/timer-heap.js';
import { canServe, type MemberVerdict, verdictOf } from '../../protocol/schema/member-verdict.js';
import type { Avoidance } from '../../protocol/schema/node-state.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { BackupRecords } from './backup-records.js';
import { OrphanFlusher, type PeerLiveness } from './orphan-flusher.js';
import { ShutdownCoordinator, type ShutdownHost, type ShutdownPeers } from './shutdown-coordinator.js';

const BACKUP_SEARCH_INTERVAL_MS = 1000;
/** The cache replaces a backup replica that does not respond within this time, because writers are waiting. */
const BACKUP_TIMEOUT_MS = 250;
/** How long an unresponsive backup replica ranks below all other candidates, even those in this node's zone. */
const AVOID_UNRESPONSIVE_MS = 10_000;

type BackupReplicationHost = ShutdownHost &
  Pick<
    CacheHost<unknown>,
    'session' | 'hasLease' | 'watchAllShards' | 'recoverOrphanedLines' | 'saveBackedUpRecords'
  > & {
    readonly controller: Pick<CacheController<unknown>, 'formerBackups'>;
    withController(
      action: (
        controller: Pick<CacheController<unknown>, 'setBackupReplica' | 'onBackupEnded' | 'onBackupAck'>,
        now_ms: number,
      ) => void,
    ): void;
  };

export interface CachePeers extends PeerLiveness, ShutdownPeers {
  readonly self: string;
  /** Open sessions known to this node, in ascending order from the ID `from`. `node` is set for a node's cache. */
  sessions(from: number): Iterable<{ readonly id: number; readonly node: string | undefined }>;
  isSessionOpen(session: number): boolean;
  /** The connected peers, in an order that is the same on all nodes. */
  connected(): readonly string[];
  /** Returns the zone of a member, or '' if it has none. */
  zoneOf(node: string): string;
  avoidanceOf(node: string): Avoidance | undefined;
  /** True if these nodes form a majority in every Raft group, according to this node's state. */
  isQuorum(nodes: ReadonlySet<string>): boolean;
  send(to: string, message: CachePeerMessage): void;
}

export type CachePeerMessage = MessageOf<'record'> | MessageOf<'kept'> | MessageOf<'stopping'> | MessageOf<'needed'>;

export function isCachePeerMessage(message: WireMessage): message is CachePeerMessage {
  const { kind } = message;
  return kind === 'record' || kind === 'kept' || kind === 'stopping' || kind === 'needed';
}

export class BackupReplication {
  readonly records: BackupRecords;
  readonly #host: BackupReplicationHost;
  readonly #peers: CachePeers;
  readonly #orphanFlusher: OrphanFlusher;
  readonly #shutdown: ShutdownCoordinator;
  readonly #searchTimer = new CallbackTimer(() => this.chooseBackup());
  readonly #responseTimer = new CallbackTimer(() => this.#onBackupTimeout());
  readonly #cacheSessionByNode = new Map<string, number>();
  #lastScannedSession = 0;
  #backupSession = 0;
  #backupNode = '';
  /** The backup replica's node that just timed out. The next choice excludes it, even if no other candidate exists. */
  #timedOutNode = '';
  /** For each node that timed out as backup replica, the monotonic time until which it is avoided. */
  readonly #avoidedUntil = new Map<string, number>();
  /** Former backup replicas with open sessions (session to node). They may still hold unflushed records. */
  readonly #formerBackups = new Map<number, string>();
  /** Recoveries in progress, each named by the shard and the owner's session, for example `s0 17`. */
  readonly #runningRecoveries = new Set<string>();

  constructor(host: BackupReplicationHost, peers: CachePeers, bytes_max = AMPLE_BUFFER_LIMITS.cache_backup_bytes_max) {
    this.records = new BackupRecords(bytes_max);
    this.#host = host;
    this.#peers = peers;
    this.#orphanFlusher = new OrphanFlusher(host, peers, this.records);
    this.#shutdown = new ShutdownCoordinator(host, peers, {
      isFlushingOrphans: () => this.#orphanFlusher.isFlushing,
      chooseBackup: () => this.chooseBackup(),
    });
  }

  onPeersChanged(): void {
    this.#orphanFlusher.checkOwners();
    this.#shutdown.onPeersChanged();
    if (this.#host.session.id > 0) this.chooseBackup();
  }

  /** Checks for newly opened sessions, because another node's cache may have become usable as backup replica. */
  checkSessions(): void {
    if (this.#scanNewSessions() && this.#host.session.id > 0) this.chooseBackup();
  }

  /**
   * Chooses a backup replica: the next connected member whose cache has a session. The current one stays while usable,
   * because a change flushes all writes. But a member in another zone always wins, so that losing a zone loses no
   * write. If the connected members lack a quorum, none is chosen, and writes are acknowledged only from the Raft log.
   * A slow or drained member is chosen only if a majority needs it, because the log is otherwise faster.
   */
  chooseBackup(): void {
    const { timers } = this.#host;
    timers.setAligned(this.#searchTimer, BACKUP_SEARCH_INTERVAL_MS);
    this.#host.watchAllShards();
    const ended = [...this.#cacheSessionByNode].filter(([, session]) => !this.#peers.isSessionOpen(session));
    for (const [id] of ended) this.#cacheSessionByNode.delete(id);
    if (ended.length > 0) {
      // Rescan all sessions, because a node's cache may have opened two and may be using the older one.
      this.#lastScannedSession = 0;
      this.#scanNewSessions();
    }
    const available = this.#peers.connected().filter((id) => canServe(this.#verdictOf(id)));
    const hasQuorum = this.#hasQuorumWith(available);
    const isSpared = (id: string) =>
      this.#verdictOf(id) !== 'usable' &&
      this.#hasQuorumWith(this.#responsivePeers.filter((peer) => this.#verdictOf(peer) === 'usable'));
    const candidates = [
      ...available.filter((id) => id > this.#peers.self),
      ...available.filter((id) => id < this.#peers.self),
    ];
    const isEligible = (id: string) =>
      hasQuorum &&
      available.includes(id) &&
      this.#cacheSessionByNode.has(id) &&
      id !== this.#timedOutNode &&
      !isSpared(id);
    const next = this.#pickBestBackup([this.#backupNode, ...candidates].filter(isEligible));
    this.#timedOutNode = '';
    const backup = this.#cacheSessionByNode.get(next) ?? 0;
    if (backup !== this.#backupSession) this.#switchBackup(backup, next);
    for (const session of this.#host.controller.formerBackups)
      if (!this.#peers.isSessionOpen(session))
        this.#host.withController((controller, now_ms) => controller.onBackupEnded(session, now_ms));
  }

  #switchBackup(backup: number, node: string): void {
    if (this.#backupSession !== 0) this.#formerBackups.set(this.#backupSession, this.#backupNode);
    this.#formerBackups.delete(backup);
    for (const session of this.#formerBackups.keys())
      if (!this.#peers.isSessionOpen(session)) this.#formerBackups.delete(session);
    this.#backupSession = backup;
    this.#backupNode = node;
    this.#host.timers.clear(this.#responseTimer);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(backup, now_ms));
  }

  /** Returns the first of the best-ranked candidates, or '' if there are none. */
  #pickBestBackup(candidates: readonly string[]): string {
    const now = this.#host.timers.now();
    for (const [id, until] of this.#avoidedUntil) if (until <= now) this.#avoidedUntil.delete(id);
    const zone = this.#peers.zoneOf(this.#peers.self);
    const rank = (id: string) =>
      (this.#avoidedUntil.has(id) ? 4 : 0) +
      (this.#verdictOf(id) === 'usable' ? 0 : 2) +
      (zone !== '' && this.#peers.zoneOf(id) === zone ? 1 : 0);
    return candidates.toSorted((a, b) => rank(a) - rank(b))[0] ?? '';
  }

  /** The verdict on a connected peer. A backup replica uses only memory, so the state of its disk does not matter. */
  #verdictOf(id: string): MemberVerdict {
    return verdictOf({ isStopping: this.#shutdown.isStopping(id), avoidance: this.#peers.avoidanceOf(id) });
  }

  get isCutOffFromQuorum(): boolean {
    return !this.#hasQuorumWith(this.#responsivePeers);
  }

  get #responsivePeers(): readonly string[] {
    return this.#peers.connected().filter((id) => this.#orphanFlusher.isResponsive(id));
  }

  #hasQuorumWith(peers: readonly string[]): boolean {
    return this.#peers.isQuorum(new Set([this.#peers.self, ...peers]));
  }

  get backupNode(): string {
    return this.#backupNode;
  }

  /** Sends a write to the backup replica. Does nothing if the cache line still names a former backup replica. */
  replicate(key: string, backup: number, record: LineRecord): void {
    if (backup !== this.#backupSession) return;
    const bytes = encodeBackupRecord(record, this.#host.timers.now());
    this.#sendRecord(this.#backupNode, { backup, flushed: 0, key, record: bytes });
    if (this.#responseTimer.slot < 0) this.#host.timers.set(this.#responseTimer, BACKUP_TIMEOUT_MS);
  }

  /** Notifies the current and former backup replicas that this version is in the Raft log, so they can drop it. */
  onFlushed(key: string, version: number): void {
    const notify = (backup: number, node: string) =>
      this.#sendRecord(node, { backup, flushed: version, key, record: NO_RECORD });
    if (this.#backupSession !== 0) notify(this.#backupSession, this.#backupNode);
    for (const [backup, node] of this.#formerBackups) notify(backup, node);
  }

  isStopping(node: string): boolean {
    return this.#shutdown.isStopping(node);
  }

  /** True once no acknowledged cache write depends on this stopping node. The caller polls it. */
  canStop(): boolean {
    this.#orphanFlusher.checkOwners();
    return this.#shutdown.isReleasedBy(this.#responsivePeers) && !this.#orphanFlusher.isFlushing;
  }

  receive(from: string, message: CachePeerMessage): void {
    switch (message.kind) {
      case 'record':
        this.#onRecord(from, message);
        break;
      case 'kept': {
        const { owner, backup, key, version } = message;
        if (owner !== this.#host.session.id) return;
        if (backup === this.#backupSession) this.#host.timers.clear(this.#responseTimer);
        this.#host.withController((controller, now_ms) => controller.onBackupAck(key, backup, version, now_ms));
        break;
      }
      case 'stopping':
        this.#shutdown.onQuery(from);
        break;
      case 'needed':
        this.#shutdown.onResponse(from, message);
        break;
      default:
        message satisfies never;
    }
  }

  #onRecord(from: string, message: MessageOf<'record'>): void {
    const { owner, backup, key } = message;
    // A backup replica drops flushed records even if its own session has ended.
    this.records.dropFlushed(owner, key, message.flushed);
    // Ignore a record sent to this cache's earlier session, and any record while the current one may have expired.
    if (backup !== this.#host.session.id || !this.#host.hasLease()) return;
    if (message.record.length === 0) return;
    const record = decodeBackupRecord(message.record, this.#host.timers.now());
    if (record === undefined || !this.records.store(owner, key, record)) return;
    this.#orphanFlusher.onRecordStored(owner);
    this.#peers.send(from, { kind: 'kept', owner, backup, key, version: record.version });
  }

  /** Sends a shard the unflushed writes of caches whose sessions have ended, so that it can free their cache lines. */
  recoverOrphans(group: string, orphans: RecallNotice['orphans']): void {
    for (const owner of new Set(orphans.map(([session]) => session))) {
      const recoveryId = `${group} ${owner}`;
      // One recovery frees all of a failed cache's lines in a shard, so further notices need no second recovery.
      if (this.#runningRecoveries.has(recoveryId)) continue;
      this.#runningRecoveries.add(recoveryId);
      const onWritten = (key: string, version: number) => this.records.dropFlushed(owner, key, version);
      this.#host.recoverOrphanedLines(group, owner, this.records.seal(owner), onWritten, () =>
        this.#runningRecoveries.delete(recoveryId),
      );
    }
  }

  /** Discards all backup state, because it was tied to this cache's session, which has ended. */
  onSessionEnded(): void {
    this.records.clear();
    this.#runningRecoveries.clear();
    this.#formerBackups.clear();
    this.#backupSession = 0;
    this.#backupNode = '';
    this.#host.timers.clear(this.#responseTimer);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(0, now_ms));
  }

  /** Scans the sessions opened since the last call. Returns true if any of them belongs to a node's cache. */
  #scanNewSessions(): boolean {
    let hasNewCache = false;
    for (const { id, node } of this.#peers.sessions(this.#lastScannedSession + 1)) {
      this.#lastScannedSession = id;
      if (node === undefined) continue;
      this.#cacheSessionByNode.set(node, id);
      hasNewCache = true;
    }
    return hasNewCache;
  }

  #onBackupTimeout(): void {
    this.#timedOutNode = this.#backupNode;
    this.#avoidedUntil.set(this.#backupNode, this.#host.timers.now() + AVOID_UNRESPONSIVE_MS);
    this.chooseBackup();
  }

  #sendRecord(to: string, { backup, flushed, key, record }: Omit<MessageOf<'record'>, 'kind' | 'owner'>): void {
    this.#peers.send(to, { kind: 'record', owner: this.#host.session.id, backup, flushed, key, record });
  }
}

const NO_RECORD = Buffer.alloc(0);
