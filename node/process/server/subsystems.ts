/** Creates the subsystems of a node and connects them to each other. */

import { SETTINGS } from '../../../protocol/config/settings.js';
import type { ConcordError } from '../../../protocol/errors.js';
import { shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import { KeyEvictor } from '../../cache/key-evictor.js';
import { LossReporter } from '../../cache/loss-reporter.js';
import { DEFAULT_CACHE_SETTINGS, NodeCache, type NodeCacheHost } from '../../cache/node-cache.js';
import { RecallLimit } from '../../cache/recall-limit.js';
import { RenewalGate } from '../../cache/renewal-gate.js';
import { RULES_V11 } from '../../engine/rules.js';
import type { Environment } from '../../environment/environment.js';
import { rowsAfter, type StateStore } from '../../environment/state-store.js';
import { NodeFiles, type NodeFilesHost } from '../../files/node-files.js';
import { FILE_SETTINGS, fileLimitsFor } from '../../files/settings.js';
import { AddressReporter } from '../../network/address-reporter.js';
import { InternalClient } from '../../network/internal-client.js';
import type { Membership } from '../../network/membership.js';
import { type NetworkHandlers, NodeNetwork } from '../../network/network.js';
import { PressureController } from '../../replication/checkpoints/pressure-controller.js';
import { StateStorage } from '../../replication/checkpoints/state-storage.js';
import type { RecoveredStorage } from '../../replication/groups/create-raft-group.js';
import { DiskSpaceGuard } from '../../replication/groups/disk-space-guard.js';
import { GroupCommit } from '../../replication/groups/group-commit.js';
import { Groups, type GroupsOptions } from '../../replication/groups/groups.js';
import type { IntegrityHost } from '../../replication/integrity/host.js';
import { IntegrityManager } from '../../replication/integrity/integrity-manager.js';
import { SkippedEntries } from '../../replication/integrity/skipped-entries.js';
import { createStateCopier } from '../../replication/integrity/state-copy.js';
import type { Replica } from '../../replication/replicas/replica.js';
import { accessStateOf, checkPermissions, logIn } from '../../requests/access.js';
import { AdminHandler } from '../../requests/admin.js';
import { isRestricted } from '../../requests/admin-permissions.js';
import { AuditLog } from '../../requests/audit.js';
import { BackupHandler } from '../../requests/backup.js';
import { BackupPacer } from '../../requests/backup-pacer.js';
import { handleCertificateRequest } from '../../requests/certificate.js';
import { CommandHandler, type CommandHost } from '../../requests/commands.js';
import { Compactor } from '../../requests/compaction.js';
import type { DataSearchHost } from '../../requests/data-search.js';
import { InvitationHandler } from '../../requests/invitation.js';
import { reportLogins } from '../../requests/logins.js';
import { ReadHandler } from '../../requests/reads.js';
import { recheckConnections } from '../../requests/recheck.js';
import { Redirects } from '../../requests/redirects.js';
import { canReadAllFiles, requiredAccessOf } from '../../requests/required-permissions.js';
import { SessionAddresses } from '../../requests/session-addresses.js';
import { SubscriptionTable } from '../../requests/subscriptions.js';
import { TimeSkipper } from '../../requests/time-skipper.js';
import { clearNamedStatistics, pruneTokens } from '../../requests/trace-eraser.js';
import { WaitVerification } from '../../requests/wait-verification.js';
import { CoherenceService } from '../../services/cache/coherence-service.js';
import { hashToBuffer } from '../../services/files/rows.js';
import type { DataFileGuard } from '../../storage/data-file-guard.js';
import { CompactedError } from '../../storage/errors.js';
import { deleteLeftoverState } from '../../storage/leftover-state.js';
import type { LogLocation, WriteAheadLog } from '../../storage/write-ahead-log.js';
import type { NodeHandlers, NodeOptions } from '../config/node-options.js';
import { DiskWatchdog } from '../monitoring/disk-watchdog.js';
import { reportLoads } from '../monitoring/load-report.js';
import { MessageRecorder } from '../monitoring/message-recorder.js';
import type { MetricsRegistry } from '../monitoring/metrics.js';
import { createNodeMetrics } from '../monitoring/node-metrics.js';
import { buildNodeState, countServedRequests, listSessions } from '../monitoring/node-status.js';
import type { PendingSyncs } from '../monitoring/pending-syncs.js';
import { QuorumProbe } from '../monitoring/quorum-probe.js';
import { buildQuorumReport } from '../monitoring/quorum-report.js';
import { restrictStatus } from '../monitoring/restricted-status.js';
import { ReturningClients } from '../monitoring/returning-clients.js';
import { buildRingReport } from '../monitoring/ring-report.js';
import { StatusFeed } from '../monitoring/status-feed.js';
import { MainLoop, type MainLoopHandlers } from './main-loop.js';
import { PlacementManager } from './placement-manager.js';
import { SlowMemberMonitor } from './slow-member-monitor.js';

/** Maximum time that an admin request waits for this node to apply the entries committed before the request. */
const READ_INDEX_WAIT_MS_MAX = 1000;
/** Maximum number of loads in a response to the admin request `lines`. */
const LISTED_LOADS_MAX = 100;

export interface NodeStorage extends RecoveredStorage {
  /** Tracks the writes of the node's file system, including those of `log`. */
  readonly syncs: PendingSyncs;
  readonly dataFiles: DataFileGuard | null;
}

export type NetworkInput = Pick<
  NetworkHandlers,
  | 'onBootstrapped'
  | 'onLinkUp'
  | 'onLinkDown'
  | 'onAddressChanged'
  | 'onShardCountKnown'
  | 'onPeerMessage'
  | 'onClientClosed'
  | 'onClientMessage'
  | 'onOutputQueued'
  | 'stop'
>;

/**
 * Many subsystems take this object as their host, and declare the members that they use. A subsystem can reach one that
 * is created later only through a function, which it must not call from its constructor.
 */
export class Subsystems {
  readonly env: Environment;
  readonly now: () => number;
  readonly options: NodeOptions;
  readonly handlers: NodeHandlers;
  readonly log: WriteAheadLog;
  readonly #store: StateStore;
  readonly startedAt: number;
  readonly loop: MainLoop;
  readonly groups: Groups;
  readonly stateStorage: StateStorage;
  readonly integrity: IntegrityManager;
  readonly diskGuard: DiskSpaceGuard;
  readonly pressure: PressureController;
  readonly diskWatchdog: DiskWatchdog;
  readonly groupCommit: GroupCommit;
  readonly audit: AuditLog;
  readonly sessionAddresses: SessionAddresses;
  readonly commands: CommandHandler;
  readonly reads: ReadHandler;
  readonly subscriptions: SubscriptionTable;
  readonly waits: WaitVerification;
  readonly admin: AdminHandler;
  readonly timeSkipper = new TimeSkipper(this);
  readonly status: StatusFeed;
  readonly messageRecorder = new MessageRecorder();
  readonly internalClient: InternalClient;
  readonly cache: NodeCache;
  readonly renewalGate = new RenewalGate();
  readonly recallLimit: RecallLimit;
  readonly evictor: KeyEvictor;
  readonly cacheLosses: LossReporter;
  readonly files: NodeFiles;
  readonly network: NodeNetwork;
  readonly addressReporter: AddressReporter;
  readonly placement: PlacementManager;
  readonly slowMembers = new SlowMemberMonitor(this);
  readonly redirects: Redirects;
  readonly quorumProbe: QuorumProbe;
  readonly returningClients: ReturningClients;
  readonly metrics: MetricsRegistry;
  /** True once the node has stopped. The node then ignores all input. */
  isHalted = false;

  constructor(
    env: Environment,
    options: NodeOptions,
    recovered: NodeStorage,
    handlers: NodeHandlers,
    loopHandlers: MainLoopHandlers,
    input: NetworkInput,
  ) {
    const { log, store, syncs, dataFiles } = recovered;
    const { id, identity } = options;
    this.env = env;
    this.now = env.scheduler.now.bind(env.scheduler);
    this.options = options;
    this.handlers = handlers;
    this.log = log;
    this.#store = store;
    this.startedAt = this.now();
    this.loop = new MainLoop(env.scheduler, loopHandlers);
    const skipped = new SkippedEntries(identity.skipped ?? [], (entries, done) =>
      this.#members.saveSkipped(entries, done),
    );
    this.audit = new AuditLog(env.scheduler, handlers.event);
    this.groups = this.#createGroups(recovered, skipped);
    this.stateStorage = this.#createStateStorage({
      ...recovered,
      store: syncs.trackStore(store, `${options.data}/base`),
    });
    this.integrity = this.#createIntegrity(skipped);
    this.pressure = new PressureController(this.groups, this.stateStorage, {
      gossip: () => this.network.members.gossip,
      connectedPeers: () => this.network.peers.connected(),
      lacksSpace: ({ raft }) => this.diskGuard.mustRejectCommands(raft, this.now()),
      event: (name, fields) => this.handlers.event(name, fields),
    });
    this.diskGuard = new DiskSpaceGuard(
      log,
      this.stateStorage.reserve,
      this.groups,
      options.raft.election_ms,
      (options.cache ?? DEFAULT_CACHE_SETTINGS).bytes_max,
      this.#isLowOnSpace,
      () => this.network.members.gossip,
      () => this.network.peers.connected(),
    );
    this.diskWatchdog = new DiskWatchdog(env, syncs, options.data, {
      event: handlers.event,
      fatal: this.fatal,
      onStallChanged: () => this.#onStallChanged(),
      checkFiles: (onLost) => dataFiles?.check(identity, onLost),
    });
    this.groupCommit = new GroupCommit(
      log,
      this.now,
      this.wakeIfBusy,
      () => this.network.members.identity.bootstrapped,
    );
    this.sessionAddresses = new SessionAddresses(this.groups);
    this.commands = this.#createCommands();
    this.reads = new ReadHandler(this.groups, this, env.scheduler);
    this.subscriptions = new SubscriptionTable(this.groups, this);
    this.waits = new WaitVerification(this.groups, this.subscriptions, this.now);
    this.admin = this.#createAdmin();
    this.status = new StatusFeed(
      () => buildNodeState(this),
      (error) => this.reportException('status', error),
    );
    this.internalClient = new InternalClient(id, env);
    this.cache = this.#createCache();
    this.recallLimit = this.#createRecallLimit();
    this.evictor = this.#createEvictor();
    this.cacheLosses = new LossReporter(this.groups, () => env.wall() + this.#skipped_ms(), handlers.event);
    this.files = this.#createFiles();
    this.network = this.#createNetwork(input);
    this.network.peers.observer = this.messageRecorder;
    this.addressReporter = new AddressReporter(options, this.network, this.groups, this.internalClient);
    this.placement = new PlacementManager(options, this);
    this.redirects = new Redirects(id, this.groups, this.network, env.scheduler);
    this.returningClients = new ReturningClients(env.scheduler, this);
    this.quorumProbe = new QuorumProbe(env.scheduler, this);
    this.metrics = createNodeMetrics(this);
  }

  readonly wake = (): void => this.loop.wake();
  readonly clusterName = (): string => this.#members.identity.cluster;
  readonly replica = (group: string): Replica | undefined => this.groups.replica(group);
  readonly notLeaderError = (replica: Replica): ConcordError => this.redirects.notLeaderError(replica);
  readonly reportException = (source: string, error: unknown): ConcordError =>
    this.integrity.reportException(source, error);
  readonly #skipped_ms = (): number => this.options.skippedTime?.total_ms ?? 0;
  readonly #isLowOnSpace = (): boolean => this.stateStorage.isLowOnSpace;

  /** Most heartbeat responses and completed disk writes commit nothing, so they need no loop iteration. */
  readonly wakeIfBusy = (): void => {
    if (this.groups.isBusy) this.loop.wakeForReplication();
  };

  /** Schedules a loop iteration that also checks the node's status for changes. */
  readonly notifyStatusChanged = (): void => {
    this.status.markChanged();
    this.loop.wake();
  };

  readonly fatal = (error: Error): void => {
    this.isHalted = true;
    this.stopTimers();
    this.handlers.fatal(error);
  };

  stopTimers(): void {
    this.loop.stop();
    this.diskWatchdog.stop();
    this.quorumProbe.stop();
  }

  /** Raft transfers a leadership only while a write to its own log is slow, which an idle group never notices. */
  #onStallChanged(): void {
    this.notifyStatusChanged();
    if (this.diskWatchdog.stall === null) return;
    const { canPeerServe } = this.placement;
    for (const { raft } of this.groups.replicas())
      if (raft.isLeader && raft.isQuorum(canPeerServe))
        raft.transferLeadership(raft.bestTransferTarget(this.now(), canPeerServe), this.now());
  }

  get #members(): Membership {
    return this.network.members;
  }

  #createGroups({ store, checkpointMetadata, recoveredLog }: RecoveredStorage, skipped: SkippedEntries): Groups {
    const { options, env } = this;
    const spaceOf = (group: string) => this.stateStorage.checkpoints.latestOf(group)?.space ?? 0;
    const groupsOptions: GroupsOptions = {
      self: options.id,
      initialMembers: options.initialMembers,
      shards: options.shards,
      settings: options.raft,
      random: env.random,
      recoveredLog,
      checkpointMetadata,
      groupsUnderRepair: options.identity.repairing,
      memory_budget: options.budgets.memory_budget,
      hasLogins: env.certificate !== undefined,
      limits: { ...fileLimitsFor(options.files ?? FILE_SETTINGS), ...options.limits },
    };
    return new Groups(groupsOptions, {
      now: this.now,
      wake: () => this.loop.wakeForReplication(),
      majorityWallTime: ({ configuration }) => this.network.members.clocks.majorityWallTime(configuration),
      isDiskSlow: () => this.groupCommit.isDiskSlow,
      isPeerBehind: (peer) => this.#members.gossip.isPeerBehind(peer),
      isAvoided: (member) => this.groups.clusterMap.avoidanceOf(member) !== undefined,
      uncertainty_ms: ({ configuration }) => this.network.members.clocks.uncertainty_ms(configuration),
      skipped_ms: this.#skipped_ms,
      findOutdatedMember: (raft, version) =>
        this.network.members.features.findOutdatedMember(version, (id) => raft.hasVoter(id)),
      readBatch: (location, done) => this.#readEntryBatch(location, done),
      onFileVersionRemoved: (version, path) => this.files.onVersionRemoved(version, path),
      readRow: (group, key) => store.get(spaceOf(group), key),
      rowsAfter: (group, key) => rowsAfter(store, spaceOf(group), key),
      onWaitsDropped: (replica, clients) => this.redirects.announceDroppedWaits(replica, clients),
      onUsersChanged: (users) => recheckConnections(this, users),
      applyBudgetOf: (replica) => this.stateStorage.applyBudgetOf(replica),
      mayHoldKeepalive: (session, user) => this.network.clients.mayHoldKeepalive(session, user),
      audit: this.audit,
      onScheduleProblem: (fields) => this.handlers.event('schedule problem', fields),
      integrity: {
        reportException: this.reportException,
        onStopped: (replica, error) => this.integrity.recovery.onReplicaStopped(replica, error),
        isSkipped: (group, { index, term }) => skipped.has(group, index, term),
        onDigestEntryApplied: (replica, at) => this.integrity.comparer.onDigestEntryApplied(replica, at),
        afterOperation: options.faults?.afterOperation,
      },
    });
  }

  #createStateStorage(recovered: RecoveredStorage): StateStorage {
    const { budgets, identity, quotaBytes } = this.options;
    const storageOptions = {
      ...recovered,
      groups: this.groups,
      budgets,
      quotaBytes,
      needsRepair: identity.repairing.length > 0,
    };
    return new StateStorage(this.env, storageOptions, {
      wake: this.wake,
      fatal: this.fatal,
      event: this.handlers.event,
      onStatusChanged: () => this.status.markChanged(),
      send: (to, message) => this.network.peers.send(to, message),
      ensureConnected: (to) => this.network.peers.dialNow(to),
      peers: () => this.#members.peerIds(),
      isConnected: (peer) => this.network.peers.isUp(peer),
      isPeerLowOnSpace: (peer) =>
        this.network.peers.isUp(peer) && !this.#members.gossip.peersWithSpace().includes(peer),
      chunkBytes: () => this.files.store.usedBytes,
      isRebuildSource: (group, member) => this.integrity.recovery.isRebuildSource(group, member),
      onRebuilt: (replica) => this.integrity.recovery.onReplicaRebuilt(replica),
      // A restart does not replay the commands that a checkpoint covers, so their audit lines cannot wait.
      onCheckpointBegun: (group) => this.audit.flush(group),
      persistRepaired: (group, done) => this.#members.markRepaired(group, done),
    });
  }

  #createIntegrity(skipped: SkippedEntries): IntegrityManager {
    const { id, data, compare_ms = 0 } = this.options;
    const host: IntegrityHost = {
      self: id,
      groups: this.groups,
      storage: this.stateStorage,
      now: this.now,
      notifyChanged: this.notifyStatusChanged,
      announceLeaders: () => this.redirects.announceLeaders(),
      logEvent: this.handlers.event,
      peers: () => this.network.peers.connected(),
      send: (to, message) => this.network.peers.send(to, message),
      fatal: (error) => this.isHalted || this.fatal(error),
    };
    return new IntegrityManager(host, skipped, createStateCopier(this.env.files, this.stateStorage, data), compare_ms);
  }

  #createCommands(): CommandHandler {
    const { now, notLeaderError, groups, audit, sessionAddresses } = this;
    const host: CommandHost = {
      now,
      notLeaderError,
      lacksSpace: ({ raft }) => this.diskGuard.mustRejectCommands(raft, now()),
      keyPressureOf: ({ raft }) => this.diskGuard.keyPressureOf(raft.id),
      admitCommand: (bytes) => this.stateStorage.admitCommand(bytes),
      pressure: this.pressure,
      checkPermissions: (user, envelope) =>
        checkPermissions(accessStateOf(groups), user, requiredAccessOf({ kind: 'command', correlation: 0, envelope })),
      verifyPreconditions: (command, done) => this.files.verifyChunksExist(command, done),
      checkVoucher: (user, command) => this.files.guard.checkCommit(user, command),
      observeOutcome: (client, command) =>
        audit.watchCommand(command.session === 0 ? sessionAddresses.watchSessionOpen(client) : client, command),
    };
    return new CommandHandler(host, groups);
  }

  #createAdmin(): AdminHandler {
    const { now, wake, replica, notLeaderError, reportException, groups, integrity, stateStorage, options, env } = this;
    const backup = new BackupHandler(stateStorage.backupExporter, this, env.scheduler, this.#createBackupPacer());
    const invitations = new InvitationHandler(this);
    return new AdminHandler({
      self: options.id,
      now,
      wake,
      replica,
      notLeaderError,
      reportException,
      loadBatch: (batch, done) => this.#readEntryBatch(batch.location, done, () => done(null)),
      checkpointIndex: (group) => stateStorage.checkpoints.indexOf(group),
      compareReplicas: (target, deadline, done) => integrity.comparer.requestComparison(target, deadline, done),
      skip: (target, index, force, done) => integrity.skip(target, index, force, done),
      status: (user) =>
        isRestricted(groups.users, user) ? restrictStatus(buildNodeState(this)) : buildNodeState(this),
      readMessages: ({ raft }, from) => this.messageRecorder.read(raft, from, now()),
      reportQuorum: (names) => buildQuorumReport(this, names),
      listSessions: (after) => listSessions(groups, options.id, after, this.sessionAddresses),
      // A node that has not applied the newest secret yet would take the older one for it.
      listLogins: (user, done) =>
        groups.coordination.confirmRead(now() + READ_INDEX_WAIT_MS_MAX, (error) =>
          done(error, error ?? reportLogins(groups.users, user, this.network.clients.all())),
        ),
      metrics: (pattern, from, user) => {
        const omitsNames = isRestricted(groups.users, user);
        return from === null ? this.metrics.rows(pattern, omitsNames) : this.metrics.page(pattern, from, omitsNames);
      },
      describePlacement: (name) => buildRingReport(groups.clusterMap, name),
      handleCache: (command, argument, deadline_ms, done) =>
        this.cache.runAdminRequest(command, argument, deadline_ms, (value) => {
          if (command === 'cache') {
            const { longest: _, ...loads } = reportLoads(groups, 0);
            const { latest: _key, ...evictable } = this.evictor.state;
            done({ ...(value as object), evictable, loads });
          } else if (command === 'lines' && argument['loads'] === true && !('key' in argument || 'keys' in argument))
            done({ lines: value, loads: reportLoads(groups, LISTED_LOADS_MAX) });
          else done(value);
        }),
      // Wait until earlier file commits are applied on this node. Without a leader, the request uses the local state.
      handleFiles: (command, argument, done) =>
        groups.coordination.confirmRead(now() + READ_INDEX_WAIT_MS_MAX, () =>
          this.files.admin.runAdminRequest(command, argument, done),
        ),
      handleInvitation: (argument, done) => invitations.handle(argument, done),
      handleCertificate: (argument, done) =>
        handleCertificateRequest(env.certificate, this.network.clients.all(), argument, done),
      handleBackup: (argument, deadline_ms, done) => backup.handle(argument, now() + deadline_ms, done),
      handleAdvance: (argument, deadline_ms, done) => this.timeSkipper.handle(argument, deadline_ms, done),
      pruneTokens: (deadline, done) => pruneTokens(this, deadline, done),
      compactor: new Compactor({
        scheduler: env.scheduler,
        store: this.#store,
        checkpoints: stateStorage.checkpoints,
        cacheFlush_ms: (options.cache ?? DEFAULT_CACHE_SETTINGS).flush_ms,
        log: this.log,
        replicas: () => groups.replicas(),
        isCurrent: (replica) => groups.isCurrentReplica(replica),
        tryDiscardFormerShards: () => stateStorage.tryDiscardFormerShards(),
        search: this.#createSearchHost(),
        wake: () => this.loop.wake(),
        chunkBytes: () => this.files.store.usedBytes,
        deleteLeftoverState: (done) => deleteLeftoverState(env.files, options.data, done),
        purgeFiles: (done) => this.files.reclaimer.reclaim(done),
        clearNamedStatistics: () => clearNamedStatistics(this),
        event: this.handlers.event,
        fatal: (error) => this.isHalted || this.fatal(error),
      }),
      faults: options.faults,
      onFaultsChanged: (command) => {
        if (command !== 'faults')
          this.handlers.event('fault', { word: command, faults: options.faults?.activeFaults() });
        this.notifyStatusChanged();
      },
    });
  }

  #createBackupPacer(): BackupPacer {
    const { scheduler } = this.env;
    return new BackupPacer({
      scheduler: {
        now: this.now,
        defer: (task) => scheduler.defer(() => this.isHalted || task()),
        after: (delay_ms, task) => scheduler.after(delay_ms, () => this.isHalted || task()),
      },
      countClientRequests: () =>
        // A follower serves no commands, but their commits can wait for it.
        [...this.groups.replicas()].reduce(
          (sum, { raft }) => sum + raft.log.last,
          countServedRequests(this) + this.files.servedCount,
        ),
    });
  }

  #createSearchHost(): DataSearchHost {
    const { checkpoints, longReaders } = this.stateStorage;
    return {
      scheduler: { defer: (task) => this.env.scheduler.defer(() => this.isHalted || task()) },
      longReaders,
      spaceOf: (group) => checkpoints.latestOf(group)?.space,
      cachedValues: () => this.cache.values(),
      status: () => buildNodeState(this),
      localChunks: () => this.files.store.hashes(),
      hasChunk: (chunk) => this.files.store.locate(chunk) !== undefined,
      hasVersion: (number) => this.groups.files.findVersion(number) !== undefined,
      readChunk: (chunk, done) => this.files.readChunk(hashToBuffer(chunk), (_, data) => done(data)),
    };
  }

  #createCache(): NodeCache {
    const { groups, options } = this;
    const settings = options.cache ?? DEFAULT_CACHE_SETTINGS;
    const host: NodeCacheHost = {
      nodes: () => [this.network.localAddress],
      onStatusChanged: this.notifyStatusChanged,
      onReadQueued: () => this.loop.wakeForResponses(),
      isLowOnSpace: (key) => this.diskGuard.mustRejectCacheWrite(key, options.shards),
      shards: {
        has: (group) => groups.replica(group) !== undefined,
        read: (client, message) => this.reads.read(client, message),
      },
      onRead: (key) => this.evictor.onRead(key),
      replicasOf: (group) => groups.clusterMap.placement(group)?.replicas ?? [],
      isWriteThrough: (key) => {
        const group = shardGroupName(shardOf(key, options.shards));
        if (this.diskGuard.mustWriteThrough(group)) return true;
        const shard = groups.replica(group);
        return shard?.machine.service(CoherenceService)?.arbiter.directory.isWriteThrough(key) === true;
      },
      peers: {
        self: options.id,
        sessions: (from) => groups.sessions.allWithNodes(from),
        isSessionOpen: (session) => groups.sessions.isOpen(session),
        nodeOf: (session) => groups.sessions.nodeOf(session),
        connected: () => this.network.peers.connected().sort(),
        isUp: (id) => this.network.peers.isUp(id),
        messagesReceivedFrom: (id) => this.#members.messageCountFrom(id),
        avoidanceOf: (id) => groups.clusterMap.avoidanceOf(id),
        zoneOf: (id) => groups.clusterMap.zoneOf(id),
        isQuorum: (ids) => groups.isQuorum(ids),
        send: (to, message) => this.network.peers.send(to, message),
      },
    };
    return new NodeCache(this.internalClient, this.env, settings, host, options.buffers);
  }

  #createRecallLimit(): RecallLimit {
    return new RecallLimit(this.groups, {
      reportOverdue: (sessions) => {
        const { leader } = this.groups.coordination.raft;
        if (leader === this.options.id) this.renewalGate.reportOverdue(leader, sessions, this.now());
        else this.network.peers.send(leader, { kind: 'overdue', sessions });
      },
      freeOrphanedLines: (group, backup, done) => this.cache.host.freeOrphanedLines(group, backup, done),
    });
  }

  #createEvictor(): KeyEvictor {
    const { options, cache } = this;
    return new KeyEvictor(this.groups, {
      shardCount: options.shards,
      bytes_max: options.cache?.evictable_bytes ?? SETTINGS.evictable_bytes.default,
      marginBytes: () => this.stateStorage.reserve.keyMarginBytes,
      self: options.id,
      gossip: () => this.network.members.gossip,
      connectedPeers: () => this.network.peers.connected(),
      replicasOf: (group) => this.groups.replica(group)?.raft.configuration.voters ?? [],
      onOverruled: (fields) => this.handlers.event('eviction budget overruled', fields),
      cacheSession: () => cache.host.session.id,
      evict: (group, plan, done) => cache.host.evictKeys(group, plan, done),
    });
  }

  #createFiles(): NodeFiles {
    const { groups, internalClient } = this;
    const { id: self, data, identity, files = FILE_SETTINGS } = this.options;
    const settings = { directory: `${data}/files`, bootIds: identity.starts, ...files };
    const host: NodeFilesHost = {
      self,
      admitChunk: (bytes, isAccepted) =>
        this.#isLowOnSpace() ? null : this.stateStorage.reserve.admitChunk(bytes, isAccepted),
      event: (name, fields) => this.handlers.event(name, fields),
      nodes: () => [this.network.localAddress],
      members: () => [...groups.clusterMap.members()].filter(({ state }) => state === 'member').map(({ id }) => id),
      quorumOf: (members) => groups.files.quorumOf(members),
      avoidanceOf: (id) => groups.clusterMap.avoidanceOf(id),
      allMembers: () => [...groups.clusterMap.members()].map(({ id }) => id),
      metadata: () => (groups.coordination.suspended ? null : groups.files),
      clusterTime: () => groups.coordination.machine.time,
      hasLeader: () => groups.coordination.raft.leader !== '',
      hasUsers: () => groups.users.size > 0,
      canReadAllFiles: (user) => canReadAllFiles(groups.users.find(user)?.rights ?? []),
      areVouchersRequired: () => groups.coordination.machine.rules.version >= RULES_V11,
      purgeFiles: (upTo, done) => internalClient.runCommand('file.purge', [upTo], (count) => done(count ?? null)),
      catchUp: (done) => groups.coordination.confirmRead(this.now() + READ_INDEX_WAIT_MS_MAX, (error) => done(!error)),
      reportVersions: (upTo, missing, done) =>
        internalClient.runCommand('file.holds', [self, upTo, [...missing]], (isRecorded) => done(isRecorded === true)),
      correctVersions: (held, missing, done) =>
        internalClient.runCommand('file.copies', [self, [...held], [...missing]], (isRecorded) =>
          done(isRecorded === true),
        ),
      isConnected: (id) => this.network.peers.isUp(id),
      isShortOfSpace: () => this.diskGuard.spaceStatus !== 'ok',
      onStatusChanged: this.notifyStatusChanged,
    };
    return new NodeFiles(this.env, settings, host, this.options.buffers);
  }

  #createNetwork(input: NetworkInput): NodeNetwork {
    const { groups, handlers } = this;
    return new NodeNetwork(this.env, this.options, {
      ...input,
      audit: this.audit,
      onClientsRefused: (reason) => handlers.event('connection limit reached', { reason }),
      onLinkFailureChanged: () => {
        this.redirects.announceDownMembers();
        this.notifyStatusChanged();
      },
      saveIdentity: (identity, onSaved) =>
        handlers.saveIdentity(identity, () => {
          onSaved();
          this.groupCommit.releaseDeferredReport();
          // The removal of an outdated member lets idle leaders switch their rules.
          groups.markAllDue();
        }),
      onRejection: (peer, { code, message }) => handlers.event('peer refused', { peer, code, message }),
      onUnreachable: (peer, failure) => handlers.event('peer unreachable', { peer, ...failure }),
      onClockJump: () => {
        groups.markAllDue();
        this.notifyStatusChanged();
      },
      onClientConnected: (client) => this.redirects.greet(client),
      authenticate: (secret, done) => {
        logIn(groups, this.now(), secret, done);
        this.wake();
      },
      wasRemoved: (id) => groups.clusterMap.member(id)?.state === 'removed',
      listVoterSets: () =>
        [...groups.replicas()].flatMap(({ raft }) => [raft.configuration.voters, raft.configuration.outgoing]),
    });
  }

  #readEntryBatch(location: unknown, done: (bytes: Buffer) => void, onCompacted = () => {}): void {
    this.log.read(location as LogLocation, (error, bytes) => {
      if (error instanceof CompactedError) onCompacted();
      else if (error !== null) this.fatal(error);
      else done(bytes);
    });
  }
}
