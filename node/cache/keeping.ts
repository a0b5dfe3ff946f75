/** Chooses the node that keeps the writes of this node's cache until they are in the log, and keeps writes for others. */
import { CallbackTimer } from '../../protocol/alarms.js';
import type { CacheController } from '../../protocol/client/cache/controller.js';
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { LineRecord } from '../../protocol/client/cache/line.js';
import type { RecallNotice } from '../../protocol/client/cache/wire.js';
import { decodeBackupRecord, encodeBackupRecord } from '../../protocol/client/cache/wire.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { Backups } from './backups.js';
import { type Bystanders, type StoppingHost, Stops } from './stops.js';
import { type Audible, Unheard } from './unheard.js';

/** Memory that others may use on this node, bytes. */
const KEPT_BYTES_MAX = 64 << 20;
/** Interval between two searches for a better backup, ms. */
const LOOK_MS = 1000;
/** Longest silence of a backup before another one is chosen, ms: writers are waiting for it. */
const SILENCE_MS = 250;
/** How long other backups are preferred to one that was silent, even those in this node's zone, ms. */
const AVOID_MS = 10_000;

/** The cache of this node, for requests of any type. */
type KeepingHost = StoppingHost &
  Pick<CacheHost<unknown>, 'session' | 'hasLease' | 'watchAll' | 'recover' | 'save'> & {
    withController(
      what: (controller: Pick<CacheController<unknown>, 'setBackupReplica' | 'onBackupAck'>, now_ms: number) => void,
    ): void;
  };

/** What a cache needs to know about the other nodes. */
export interface CachePeers extends Audible, Bystanders {
  readonly self: string;
  /** Open sessions from this id on, as far as this node knows, by id. `node`: the node whose cache has the session, if it is one of a node's cache. */
  sessions(from: number): Iterable<{ readonly id: number; readonly node: string | undefined }>;
  isOpen(session: number): boolean;
  /** Connected other members, in an order that is the same on all nodes. */
  up(): readonly string[];
  /** The zone of a member, or ''. */
  zoneOf(node: string): string;
  /** True when these nodes are a majority in every group, as far as this node knows. */
  suffice(nodes: ReadonlySet<string>): boolean;
  send(to: string, message: Word): void;
}

/** Messages between the caches of nodes. */
export type Word = MessageOf<'record'> | MessageOf<'kept'> | MessageOf<'stopping'> | MessageOf<'needed'>;

export function isOfCaches(message: Message): message is Word {
  const { kind } = message;
  return kind === 'record' || kind === 'kept' || kind === 'stopping' || kind === 'needed';
}

export class Keeping {
  readonly backups = new Backups(KEPT_BYTES_MAX);
  readonly #host: KeepingHost;
  readonly #peers: CachePeers;
  readonly #unheard: Unheard;
  readonly #stops: Stops;
  readonly #again = new CallbackTimer(() => this.choose());
  readonly #silent = new CallbackTimer(() => this.#suspect());
  /** The session of each node's cache, by the name of the node; and the newest session that was looked at. */
  readonly #caches = new Map<string, number>();
  #seen = 0;
  /** The session and the node of the present backup. */
  #backup = 0;
  #node = '';
  /** The node of a backup that did not answer in time: any other backup is better, and so is none. */
  #suspected = '';
  /** Until when each node that was silent is avoided, monotonic ms. */
  readonly #avoided = new Map<string, number>();
  /** Earlier backups with open sessions, and their nodes: they still keep records that were not in the log at that time. */
  readonly #former = new Map<number, string>();
  /** The answers to shards that are being given: group and owner, for example `s0 17`. */
  readonly #answering = new Set<string>();

  constructor(host: KeepingHost, peers: CachePeers) {
    this.#host = host;
    this.#peers = peers;
    this.#unheard = new Unheard(host, peers, this.backups);
    this.#stops = new Stops(host, peers, { isSaving: () => this.#unheard.isSaving, choose: () => this.choose() });
  }

  /** A member has joined or left. */
  membersChanged(): void {
    this.#unheard.look();
    this.#stops.look();
    if (this.#host.session.id > 0) this.choose();
  }

  /** Sessions may have been opened: the cache of another node may have one now. */
  look(): void {
    if (this.#findCaches() && this.#host.session.id > 0) this.choose();
  }

  /**
   * Chooses a backup: the next connected member whose cache has a session. The present backup stays while it is usable, because a change flushes everything
   * that is not in the log yet. When the connected members are not enough for the log, there is no backup: then a write is acknowledged only when it is in the
   * log. A member in another zone is preferred, also to the present backup, so that the loss of a zone loses no write.
   */
  choose(): void {
    const { alarms } = this.#host;
    alarms.setAligned(this.#again, LOOK_MS);
    this.#host.watchAll();
    const ended = [...this.#caches].filter(([, session]) => !this.#peers.isOpen(session));
    for (const [id] of ended) this.#caches.delete(id);
    if (ended.length > 0) {
      // A node's cache may have opened two sessions, and may be using the older one.
      this.#seen = 0;
      this.#findCaches();
    }
    const up = this.#peers.up().filter((id) => !this.#stops.has(id));
    const isWritable = this.#suffice(up);
    const inTurn = [...up.filter((id) => id > this.#peers.self), ...up.filter((id) => id < this.#peers.self)];
    const isGood = (id: string) => isWritable && up.includes(id) && this.#caches.has(id) && id !== this.#suspected;
    const next = this.#bestOf([this.#node, ...inTurn].filter(isGood));
    this.#suspected = '';
    const backup = this.#caches.get(next) ?? 0;
    if (backup === this.#backup) return;
    if (this.#backup !== 0) this.#former.set(this.#backup, this.#node);
    this.#former.delete(backup);
    for (const session of this.#former.keys()) if (!this.#peers.isOpen(session)) this.#former.delete(session);
    this.#backup = backup;
    this.#node = next;
    alarms.clear(this.#silent);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(backup, now_ms));
  }

  /** The first of the most suitable `candidates`, or ''. */
  #bestOf(candidates: readonly string[]): string {
    const now = this.#host.alarms.now();
    for (const [id, until] of this.#avoided) if (until <= now) this.#avoided.delete(id);
    const zone = this.#peers.zoneOf(this.#peers.self);
    const rank = (id: string) =>
      (this.#avoided.has(id) ? 2 : 0) + (zone !== '' && this.#peers.zoneOf(id) === zone ? 1 : 0);
    return candidates.toSorted((a, b) => rank(a) - rank(b))[0] ?? '';
  }

  /** True when the nodes that this one hears are not enough for the log. */
  get isCutOff(): boolean {
    return !this.#suffice(this.#heard);
  }

  get #heard(): readonly string[] {
    return this.#peers.up().filter((id) => this.#unheard.hears(id));
  }

  #suffice(others: readonly string[]): boolean {
    return this.#peers.suffice(new Set([this.#peers.self, ...others]));
  }

  /** The node that keeps the writes of this cache; '' for none. */
  get node(): string {
    return this.#node;
  }

  /** Sends a write of this cache to its backup. Lines may still name an earlier backup, which no longer counts. */
  record(key: string, backup: number, record: LineRecord): void {
    if (backup !== this.#backup) return;
    const bytes = encodeBackupRecord(record, this.#host.alarms.now());
    this.#send(this.#node, { backup, flushed: 0, key, record: bytes });
    if (this.#silent.slot < 0) this.#host.alarms.set(this.#silent, SILENCE_MS);
  }

  /** The log has that version: backups can forget it. */
  flushed(key: string, version: number): void {
    const told = (backup: number, node: string) => this.#send(node, { backup, flushed: version, key, record: NOTHING });
    if (this.#backup !== 0) told(this.#backup, this.#node);
    for (const [backup, node] of this.#former) told(backup, node);
  }

  /** True when that node has said that it is about to stop. */
  isStopping(node: string): boolean {
    return this.#stops.has(node);
  }

  /** True when this node, which is about to stop, is no longer needed for anything that was acknowledged. Called again and again. */
  mayStop(): boolean {
    this.#unheard.look();
    return this.#stops.isFree(this.#heard) && !this.#unheard.isSaving;
  }

  receive(from: string, message: Word): void {
    switch (message.kind) {
      case 'record':
        this.#keep(from, message);
        break;
      case 'kept': {
        const { owner, backup, key, version } = message;
        if (owner !== this.#host.session.id) return;
        if (backup === this.#backup) this.#host.alarms.clear(this.#silent);
        this.#host.withController((controller, now_ms) => controller.onBackupAck(key, backup, version, now_ms));
        break;
      }
      case 'stopping':
        this.#stops.asked(from);
        break;
      case 'needed':
        this.#stops.answered(from, message);
        break;
      default:
        message satisfies never;
    }
  }

  #keep(from: string, message: MessageOf<'record'>): void {
    const { owner, backup, key } = message;
    // A backup forgets what the log has, even if its own session has ended.
    this.backups.forget(owner, key, message.flushed);
    // A record for an earlier session was kept in memory that is lost; and nobody relies on a session that may have ended.
    if (backup !== this.#host.session.id || !this.#host.hasLease()) return;
    if (message.record.length === 0) return;
    const record = decodeBackupRecord(message.record, this.#host.alarms.now());
    if (record === undefined || !this.backups.keep(owner, key, record)) return;
    this.#unheard.watch();
    this.#peers.send(from, { kind: 'kept', owner, backup, key, version: record.version });
  }

  /** The sessions of these owners have ended, and their lines in `group` wait for the records that this node has. */
  answer(group: string, orphans: RecallNotice['orphans']): void {
    for (const owner of new Set(orphans.map(([session]) => session))) {
      const answer = `${group} ${owner}`;
      // One answer frees all lines of an owner in a group. The recall may come in many parts, and each would have all records sent again.
      if (this.#answering.has(answer)) continue;
      this.#answering.add(answer);
      const written = (key: string, version: number) => this.backups.forget(owner, key, version);
      this.#host.recover(group, owner, this.backups.seal(owner), written, () => this.#answering.delete(answer));
    }
  }

  /** The session of this cache has ended, and with it everything that was kept under it. */
  ended(): void {
    this.backups.clear();
    this.#answering.clear();
    this.#former.clear();
    this.#backup = 0;
    this.#node = '';
    this.#host.alarms.clear(this.#silent);
    this.#host.withController((controller, now_ms) => controller.setBackupReplica(0, now_ms));
  }

  /** Looks at the sessions that were opened since the last call; false when none belongs to a node's cache. */
  #findCaches(): boolean {
    let isNew = false;
    for (const { id, node } of this.#peers.sessions(this.#seen + 1)) {
      this.#seen = id;
      if (node === undefined) continue;
      this.#caches.set(node, id);
      isNew = true;
    }
    return isNew;
  }

  #suspect(): void {
    this.#suspected = this.#node;
    this.#avoided.set(this.#node, this.#host.alarms.now() + AVOID_MS);
    this.choose();
  }

  #send(to: string, { backup, flushed, key, record }: Omit<MessageOf<'record'>, 'kind' | 'owner'>): void {
    this.#peers.send(to, { kind: 'record', owner: this.#host.session.id, backup, flushed, key, record });
  }
}

const NOTHING = Buffer.alloc(0);
