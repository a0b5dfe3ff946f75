/** The main loop of a node: starts and stops its subsystems, routes their input, and runs them in turns (turn.ts). */
import type { CloseReason, Connection } from '../protocol/connection.js';
import { ConcordError } from '../protocol/errors.js';
import type { Message } from '../protocol/messages.js';
import type { NodeState } from '../protocol/node-state.js';
import { isOfCaches } from './cache/keeping.js';
import type { NodeCache } from './cache/node-cache.js';
import type { NodeFiles } from './files/node-files.js';
import type { Found } from './groups/group-core.js';
import type { Groups } from './groups/groups.js';
import type { Integrity } from './integrity/integrity.js';
import type { ClientConnection } from './network/clients.js';
import type { NodeHandlers, NodeOptions } from './node-options.js';
import type { Metrics } from './observe/metrics.js';
import { catchUpStatus, nodeState } from './observe/state.js';
import { RunError } from './raft/run.js';
import { ForgottenError, type PeerMessage } from './raft/types.js';
import { stoppedError } from './replicas/stop.js';
import { type Serving, serve } from './requests/requests.js';
import { OlderCopyError, StorageError } from './storage/errors.js';
import { Subsystems } from './subsystems.js';
import type { TurnHandlers } from './turn.js';
import type { World } from './world/world.js';

/** How long a stopping node tries to hand its leaderships over, ms. */
const HAND_OVER_MS_MAX = 2000;
/**
 * A stopping node refuses cache writes until none has arrived for `QUIET_MS`, but for at most `HEARD_MS_MAX`. If it closed its connections earlier, the clients
 * would not know whether the writes on their way were done.
 */
const QUIET_MS = 50;
const HEARD_MS_MAX = 500;

export class Node {
  /** Public for tests and the simulator, like `integrity`, `cache` and `files`. */
  readonly groups: Groups;
  readonly integrity: Integrity;
  readonly cache: NodeCache;
  readonly files: NodeFiles;
  readonly metrics: Metrics;
  readonly #parts: Subsystems;
  readonly #serving: Serving;
  #dirty: Connection[] = [];
  /** True during the end of a turn: messages are then collected and sent together. */
  #isEnding = false;
  /** The next deadline of the groups, monotonic ms. */
  #deadline = Number.POSITIVE_INFINITY;
  #bootstrapped = false;
  #stopping = false;
  /** When a client last sent a cache write, monotonic ms. */
  #askedAt = Number.NEGATIVE_INFINITY;

  constructor(world: World, options: NodeOptions, found: Found, handlers: NodeHandlers) {
    const loop: TurnHandlers = {
      tick: (now) => this.#tick(now),
      end: (now, answersOnly) => this.#endOrDie(now, answersOnly),
    };
    const parts = new Subsystems(world, options, found, handlers, loop, {
      bootstrapped: () => this.#begin(),
      up: (peer) => this.#peerUp(peer),
      down: (peer, reason) => this.#peerDown(peer, reason),
      moved: () => this.#announce(),
      peerMessage: (peer, message) => this.#fromPeer(peer, message),
      clientDown: (client) => this.#clientDown(client),
      clientMessage: (client, message) => this.#fromClient(client, message),
      dirty: (connection) => this.#markDirty(connection),
    });
    this.#parts = parts;
    this.groups = parts.groups;
    this.integrity = parts.integrity;
    this.cache = parts.cache;
    this.files = parts.files;
    this.metrics = parts.metrics;
    this.#serving = { ...parts, unfit: () => this.#unfit(), unfitForFiles: () => this.#unfitForFiles() };
  }

  /** Starts the node. `done` gets the address on which it listens, or the error of the port. */
  start(done: (error: Error | null, address: string) => void): void {
    const { keeper, network, handlers } = this.#parts;
    keeper.load(() => handlers.loaded());
    network.open((error, listener) => {
      if (listener !== null && error === null) {
        handlers.event('listening', { address: listener.address });
        done(null, listener.address);
      } else done(error, '');
    });
  }

  /** Stops cleanly: hands leaderships over, answers what it can, and closes everything. */
  stop(done: () => void): void {
    // First gives back its cache lines, so that others need not wait until its session ends. That may need its vote, so it keeps serving meanwhile.
    this.cache.close(() => this.#leave(done));
  }

  #leave(done: () => void): void {
    this.#stopping = true;
    const began = this.#parts.now();
    const stays = (id: string) => !this.cache.isStopping(id);
    const wait = () => {
      const now = this.#parts.now();
      if (this.#parts.isHalted) return;
      const isAsked = now < Math.min(this.#askedAt + QUIET_MS, began + HEARD_MS_MAX);
      const waiting = (this.groups.handOver(now, stays) && now < began + HAND_OVER_MS_MAX) || isAsked;
      this.#parts.turn.wake();
      if (waiting) this.#parts.world.scheduler.after(5, wait);
      else this.#close(done);
    };
    wait();
  }

  /** Stops at once, without finishing anything, and closes everything. */
  halt(done: () => void): void {
    this.#parts.isHalted = true;
    this.#parts.turn.stop();
    this.cache.halt();
    this.#shut(done);
  }

  // --- what arrives -----------------------------------------------------------------------------------------------------------------

  #begin(): void {
    const { network, handlers, wake } = this.#parts;
    const { cluster, incarnation } = network.members.identity;
    this.#bootstrapped = true;
    handlers.event('member', { cluster, incarnation });
    const now = this.#parts.now();
    for (const peer of network.peers.connected()) this.#connected(peer, now);
    wake();
  }

  #peerUp(peer: string): void {
    const { handlers, network, now } = this.#parts;
    handlers.event('peer up', { peer, address: network.peers.addressOf(peer) });
    if (this.#bootstrapped) this.#connected(peer, now());
    this.#peersChanged();
  }

  #connected(peer: string, now: number): void {
    this.integrity.connected(peer);
    this.groups.multi.connected(peer, now, this.#parts.network.members.features.electionOf(peer));
  }

  #peerDown(peer: string, reason: CloseReason): void {
    this.#parts.handlers.event('peer down', { peer, reason: reason.message });
    if (this.#bootstrapped) this.groups.multi.disconnected(peer, this.#parts.now());
    this.#peersChanged();
  }

  #peersChanged(): void {
    this.cache.peersChanged();
    this.#parts.layout.touch();
    this.#parts.changed();
  }

  #fromPeer(peer: string, message: Message): void {
    const { isHalted, fullDisk, layout, renewals, now, wake, wakeIfBusy } = this.#parts;
    // A member introduces itself first, and that bootstraps this node.
    if (isHalted || !this.#bootstrapped || fullDisk.ignores(message.kind)) return;
    if (isOfCaches(message)) this.cache.fromPeer(peer, message);
    else if (message.kind === 'room' || message.kind === 'behind') layout.touch();
    else if (message.kind === 'overdue') renewals.report(peer, message.sessions, now());
    else if (message.kind === 'settled') layout.settled(message.shards);
    else this.#toReplicas(peer, message);
    if (message.kind === 'heartbeat_reply' || message.kind === 'append_reply') wakeIfBusy();
    else wake();
  }

  #toReplicas(peer: string, message: Message): void {
    const { status, keeper, network, now, fatal } = this.#parts;
    // The leader's status shows the progress of the other members.
    if (message.kind === 'append_reply') status.touch();
    try {
      if (!keeper.receive(peer, message) && !this.integrity.receive(peer, message))
        this.groups.multi.receive(peer, message as PeerMessage, now());
    } catch (error) {
      if (error instanceof ForgottenError) fatal(new OlderCopyError(error.message));
      else if (error instanceof RunError)
        network.peers.cut(peer, new ConcordError('BAD_MESSAGE', `append: ${error.message}`));
      else throw error;
    }
  }

  #fromClient(client: ClientConnection, message: Message): void {
    // A pong is not a request, and gets no answer.
    if (message.kind === 'pong' || this.#parts.isHalted) return;
    // Clients send all other requests again to another node.
    if (message.kind === 'cache_write') this.#askedAt = this.#parts.now();
    serve(this.#serving, client, message);
    if (message.kind === 'cache_read') this.#parts.turn.answer();
    else this.#parts.turn.wake();
  }

  #unfit(): ConcordError | null {
    const { id } = this.#parts.options;
    if (this.#stopping) return new ConcordError('STOPPING', `${id} is stopping`);
    if (!this.#bootstrapped)
      return new ConcordError(
        'NO_LEADER',
        `${id} is waiting for all initial members to connect, to bootstrap the cluster`,
      );
    const { suspended, stopped, raft } = this.groups.coordination;
    if (!suspended) return null;
    if (stopped !== null) return stoppedError(raft.id, stopped, true);
    return new ConcordError('NO_LEADER', `${id} is loading the cluster state from a snapshot`);
  }

  // Other nodes have the same files. One that catches up after its start answers late: a file takes several answers.
  #unfitForFiles(): ConcordError | null {
    const unfit = this.#unfit();
    if (unfit !== null) return unfit;
    const { gossip } = this.#parts.network.members;
    if (this.files.isOpen && !(gossip.isBehind && gossip.readyPeers().length > 0)) return null;
    return new ConcordError('NO_LEADER', `${this.#parts.options.id} has just started and is catching up`);
  }

  #clientDown(client: ClientConnection): void {
    this.#parts.status.unsubscribe(client.connection);
    this.#parts.status.touch();
    for (const replica of this.groups.replicas()) replica.detach(client);
  }

  // --- the turn -----------------------------------------------------------------------------------------------------------------------

  #tick(now: number): void {
    // On a full disk it could not record a vote for itself, so it does not become a candidate.
    if (this.#bootstrapped && !this.#parts.fullDisk.full) this.groups.multi.tick(now);
  }

  // Applying entries reads rows of the state store. A damaged row stops the node, and its next start repairs the data (startup/restarts.ts).
  #endOrDie(now: number, answersOnly: boolean): number {
    try {
      return this.#end(now, answersOnly);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      this.#parts.fatal(error);
      return Number.POSITIVE_INFINITY;
    }
  }

  #end(now: number, answersOnly = false): number {
    const { status, fullDisk } = this.#parts;
    this.#isEnding = true;
    if (this.cache.answerReads(now)) status.touch();
    if (this.#bootstrapped && !(answersOnly && now < this.#deadline)) {
      fullDisk.turn(now);
      this.#deadline = this.#advance(now);
    }
    status.turn(now);
    this.#isEnding = false;
    this.#flush();
    return Math.max(Math.min(this.#deadline, status.deadline()), fullDisk.notBefore(now));
  }

  // Sends messages and writes entries first, so that other nodes and the disk work while this node applies committed entries.
  #advance(now: number): number {
    const { network, layout, keeper, commands, admin, recallLimit, renewals } = this.#parts;
    const { clocks, gossip } = network.members;
    clocks.turn(now);
    const othersCame = layout.turn(now);
    const ofRecalls = Math.min(recallLimit.turn(now), renewals.turn(now));
    this.groups.propose(now);
    const output = this.groups.take();
    const { messages, changes, moved } = output;
    layout.take(output);
    for (const { to, message } of messages) network.peers.send(to, message);
    keeper.take(output);
    this.#flush();
    this.#parts.disk.pump(this.groups.busy());
    for (const change of changes) {
      this.#parts.handlers.event('role', { ...change });
      this.integrity.comparisons.leaderChanged(change.group);
    }
    if (this.groups.apply()) this.#parts.turn.wake();
    if (gossip.isBehind && this.unready() === null) gossip.setCaughtUp();
    const { raft, applied } = this.groups.coordination;
    if (raft.leader !== '') {
      this.cache.turn(applied);
      this.files.turn();
      if (!this.groups.coordination.suspended) this.#parts.addressReporter.turn(now);
    }
    commands.retry();
    admin.turn(now);
    if (changes.length > 0 || othersCame) this.#announce();
    if (moved) this.#parts.status.touch();
    const wanted = Math.min(this.integrity.turn(now), keeper.turn());
    const ofRequests = Math.min(commands.deadline(), admin.deadline(), ofRecalls);
    return Math.min(wanted, ofRequests, this.groups.deadline(), layout.deadline(), clocks.deadline());
  }

  #announce(): void {
    const leaders = this.#parts.redirects.leaders();
    for (const client of this.#parts.network.clients.all()) client.push(leaders);
  }

  #markDirty(connection: Connection): void {
    this.#dirty.push(connection);
    if (!this.#isEnding) this.#parts.turn.answer();
  }

  #flush(): void {
    if (this.#dirty.length === 0) return;
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const connection of dirty) connection.flush();
  }

  // --- what it says of itself -----------------------------------------------------------------------------------------------------------

  /** The state of the node as it is now: for whoever watches it, also from outside in the simulator. */
  state(): NodeState {
    return nodeState(this.#parts);
  }

  /** Reports an exception in code outside of the node that reads its state, such as a metrics scrape. */
  failed(what: string, error: unknown): void {
    this.integrity.failed(what, error);
  }

  /** Why programs should not use this node yet, and no other node be stopped; null when it is ready. A missing leader is no reason: the remaining nodes stay ready. */
  unready(): string | null {
    return this.#unfit()?.message ?? catchUpStatus(this.#parts);
  }

  // --- ends ---------------------------------------------------------------------------------------------------------------------------------

  #close(done: () => void): void {
    this.#end(this.#parts.now());
    this.#parts.turn.stop();
    this.#parts.disk.drain(() => {
      this.#flush();
      this.#shut(done);
    });
  }

  #shut(done: () => void): void {
    const { audit, network, log, keeper } = this.#parts;
    audit.close();
    this.integrity.comparisons.close();
    this.files.close(() => network.close(() => log.close(() => keeper.close(done))));
  }
}
