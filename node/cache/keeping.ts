/** Chooses the node that keeps the writes of this node's cache until they are in the log, and keeps writes for others. */
import { CallbackTimer } from '../../protocol/alarms.js';
import type { CacheController } from '../../protocol/client/cache/controller.js';
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { LineRecord } from '../../protocol/client/cache/line.js';
import type { RecallNotice } from '../../protocol/client/cache/wire.js';
import { decodeBackupRecord, encodeBackupRecord } from '../../protocol/client/cache/wire.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { BackupRecords } from './backups.js';
import { ShutdownCoordinator, type ShutdownHost, type ShutdownPeers } from './stops.js';
import { OrphanFlusher, type PeerLiveness } from './unheard.js';

/** Memory that others may use on this node, bytes. */
const BACKUP_BYTES_MAX = 64 << 20;
/** Interval between two searches for a better backup, ms. */
const SEARCH_INTERVAL_MS = 1000;
/** Longest silence of a backup before another one is chosen, ms: writers are waiting for it. */
const BACKUP_TIMEOUT_MS = 250;
/** How long other backups are preferred to one that was silent, even those in this node's zone, ms. */
const AVOID_UNRESPONSIVE_MS = 10_000;

/** The cache of this node, for requests of any type. */
type BackupReplicationHost = ShutdownHost &
  Pick<CacheHost<unknown>, 'session' | 'hasLease' | 'watchAll' | 'recover' | 'save'> & {
    withController(
      action: (controller: Pick<CacheController<unknown>, 'setBackupReplica' | 'onBackupAck'>, now_ms: number) => void,
    ): void;
  };

/** What a cache needs to know about the other nodes. */
export interface CachePeers extends PeerLiveness, ShutdownPeers {
  readonly self: string;
  /** Open sessions from this id on, as far as this node knows, by id. `node`: the node whose cache has the session, if it is one of a node's cache. */
  sessions(from: number): Iterable<{ readonly id: number; readonly node: string | undefined }>;
  isSessionOpen(session: number): boolean;
  /** Connected other members, in an order that is the same on all nodes. */
  connected(): readonly string[];
  /** The zone of a member, or ''. */
  zoneOf(node: string): string;
  /** True when these nodes are a majority in every group, as far as this node knows. */
  isQuorum(nodes: ReadonlySet<string>): boolean;
  send(to: string, message: CachePeerMessage): void;
}

/** Messages between the caches of nodes. */
export type CachePeerMessage = MessageOf<'record'> | MessageOf<'kept'> | MessageOf<'stopping'> | MessageOf<'needed'>;

export function isCachePeerMessage(message: Message): message is CachePeerMessage {
  const { kind } = message;
  return kind === 'record' || kind === 'kept' || kind === 'stopping' || kind === 'needed';
}

export class BackupReplication {
  readonly records = new BackupRecords(BACKUP_BYTES_MAX);
  readonly #host: BackupReplicationHost;
  readonly #peers: CachePeers;
  readonly #orphanFlusher: OrphanFlusher;
  readonly #shutdown: ShutdownCoordinator;
  readonly #searchTimer = new CallbackTimer(() => this.chooseBackup());
  readonly #responseTimer = new CallbackTimer(() => this.#onBackupTimeout());
  /** The session of each node's cache, by the name of the node; and the newest session that was looked at. */
  readonly #cacheSessions = new Map<string, number>();
  #lastScannedSession = 0;
  /** The session and the node of the present backup. */
  #backupSession = 0;
  #backupNode = '';
  /** The node of a backup that did not answer in time: any other backup is better, and so is none. */
  #timedOutNode = '';
  /** Until when each node that was silent is avoided, monotonic ms. */
  readonly #avoidedUntil = new Map<string, number>();
  /** Earlier backups with open sessions, and their nodes: they still keep records that were not in the log at that time. */
  readonly #formerBackups = new Map<number, string>();
  /** The answers to shards that are being given: group and owner, for example `s0 17`. */
  readonly #recovering = new Set<string>();

  constructor(host: BackupReplicationHost, peers: CachePeers) {
    this.#host = host;
    this.#peers = peers;
    this.#orphanFlusher = new OrphanFlusher(host, peers, this.records);
    this.#shutdown = new ShutdownCoordinator(host, peers, {
      isFlushingOrphans: () => this.#orphanFlusher.isFlushing,
      chooseBackup: () => this.chooseBackup(),
    });
  }

  /** A member has joined or left. */
  onPeersChanged(): void {
    this.#orphanFlusher.checkOwners();
    this.#shutdown.onPeersChanged();
    if (this.#host.session.id > 0) this.chooseBackup();
  }

  /** Sessions may have been opened: the cache of another node may have one now. */
  checkSessions(): void {
    if (this.#scanSessions() && this.#host.session.id > 0) this.chooseBackup();
  }

  /**
   * Chooses a backup: the next connected member whose cache has a session. The present backup stays while it is usable, because a change flushes everything
   * that is not in the log yet. When the connected members are not enough for the log, there is no backup: then a write is acknowledged only when it is in the
   * log. A member in another zone is preferred, also to the present backup, so that the loss of a zone loses no write.
   */
  chooseBackup(): void {
    const { alarms } = this.#host;
    alarms.setAligned(this.#searchTimer, SEARCH_INTERVAL_MS);
    this.#host.watchAll();
    const ended = [...this.#cacheSessions].filter(([, session]) => !this.#peers.isSessionOpen(session));
    for (const [id] of ended) this.#cacheSessions.delete(id);
    if (ended.length > 0) {
      // A node's cache may have opened two sessions, and may be using the older one.
      this.#lastScannedSession = 0;
      this.#scanSessions();
    }
    const available = this.#peers.connected().filter((id) => !this.#shutdown.isStopping(id));
    const hasQuorum = this.#hasQuorumWith(available);
    const candidates = [
      ...available.filter((id) => id > this.#peers.self),
      ...available.filter((id) => id < this.#peers.self),
    ];
    const isEligible = (id: string) =>
      hasQuorum && available.includes(id) && this.#cacheSessions.has(id) && id !== this.#timedOutNode;
    const next = this.#pickBest([this.#backupNode, ...candidates].filter(isEligible));
    this.#timedOutNode = '';
    const backup = this.#cacheSessions.get(next) ?? 0;
    if (backup === this.#backupSession) return;
    if (this.#backupSession !== 0) this.#formerBackups.set(this.#backupSession, this.#backupNode);
    this.#formerBackups.delete(backup);
    for (const session of this.#formerBackups.keys())
      if (!this.#peers.isSessionOpen(session)) this.#formerBackups.delete(session);
    this.#backupSession = backup;
    this.#backupNode = next;
    alarms.clear(this.#responseTimer);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(backup, now_ms));
  }

  /** The first of the most suitable `candidates`, or ''. */
  #pickBest(candidates: readonly string[]): string {
    const now = this.#host.alarms.now();
    for (const [id, until] of this.#avoidedUntil) if (until <= now) this.#avoidedUntil.delete(id);
    const zone = this.#peers.zoneOf(this.#peers.self);
    const rank = (id: string) =>
      (this.#avoidedUntil.has(id) ? 2 : 0) + (zone !== '' && this.#peers.zoneOf(id) === zone ? 1 : 0);
    return candidates.toSorted((a, b) => rank(a) - rank(b))[0] ?? '';
  }

  /** True when the nodes that this one hears are not enough for the log. */
  get isCutOff(): boolean {
    return !this.#hasQuorumWith(this.#responsivePeers);
  }

  get #responsivePeers(): readonly string[] {
    return this.#peers.connected().filter((id) => this.#orphanFlusher.isResponsive(id));
  }

  #hasQuorumWith(peers: readonly string[]): boolean {
    return this.#peers.isQuorum(new Set([this.#peers.self, ...peers]));
  }

  /** The node that keeps the writes of this cache; '' for none. */
  get backupNode(): string {
    return this.#backupNode;
  }

  /** Sends a write of this cache to its backup. Lines may still name an earlier backup, which no longer counts. */
  replicate(key: string, backup: number, record: LineRecord): void {
    if (backup !== this.#backupSession) return;
    const bytes = encodeBackupRecord(record, this.#host.alarms.now());
    this.#send(this.#backupNode, { backup, flushed: 0, key, record: bytes });
    if (this.#responseTimer.slot < 0) this.#host.alarms.set(this.#responseTimer, BACKUP_TIMEOUT_MS);
  }

  /** The log has that version: backups can forget it. */
  onFlushed(key: string, version: number): void {
    const notify = (backup: number, node: string) =>
      this.#send(node, { backup, flushed: version, key, record: NO_RECORD });
    if (this.#backupSession !== 0) notify(this.#backupSession, this.#backupNode);
    for (const [backup, node] of this.#formerBackups) notify(backup, node);
  }

  /** True when that node has said that it is about to stop. */
  isStopping(node: string): boolean {
    return this.#shutdown.isStopping(node);
  }

  /** True when this node, which is about to stop, is no longer needed for anything that was acknowledged. Called again and again. */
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
        if (backup === this.#backupSession) this.#host.alarms.clear(this.#responseTimer);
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
    // A backup forgets what the log has, even if its own session has ended.
    this.records.dropFlushed(owner, key, message.flushed);
    // A record for an earlier session was kept in memory that is lost; and nobody relies on a session that may have ended.
    if (backup !== this.#host.session.id || !this.#host.hasLease()) return;
    if (message.record.length === 0) return;
    const record = decodeBackupRecord(message.record, this.#host.alarms.now());
    if (record === undefined || !this.records.store(owner, key, record)) return;
    this.#orphanFlusher.startChecking();
    this.#peers.send(from, { kind: 'kept', owner, backup, key, version: record.version });
  }

  /** The sessions of these owners have ended, and their lines in `group` wait for the records that this node has. */
  recoverOrphans(group: string, orphans: RecallNotice['orphans']): void {
    for (const owner of new Set(orphans.map(([session]) => session))) {
      const recoveryId = `${group} ${owner}`;
      // One answer frees all lines of an owner in a group. The recall may come in many parts, and each would have all records sent again.
      if (this.#recovering.has(recoveryId)) continue;
      this.#recovering.add(recoveryId);
      const onWritten = (key: string, version: number) => this.records.dropFlushed(owner, key, version);
      this.#host.recover(group, owner, this.records.seal(owner), onWritten, () => this.#recovering.delete(recoveryId));
    }
  }

  /** The session of this cache has ended, and with it everything that was kept under it. */
  onSessionEnded(): void {
    this.records.clear();
    this.#recovering.clear();
    this.#formerBackups.clear();
    this.#backupSession = 0;
    this.#backupNode = '';
    this.#host.alarms.clear(this.#responseTimer);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(0, now_ms));
  }

  /** Looks at the sessions that were opened since the last call; false when none belongs to a node's cache. */
  #scanSessions(): boolean {
    let hasNewCache = false;
    for (const { id, node } of this.#peers.sessions(this.#lastScannedSession + 1)) {
      this.#lastScannedSession = id;
      if (node === undefined) continue;
      this.#cacheSessions.set(node, id);
      hasNewCache = true;
    }
    return hasNewCache;
  }

  #onBackupTimeout(): void {
    this.#timedOutNode = this.#backupNode;
    this.#avoidedUntil.set(this.#backupNode, this.#host.alarms.now() + AVOID_UNRESPONSIVE_MS);
    this.chooseBackup();
  }

  #send(to: string, { backup, flushed, key, record }: Omit<MessageOf<'record'>, 'kind' | 'owner'>): void {
    this.#peers.send(to, { kind: 'record', owner: this.#host.session.id, backup, flushed, key, record });
  }
}

const NO_RECORD = Buffer.alloc(0);
