/**
 * Keeps the state of a node's groups on disk: writes checkpoints, sends snapshots to members that are far behind, installs those of leaders that are far ahead,
 * and moves bodies of messages out of memory when there are too many.
 */
import type { Message } from '../../protocol/messages.js';
import type { Damage, Installed, RepairState } from '../../protocol/node-state.js';
import type { Found } from '../groups/group-core.js';
import type { Groups, GroupsOutput } from '../groups/groups.js';
import type { GroupId, NodeId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import { isContainable } from '../replicas/stop.js';
import { SnapshotReceiver } from '../snapshots/receiver.js';
import { REBUILD_TERM, SnapshotSender } from '../snapshots/sender.js';
import type { CheckpointHead } from '../storage/checkpoint-head.js';
import type { StateStore } from '../world/state-store.js';
import type { World } from '../world/world.js';
import { Backups } from './backups.js';
import { type Budgets, Checkpoints } from './checkpoints.js';
import { Loading } from './loading.js';
import { Repair } from './repair.js';
import { restore } from './restore.js';

/** Least time between two checks of the size of memory and log, ms: there are thousands of turns in a second. */
const LOOK_MS = 25;
/** The same while somebody waits for a checkpoint, or bodies are being read ahead. */
const SOON_MS = 5;
/** The same while nothing is applied, and no checkpoint ends. */
const REST_MS = 1000;
/** Bytes of messages that are read ahead in one turn. */
const FETCH_BYTES = 256 << 10;
/** The share of the memory budget for bodies of messages. */
export const BODIES_SHARE = 3 / 8;

/** Log is kept for a lagging member that has answered within this time, ms. */
const CATCHING_UP_MS = 5000;

/** A member under repair asks for terms at least this often, ms. */
const ASKING_MS = 3000;

/** What a state keeper needs from its node. */
export interface StateKeeperHost {
  wake(): void;
  /** Called when what the node tells about itself has changed. */
  touch(): void;
  send(to: NodeId, message: Message): void;
  /** Makes sure that there is a link to a member. */
  reach(to: NodeId): void;
  /** All other members. */
  members(): readonly NodeId[];
  event(event: string, facts: Readonly<Record<string, unknown>>): void;
  /** True if the group's replica is stopped, and has requested its state from that member. */
  isRebuildSource(group: GroupId, member: NodeId): boolean;
  /** A snapshot has replaced the state of a stopped replica. */
  rebuilt(replica: Replica): void;
  /** Records that the group is no longer damaged. */
  repaired(group: GroupId, done: () => void): void;
  /** The node cannot go on. StorageError ROT means that its data is damaged. */
  fatal(error: Error): void;
}

/** What was found on disk, and the groups that it belongs to. */
export interface Kept extends Pick<Found, 'store' | 'heads' | 'log' | 'damaged'> {
  readonly groups: Groups;
  readonly budgets: Budgets;
  /** True when data of this node was damaged. */
  readonly isDamaged: boolean;
}

export class StateKeeper {
  readonly store: StateStore;
  readonly budgets: Budgets;
  readonly damaged: readonly Damage[];
  readonly checkpoints: Checkpoints;
  readonly sender: SnapshotSender;
  readonly receiver: SnapshotReceiver;
  readonly backups: Backups;
  readonly #world: World;
  readonly #groups: Groups;
  readonly #host: StateKeeperHost;
  /** By group, the snapshot that was installed last. */
  readonly #installed = new Map<GroupId, Installed>();
  readonly #loading: Loading;
  /** Replicas whose machines are loading rows from the state store. */
  readonly #restoring = new Set<Replica>();
  #repair: Repair | null = null;
  /** Members under repair: when each first asked for terms, and when last. */
  readonly #asking = new Map<NodeId, { readonly since: number; at: number }>();
  #lookedAt = Number.NEGATIVE_INFINITY;
  /** Something was applied since then, or a checkpoint has ended. */
  #isNews = true;
  /** Bodies were read ahead then. */
  #isFetching = false;
  #closed = false;

  constructor(world: World, { store, heads, log, groups, budgets, isDamaged, damaged }: Kept, host: StateKeeperHost) {
    this.#world = world;
    this.store = store;
    this.budgets = budgets;
    this.damaged = damaged;
    this.#groups = groups;
    this.#host = host;
    this.#loading = new Loading(groups.coordination);
    const now = () => world.scheduler.now();
    const raft = (group: GroupId) => groups.replica(group)?.raft;
    const { wake, touch, send, event } = host;
    const fatal = (error: Error) => this.#fatal(error);
    this.checkpoints = new Checkpoints(store, heads, log, budgets, {
      replicas: () => groups.replicas(),
      replica: (group) => groups.replica(group),
      needs: (group) =>
        Math.min(
          this.sender.needs(group),
          raft(group)?.neededBehind(CATCHING_UP_MS, now()) ?? Number.POSITIVE_INFINITY,
        ),
      now,
      moved: () => {
        this.#isNews = true;
        touch();
        wake();
      },
      fatal,
    });
    this.backups = new Backups(store, this.checkpoints, { now, fatal });
    this.sender = new SnapshotSender(store, {
      now,
      term: (group) => raft(group)?.term ?? 0,
      checkpoint: (group) => this.checkpoints.of(group),
      send,
      sent: (group, to, index, bytes, ms) => {
        event('snapshot sent', { group, to, index, bytes, ms: Math.round(ms) });
        raft(group)?.snapshotSent(to, index, now());
      },
      failed: (group, to) => {
        touch();
        raft(group)?.snapshotFailed(to, now());
      },
      fatal,
    });
    this.receiver = new SnapshotReceiver(store, {
      now,
      send,
      heard: (group, from, term) => raft(group)?.heartbeat(from, term, 0, 0, now()) === null,
      wants: (group, index) => (raft(group)?.commit ?? index) < index && this.#isReplaceable(group),
      wantsRebuild: (group, from, index) =>
        host.isRebuildSource(group, from) &&
        index >= (groups.replica(group)?.applied ?? 0) &&
        this.#isReplaceable(group),
      mayInstall: (group, index, leaderTerm) => this.#mayInstall(group, index, leaderTerm),
      newSpace: () => this.checkpoints.newSpace(),
      whenQuiet: (group, begins) => this.checkpoints.whenQuiet(group, () => begins() && this.#pause(group)),
      installed: (group, head, leaderTerm, bytes, since) => this.#install(group, head, leaderTerm, bytes, since),
      unreadable: (group, from, { message }) => event('snapshot unreadable', { group, from, error: message }),
      fatal,
    });
    if (!isDamaged) return;
    const broken = [...groups.multi.groups.values()].filter(({ repairing }) => repairing);
    this.#repair = new Repair(broken, host.members, {
      now,
      send,
      reach: host.reach,
      remember: host.repaired,
      takesPart: (group) => {
        const replica = groups.replica(group);
        return replica !== undefined && groups.takesPart(replica);
      },
      over: () => {
        event('repaired', {});
        touch();
        wake();
      },
    });
  }

  /** The state of this node's repair; null when there is none. */
  get repair(): RepairState | null {
    return this.#repair === null || this.#repair.isOver
      ? null
      : { unheard: this.#repair.unheard, damaged: this.damaged };
  }

  /** How long a member has been under repair, as far as it has told, ms; 0 when it is not. */
  repairs(id: NodeId): number {
    const { since, at } = this.#asking.get(id) ?? { since: 0, at: Number.NEGATIVE_INFINITY };
    const now = this.#world.scheduler.now();
    return now - at < ASKING_MS ? now - since : 0;
  }

  /** The snapshot of a group that was installed last; null when there was none since the start. */
  installed(group: GroupId): Installed | null {
    return this.#installed.get(group) ?? null;
  }

  /** True while a snapshot of the group is arriving or being installed. */
  isInstalling(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica?.stopped != null) return false;
    const isFilling = replica?.suspended === true && !this.#loading.awaits(replica);
    return isFilling || this.receiver.isReceiving(group);
  }

  /** Restores every machine from its checkpoint, and calls `done` when all have their rows. The node may take part meanwhile. */
  load(done: () => void): void {
    const spaces = new Set<number>();
    for (const replica of this.#groups.replicas()) {
      const head = this.checkpoints.of(replica.raft.id);
      if (head === undefined) continue;
      spaces.add(head.space);
      this.#loading.add(replica, head);
    }
    // Other spaces are left over from snapshots that were cut short or replaced.
    for (const space of this.store.spaces()) if (!spaces.has(space)) this.#drop(space);
    this.#loading.run((replica, head, filled) => this.#restore(replica, head, filled), done);
  }

  /** True if neither a checkpoint nor a snapshot nor a load is using the replica's rows in the state store. */
  isIdle(replica: Replica): boolean {
    const isLoading = this.#restoring.has(replica) || this.#loading.awaits(replica);
    return !isLoading && !this.checkpoints.isChanging(replica.raft.id);
  }

  /** Discards the state of an idle, stopped replica and loads its checkpoint. The replica then replays its log. */
  reload(replica: Replica): void {
    const head = this.checkpoints.of(replica.raft.id);
    this.#groups.empty(replica);
    if (head === undefined) replica.resume(0);
    else this.#restore(replica, head, () => {});
  }

  /** Takes from the cores' output what concerns snapshots and repair. */
  take({ snapshots, repaired, changes, moved }: GroupsOutput): void {
    if (moved) this.#isNews = true;
    if (snapshots.length > 0) this.#host.touch();
    for (const { group, role, term } of changes) {
      if (role !== 'leader') this.sender.stopped(group);
      // A snapshot that is being installed is not given up.
      if (this.#isReplaceable(group)) this.receiver.overtaken(group, term);
    }
    for (const { group, to } of snapshots) this.sender.begin(group, to);
    for (const group of repaired) this.#repair?.repaired(group);
  }

  /** Takes a message from a member. False when it is about something else. */
  receive(from: NodeId, message: Message): boolean {
    if (!this.#heeds(from, message)) return false;
    this.#host.touch();
    return true;
  }

  #heeds(from: NodeId, message: Message): boolean {
    switch (message.kind) {
      case 'snapshot_offer':
        this.receiver.onOffer(from, message);
        return true;
      case 'snapshot_rows':
        this.receiver.onRows(from, message);
        return true;
      case 'snapshot_ack':
        this.sender.onAck(from, message);
        return true;
      case 'terms_ask':
        this.#asks(from);
        this.#host.send(from, { kind: 'terms', groups: this.#terms(), removed: this.#removed() });
        return true;
      case 'terms':
        this.#repair?.onTerms(from, message.groups, message.removed);
        return true;
      default:
        return false;
    }
  }

  /** Called at the end of each turn. Returns when to call it again, monotonic ms. */
  turn(): number {
    const now = this.#world.scheduler.now();
    if (now >= this.#lookedAt + this.#pause_ms()) {
      this.#lookedAt = now;
      this.#isNews = false;
      this.checkpoints.look();
      this.#page();
    }
    if (this.checkpoints.turn()) this.#host.wake();
    const look = this.checkpoints.isWanted ? this.#lookedAt + SOON_MS : Number.POSITIVE_INFINITY;
    return Math.min(look, this.backups.turn(), this.sender.turn(), this.#repair?.turn() ?? Number.POSITIVE_INFINITY);
  }

  close(done: () => void): void {
    this.#closed = true;
    this.checkpoints.close();
    this.backups.close();
    this.sender.close();
    this.receiver.close();
    this.store.close(done);
  }

  #pause_ms(): number {
    if (this.checkpoints.isWanted || (this.#isNews && this.#isFetching)) return SOON_MS;
    return this.#isNews ? LOOK_MS : REST_MS;
  }

  // Reads bodies into memory that will be wanted soon, and frees others, so that all shards together keep to the budget.
  #page(): void {
    const stores = [...this.#groups.messages()];
    this.#isFetching = stores.reduce((sum, store) => sum + store.prefetch(FETCH_BYTES), 0) > 0;
    const taken = stores.reduce((sum, { indexed, resident }) => sum + indexed + resident, 0);
    if (taken <= this.budgets.memory_budget * BODIES_SHARE) return;
    // Stores with few bytes in memory keep them. The others share what is left.
    let left = this.budgets.memory_budget * BODIES_SHARE - stores.reduce((sum, { indexed }) => sum + indexed, 0);
    stores.sort((a, b) => a.resident - b.resident);
    stores.forEach((store, i) => {
      const share = Math.max(0, left) / (stores.length - i);
      store.shrink(share);
      left -= Math.min(store.resident, share);
    });
  }

  #asks(from: NodeId): void {
    const now = this.#world.scheduler.now();
    const known = this.#asking.get(from);
    if (known !== undefined && now - known.at < ASKING_MS) known.at = now;
    else this.#asking.set(from, { since: now, at: now });
  }

  #terms(): [GroupId, number][] {
    return [...this.#groups.multi.groups.values()].map(({ id, term }) => [id, term]);
  }

  #removed(): NodeId[] {
    const { map, coordination } = this.#groups;
    return coordination.suspended ? [] : map.removed();
  }

  // A stopped replica may stay suspended indefinitely, and a snapshot is what ends that.
  #isReplaceable(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined) return false;
    return !replica.suspended || (replica.stopped !== null && this.isIdle(replica));
  }

  #mayInstall(group: GroupId, index: number, leaderTerm: number): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined || !this.#isReplaceable(group)) return false;
    const { raft, stopped, applied } = replica;
    if (leaderTerm !== REBUILD_TERM) return raft.mayInstall(index, leaderTerm);
    // The result must be what a checkpoint of this replica could have been: committed here, and in a durable term.
    return stopped !== null && applied <= index && index <= raft.commit && raft.durableTerm === raft.term;
  }

  // The rows of another state are on their way into the state store, so the machine must not apply anything meanwhile.
  #pause(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    replica?.suspend(replica.machine);
    return true;
  }

  #install(group: GroupId, head: CheckpointHead, leaderTerm: number, bytes: number, since: number): void {
    const replica = this.#groups.replica(group);
    if (replica === undefined) return;
    const { index, term, time, configuration } = head;
    const now = this.#world.scheduler.now();
    // A rebuild replaces only the state: the log already has all entries that the snapshot covers.
    if (leaderTerm === REBUILD_TERM) replica.raft.applied(index);
    else if (!replica.raft.install({ index, term, time, configuration, leaderTerm }, now))
      throw new Error(`a snapshot of ${group} at index ${index} was written to the state store, but Raft rejected it`);
    this.#groups.empty(replica);
    this.checkpoints.installed(group, head);
    const { stopped } = replica;
    this.#restore(replica, head, (isLoaded) => {
      if (!isLoaded) return;
      if (stopped !== null) this.#host.rebuilt(replica);
      if (leaderTerm === REBUILD_TERM) return;
      const ms = Math.round(this.#world.scheduler.now() - since);
      this.#installed.set(group, { index, bytes, ms });
      this.#host.event('snapshot installed', { group, index, bytes, ms });
    });
  }

  #restore(replica: Replica, head: CheckpointHead, done: (isLoaded: boolean) => void): void {
    const { scheduler } = this.#world;
    this.#restoring.add(replica);
    restore({ scheduler, store: this.store, closed: () => this.#closed }, replica.machine, head, (error) => {
      this.#restoring.delete(replica);
      if (error !== null && !isContainable(error)) return this.#fatal(error);
      replica.resume(head.index);
      // A row with a valid checksum that does not decode may be the same on every replica, so the store is kept.
      if (error !== null) replica.fail('rows', error);
      this.#groups.replaced();
      done(error === null);
    });
  }

  #drop(space: number): void {
    this.store.drop(space, (error) => {
      if (error !== null) this.#fatal(error);
    });
  }

  // Errors of a store that is being closed do not matter: unwritten rows only cost time at the next start.
  #fatal(error: Error): void {
    if (!this.#closed) this.#host.fatal(error);
  }
}
