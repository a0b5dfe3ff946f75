/** A node: puts its parts together. Everything from outside is passed in, and all parts run on one thread, in turns (turn.ts). */

import { encode } from '../protocol/codec.js';
import type { CloseReason, Connection } from '../protocol/connection.js';
import type { Listener } from '../protocol/env.js';
import { ConcordError } from '../protocol/errors.js';
import type { Message } from '../protocol/messages.js';
import type { NodeState } from '../protocol/node-state.js';
import { FILES } from '../protocol/services/files.js';
import { isOfCaches } from './cache/keeping.js';
import { CACHE_SETTINGS, NodeCache } from './cache/node-cache.js';
import { RecallLimit } from './cache/recall-limit.js';
import { RenewalGate } from './cache/renewal-gate.js';
import { StateKeeper } from './checkpoints/state-keeper.js';
import { NodeFiles } from './files/node-files.js';
import { FILE_SETTINGS, limitsFor } from './files/settings.js';
import { FullDisk } from './groups/full-disk.js';
import { Disk } from './groups/group-commit.js';
import type { Found } from './groups/group-core.js';
import { Groups } from './groups/groups.js';
import type { IntegrityHost } from './integrity/host.js';
import { Integrity } from './integrity/integrity.js';
import { SkippedEntries } from './integrity/skipped-entries.js';
import { stateCopier } from './integrity/state-copy.js';
import { AddressReporter } from './network/address-reporter.js';
import { clusterName } from './network/bootstrap.js';
import type { ClientConnection } from './network/clients.js';
import { Network } from './network/network.js';
import type { NodeHandlers, NodeOptions } from './node-options.js';
import { behind } from './observe/behind.js';
import type { Metrics } from './observe/metrics.js';
import { nodeMetrics } from './observe/node-metrics.js';
import { ringAnswer } from './observe/ring.js';
import { nodeState, sessionRows } from './observe/state.js';
import { StatusFeed } from './observe/status.js';
import { Layout } from './placement/layout.js';
import { RunError } from './raft/run.js';
import { ForgottenError, type PeerMessage } from './raft/types.js';
import type { Replica } from './replicas/replica.js';
import { stoppedError } from './replicas/stop.js';
import { whyForbidden } from './requests/access.js';
import { Admin } from './requests/admin.js';
import { Audit } from './requests/audit.js';
import { BackupWord } from './requests/backup.js';
import { certificateWord } from './requests/certificate.js';
import { Commands } from './requests/commands.js';
import { Invited } from './requests/invited.js';
import { logIn } from './requests/login.js';
import { askedOf } from './requests/needs.js';
import { Reads } from './requests/reads.js';
import { recheck } from './requests/recheck.js';
import { Redirects } from './requests/redirects.js';
import { accessStateOf, type Serving, serve } from './requests/requests.js';
import { SessionAddresses } from './requests/session-addresses.js';
import { RULES_V4 } from './services/rules.js';
import { OlderCopyError, ReleasedError, StorageError } from './storage/errors.js';
import type { Log, LogPlace } from './storage/log.js';
import { Turn } from './turn.js';
import { rowsBehind } from './world/state-store.js';
import type { World } from './world/world.js';

/** Members that understand entries of this version also understand the messages by which a node stops. */
const WITH_STOPS = 3;
const HOLDS = FILES.operations['file.holds'].number;

/** Time before the end of the certificate from which on the node warns, ms. */
const CERTIFICATE_MS_MIN = 7 * 86_400_000;
/** How long a stopping node tries to hand its leaderships over, ms. */
const HAND_OVER_MS_MAX = 2000;
/**
 * A stopping node refuses cache writes until none has arrived for `QUIET_MS`, but for at most `HEARD_MS_MAX`. If it closed its connections earlier, the clients
 * would not know whether the writes on their way were done.
 */
const QUIET_MS = 50;
const HEARD_MS_MAX = 500;
/** Longest time that an admin word waits until this node has applied what was committed before it, ms. */
const CONFIRM_MS_MAX = 1000;

/** When the certificate of this node ends, ms since 1970; null when that is not soon. */
function endsSoon(world: World): number | null {
  const ends_at = world.certificate?.ends_at ?? Number.POSITIVE_INFINITY;
  return ends_at - world.wall() < CERTIFICATE_MS_MIN ? ends_at : null;
}

export class Node {
  readonly #world: World;
  readonly #options: NodeOptions;
  readonly #handlers: NodeHandlers;
  readonly #log: Log;
  readonly #keeper: StateKeeper;
  readonly integrity: Integrity;
  readonly #turn: Turn;
  readonly #network: Network;
  readonly #addressReporter: AddressReporter;
  /** Public for tests and the simulator. */
  readonly groups: Groups;
  readonly metrics: Metrics;
  readonly #disk: Disk;
  readonly #commands: Commands;
  readonly #admin: Admin;
  readonly #invited: Invited;
  readonly #fullDisk: FullDisk;
  readonly #redirects: Redirects;
  readonly #layout: Layout;
  readonly #status: StatusFeed;
  readonly cache: NodeCache;
  readonly #recallLimit: RecallLimit;
  readonly #renewals = new RenewalGate();
  readonly files: NodeFiles;
  readonly #serving: Serving;
  readonly #startedAt: number;
  #dirty: Connection[] = [];
  /** True during the end of a turn: messages are then collected and sent together. */
  #isEnding = false;
  /** The next deadline of the groups, monotonic ms. */
  #deadline = Number.POSITIVE_INFINITY;
  #bootstrapped = false;
  #stopping = false;
  /** When a client last sent a cache write, monotonic ms. */
  #askedAt = Number.NEGATIVE_INFINITY;
  /** The node has stopped, and ignores everything that arrives. */
  #halted = false;

  constructor(world: World, options: NodeOptions, found: Found, handlers: NodeHandlers) {
    const { store, heads, log, recovered } = found;
    const { files = FILE_SETTINGS } = options;
    this.#world = world;
    this.#options = options;
    this.#handlers = handlers;
    this.#log = log;
    this.#startedAt = world.scheduler.now();
    this.#turn = new Turn(world.scheduler, {
      tick: (now) => this.#tick(now),
      end: (now, answersOnly) => this.#endOrDie(now, answersOnly),
    });
    const wake = () => this.#turn.wake();
    const now = () => world.scheduler.now();
    const lacksSpace = () => log.space() !== 'ok' || store.full;
    const notLeader = (replica: Replica) => this.#redirects.notLeader(replica);
    const replica = (group: string) => this.groups.replica(group);
    const failed = (what: string, error: unknown) => this.integrity.failed(what, error);
    const skipped = new SkippedEntries(options.identity.skipped ?? [], (entries, done) =>
      this.#network.members.saveSkipped(entries, done),
    );
    this.groups = new Groups(
      {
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
        limits: { ...limitsFor(files), ...options.limits },
      },
      {
        now,
        wake,
        wall: ({ configuration }) => this.#network.members.clocks.time(configuration),
        spread: ({ configuration }) => this.#network.members.clocks.spread(configuration),
        outdated: (raft, version) => this.#network.members.outdated(version, (id) => raft.hasVoter(id)),
        read: (place, done) => this.#readRun(place, done),
        forgotten: (version) => this.files.forgotten(version),
        row: (group, key) => store.get(this.#keeper.checkpoints.of(group)?.space ?? 0, key),
        rowsBehind: (group, key) => rowsBehind(store, this.#keeper.checkpoints.of(group)?.space ?? 0, key),
        usersChanged: (users) => this.#recheck(users),
        scheduleProblem: (facts) => handlers.event('schedule problem', facts),
        integrity: {
          failed,
          stopped: (one, error) => this.integrity.stops.stopped(one, error),
          isSkipped: (group, { index, term }) => skipped.has(group, index, term),
          digest: (one, at) => this.integrity.comparisons.applied(one, at),
          afterOperation: options.faults?.afterOperation,
        },
      },
    );
    const isDamaged = options.identity.repairing.length > 0;
    this.#keeper = new StateKeeper(
      world,
      { ...found, groups: this.groups, budgets: options.budgets, isDamaged },
      {
        wake,
        touch: () => this.#status.touch(),
        send: (to, message) => this.#network.peers.send(to, message),
        reach: (to) => this.#network.peers.reach(to),
        members: () => this.#network.members.others(),
        event: handlers.event,
        isRebuildSource: (group, member) => this.integrity.stops.isRebuildSource(group, member),
        rebuilt: (one) => this.integrity.stops.rebuilt(one),
        repaired: (group, done) => this.#network.members.repaired(group, done),
        fatal: (error) => this.#fatal(error),
      },
    );
    const copyState = stateCopier(world.files, store, options.data);
    this.integrity = new Integrity(this.#integrityHost(), skipped, copyState, options.compare_ms ?? 0);
    this.#fullDisk = new FullDisk(log, this.groups, options.raft.election_ms, {
      lacksSpace,
      withRoom: () => this.#network.members.withRoom(),
      lackSpace: () => this.#network.members.lackSpace,
      tell: (lacking) => this.#network.members.tellRoom(lacking),
    });
    this.#disk = new Disk(
      log,
      now,
      () => this.#wakeIfBusy(),
      () => this.#network.members.identity.bootstrapped,
    );
    const audit = new Audit(world.scheduler, handlers.event);
    const addresses = new SessionAddresses(this.groups);
    this.#commands = new Commands(
      {
        now,
        replica,
        notLeader,
        lacksSpace: ({ raft }) => this.#fullDisk.refuses(raft, now()),
        elsewhere: (command) => this.groups.elsewhere(command),
        whyForbidden: (user, envelope) =>
          whyForbidden(accessStateOf(this.groups), user, askedOf({ kind: 'command', correlation: 0, envelope })),
        verify: (command, done) => this.files.verify(command, done),
        watch: (client, command) =>
          audit.watchCommand(command.session === 0 ? addresses.watchOpen(client) : client, command),
      },
      this.groups,
      this.groups.coordination,
    );
    const reads = new Reads(this.groups, { now, notLeader, failed });
    const backup = new BackupWord(this.#keeper.backups, {
      replica,
      notLeader,
      chunk: (hash, done) => this.files.read(hash, done),
    });
    this.#admin = new Admin({
      self: options.id,
      now,
      wake,
      replica,
      notLeader,
      load: (run, done) => this.#readRun(run.place, done, () => done(null)),
      checkpoint: (group) => this.#keeper.checkpoints.index(group),
      failed,
      compare: (one, deadline, done) => this.integrity.comparisons.request(one, deadline, done),
      skip: (one, index, force, done) => this.integrity.skip(one, index, force, done),
      status: () => this.state(),
      sessions: (after) => sessionRows(this.groups, options.id, after, addresses),
      metrics: (pattern, from) => (from === null ? this.metrics.rows(pattern) : this.metrics.page(pattern, from)),
      ring: (name) => ringAnswer(this.groups.map, name),
      cache: (word, argument, deadline_ms, done) => this.cache.order(word, argument, deadline_ms, done),
      // Waits until files that were put before are known here. Without a leader, the word uses what is known.
      files: (word, argument, done) =>
        this.groups.coordination.confirm(now() + CONFIRM_MS_MAX, () => this.files.words.order(word, argument, done)),
      invited: (argument, done) => this.#invited.answer(argument, done),
      certificate: (argument, done) => certificateWord(world.certificate, argument, done),
      backup: (argument, deadline_ms, done) => backup.answer(argument, now() + deadline_ms, done),
      ...(options.faults && { faults: options.faults, broken: (word) => this.#broken(word) }),
    });
    this.#invited = new Invited(world, this.groups, () => ({
      id: options.id,
      cluster: clusterName(options.identity.cluster),
      nodes: this.#redirects.members().map(([, address]) => address),
    }));
    this.#status = new StatusFeed(
      () => this.state(),
      (error) => failed('status', error),
    );
    this.cache = new NodeCache(options.id, world, options.cache ?? CACHE_SETTINGS, {
      nodes: () => [this.#network.own],
      peers: {
        self: options.id,
        sessions: (from) => this.groups.sessions.ofNodes(from),
        isOpen: (session) => this.groups.sessions.alive(session),
        nodeOf: (session) => this.groups.sessions.nodeOf(session),
        up: () => [...this.#network.peers.ids()].filter((id) => this.#network.peers.isUp(id)).sort(),
        isUp: (id) => this.#network.peers.isUp(id),
        heard: (id) => this.#network.members.receivedFrom(id),
        understands: (id) => this.#network.members.understands(id, WITH_STOPS),
        zoneOf: (id) => this.groups.map.zoneOf(id),
        suffice: (ids) => this.groups.suffice(ids),
        send: (to, message) => this.#network.peers.send(to, message),
      },
      touch: () => {
        this.#status.touch();
        wake();
      },
      lacksSpace: () => lacksSpace() && this.#network.members.withRoom().length === 0,
    });
    this.#recallLimit = new RecallLimit(this.groups, {
      report: (sessions) => {
        const { leader } = this.groups.coordination.raft;
        if (leader === options.id) this.#renewals.report(leader, sessions, now());
        else if (this.#network.members.understands(leader, RULES_V4))
          this.#network.peers.send(leader, { kind: 'overdue', sessions });
      },
      reclaim: (group, session, asBackup, done) => this.cache.host.reclaim(group, session, asBackup, done),
    });
    this.files = new NodeFiles(
      world,
      { folder: `${options.data}/files`, starts: options.identity.starts, ...files },
      {
        self: options.id,
        nodes: () => [this.#network.own],
        isCut: (node) => this.#network.members.cutOff(node) !== null,
        members: () => [...this.groups.map.members()].filter(({ state }) => state === 'member').map(({ id }) => id),
        quorumOf: (members) => this.groups.files.quorumOf(members),
        everyone: () => [...this.groups.map.members()].map(({ id }) => id),
        names: () => (this.groups.coordination.suspended ? null : this.groups.files),
        time: () => this.groups.coordination.machine.time,
        lacksSpace,
        isLed: () => this.groups.coordination.raft.leader !== '',
        tell: (upTo, missing, done) =>
          this.cache.host.order(HOLDS, encode([options.id, upTo, missing]), (told) => done(told === true)),
      },
    );
    const parts = {
      groups: this.groups,
      commands: this.#commands,
      reads,
      admin: this.#admin,
      audit,
      addresses,
      status: this.#status,
      cache: this.cache,
      renewals: this.#renewals,
      files: this.files,
    };
    this.#serving = { ...parts, failed, unfit: () => this.#unfit(), unfitForFiles: () => this.#unfitForFiles() };
    this.#network = new Network(world, options, {
      bootstrapped: () => this.#begin(),
      remember: (identity, kept) =>
        handlers.remember(identity, () => {
          kept();
          this.#disk.release();
        }),
      stop: (error) => this.#fatal(error),
      up: (peer) => this.#peerUp(peer),
      down: (peer, reason) => this.#peerDown(peer, reason),
      refused: (peer, { code, message }) => handlers.event('peer refused', { peer, code, message }),
      unreachable: (peer, failure) => handlers.event('peer unreachable', { peer, ...failure }),
      linkFailureChanged: () => {
        this.#status.touch();
        wake();
      },
      moved: () => this.#announce(),
      peerMessage: (peer, message) => this.#fromPeer(peer, message),
      clocksMoved: () => {
        this.groups.lookAtAll();
        this.#status.touch();
        wake();
      },
      audit,
      clientUp: (client) => client.push(this.#redirects.leaders()),
      clientDown: (client) => this.#clientDown(client),
      clientMessage: (client, message) => this.#fromClient(client, message),
      dirty: (connection) => this.#markDirty(connection),
      login: (secret, done) => {
        logIn(this.groups, now(), secret, done);
        wake();
      },
      wasRemoved: (id) => this.groups.map.member(id)?.state === 'removed',
    });
    this.#addressReporter = new AddressReporter(options, this.#network, {
      map: () => this.groups.map,
      order: (operation, body, done) => this.cache.host.order(operation, body, done),
    });
    const known = {
      repairs: (id: string) => this.#keeper.repairs(id),
      mustNotLead: (id: string) => this.cache.isStopping(id) || this.integrity.stops.hasStoppedReplica(id),
      command: (operation: number, body: Buffer, done: () => void) => this.cache.host.order(operation, body, done),
    };
    this.#layout = new Layout(options.id, options, this.groups, this.#network, known, now);
    this.#redirects = new Redirects(options.id, this.groups, this.#network);
    this.metrics = nodeMetrics({
      groups: this.groups,
      commands: this.#commands,
      reads,
      turns: this.#turn.lengths,
      disk: this.#disk,
      log,
      keeper: this.#keeper,
      integrity: this.integrity,
      network: this.#network,
      cache: this.cache.host.controller.history,
      files: this.files,
      settings: options.raft,
      options,
      process: world.process,
      certificate: world.certificate,
      now,
      uptime: () => now() - this.#startedAt,
    });
  }

  #integrityHost(): IntegrityHost {
    const isUp = (peer: string) => this.#network.peers.isUp(peer);
    const isCurrent = (peer: string) => this.#network.members.understands(peer, RULES_V4);
    return {
      self: this.#options.id,
      groups: this.groups,
      keeper: this.#keeper,
      now: () => this.#world.scheduler.now(),
      changed: () => {
        this.#status.touch();
        this.#turn.wake();
      },
      event: this.#handlers.event,
      peers: () => [...this.#network.peers.ids()].filter((peer) => isUp(peer) && isCurrent(peer)),
      isOutdated: (peer) => isUp(peer) && !isCurrent(peer),
      send: (to, message) => isCurrent(to) && this.#network.peers.send(to, message),
      fatal: (error) => this.#halted || this.#fatal(error),
    };
  }

  /** Starts the node. `done` gets the address on which it listens, or the error of the port. */
  start(done: (error: Error | null, address: string) => void): void {
    this.#keeper.load(() => this.#handlers.loaded());
    this.#network.open((error: Error | null, listener: Listener | null) => {
      if (error !== null || listener === null) {
        done(error, '');
        return;
      }
      this.#handlers.event('listening', { address: listener.address });
      done(null, listener.address);
    });
  }

  /** Stops cleanly: hands leaderships over, answers what it can, and closes everything. */
  stop(done: () => void): void {
    // First gives back its cache lines, so that others need not wait until its session ends. That may need its vote, so it keeps serving meanwhile.
    this.cache.close(() => this.#leave(done));
  }

  #leave(done: () => void): void {
    this.#stopping = true;
    const began = this.#world.scheduler.now();
    const stays = (id: string) => !this.cache.isStopping(id);
    const wait = () => {
      const now = this.#world.scheduler.now();
      if (this.#halted) return;
      const isAsked = now < Math.min(this.#askedAt + QUIET_MS, began + HEARD_MS_MAX);
      const waiting = (this.groups.handOver(now, stays) && now < began + HAND_OVER_MS_MAX) || isAsked;
      this.#turn.wake();
      if (waiting) this.#world.scheduler.after(5, wait);
      else this.#close(done);
    };
    wait();
  }

  /** Stops at once, without finishing anything, and closes everything. */
  halt(done: () => void): void {
    this.#halted = true;
    this.#turn.stop();
    this.cache.halt();
    this.#shut(done);
  }

  // --- what arrives -----------------------------------------------------------------------------------------------------------------

  #begin(): void {
    this.#bootstrapped = true;
    this.#handlers.event('member', {
      cluster: this.#network.members.identity.cluster,
      incarnation: this.#network.members.identity.incarnation,
    });
    const now = this.#world.scheduler.now();
    for (const peer of this.#network.peers.ids()) if (this.#network.peers.isUp(peer)) this.#connected(peer, now);
    this.#turn.wake();
  }

  #peerUp(peer: string): void {
    this.#handlers.event('peer up', { peer, address: this.#network.peers.addressOf(peer) });
    if (this.#bootstrapped) this.#connected(peer, this.#world.scheduler.now());
    this.cache.peersChanged();
    this.#layout.touch();
    this.#status.touch();
    this.#turn.wake();
  }

  #connected(peer: string, now: number): void {
    this.integrity.connected(peer);
    this.groups.multi.connected(peer, now, this.#network.members.electionOf(peer));
  }

  #peerDown(peer: string, reason: CloseReason): void {
    this.#handlers.event('peer down', { peer, reason: reason.message });
    if (this.#bootstrapped) this.groups.multi.disconnected(peer, this.#world.scheduler.now());
    this.cache.peersChanged();
    this.#layout.touch();
    this.#status.touch();
    this.#turn.wake();
  }

  #fromPeer(peer: string, message: Message): void {
    // A member introduces itself first, and that bootstraps this node.
    if (this.#halted || !this.#bootstrapped) return;
    if (this.#fullDisk.ignores(message.kind)) return;
    if (isOfCaches(message)) {
      this.cache.fromPeer(peer, message);
      this.#turn.wake();
      return;
    }
    if (message.kind === 'room' || message.kind === 'behind') {
      this.#layout.touch();
      this.#turn.wake();
      return;
    }
    if (message.kind === 'overdue') {
      this.#renewals.report(peer, message.sessions, this.#world.scheduler.now());
      this.#turn.wake();
      return;
    }
    if (message.kind === 'settled') {
      this.#layout.settled(message.shards);
      this.#turn.wake();
      return;
    }
    // The leader's status shows how far other members are, so it has changed.
    if (message.kind === 'append_reply') this.#status.touch();
    try {
      if (!this.#keeper.receive(peer, message) && !this.integrity.receive(peer, message))
        this.groups.multi.receive(peer, message as PeerMessage, this.#world.scheduler.now());
    } catch (error) {
      if (error instanceof ForgottenError) {
        this.#fatal(new OlderCopyError(error.message));
        return;
      }
      if (!(error instanceof RunError)) throw error;
      this.#network.peers.cut(peer, new ConcordError('BAD_MESSAGE', `append: ${error.message}`));
    }
    if (message.kind === 'heartbeat_reply' || message.kind === 'append_reply') this.#wakeIfBusy();
    else this.#turn.wake();
  }

  // Nothing comes of most answers to heartbeats, nor of a disk that has saved entries before or after a majority has.
  #wakeIfBusy(): void {
    if (this.groups.isBusy) this.#turn.wake();
  }

  #fromClient(client: ClientConnection, message: Message): void {
    // A pong is not a request, and gets no answer.
    if (message.kind === 'pong' || this.#halted) return;
    // Clients send all other requests again to another node.
    if (message.kind === 'cache_write') this.#askedAt = this.#world.scheduler.now();
    serve(this.#serving, client, message);
    if (message.kind === 'cache_read') this.#turn.answer();
    else this.#turn.wake();
  }

  #unfit(): ConcordError | null {
    if (this.#stopping) return new ConcordError('STOPPING', `${this.#options.id} is stopping`);
    if (!this.#bootstrapped)
      return new ConcordError(
        'NO_LEADER',
        `${this.#options.id} is waiting for all initial members to connect, to bootstrap the cluster`,
      );
    const { suspended, stopped, raft } = this.groups.coordination;
    if (!suspended) return null;
    if (stopped !== null) return stoppedError(raft.id, stopped, true);
    return new ConcordError('NO_LEADER', `${this.#options.id} is loading the cluster state from a snapshot`);
  }

  // Other nodes have the same files. One that catches up after its start answers late: a file takes several answers.
  #unfitForFiles(): ConcordError | null {
    const unfit = this.#unfit();
    if (unfit !== null) return unfit;
    const { members } = this.#network;
    if (this.files.isOpen && !(members.isBehind && members.ready().length > 0)) return null;
    return new ConcordError('NO_LEADER', `${this.#options.id} has just started and is catching up`);
  }

  #recheck(users: ReadonlySet<string> | null): void {
    const { groups } = this;
    recheck(
      {
        scheduler: this.#world.scheduler,
        status: this.#status,
        clients: () => this.#network.clients.all(),
        state: () => (groups.coordination.suspended ? null : accessStateOf(groups)),
      },
      users,
    );
  }

  #clientDown(client: ClientConnection): void {
    this.#status.unsubscribe(client.connection);
    this.#status.touch();
    for (const replica of this.groups.replicas()) replica.detach(client);
  }

  // --- the turn -----------------------------------------------------------------------------------------------------------------------

  #tick(now: number): void {
    // On a full disk it could not record a vote for itself, so it does not become a candidate.
    if (this.#bootstrapped && !this.#fullDisk.full) this.groups.multi.tick(now);
  }

  // Applying entries reads rows of the state store. A damaged row stops the node, and its next start repairs the data (startup/restarts.ts).
  #endOrDie(now: number, answersOnly: boolean): number {
    try {
      return this.#end(now, answersOnly);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      this.#fatal(error);
      return Number.POSITIVE_INFINITY;
    }
  }

  #end(now: number, answersOnly = false): number {
    this.#isEnding = true;
    if (this.cache.answerReads(now)) this.#status.touch();
    if (this.#bootstrapped && !(answersOnly && now < this.#deadline)) {
      this.#fullDisk.turn(now);
      this.#deadline = this.#advance(now);
    }
    this.#status.turn(now);
    this.#isEnding = false;
    this.#flush();
    return Math.max(Math.min(this.#deadline, this.#status.deadline()), this.#fullDisk.notBefore(now));
  }

  // Sends messages and writes entries first, so that other nodes and the disk work while this node applies committed entries.
  #advance(now: number): number {
    const { clocks } = this.#network.members;
    clocks.turn(now);
    const othersCame = this.#layout.turn(now);
    const ofRecalls = Math.min(this.#recallLimit.turn(now), this.#renewals.turn(now));
    this.groups.propose(now);
    const output = this.groups.take();
    const { messages, changes, moved } = output;
    this.#layout.take(output);
    for (const { to, message } of messages) this.#network.peers.send(to, message);
    this.#keeper.take(output);
    this.#flush();
    this.#disk.pump(this.groups.busy());
    for (const change of changes) {
      this.#handlers.event('role', { ...change });
      this.integrity.comparisons.leaderChanged(change.group);
    }
    if (this.groups.apply()) this.#turn.wake();
    if (this.#network.members.isBehind && this.unready() === null) this.#network.members.caughtUp();
    const { raft, applied } = this.groups.coordination;
    if (raft.leader !== '') {
      this.cache.turn(applied);
      this.files.turn();
      if (!this.groups.coordination.suspended) this.#addressReporter.turn(now);
    }
    this.#commands.retry();
    this.#admin.turn(now);
    if (changes.length > 0 || othersCame) this.#announce();
    if (moved) this.#status.touch();
    const wanted = Math.min(this.integrity.turn(now), this.#keeper.turn());
    const ofRequests = Math.min(this.#commands.deadline(), this.#admin.deadline(), ofRecalls);
    return Math.min(wanted, ofRequests, this.groups.deadline(), this.#layout.deadline(), clocks.deadline());
  }

  #announce(): void {
    const leaders = this.#redirects.leaders();
    for (const client of this.#network.clients.all()) client.push(leaders);
  }

  #markDirty(connection: Connection): void {
    this.#dirty.push(connection);
    if (!this.#isEnding) this.#turn.answer();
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
    return nodeState(this.groups, this.#network, this.#log, this.#keeper, {
      node: this.#options.id,
      version: this.#options.version,
      pid: this.#options.pid,
      members: this.#redirects.members(),
      heardSince: this.#world.scheduler.now() - this.#options.raft.election_ms,
      integrityOf: (replica) => this.integrity.statusOf(replica),
      cache: this.cache.state,
      cached: this.cache.served,
      certificate_ends: endsSoon(this.#world),
      started_ms: Math.round(this.#world.scheduler.now() - this.#startedAt),
      ...(this.#options.faults && { faults: this.#options.faults.faults() }),
    });
  }

  #broken(word: string): void {
    if (word !== 'faults') this.#handlers.event('fault', { word, faults: this.#options.faults?.faults() });
    this.#status.touch();
    this.#turn.wake();
  }

  /** Reports an exception in code outside of the node that reads its state, such as a metrics scrape. */
  failed(what: string, error: unknown): void {
    this.integrity.failed(what, error);
  }

  /** Why programs should not use this node yet, and no other node be stopped; null when it is ready. A missing leader is no reason: the remaining nodes stay ready. */
  unready(): string | null {
    // A replica that was removed while it was away never hears of that, if the log up to its removal is gone. The map knows.
    const hasLeft = ({ raft }: Replica) => {
      const placement = this.groups.map.placement(raft.id);
      return placement?.settled === true && !placement.replicas.includes(this.#options.id);
    };
    const replicas = [...this.groups.replicas()].filter((one) => this.groups.takesPart(one) && !hasLeft(one));
    // A node that a stopped replica made unready would receive no clients, although its other groups serve.
    return (
      this.#unfit()?.message ??
      behind(
        this.#keeper.repair !== null,
        replicas
          .filter(({ stopped }) => stopped === null)
          .map(({ raft, applied, suspended }) => {
            return {
              group: raft.id,
              applied,
              told: raft.told,
              installing: this.#keeper.isInstalling(raft.id) || suspended,
            };
          }),
      )
    );
  }

  // --- ends ---------------------------------------------------------------------------------------------------------------------------------

  #readRun(place: unknown, done: (bytes: Buffer) => void, released = () => {}): void {
    this.#log.read(place as LogPlace, (error, bytes) => {
      if (error instanceof ReleasedError) released();
      else if (error !== null) this.#fatal(error);
      else done(bytes);
    });
  }

  #fatal(error: Error): void {
    this.#halted = true;
    this.#turn.stop();
    this.#handlers.fatal(error);
  }

  #close(done: () => void): void {
    this.#end(this.#world.scheduler.now());
    this.#turn.stop();
    this.#disk.drain(() => {
      this.#flush();
      this.#shut(done);
    });
  }

  #shut(done: () => void): void {
    this.#serving.audit.close();
    this.integrity.comparisons.close();
    this.files.close(() => this.#network.close(() => this.#log.close(() => this.#keeper.close(done))));
  }
}
