/** Creates the subsystems of a node and connects them to each other. */
import { encode } from '../protocol/codec.js';
import type { ConcordError } from '../protocol/errors.js';
import { FILE_SERVICE } from '../protocol/services/files.js';
import { CACHE_SETTINGS, NodeCache } from './cache/node-cache.js';
import { RecallLimit } from './cache/recall-limit.js';
import { RenewalGate } from './cache/renewal-gate.js';
import { StateKeeper } from './checkpoints/state-keeper.js';
import { NodeFiles } from './files/node-files.js';
import { FILE_SETTINGS, limitsFor } from './files/settings.js';
import { FullDisk } from './groups/full-disk.js';
import { Disk } from './groups/group-commit.js';
import type { Found } from './groups/group-core.js';
import { Groups, type GroupsOptions } from './groups/groups.js';
import type { IntegrityHost } from './integrity/host.js';
import { Integrity } from './integrity/integrity.js';
import { SkippedEntries } from './integrity/skipped-entries.js';
import { stateCopier } from './integrity/state-copy.js';
import { AddressReporter } from './network/address-reporter.js';
import type { Members } from './network/members.js';
import { Network, type NetworkHandlers } from './network/network.js';
import type { NodeHandlers, NodeOptions } from './node-options.js';
import type { Metrics } from './observe/metrics.js';
import { nodeMetrics } from './observe/node-metrics.js';
import { ringAnswer } from './observe/ring.js';
import { nodeState, sessionRows } from './observe/state.js';
import { StatusFeed } from './observe/status.js';
import { Layout } from './placement/layout.js';
import type { Replica } from './replicas/replica.js';
import { accessStateOf, logIn, whyForbidden } from './requests/access.js';
import { Admin } from './requests/admin.js';
import { Audit } from './requests/audit.js';
import { BackupWord } from './requests/backup.js';
import { certificateWord } from './requests/certificate.js';
import { type CommandHost, Commands } from './requests/commands.js';
import { Invited } from './requests/invited.js';
import { askedOf } from './requests/needs.js';
import { Reads } from './requests/reads.js';
import { recheck } from './requests/recheck.js';
import { Redirects } from './requests/redirects.js';
import { SessionAddresses } from './requests/session-addresses.js';
import { RULES_V4 } from './services/rules.js';
import { ReleasedError } from './storage/errors.js';
import type { Log, LogPlace } from './storage/log.js';
import { Turn, type TurnHandlers } from './turn.js';
import { rowsBehind, type StateStore } from './world/state-store.js';
import type { World } from './world/world.js';

/** Members that understand entries of this version also understand the messages by which a node stops. */
const WITH_STOPS = 3;
const HOLDS = FILE_SERVICE.operations['file.holds'].number;
/** Maximum time that an admin request waits until this node has applied what was committed before it, ms. */
const CONFIRM_MS_MAX = 1000;

/** The network events that the main loop (node.ts) handles. */
export type NetworkInput = Pick<
  NetworkHandlers,
  'bootstrapped' | 'up' | 'down' | 'moved' | 'peerMessage' | 'clientDown' | 'clientMessage' | 'dirty'
>;

/**
 * Many subsystems take this object as their host, and declare the members that they use. A subsystem reaches one that
 * is created later only through a function, and must not call that function from its constructor.
 */
export class Subsystems {
  readonly world: World;
  readonly options: NodeOptions;
  readonly handlers: NodeHandlers;
  readonly log: Log;
  readonly #store: StateStore;
  readonly startedAt: number;
  readonly turn: Turn;
  readonly groups: Groups;
  readonly keeper: StateKeeper;
  readonly integrity: Integrity;
  readonly fullDisk: FullDisk;
  readonly disk: Disk;
  readonly audit: Audit;
  readonly addresses: SessionAddresses;
  readonly commands: Commands;
  readonly reads: Reads;
  readonly admin: Admin;
  readonly status: StatusFeed;
  readonly cache: NodeCache;
  readonly renewals = new RenewalGate();
  readonly recallLimit: RecallLimit;
  readonly files: NodeFiles;
  readonly network: Network;
  readonly addressReporter: AddressReporter;
  readonly layout: Layout;
  readonly redirects: Redirects;
  readonly metrics: Metrics;
  /** True once the node has stopped. It then ignores all input. */
  isHalted = false;

  constructor(
    world: World,
    options: NodeOptions,
    found: Found,
    handlers: NodeHandlers,
    loop: TurnHandlers,
    input: NetworkInput,
  ) {
    const { log, store } = found;
    const { id, identity } = options;
    this.world = world;
    this.options = options;
    this.handlers = handlers;
    this.log = log;
    this.#store = store;
    this.startedAt = this.now();
    this.turn = new Turn(world.scheduler, loop);
    const skipped = new SkippedEntries(identity.skipped ?? [], (all, done) => this.#members.saveSkipped(all, done));
    this.groups = this.#createGroups(found, skipped);
    this.keeper = this.#createKeeper(found);
    this.integrity = this.#createIntegrity(skipped);
    this.fullDisk = new FullDisk(
      log,
      this.groups,
      options.raft.election_ms,
      this.#lacksSpace,
      () => this.#members.gossip,
    );
    this.disk = new Disk(log, this.now, this.wakeIfBusy, () => this.#members.identity.bootstrapped);
    this.audit = new Audit(world.scheduler, handlers.event);
    this.addresses = new SessionAddresses(this.groups);
    this.commands = this.#createCommands();
    this.reads = new Reads(this.groups, this);
    this.admin = this.#createAdmin();
    this.status = new StatusFeed(
      () => nodeState(this),
      (error) => this.failed('status', error),
    );
    this.cache = this.#createCache();
    this.recallLimit = this.#createRecallLimit();
    this.files = this.#createFiles();
    this.network = this.#createNetwork(input);
    this.addressReporter = new AddressReporter(options, this.network, this.groups, this.cache.host);
    this.layout = new Layout(options, this);
    this.redirects = new Redirects(id, this.groups, this.network);
    this.metrics = nodeMetrics(this);
  }

  readonly now = (): number => this.world.scheduler.now();
  readonly wake = (): void => this.turn.wake();
  readonly replica = (group: string): Replica | undefined => this.groups.replica(group);
  readonly notLeader = (replica: Replica): ConcordError => this.redirects.notLeader(replica);
  readonly failed = (what: string, error: unknown): ConcordError => this.integrity.failed(what, error);
  readonly #lacksSpace = (): boolean => this.log.space() !== 'ok' || this.#store.full;

  /** Most heartbeat responses and completed disk writes commit nothing, and need no loop iteration. */
  readonly wakeIfBusy = (): void => {
    if (this.groups.isBusy) this.turn.wake();
  };

  /** Schedules a loop iteration that also checks the node's status for changes. */
  readonly changed = (): void => {
    this.status.touch();
    this.turn.wake();
  };

  readonly fatal = (error: Error): void => {
    this.isHalted = true;
    this.turn.stop();
    this.handlers.fatal(error);
  };

  get #members(): Members {
    return this.network.members;
  }

  #createGroups({ store, heads, recovered }: Found, skipped: SkippedEntries): Groups {
    const { options, world } = this;
    const spaceOf = (group: string) => this.keeper.checkpoints.of(group)?.space ?? 0;
    const settings: GroupsOptions = {
      self: options.id,
      firstMembers: options.firstMembers,
      shards: options.shards,
      settings: options.raft,
      random: world.random,
      recovered,
      heads,
      repairing: options.identity.repairing,
      memory_budget: options.budgets.memory_budget,
      hasLogins: world.certificate !== undefined,
      limits: { ...limitsFor(options.files ?? FILE_SETTINGS), ...options.limits },
    };
    return new Groups(settings, {
      now: this.now,
      wake: this.wake,
      wall: ({ configuration }) => this.#members.clocks.time(configuration),
      spread: ({ configuration }) => this.#members.clocks.spread(configuration),
      outdated: (raft, version) => this.#members.features.outdated(version, (id) => raft.hasVoter(id)),
      read: (place, done) => this.#readRun(place, done),
      forgotten: (version) => this.files.forgotten(version),
      row: (group, key) => store.get(spaceOf(group), key),
      rowsBehind: (group, key) => rowsBehind(store, spaceOf(group), key),
      usersChanged: (users) => recheck(this, users),
      scheduleProblem: (facts) => this.handlers.event('schedule problem', facts),
      integrity: {
        failed: this.failed,
        stopped: (replica, error) => this.integrity.stops.stopped(replica, error),
        isSkipped: (group, { index, term }) => skipped.has(group, index, term),
        digest: (replica, at) => this.integrity.comparisons.applied(replica, at),
        afterOperation: options.faults?.afterOperation,
      },
    });
  }

  #createKeeper(found: Found): StateKeeper {
    const { budgets, identity } = this.options;
    const kept = { ...found, groups: this.groups, budgets, isDamaged: identity.repairing.length > 0 };
    return new StateKeeper(this.world, kept, {
      wake: this.wake,
      fatal: this.fatal,
      event: this.handlers.event,
      touch: () => this.status.touch(),
      send: (to, message) => this.network.peers.send(to, message),
      reach: (to) => this.network.peers.reach(to),
      members: () => this.#members.others(),
      isRebuildSource: (group, member) => this.integrity.stops.isRebuildSource(group, member),
      rebuilt: (replica) => this.integrity.stops.rebuilt(replica),
      repaired: (group, done) => this.#members.repaired(group, done),
    });
  }

  #createIntegrity(skipped: SkippedEntries): Integrity {
    const { id, data, compare_ms = 0 } = this.options;
    const isCurrent = (peer: string) => this.#members.features.understands(peer, RULES_V4);
    const host: IntegrityHost = {
      self: id,
      groups: this.groups,
      keeper: this.keeper,
      now: this.now,
      changed: this.changed,
      event: this.handlers.event,
      peers: () => this.network.peers.connected().filter(isCurrent),
      isOutdated: (peer) => this.network.peers.isUp(peer) && !isCurrent(peer),
      send: (to, message) => isCurrent(to) && this.network.peers.send(to, message),
      fatal: (error) => this.isHalted || this.fatal(error),
    };
    return new Integrity(host, skipped, stateCopier(this.world.files, this.#store, data), compare_ms);
  }

  #createCommands(): Commands {
    const { now, notLeader, groups, audit, addresses } = this;
    const host: CommandHost = {
      now,
      notLeader,
      lacksSpace: ({ raft }) => this.fullDisk.refuses(raft, now()),
      whyForbidden: (user, envelope) =>
        whyForbidden(accessStateOf(groups), user, askedOf({ kind: 'command', correlation: 0, envelope })),
      verify: (command, done) => this.files.verify(command, done),
      watch: (client, command) =>
        audit.watchCommand(command.session === 0 ? addresses.watchOpen(client) : client, command),
    };
    return new Commands(host, groups);
  }

  #createAdmin(): Admin {
    const { now, wake, replica, notLeader, failed, groups, integrity, keeper, options, world } = this;
    const backup = new BackupWord(keeper.backups, this);
    const invited = new Invited(this);
    return new Admin({
      self: options.id,
      now,
      wake,
      replica,
      notLeader,
      failed,
      load: (run, done) => this.#readRun(run.place, done, () => done(null)),
      checkpoint: (group) => keeper.checkpoints.index(group),
      compare: (one, deadline, done) => integrity.comparisons.request(one, deadline, done),
      skip: (one, index, force, done) => integrity.skip(one, index, force, done),
      status: () => nodeState(this),
      sessions: (after) => sessionRows(groups, options.id, after, this.addresses),
      metrics: (pattern, from) => (from === null ? this.metrics.rows(pattern) : this.metrics.page(pattern, from)),
      ring: (name) => ringAnswer(groups.map, name),
      cache: (word, argument, deadline_ms, done) => this.cache.order(word, argument, deadline_ms, done),
      // Waits until files that were put earlier are known here. Without a leader, the request uses what is known.
      files: (word, argument, done) =>
        groups.coordination.confirm(now() + CONFIRM_MS_MAX, () => this.files.words.order(word, argument, done)),
      invited: (argument, done) => invited.answer(argument, done),
      certificate: (argument, done) => certificateWord(world.certificate, argument, done),
      backup: (argument, deadline_ms, done) => backup.answer(argument, now() + deadline_ms, done),
      faults: options.faults,
      broken: (word) => {
        if (word !== 'faults') this.handlers.event('fault', { word, faults: options.faults?.faults() });
        this.changed();
      },
    });
  }

  #createCache(): NodeCache {
    const { groups, options } = this;
    return new NodeCache(options.id, this.world, options.cache ?? CACHE_SETTINGS, {
      nodes: () => [this.network.own],
      touch: this.changed,
      lacksSpace: () => this.#lacksSpace() && this.#members.gossip.peersWithSpace().length === 0,
      peers: {
        self: options.id,
        sessions: (from) => groups.sessions.ofNodes(from),
        isOpen: (session) => groups.sessions.alive(session),
        nodeOf: (session) => groups.sessions.nodeOf(session),
        up: () => this.network.peers.connected().sort(),
        isUp: (id) => this.network.peers.isUp(id),
        heard: (id) => this.#members.receivedFrom(id),
        understands: (id) => this.#members.features.understands(id, WITH_STOPS),
        zoneOf: (id) => groups.map.zoneOf(id),
        suffice: (ids) => groups.suffice(ids),
        send: (to, message) => this.network.peers.send(to, message),
      },
    });
  }

  #createRecallLimit(): RecallLimit {
    return new RecallLimit(this.groups, {
      report: (sessions) => {
        const { leader } = this.groups.coordination.raft;
        if (leader === this.options.id) this.renewals.report(leader, sessions, this.now());
        else if (this.#members.features.understands(leader, RULES_V4))
          this.network.peers.send(leader, { kind: 'overdue', sessions });
      },
      reclaim: (group, session, asBackup, done) => this.cache.host.reclaim(group, session, asBackup, done),
    });
  }

  #createFiles(): NodeFiles {
    const { groups } = this;
    const { id: self, data, identity, files = FILE_SETTINGS } = this.options;
    const settings = { folder: `${data}/files`, starts: identity.starts, ...files };
    return new NodeFiles(this.world, settings, {
      self,
      lacksSpace: this.#lacksSpace,
      nodes: () => [this.network.own],
      isCut: (node) => this.#members.cutOff(node) !== null,
      members: () => [...groups.map.members()].filter(({ state }) => state === 'member').map(({ id }) => id),
      quorumOf: (members) => groups.files.quorumOf(members),
      everyone: () => [...groups.map.members()].map(({ id }) => id),
      names: () => (groups.coordination.suspended ? null : groups.files),
      time: () => groups.coordination.machine.time,
      isLed: () => groups.coordination.raft.leader !== '',
      tell: (upTo, missing, done) =>
        this.cache.host.runCommand(HOLDS, encode([self, upTo, missing]), (told) => done(told === true)),
    });
  }

  #createNetwork(input: NetworkInput): Network {
    const { groups, handlers } = this;
    return new Network(this.world, this.options, {
      ...input,
      audit: this.audit,
      stop: this.fatal,
      linkFailureChanged: this.changed,
      remember: (identity, kept) =>
        handlers.remember(identity, () => {
          kept();
          this.disk.release();
        }),
      refused: (peer, { code, message }) => handlers.event('peer refused', { peer, code, message }),
      unreachable: (peer, failure) => handlers.event('peer unreachable', { peer, ...failure }),
      clocksMoved: () => {
        groups.lookAtAll();
        this.changed();
      },
      clientUp: (client) => client.push(this.redirects.leaders()),
      login: (secret, done) => {
        logIn(groups, this.now(), secret, done);
        this.wake();
      },
      wasRemoved: (id) => groups.map.member(id)?.state === 'removed',
    });
  }

  #readRun(place: unknown, done: (bytes: Buffer) => void, released = () => {}): void {
    this.log.read(place as LogPlace, (error, bytes) => {
      if (error instanceof ReleasedError) released();
      else if (error !== null) this.fatal(error);
      else done(bytes);
    });
  }
}
