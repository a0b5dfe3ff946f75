/** A Concord node: starts and stops its subsystems, routes their input, and drives them in each loop iteration. */

import { ConcordError } from '../../../protocol/errors.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { BudgetVisitor } from '../../../protocol/util/budget-visitor.js';
import type { CloseReason, Connection } from '../../../protocol/wire/connection.js';
import type { MessageName, WireMessage } from '../../../protocol/wire/messages.js';
import { isCachePeerMessage } from '../../cache/backup-replication.js';
import type { NodeCache } from '../../cache/node-cache.js';
import type { Environment } from '../../environment/environment.js';
import type { NodeFiles } from '../../files/node-files.js';
import type { ClientConnection } from '../../network/clients.js';
import { EntryBatchError } from '../../raft/entry-batch.js';
import { LostEntriesError, type OutgoingMessage, type PeerMessage } from '../../raft/types.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { IntegrityManager } from '../../replication/integrity/integrity-manager.js';
import { replicaStoppedError } from '../../replication/replicas/stop.js';
import { type RequestHandlers, serveRequest } from '../../requests/dispatch.js';
import { OlderCopyError, StorageError } from '../../storage/errors.js';
import type { NodeHandlers, NodeOptions } from '../config/node-options.js';
import { describeFileBacklog } from '../monitoring/file-status.js';
import type { MetricsRegistry } from '../monitoring/metrics.js';
import {
  buildNodeState,
  catchUpStatus,
  describeDiskProblem,
  describeExpiredCertificate,
  describeLag,
} from '../monitoring/node-status.js';
import type { IterationScope, MainLoopHandlers } from './main-loop.js';
import { type NodeStorage, Subsystems } from './subsystems.js';

const LEADERSHIP_TRANSFER_MS_MAX = 2000;
/** A cache that is still closing after this long may use up the time of the shutdown, so leaderships do not wait. */
const SLOW_CACHE_CLOSE_MS = 500;
/**
 * A stopping node rejects cache writes until none has arrived for `CACHE_WRITE_IDLE_MS`, for at most
 * `CACHE_DRAIN_MS_MAX`. If it closed its connections earlier, clients would not learn the outcome of their in-flight
 * writes.
 */
const CACHE_WRITE_IDLE_MS = 50;
const CACHE_DRAIN_MS_MAX = 500;
/** Loop iterations that only advance the Raft groups skip the node's maintenance, and delay it by at most this long. */
const MAINTENANCE_DELAY_MS_MAX = 50;
/** The requests and peer messages that only give the Raft groups work. */
const REPLICATION_MESSAGES: ReadonlySet<MessageName> = new Set([
  'command',
  'read',
  'cache_write',
  'append',
  'heartbeat',
  'read_index',
  'read_index_reply',
]);

export class Node {
  /** The Raft groups. Public for tests and the simulator, like `integrity`, `cache`, `files` and `waits`. */
  readonly groups: Groups;
  readonly integrity: IntegrityManager;
  readonly cache: NodeCache;
  readonly files: NodeFiles;
  readonly waits: Subsystems['waits'];
  readonly metrics: MetricsRegistry;
  readonly #subsystems: Subsystems;
  readonly #requestContext: RequestHandlers;
  #unflushedConnections: Connection[] = [];
  /** True while the end of a loop iteration runs. Outgoing messages are then buffered and flushed together. */
  #isEndingIteration = false;
  #raftDeadline = Number.POSITIVE_INFINITY;
  #maintainedAt = Number.NEGATIVE_INFINITY;
  #maintainedChangeCount = 0;
  /** When the maintenance tasks next have timed work, in monotonic ms. */
  #maintenanceDueAt = Number.POSITIVE_INFINITY;
  #isBootstrapped = false;
  /** True from the start of a graceful shutdown. `#isStopping` follows once the cache is closed. */
  #isClosingCache = false;
  #isStopping = false;
  #lastCacheWriteAt = Number.NEGATIVE_INFINITY;

  constructor(env: Environment, options: NodeOptions, recovered: NodeStorage, handlers: NodeHandlers) {
    const loopHandlers: MainLoopHandlers = {
      tick: (now) => this.#tick(now),
      finishInput: (now) => this.#serveCacheReads(now),
      endIteration: (now, scope) => this.#endIterationOrFail(now, scope),
    };
    const subsystems = new Subsystems(env, options, recovered, handlers, loopHandlers, {
      onBootstrapped: () => this.#onBootstrapped(),
      onLinkUp: (peer) => this.#onPeerUp(peer),
      onLinkDown: (peer, reason) => this.#onPeerDown(peer, reason),
      onShardCountKnown: () => this.#announceLeaders(),
      onAddressChanged: () => this.#announceLeaders(),
      onPeerMessage: (peer, message) => this.#onPeerMessage(peer, message),
      onClientClosed: (client) => this.#onClientDown(client),
      onClientMessage: (client, message) => this.#onClientMessage(client, message),
      onOutputQueued: (connection) => this.#scheduleFlush(connection),
      stop: (error) => this.#onMembershipLost(error),
    });
    this.#subsystems = subsystems;
    this.groups = subsystems.groups;
    this.integrity = subsystems.integrity;
    this.cache = subsystems.cache;
    this.files = subsystems.files;
    this.waits = subsystems.waits;
    this.metrics = subsystems.metrics;
    this.#requestContext = {
      ...subsystems,
      checkReady: () => this.#notReadyError(),
      checkFilesReady: () => this.#filesNotReadyError(),
    };
  }

  visitBudgets(visit: BudgetVisitor): void {
    const { network, commands, stateStorage } = this.#subsystems;
    for (const owner of [network.clients, commands.scheduler, stateStorage.snapshotReceiver, stateStorage.reserve])
      owner.visitBudgets(visit);
    for (const replica of this.groups.replicas()) replica.visitBudgets(visit);
    visit('bytes of cache backup records', this.cache.backupBytes);
  }

  /** Starts the node. `done` receives the listening address, or the error from opening the port. */
  start(done: (error: Error | null, address: string) => void): void {
    const { stateStorage, network, handlers } = this.#subsystems;
    this.#subsystems.diskWatchdog.start();
    stateStorage.load(() => handlers.onStateLoaded());
    network.open((error, listener) => {
      if (listener !== null && error === null) {
        handlers.event('listening', { address: listener.address });
        done(null, listener.address);
      } else done(error, '');
    });
  }

  /** Stops gracefully: transfers leaderships, responds to the requests that it can, and closes all resources. */
  stop(done: () => void): void {
    // Relinquish the cache lines first, so that other caches need not wait for this cache's session to expire. That may
    // need this node's vote, so the node keeps serving until the cache is closed.
    this.#closeCacheAndDrain(false, () => this.#close(done));
  }

  /** A removed node first completes its cache writes in flight, because no other node could report their outcomes. */
  #onMembershipLost(error: Error): void {
    const { fatal } = this.#subsystems;
    if (error instanceof ConcordError && error.code === 'REMOVED') this.#closeCacheAndDrain(true, () => fatal(error));
    else fatal(error);
  }

  /** Does nothing if a shutdown is already in progress, because that shutdown ends the process. */
  #closeCacheAndDrain(isRemoved: boolean, done: () => void): void {
    if (this.#isClosingCache) return;
    this.#isClosingCache = true;
    this.cache.close(() => this.#drain(done), isRemoved);
    this.#transferLeadershipsIfCacheIsSlow();
  }

  /** Waits until the cache has flushed its writes, because a group accepts no command during a transfer. */
  #transferLeadershipsIfCacheIsSlow(): void {
    this.#subsystems.env.scheduler.after(SLOW_CACHE_CLOSE_MS, () => {
      if (this.#isStopping || this.#subsystems.isHalted) return;
      if (this.cache.host.areWritesSafe) this.#transferLeaderships();
      else this.#transferLeadershipsIfCacheIsSlow();
    });
  }

  /** Returns true if a transfer is in progress. */
  #transferLeaderships(): boolean {
    const { placement, now, loop } = this.#subsystems;
    const isTransferring = this.groups.transferLeaderships(now(), placement.canPeerLead);
    loop.wake();
    return isTransferring;
  }

  #drain(done: () => void): void {
    this.#isStopping = true;
    const startedAt = this.#subsystems.now();
    const poll = () => {
      const now = this.#subsystems.now();
      if (this.#subsystems.isHalted) return;
      const hasRecentWrites =
        now < Math.min(this.#lastCacheWriteAt + CACHE_WRITE_IDLE_MS, startedAt + CACHE_DRAIN_MS_MAX);
      const mustWait = (this.#transferLeaderships() && now < startedAt + LEADERSHIP_TRANSFER_MS_MAX) || hasRecentWrites;
      if (mustWait) this.#subsystems.env.scheduler.after(5, poll);
      else {
        this.#flushConnections();
        done();
      }
    };
    poll();
  }

  /** Stops the node immediately and closes all resources, without finishing pending work. */
  halt(done: () => void): void {
    this.#subsystems.isHalted = true;
    this.#subsystems.stopTimers();
    this.cache.halt();
    this.#closeResources(done);
  }

  // --- input

  #onBootstrapped(): void {
    const { network, handlers, wake } = this.#subsystems;
    const { cluster, incarnation } = network.members.identity;
    this.#isBootstrapped = true;
    handlers.event('member', { cluster, incarnation });
    const now = this.#subsystems.now();
    for (const peer of network.peers.connected()) this.#onPeerConnected(peer, now);
    if (this.#subsystems.options.http) this.#subsystems.quorumProbe.start();
    wake();
  }

  #onPeerUp(peer: string): void {
    const { handlers, network, now } = this.#subsystems;
    handlers.event('peer up', { peer, address: network.peers.addressOf(peer) });
    if (this.#isBootstrapped) this.#onPeerConnected(peer, now());
    this.#onPeersChanged();
  }

  #onPeerConnected(peer: string, now: number): void {
    this.integrity.sendSkippedEntries(peer);
    const { network } = this.#subsystems;
    const { multiRaft } = this.groups;
    multiRaft.onConnected(peer, now, network.members.features.electionTimeoutOf(peer));
    network.peers.watchProgress(peer, (direction) => {
      if (direction === 'in') multiRaft.onDataFromPeer(peer, this.#subsystems.now());
      else multiRaft.onDataReachingPeer(peer, this.#subsystems.now());
    });
  }

  #onPeerDown(peer: string, reason: CloseReason): void {
    this.#subsystems.handlers.event('peer down', { peer, reason: reason.message });
    if (this.#isBootstrapped) this.groups.multiRaft.onDisconnected(peer, this.#subsystems.now());
    this.#onPeersChanged();
  }

  #onPeersChanged(): void {
    this.#subsystems.redirects.announceDownMembers();
    this.cache.onPeersChanged();
    this.#subsystems.placement.requestCheck();
    this.#subsystems.notifyStatusChanged();
  }

  #onPeerMessage(peer: string, message: WireMessage): void {
    const { isHalted, diskGuard, placement, renewalGate, now, wake, wakeIfBusy } = this.#subsystems;
    // A member's first message is its introduction, which bootstraps this node.
    if (isHalted || !this.#isBootstrapped || diskGuard.shouldIgnore(message)) return;
    if (isCachePeerMessage(message)) this.cache.onPeerMessage(peer, message);
    else if (message.kind === 'room' || message.kind === 'behind') placement.requestCheck();
    else if (message.kind === 'overdue') renewalGate.reportOverdue(peer, message.sessions, now());
    else if (message.kind === 'settled') placement.onShardsSettled(message.shards);
    else this.#routeToReplicas(peer, message);
    if (message.kind === 'heartbeat_reply' || message.kind === 'append_reply') wakeIfBusy();
    else if (message.kind === 'heartbeat' && this.#needsOnlyHeartbeatReply(now()))
      this.#sendToPeers(this.groups.multiRaft.takeMessages());
    else if (REPLICATION_MESSAGES.has(message.kind)) this.#subsystems.loop.wakeForReplication();
    else wake();
  }

  /** The heartbeats of all peers arrive together, and only the first of them has to drive the node's maintenance. */
  #needsOnlyHeartbeatReply(now: number): boolean {
    return !this.groups.isBusy && now < Math.min(this.#maintenanceDeadline(), this.groups.multiRaft.nextHeartbeatAt);
  }

  #sendToPeers(messages: readonly OutgoingMessage[]): void {
    for (const { to, message } of messages) this.#subsystems.network.peers.send(to, message);
  }

  #routeToReplicas(peer: string, message: WireMessage): void {
    const { status, stateStorage, network, messageRecorder, now, fatal } = this.#subsystems;
    // A leader's status includes the replication progress of its followers.
    if (message.kind === 'append_reply') status.markChanged();
    const record = messageRecorder.isActive ? messageRecorder.onReceiving(peer, message, now()) : undefined;
    try {
      if (!stateStorage.receive(peer, message) && !this.integrity.receive(peer, message))
        this.groups.multiRaft.receive(peer, message as PeerMessage, now());
      record?.();
    } catch (error) {
      if (error instanceof LostEntriesError) fatal(new OlderCopyError(error.message));
      else if (error instanceof EntryBatchError)
        network.peers.disconnect(peer, new ConcordError('BAD_MESSAGE', `append: ${error.message}`));
      else throw error;
    }
  }

  #onClientMessage(client: ClientConnection, message: WireMessage): void {
    // A pong is not a request, so it gets no response.
    if (message.kind === 'pong' || this.#subsystems.isHalted) return;
    // Only cache writes delay a shutdown, because clients retry all other requests on another node.
    if (message.kind === 'cache_write') {
      this.#lastCacheWriteAt = this.#subsystems.now();
      client.noteCacheWrite(message.correlation);
    }
    serveRequest(this.#requestContext, client, message);
    if (REPLICATION_MESSAGES.has(message.kind)) this.#subsystems.loop.wakeForReplication();
    else if (message.kind !== 'cache_read') this.#subsystems.loop.wake();
  }

  #notReadyError(): ConcordError | null {
    const { id } = this.#subsystems.options;
    if (this.#isStopping) return new ConcordError('STOPPING', `${id} is stopping`);
    if (!this.#isBootstrapped)
      return new ConcordError(
        'NO_LEADER',
        `${id} is waiting for all initial members to connect, to bootstrap the cluster`,
      );
    const { suspended, stopped, raft } = this.groups.coordination;
    if (!suspended) return null;
    if (stopped !== null) return replicaStoppedError(raft.id, stopped, true);
    return new ConcordError('NO_LEADER', `${id} is loading the cluster state from a snapshot`);
  }

  #filesNotReadyError(): ConcordError | null {
    const error = this.#notReadyError();
    if (error !== null) return error;
    if (this.files.isOpen && !this.#leavesFilesToPeers()) return null;
    const { id } = this.#subsystems.options;
    const diskProblem = describeDiskProblem(this.#subsystems);
    const message = diskProblem === null ? `${id} is catching up` : `${id} cannot serve files: ${diskProblem}`;
    return new ConcordError('NO_LEADER', message);
  }

  /**
   * A node that is catching up responds slowly to each request for a file, so clients should use another node's copy.
   * If the other nodes cannot store a file without this node, as in a rolling restart, it serves files as soon as its
   * cluster time is current, because the grace period of a chunk starts at that time.
   */
  #leavesFilesToPeers(): boolean {
    const { network, placement } = this.#subsystems;
    const peers = network.members.gossip.isBehind ? network.peers.connected().filter(placement.canPeerServe) : [];
    if (peers.length === 0) return false;
    const canServe = this.groups.coordination.hasCaughtUp && describeDiskProblem(this.#subsystems) === null;
    return !canServe || this.files.isQuorum(peers);
  }

  #onClientDown(client: ClientConnection): void {
    this.#subsystems.status.unsubscribe(client.connection);
    this.#subsystems.subscriptions.detach(client);
    this.#subsystems.status.markChanged();
    for (const replica of this.groups.replicas()) replica.detach(client);
    this.#subsystems.commands.scheduler.onDisconnected(client);
  }

  // --- loop iteration

  #tick(now: number): void {
    // With a full disk, the node could not persist a vote for itself, so it must not start an election.
    if (this.#isBootstrapped && !this.#subsystems.diskGuard.isFull) this.groups.multiRaft.tick(now);
  }

  #serveCacheReads(now: number): void {
    try {
      if (this.cache.serveReads(now)) this.#subsystems.status.markChanged();
    } catch (error) {
      this.#failOnCorruption(error);
    }
  }

  #endIterationOrFail(now: number, scope: IterationScope): number {
    try {
      return this.#endIteration(now, scope);
    } catch (error) {
      this.#failOnCorruption(error);
      return Number.POSITIVE_INFINITY;
    }
  }

  // Reads and applied entries use the state store. A corrupt row stops the node, and the next start repairs the data.
  #failOnCorruption(error: unknown): void {
    if (!(error instanceof StorageError)) throw error;
    this.#subsystems.fatal(error);
  }

  #endIteration(now: number, scope: IterationScope): number {
    const { status, diskGuard } = this.#subsystems;
    this.#isEndingIteration = true;
    if (this.#isBootstrapped && !(scope === 'responses' && now < this.#raftDeadline)) {
      // The maintenance includes the reaction to low disk space, which must not be delayed.
      const isMaintenanceDue = diskGuard.poll(now) || scope === 'all' || now >= this.#maintenanceDeadline();
      this.#raftDeadline = this.#advanceGroups(now, isMaintenanceDue);
    }
    status.onIterationEnd(now);
    this.#isEndingIteration = false;
    this.#flushConnections();
    if (this.cache.hasQueuedReads) this.#subsystems.loop.wakeForResponses();
    return Math.max(Math.min(this.#raftDeadline, status.deadline()), diskGuard.earliestWakeTime(now));
  }

  // Send messages and write entries first, so that peers and the disk work while this node applies committed entries.
  #advanceGroups(now: number, isMaintenanceDue: boolean): number {
    const { placement, stateStorage, commands, subscriptions } = this.#subsystems;
    const haveMembersChanged = isMaintenanceDue && this.#maintainBeforeProposing(now);
    this.groups.propose(now);
    const output = this.groups.takeOutput();
    const { messages, changes, hasProgress } = output;
    placement.onRaftOutput(output);
    this.#sendToPeers(messages);
    stateStorage.handleOutput(output);
    this.#flushConnections();
    this.#subsystems.groupCommit.writePending(this.groups.takeGroupsToWrite);
    for (const change of changes) {
      this.#subsystems.handlers.event('role', { ...change });
      this.integrity.comparer.onLeaderChanged(change.group);
    }
    const coordinationApplied = this.groups.coordination.applied;
    if (this.groups.apply()) this.#subsystems.loop.wake();
    if (isMaintenanceDue || this.groups.coordination.applied !== coordinationApplied) this.#followCoordination(now);
    subscriptions.serve();
    commands.scheduler.retry();
    if (isMaintenanceDue) this.#maintainAfterApplying(now);
    else if (changes.length > 0) this.#subsystems.loop.wake();
    if (changes.length > 0 || haveMembersChanged) this.#announceLeaders();
    if (hasProgress) this.#subsystems.status.markChanged();
    const isMaintained = this.groups.changeCount === this.#maintainedChangeCount;
    const maintenanceDeadline = isMaintained ? this.#maintenanceDueAt : this.#maintenanceDeadline();
    const appliedAt = this.#subsystems.now();
    return Math.min(
      maintenanceDeadline,
      stateStorage.poll(appliedAt, isMaintenanceDue),
      commands.scheduler.deadline(),
      subscriptions.deadline(),
      this.#subsystems.timeSkipper.poll(appliedAt),
      this.groups.deadline(appliedAt),
    );
  }

  /** Updates the subsystems that depend on the state of the coordination group. */
  #followCoordination(now: number): void {
    const { raft, applied } = this.groups.coordination;
    if (raft.leader !== '') {
      this.cache.onApplied(applied);
      this.files.poll();
      if (!this.groups.coordination.suspended) this.#subsystems.addressReporter.onIterationEnd(now);
    }
    if (this.#subsystems.redirects.announceAvoidedMembers()) this.#subsystems.notifyStatusChanged();
  }

  /** Returns the monotonic time until which loop iterations can skip the maintenance tasks. */
  #maintenanceDeadline(): number {
    return Math.min(this.#maintenanceDueAt, this.#maintainedAt + MAINTENANCE_DELAY_MS_MAX);
  }

  /** Runs the maintenance tasks that can propose entries. Returns true if the cluster's members have changed. */
  #maintainBeforeProposing(now: number): boolean {
    const { network, placement, recallLimit, evictor, cacheLosses, renewalGate } = this.#subsystems;
    this.#maintainedAt = now;
    this.#subsystems.pressure.poll(now);
    network.members.clocks.onIterationEnd(now);
    this.#subsystems.slowMembers.onIterationEnd(now);
    const haveMembersChanged = placement.onIterationEnd(now);
    this.#maintenanceDueAt = Math.min(
      recallLimit.poll(now),
      evictor.poll(now),
      cacheLosses.poll(now),
      renewalGate.expireReports(now),
    );
    return haveMembersChanged;
  }

  #maintainAfterApplying(now: number): void {
    const { network, placement, admin, pressure } = this.#subsystems;
    const { clocks, gossip } = network.members;
    if (this.groups.newReplicas.isAnyReplaying() || describeDiskProblem(this.#subsystems) !== null)
      gossip.setBehind(true);
    else if (gossip.isBehind && this.#describeLag() === null) {
      gossip.setBehind(false);
      // The wait for clients must begin before the peers return this node's leaderships.
      if (this.#subsystems.options.http) this.#subsystems.returningClients.countAwaited();
    }
    admin.checkTransfers(now);
    this.#maintainedChangeCount = this.groups.changeCount;
    const integrityDeadline = this.integrity.onIterationEnd(now);
    const timerDeadline = Math.min(admin.deadline(), placement.deadline(), clocks.deadline(), pressure.deadline());
    this.#maintenanceDueAt = Math.min(this.#maintenanceDueAt, integrityDeadline, timerDeadline);
  }

  #announceLeaders(): void {
    this.#subsystems.redirects.announceLeaders();
  }

  #scheduleFlush(connection: Connection): void {
    this.#unflushedConnections.push(connection);
    if (!this.#isEndingIteration) this.#subsystems.loop.wakeForResponses();
  }

  #flushConnections(): void {
    if (this.#unflushedConnections.length === 0) return;
    const connections = this.#unflushedConnections;
    this.#unflushedConnections = [];
    for (const connection of connections) connection.flush();
  }

  // --- status

  state(): NodeState {
    return buildNodeState(this.#subsystems);
  }

  /** Reports an exception thrown by external code that reads the node's state, such as a metrics scrape. */
  reportException(source: string, error: unknown): void {
    this.integrity.reportException(source, error);
  }

  /** Returns why this node is not ready for clients or for a peer to stop, or null. Ignores missing leaders. */
  notReadyReason(): string | null {
    return describeExpiredCertificate(this.#subsystems) ?? this.#describeLag() ?? describeFileBacklog(this.#subsystems);
  }

  #describeLag(): string | null {
    return this.#notReadyError()?.message ?? catchUpStatus(this.#subsystems);
  }

  /**
   * Returns why this node does not count toward a quorum, or null. Unlike `notReadyReason`, it tolerates the brief lag
   * of a busy replica. Needs the option `http`.
   */
  notInQuorumReason(): string | null {
    const { stateStorage, quorumProbe, returningClients } = this.#subsystems;
    return (
      describeExpiredCertificate(this.#subsystems) ??
      this.#notReadyError()?.message ??
      describeDiskProblem(this.#subsystems) ??
      describeLag(stateStorage.repair !== null, []) ??
      quorumProbe.describeProblem() ??
      describeFileBacklog(this.#subsystems) ??
      quorumProbe.describeMissingLinks() ??
      returningClients.describeWait()
    );
  }

  // --- shutdown

  #close(done: () => void): void {
    this.cache.serveReads(this.#subsystems.now());
    this.#endIteration(this.#subsystems.now(), 'all');
    this.#subsystems.stopTimers();
    this.#subsystems.groupCommit.drain(() => {
      this.#flushConnections();
      this.#closeResources(done);
    });
  }

  #closeResources(done: () => void): void {
    const { audit, network, log, stateStorage } = this.#subsystems;
    audit.close();
    this.integrity.comparer.close();
    let openCount = 2;
    const onClosed = () => {
      if (--openCount === 0) log.close(() => stateStorage.close(done));
    };
    // Clients resend their unanswered requests once they are disconnected, and closing the files can take a second.
    network.close(onClosed);
    this.files.close(onClosed);
  }
}
