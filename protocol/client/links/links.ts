/** Keeps a link to every known member, and selects links by node id, by leadership or in order of preference. */

import { ConcordError, type ErrorCode, type ErrorDetails } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ClientIdentity, Env } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { describeQuorumLoss, type QuorumLoss } from '../../schema/quorum.js';
import { allGroupNames, COORDINATION_GROUP } from '../../schema/routing.js';
import { withClaim } from '../../wire/client-claims.js';
import { type CloseReason, TLS_STALL_CAUSES } from '../../wire/connection.js';
import { isForeignSecret, isNodeFull } from '../../wire/failure-cause.js';
import {
  FEATURE_AVOIDED,
  FEATURE_CHUNK_RENEWAL,
  FEATURE_CHUNKED_VALUES,
  FEATURE_FLOW,
  FEATURE_RESERVE,
  FEATURE_VERSIONS,
  FEATURE_WAKEUP,
  type MessageOf,
  PROTOCOL_VERSION,
} from '../../wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION, OLDEST_PEER_RELEASE } from '../../wire/version-floor.js';
import type { MemberNeed } from './dialer.js';
import { LeaderTable } from './leaders.js';
import { entryVersionOf, Link, type LinkOwner, type PushMessage } from './link.js';
import type { Member } from './member.js';

/** Allows two links per member, because a client can know both a seed address and the member's own address. */
const LINKS_MAX = 2 * LIMITS.members_max;
/** Without a session, the links are probed after the process has not run for this long. */
const PROBE_AFTER_PAUSE_MS = 5000;
/** A leader that has rejected a request, as it does while it loads its state, is trusted again after this time. */
const LEADER_RECHECK_MS = 1000;
/** A leader that keeps rejecting a command does so again within this time. */
const REFUSAL_VALID_MS = 3 * LEADER_RECHECK_MS;
const NO_LINKS: ReadonlySet<Link> = new Set();
const NO_GROUPS: readonly string[] = [];
const NO_SECRET = Buffer.alloc(0);
/** The errors of a handshake with a node other than the one that the client dialled. */
const OTHER_NODE_CODES: ReadonlySet<ErrorCode | undefined> = new Set(['WRONG_NODE', 'WRONG_CLUSTER']);

export interface LinksWatcher {
  onLinkUp?(link: Link): void;
  /** Called when a link is lost, or when a connection attempt fails, in which case `wasUp` is false. */
  onLinkDown?(link: Link, wasUp: boolean, reason: CloseReason): void;
  /** Called for each pushed message. A `leaders` or `avoided` message has already been applied. */
  onPush?(link: Link, push: PushMessage): void;
  /** Called when a link has come up, gone down or changed its rank, so that requests can look for a route again. */
  onLinksChanged?(): void;
  onLeaderChanged?(group: string): void;
  /** Called when a node is no longer a member, after its link was retired. */
  onMemberRemoved?(node: string): void;
}

/** The reason why a command cannot be sent to its Raft group's leader, as an error code and message. */
export interface SendBlocker {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

export interface LinkPoolOptions {
  readonly cluster: string;
  readonly clientId: string;
  /** For the links of a near cache or of file transfers: the same client's main links, which take the same paths. */
  readonly mainLinks?: LinkPool | undefined;
}

export class LinkPool implements LinkOwner {
  /** The session that uses these links, if any. */
  session: { readonly isOpen: boolean; readonly leaseRemaining_ms: number } | undefined;
  /** Set only for the main links of an application's client, so that each client collects its evidence once. */
  quorum: { findLoss(group: string): QuorumLoss | undefined } | undefined;
  /** True while the application watches the state of every node, including one that the others cannot reach. */
  needsAllMembers = false;
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #watchers: LinksWatcher[] = [];
  /** The configured cluster name, or else the name from the first welcome. A client never connects to two clusters. */
  #cluster: string;
  readonly #clientId: string;
  readonly #mainLinks: LinkPool | undefined;
  /** All pools of this client, which share this list and what they learn about paths. */
  readonly #clientPools: LinkPool[];
  readonly #leaders = new LeaderTable();
  /** Each node's latest report of the leaders. A node sends another one only if the leaders change. */
  readonly #reportByLink = new WeakMap<Link, MessageOf<'leaders'>['groups']>();
  /** The members that each connected node reports as down. */
  readonly #downMembersByLink = new Map<Link, readonly string[]>();
  /** Why the node that claims to lead a Raft group last refused to serve it, as a stopped replica does. */
  readonly #refusalByGroup = new Map<
    string,
    { readonly link: Link; readonly message: string; readonly at_ms: number }
  >();
  readonly #recheckTimer = new CallbackTimer(() => this.#restoreLeaders());
  /** Raft groups for which some node has reported that it has no replica. */
  readonly #groupsNotOnAllNodes = new Set<string>();
  #shards = 0;
  /** The links in order of preference: to the seed addresses, then to the members in order of discovery. */
  readonly #links: Link[] = [];
  /** The addresses from `connect()`. Never dropped or tied to a member: a proxy or DNS name can lead to any node. */
  #seeds: readonly string[] = [];
  readonly #addressByMember = new Map<string, string>();
  readonly #removedMembers = new Set<string>();
  /** The log index of the newest cluster map that a node has reported, or 0. The member list comes from that map. */
  #mapIndex = 0;
  /** The report of slow and drained members that comes from the newest cluster map. */
  #avoided: MessageOf<'avoided'> | undefined;
  #isClosed = false;

  constructor(env: Env, timers: TimerHeap, options: LinkPoolOptions) {
    this.#env = env;
    this.#timers = timers;
    this.#cluster = options.cluster;
    this.#clientId = options.clientId;
    this.#mainLinks = options.mainLinks;
    this.#clientPools = options.mainLinks === undefined ? [] : options.mainLinks.#clientPools;
    this.#clientPools.push(this);
  }

  watch(watcher: LinksWatcher): void {
    this.#watchers.push(watcher);
  }

  start(addresses: readonly string[]): void {
    this.#seeds = [...new Set(addresses)];
    this.#dialSeeds();
  }

  #dialSeeds(): void {
    for (const address of this.#seeds)
      if (!this.#links.some((link) => link.address === address)) this.#addLink(address, { node: '', isSeed: true });
  }

  /** Adds a link to each member without one. If no link is up, also dials the seeds, as the members may have moved. */
  #dialMissingMembers(): void {
    for (const [id, address] of this.#addressByMember)
      if (!this.#links.some(({ node }) => node === id)) this.#addLink(address, { node: id, isSeed: false });
    if (this.firstAvailable() === undefined) this.#dialSeeds();
  }

  get identity(): ClientIdentity | undefined {
    return this.#env.network.identity;
  }

  /** The number of shards in the cluster, or 0 until a node has reported it. */
  get shards(): number {
    return this.#shards;
  }

  get all(): readonly Link[] {
    return this.#links;
  }

  get members(): readonly Member[] {
    return [...this.#addressByMember].map(([id, address]) => ({
      id,
      address,
      connected: this.connectedLink(id) !== undefined,
    }));
  }

  isMember(node: string): boolean {
    return this.#addressByMember.has(node);
  }

  /** True if the cluster reports the node as slow or drained. The node still serves requests. */
  isAvoided(node: string): boolean {
    return this.#avoided?.members.includes(node) === true;
  }

  /** True if this client has seen the node leave the cluster. */
  wasRemoved(node: string): boolean {
    return this.#removedMembers.has(node);
  }

  /** True if the last connection attempt showed that no process of the node listens at its address. */
  isAddressVacated(node: string): boolean {
    const failure = this.#links.find((link) => link.node === node)?.lastFailure;
    return failure?.isPortClosed === true || OTHER_NODE_CODES.has(failure?.error?.code);
  }

  hasFailedToReach(node: string): boolean {
    return (
      !this.connectedLink(node) && this.#links.some((link) => link.node === node && link.lastFailure !== undefined)
    );
  }

  connectedLink(node: string): Link | undefined {
    return this.#links.find((link) => link.isUp && link.node === node);
  }

  /** True if an attempt to connect to the node is in progress, so that the node cannot be called unreachable yet. */
  isConnectingTo(node: string): boolean {
    return node !== '' && this.#links.some((link) => link.dialer.isConnecting && link.node === node);
  }

  /** Called for a request that only `node` can serve. The client then dials it even if the others report it as down. */
  demand(node: string): void {
    if (node !== '') for (const link of this.#links) if (link.node === node && !link.isUp) link.dialer.demand();
  }

  /** Called for a command that any node can route. If none is connected, one link dials as urgently as for `demand`. */
  demandAny(): void {
    if (!this.#links.some(({ isUp }) => isUp)) this.#links.find(({ dialer }) => dialer.isConnecting)?.dialer.demand();
  }

  needFor(node: string): MemberNeed {
    const connected = this.#links.filter(({ isUp }) => isUp);
    if (this.needsAllMembers || connected.length === 0) return 'certain';
    // The only connected node may be isolated, while the members that it reports as down have a quorum.
    if (connected.length === 1 && this.#addressByMember.size > 2 && this.reportedStateOf(node) === 'down')
      return 'certain';
    const ledGroups = new Set<string>();
    for (const link of connected)
      for (const [group, _term, leader] of this.#reportByLink.get(link) ?? []) {
        if (leader === node) return 'certain';
        if (leader === link.node) ledGroups.add(group);
      }
    return allGroupNames(this.#shards).every((group) => ledGroups.has(group)) ? 'none' : 'possible';
  }

  reportedStateOf(node: string): 'up' | 'down' | undefined {
    const reports = [...this.#downMembersByLink.values()];
    if (reports.length === 0 || node === '') return undefined;
    return reports.every((down) => down.includes(node)) ? 'down' : 'up';
  }

  /** The number of members that this client or a connected node cannot reach. */
  get missingCount(): number {
    const reports = [...this.#downMembersByLink.values()];
    return this.members.filter(({ id, connected }) => !connected || reports.some((down) => down.includes(id))).length;
  }

  leaderLink(group: string): Link | undefined {
    const node = this.#leaders.leaderOf(group);
    return node === '' ? undefined : this.connectedLink(node);
  }

  /** Returns the leader's link if some node lacks a replica of `group`. If undefined, any link can serve a read. */
  readLink(group: string): Link | undefined {
    return this.#groupsNotOnAllNodes.has(group) ? this.leaderLink(group) : undefined;
  }

  /** Returns the node id of the Raft group's leader, or '' if none is known. */
  leaderOf(group: string): string {
    return this.#leaders.leaderOf(group);
  }

  /** Returns '' if the link's node knows no leader, and undefined if it has no replica or is not connected. */
  leaderReportedBy(link: Link, group: string): string | undefined {
    if (!link.isUp) return undefined;
    for (const [name, _term, leader] of this.#reportByLink.get(link) ?? []) if (name === group) return leader;
    return undefined;
  }

  /** True if a connected node reports that it leads `group`. Another node's report can be out of date. */
  hasClaimant(group: string): boolean {
    return this.#links.some((link) => this.leaderReportedBy(link, group) === link.node);
  }

  /** True if connected nodes have a replica of `group`, and each reports no leader or one that is down. */
  awaitsElection(group: string): boolean {
    const leaders = this.#links.flatMap((link) => this.leaderReportedBy(link, group) ?? []);
    return leaders.length > 0 && leaders.every((leader) => leader === '' || this.reportedStateOf(leader) === 'down');
  }

  /** Counts the leader changes of `group`. After a change, the commands in flight to the group must be resent. */
  leaderEpoch(group: string): number {
    return this.#leaders.epoch(group);
  }

  /** The one order of preference among connected nodes: 0 is best. Each drawback outweighs all that follow it. */
  #rankOf(link: Link): number {
    const isDoubtful = link.isTestingPath || this.#mayBeSilent(link);
    return (
      8 * Number(link.isStopping) +
      4 * Number(link.isCutOff) +
      2 * Number(isDoubtful) +
      Number(this.isAvoided(link.node))
    );
  }

  /** The links that are up, best first. */
  get ranked(): Link[] {
    return this.#links.filter(({ isUp }) => isUp).sort((a, b) => this.#rankOf(a) - this.#rankOf(b));
  }

  /** The links that are up and have no drawback. */
  get preferred(): Link[] {
    return this.#links.filter((link) => link.isUp && this.#rankOf(link) === 0);
  }

  /** Returns the first of the `ranked` links that is not in `tried`. */
  firstAvailable(tried: ReadonlySet<Link> = NO_LINKS): Link | undefined {
    // Most calls take this path, which needs no sorting.
    const best = this.#links.find((link) => link.isUp && !tried.has(link) && this.#rankOf(link) === 0);
    return best ?? this.ranked.find((link) => !tried.has(link));
  }

  /** True if a query that any node can serve should rather wait for another node than be sent on `link`. */
  shouldSkip(link: Link): boolean {
    return this.#mayBeSilent(link) && this.#links.some((other) => other.isUp && !this.#mayBeSilent(other));
  }

  #mayBeSilent(link: Link): boolean {
    return link.isSilent || this.#isSilentOnMainLink(link.node);
  }

  /** True if queries should leave the link. A narrow path can silence a link with file data, but not the main link. */
  hasFallenSilent(link: Link): boolean {
    return link.isSilent && (this.#mainLinks === undefined || this.#isSilentOnMainLink(link.node));
  }

  #isSilentOnMainLink(node: string): boolean {
    return this.#mainLinks?.connectedLink(node)?.isSilent ?? this.#mainLinks?.hasFailedToReach(node) ?? false;
  }

  isRelayedElsewhere(node: string): boolean {
    return this.#clientPools.some((pool) => pool !== this && pool.connectedLink(node)?.isRelayed === true);
  }

  isMemberAddress(address: string): boolean {
    return [...this.#addressByMember.values()].includes(address);
  }

  onLinkQuiet({ node }: Link): void {
    this.#mainLinks?.connectedLink(node)?.ping();
  }

  onLinkSilent(): void {
    for (const pool of this.#clientPools) pool.#notifyLinksChanged();
  }

  /** Returns an address and hello per route: the leader of `group` first, then connected members, then the rest. */
  routesFor(group: string): { readonly address: string; readonly hello: MessageOf<'hello'> }[] {
    const leader = this.leaderLink(group);
    const connected = this.ranked.sort((a, b) => Number(b === leader) - Number(a === leader));
    const others = this.#links
      .filter((link) => !link.isUp)
      .flatMap((link) => [
        { address: link.address, to: '' },
        // A member that is down can return and lead while the event loop is blocked, and cannot update the routes.
        { address: link.dialer.preferredRelay || (this.#listAllRelays(link.node)[0] ?? ''), to: link.node },
      ]);
    return [...connected.map(({ dialRoute }) => dialRoute), ...others]
      .filter(({ address }) => address !== '')
      .map(({ address, to }) => ({ address, hello: this.buildHello(to) }));
  }

  /** Why nodes are unreachable, for error messages. A node's own error takes precedence over a network error. */
  get unreachableReason(): { readonly text: string; readonly details: ErrorDetails } {
    const problem = this.identity?.source?.problem;
    if (problem !== undefined) return { text: `: ${problem}`, details: { reason: 'LOGIN_FAILED' } };
    const failures = this.#links.flatMap(({ address, lastFailure }) =>
      lastFailure === undefined ? [] : [{ address, ...lastFailure }],
    );
    const rankOf = (reason: CloseReason) =>
      reason.by === 'them' ? 2 + Number(isNodeFull(reason)) : Number(isForeignSecret(reason) || isNodeUnusable(reason));
    const [first, ...others] = failures.sort((a, b) => rankOf(b) - rankOf(a));
    if (first === undefined) {
      // A call's timeout can end before that of the handshake.
      const stalled = this.#links.find(({ dialer }) => dialer.connection?.isInTlsHandshake);
      return { text: stalled === undefined ? '' : `: ${stalled.dialRoute.address} (${TLS_STALL_CAUSES})`, details: {} };
    }
    const { address, error, message, certificate } = first;
    const suffix = others.length === 0 ? '' : `, and ${others.length} more`;
    const details = { reason: error?.code ?? 'UNREACHABLE', ...(certificate && { certificate }) };
    // The operating system's error message ends with the address, which the text already includes.
    const detail = message.replace(` ${address}`, '');
    return { text: `: ${address} ${error === null ? '' : `${error.code} `}(${detail})${suffix}`, details };
  }

  /** Returns why no command can be sent to the leader of `group`, or undefined if the leader is reachable. */
  sendBlockerFor(group: string): SendBlocker | undefined {
    if (this.firstAvailable() === undefined) {
      const { text, details } = this.unreachableReason;
      return { code: 'UNREACHABLE', message: `no node of the cluster could be reached${text}`, details };
    }
    const leader = this.leaderOf(group);
    const details = { group, leader };
    if (leader !== '' && this.connectedLink(leader) !== undefined) return undefined;
    const unusable = this.unusableNodeBlockerFor(leader);
    if (unusable !== undefined) return { ...unusable, details: { ...details, ...unusable.details } };
    const loss = this.explainQuorumLoss(group);
    return {
      code: leader === '' ? 'NO_LEADER' : 'UNREACHABLE',
      message: loss?.message ?? this.#describeMissingLeader(group, leader),
      details: { ...details, ...loss?.details },
    };
  }

  /** Returns the node's refusal, if the last attempt to reach it ended at a connection limit or at its release. */
  unusableNodeBlockerFor(node: string): SendBlocker | undefined {
    const error = this.#links.find((link) => link.node === node && isNodeUnusable(link.lastFailure))?.lastFailure
      ?.error;
    if (node === '' || !error) return undefined;
    return {
      code: 'UNREACHABLE',
      message: `no connection to ${node}: ${error.message}`,
      details: { reason: error.code },
    };
  }

  /** Returns the cause and the remedy for an error, if there is evidence that `group` has no reachable quorum. */
  explainQuorumLoss(group: string): Omit<SendBlocker, 'code'> | undefined {
    const quorum = this.quorum?.findLoss(group);
    if (quorum === undefined) return undefined;
    const { needed, available, unreachable, separated } = quorum;
    const nodes = unreachable.length + separated.length === 1 ? 'it' : `${needed - available.length} of them`;
    const remedy = `${unreachable.length === 0 ? '' : 'start or '}reconnect ${nodes}`;
    return { message: `${describeQuorumLoss(quorum)} (${remedy})`, details: { group, quorum } };
  }

  #describeMissingLeader(group: string, leader: string): string {
    if (leader !== '') {
      const problem = this.identity?.source?.problem;
      const cause = problem === undefined ? '' : `: ${problem}`;
      return `node ${leader}, the last known leader of Raft group ${group}, could not be reached${cause}`;
    }
    return this.refusalBlockerFor(group)?.message ?? `Raft group ${group} has no leader`;
  }

  /** Explains the timeout of a command whose leader refuses it, and is trusted again between the attempts. */
  refusalBlockerFor(group: string): SendBlocker | undefined {
    const refusal = this.#refusalByGroup.get(group);
    if (refusal === undefined || this.#timers.now() - refusal.at_ms > REFUSAL_VALID_MS) return undefined;
    if (this.leaderReportedBy(refusal.link, group) !== refusal.link.node) return undefined;
    const message = `Raft group ${group} has no working leader: on ${refusal.link.node}, ${refusal.message}`;
    return { code: 'DEADLINE', message, details: { group } };
  }

  /** Explains the timeout of a command whose shard has a leader, but on another side of a partition than group `c`. */
  separationBlockerFor(group: string): SendBlocker | undefined {
    const link = this.leaderLink(group);
    if (!link?.isCutOff || !this.hasClaimant(COORDINATION_GROUP)) return undefined;
    const cause = `${link.node}, the leader of Raft group ${group}, is cut off from Raft group ${COORDINATION_GROUP}`;
    const effect = 'it cannot verify a new session or recall a cached key';
    const message = `${cause}, so ${effect} (repair the network between the nodes)`;
    return { code: 'DEADLINE', message, details: { group, cut_off: link.node } };
  }

  /** Returns the next link after `link` that is up, in round-robin order. This is `link` itself if no other is up. */
  nextAfter(link: Link | undefined): Link | undefined {
    const start = link === undefined ? 0 : this.#links.indexOf(link) + 1;
    for (let i = 0; i < this.#links.length; i++) {
      const next = this.#links[(start + i) % this.#links.length];
      if (next?.isUp) return next;
    }
    return undefined;
  }

  recordLeader(group: string, term: number, link: Link): void {
    if (this.#leaders.recordLeader(group, term, link.node, link.node)) this.#notifyLeaderChanged(group);
  }

  /** Records that the link's node does not lead `group`. The error's details can name the leader and its address. */
  recordRedirect(group: string, link: Link, { code, message, details }: ConcordError): void {
    if (code === 'NO_LEADER' && this.leaderReportedBy(link, group) === link.node)
      this.#refusalByGroup.set(group, { link, message, at_ms: this.#timers.now() });
    if (code === 'MOVED') this.#groupsNotOnAllNodes.add(group);
    const { leader, address } = parseLeaderHint(details);
    if (leader !== '' && address !== '' && !this.#addressByMember.has(leader)) this.#addMember(leader, address);
    this.#leaders.recordRedirect(group, link.node, leader);
    if (this.leaderOf(group) === '' && this.#recheckTimer.slot === UNSET_SLOT)
      this.#timers.set(this.#recheckTimer, LEADER_RECHECK_MS);
  }

  /** Without this, a client whose calls wait for a leader would never learn that the same leader works again. */
  #restoreLeaders(): void {
    for (const link of this.#links.filter(({ isUp }) => isUp))
      for (const [group, term, leader] of this.#reportByLink.get(link) ?? [])
        if (leader === link.node && this.leaderOf(group) === '') this.recordLeader(group, term, link);
  }

  /** Flushes all queued messages and closes every link permanently. */
  stop(): void {
    this.#isClosed = true;
    this.#timers.clear(this.#recheckTimer);
    for (const link of [...this.#links]) link.stop();
  }

  listRelays(node: string): string[] {
    const futile = [this, this.#mainLinks]
      .flatMap((pool) => (pool === undefined ? [] : [...pool.#downMembersByLink]))
      // Only a member's own address always leads to that member. A load balancer can choose another node next time.
      .flatMap(([link, down]) => (down.includes(node) ? [this.#addressByMember.get(link.node)] : []));
    return this.#listAllRelays(node).filter((address) => !futile.includes(address));
  }

  #listAllRelays(node: string): string[] {
    if (node === '') return [];
    const memberAddresses = new Set(this.#addressByMember.values());
    const direct = this.#relaysTo(node).map(({ dialRoute }) => dialRoute.address);
    return [...new Set([...direct, ...this.#seeds.filter((address) => !memberAddresses.has(address))])];
  }

  /** The links whose nodes can relay to `node`, best first. */
  #relaysTo(node: string): Link[] {
    return [...this.ranked, ...(this.#mainLinks?.ranked ?? [])].filter(
      (other) => other.node !== node && !other.isRelayed,
    );
  }

  /** Also moves the relayed links off avoided nodes, if there is a better relay. */
  #applyAvoided(report: MessageOf<'avoided'>): void {
    this.#avoided = report;
    for (const link of this.#links.filter(({ isUp, isRelayed }) => isUp && isRelayed)) {
      const relays = this.#relaysTo(link.node);
      const current = relays.find(({ dialRoute }) => dialRoute.address === link.dialRoute.address);
      if (current !== undefined && this.isAvoided(current.node) && relays.some((other) => this.#rankOf(other) === 0))
        link.leavePath(`the relay ${current.node} is slow or drained`, 'relay');
    }
    this.#notifyLinksChanged();
  }

  #applyDownMembers(reporter: Link, down: readonly string[]): void {
    const missing = this.#links.filter(({ isUp, node }) => !isUp && this.reportedStateOf(node) === 'down');
    this.#downMembersByLink.set(reporter, down);
    for (const link of missing) if (!down.includes(link.node)) link.dialer.onMemberReturned();
  }

  /** A lease outlasts a blocked event loop, whose acks must not wait for a probe, but not a frozen process. */
  needsProbeAfter(pause_ms: number): boolean {
    return this.session?.isOpen ? this.session.leaseRemaining_ms <= 0 : pause_ms > PROBE_AFTER_PAUSE_MS;
  }

  buildHello(to: string): MessageOf<'hello'> {
    return {
      kind: 'hello',
      protocol: PROTOCOL_VERSION,
      cluster: this.#cluster,
      role: 'client',
      id: this.#clientId,
      incarnation: '',
      bootstrapped: false,
      address: '',
      features: withClaim(
        withClaim(
          [
            FEATURE_FLOW,
            FEATURE_RESERVE,
            FEATURE_WAKEUP,
            FEATURE_VERSIONS,
            FEATURE_CHUNKED_VALUES,
            FEATURE_CHUNK_RENEWAL,
            FEATURE_AVOIDED,
          ],
          'os_user',
          this.#env.osUser,
        ),
        'purpose',
        this.#env.purpose,
      ),
      auth: this.#env.network.identity?.secret() ?? NO_SECRET,
      recorded: '',
      as_of: 0,
      to,
    };
  }

  checkWelcome(welcome: MessageOf<'welcome'>): ConcordError | undefined {
    return this.#checkCluster(welcome) ?? checkRelease(welcome);
  }

  #checkCluster(welcome: MessageOf<'welcome'>): ConcordError | undefined {
    const { cluster } = welcome;
    const expected = this.#cluster;
    const hasSameName = expected.split('#')[0] === cluster.split('#')[0];
    if (hasSameName && !isBootstrapped(expected)) return this.#checkMembership(welcome);
    if (expected === '' || expected === cluster) return undefined;
    if (hasSameName && !isBootstrapped(cluster))
      return new ConcordError(
        'NOT_FOUNDED',
        `the node has not been bootstrapped yet, so the client cannot verify that it belongs to cluster ${expected}`,
      );
    return new ConcordError(
      'WRONG_CLUSTER',
      `the node belongs to cluster ${cluster}, but this client uses cluster ${expected}`,
    );
  }

  /**
   * A client that connected before the bootstrap learns the full cluster name only from its next handshake, which waits
   * for an idle link. Until then, it recognises its cluster by the members' ids and data directories.
   */
  #checkMembership({ cluster, id, incarnation }: MessageOf<'welcome'>): ConcordError | undefined {
    const isReplaced = this.#links.some((link) => link.node === id && ![incarnation, ''].includes(link.incarnation));
    if (this.#mapIndex === 0 || (this.isMember(id) && !isReplaced)) return undefined;
    const problem = `node ${id} ${isReplaced ? 'restarted with a different data directory' : 'is not a known member'}`;
    return isBootstrapped(cluster)
      ? new ConcordError('WRONG_CLUSTER', `${problem}, so cluster ${cluster} is not the one that this client uses`)
      : new ConcordError('NOT_FOUNDED', `${problem}, and may not belong to cluster ${this.#cluster}`);
  }

  onLinkUp(link: Link, welcome: MessageOf<'welcome'>): boolean {
    const duplicate = this.#links.find((other) => other !== link && other.isUp && other.node === link.node);
    if (duplicate !== undefined) {
      this.#links.splice(this.#links.indexOf(link), 1);
      this.#dialMissingMembers();
      return false;
    }
    // The full name includes a digest, so from now on the client refuses other clusters with the same short name.
    if (!isBootstrapped(this.#cluster)) this.#cluster = welcome.cluster;
    if (!this.#addressByMember.has(welcome.id)) this.#addMember(welcome.id, welcome.address || link.address);
    this.#dialMissingMembers();
    if (link.isRelayed) {
      // A path test is too expensive to follow each failed connect of a fleet, so the link does not suspect itself.
      for (const pool of this.#clientPools) if (pool !== this) pool.connectedLink(link.node)?.suspectPath();
    } else {
      // The new link can be the first relay for the others.
      for (const other of this.#links) other.testSuspectPath();
    }
    for (const watcher of this.#watchers) watcher.onLinkUp?.(link);
    this.#notifyLinksChanged();
    return true;
  }

  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    this.#downMembersByLink.delete(link);
    if (this.#isClosed || !this.#links.includes(link)) return;
    // An outdated link was closed only to repeat its handshake. Watchers are notified if the reconnect fails.
    if (link.isHandshakeStale) link.isHandshakeStale = false;
    else for (const watcher of this.#watchers) watcher.onLinkDown?.(link, wasUp, reason);
    if (wasUp) this.#dialMissingMembers();
    if (wasUp) this.#notifyLinksChanged();
  }

  onPush(link: Link, push: PushMessage): void {
    // The node was bootstrapped after this link's handshake. Only a new handshake provides the full cluster name.
    if (push.kind === 'leaders' && push.map > 0 && !isBootstrapped(link.cluster)) link.isHandshakeStale = true;
    if (push.kind === 'avoided') this.#applyDownMembers(link, push.down);
    if (push.kind === 'avoided' && push.map > (this.#avoided?.map ?? 0)) this.#applyAvoided(push);
    const changed = push.kind === 'leaders' ? this.#applyLeaders(link, push) : NO_GROUPS;
    for (const watcher of this.#watchers) watcher.onPush?.(link, push);
    for (const group of changed) this.#notifyLeaderChanged(group);
  }

  #notifyLinksChanged(): void {
    for (const watcher of this.#watchers) watcher.onLinksChanged?.();
  }

  #notifyLeaderChanged(group: string): void {
    for (const watcher of this.#watchers) watcher.onLeaderChanged?.(group);
  }

  /** Applies a node's report of the members and leaders. Returns the Raft groups whose leader has changed. */
  #applyLeaders(link: Link, { members, groups, shards, map }: MessageOf<'leaders'>): string[] {
    const changed: string[] = [];
    // A node without a cluster map may have lost its data, and then reports the number of shards of a new cluster.
    if (this.#shards === 0 || (map > 0 && shards > 0)) this.#shards = shards;
    this.#applyMembers(members, map);
    this.#reportByLink.set(link, groups);
    for (const [group, term, leader] of groups) {
      if (group === COORDINATION_GROUP) link.recordCoordinator(leader);
      if (!this.#leaders.recordLeader(group, term, leader, link.node)) continue;
      changed.push(group);
      if (leader !== '') this.#links.find((candidate) => candidate.node === leader)?.dialer.reconnectNow();
    }
    return changed;
  }

  /** Updates the member list, unless the report is from an older cluster map, whose members can be out of date. */
  #applyMembers(members: MessageOf<'leaders'>['members'], mapIndex: number): void {
    if (mapIndex < this.#mapIndex) return;
    for (const [id, address] of members) this.#addMember(id, address);
    if (mapIndex === this.#mapIndex) return;
    this.#mapIndex = mapIndex;
    const ids = new Set(members.map(([id]) => id));
    for (const id of [...this.#addressByMember.keys()]) if (!ids.has(id)) this.#removeMember(id);
  }

  #removeMember(id: string): void {
    this.#addressByMember.delete(id);
    this.#removedMembers.add(id);
    for (const link of this.#links.filter(({ node }) => node === id)) {
      this.#links.splice(this.#links.indexOf(link), 1);
      this.#downMembersByLink.delete(link);
      link.retire();
    }
    this.#dialMissingMembers();
    for (const watcher of this.#watchers) watcher.onMemberRemoved?.(id);
    // Wake the queries to the removed node, so that they look for another route.
    this.#notifyLinksChanged();
  }

  #addMember(id: string, address: string): void {
    if (!this.#addressByMember.has(id) && this.#addressByMember.size >= LIMITS.members_max) return;
    const previous = this.#addressByMember.get(id);
    this.#addressByMember.set(id, address);
    this.#removedMembers.delete(id);
    const link =
      this.#links.find((candidate) => candidate.node === id) ??
      this.#links.find((candidate) => candidate.address === address);
    if (link === undefined) this.#addLink(address, { node: id, isSeed: false });
    else if (link.node === '') link.node = id;
    // A seed address that was not the member's own, such as a tunnel, stays valid when the member's address changes.
    else if (link.node === id && (!link.isSeed || link.address === previous)) link.setAddress(address);
  }

  #addLink(address: string, options: { node: string; isSeed: boolean }): void {
    if (this.#isClosed || this.#links.length >= LINKS_MAX) return;
    const link = new Link(this.#env, this.#timers, this, address, options);
    this.#links.push(link);
    link.dialer.connect();
  }
}

/** After bootstrap, a cluster's name ends with `#` and a digest of its initial members. */
export function isBootstrapped(cluster: string): boolean {
  return cluster.includes('#');
}

export function checkRelease(welcome: Pick<MessageOf<'welcome'>, 'id' | 'features'>): ConcordError | undefined {
  if (entryVersionOf(welcome) >= OLDEST_PEER_ENTRY_VERSION) return undefined;
  const problem = `node ${welcome.id} runs a release before ${OLDEST_PEER_RELEASE}, which this client does not support`;
  return new ConcordError(
    'VERSION',
    `${problem}: upgrade all nodes to ${OLDEST_PEER_RELEASE} or later before the clients`,
  );
}

/** True if a connection failed for a reason that explains more than "unreachable": a full or an outdated node. */
function isNodeUnusable(reason: CloseReason | undefined): boolean {
  return isNodeFull(reason) || reason?.error?.code === 'VERSION';
}

function parseLeaderHint({ leader, address }: ErrorDetails): { leader: string; address: string } {
  return {
    leader: typeof leader === 'string' && leader.length <= LIMITS.id_length_max ? leader : '',
    address: typeof address === 'string' && address.length <= LIMITS.address_length_max ? address : '',
  };
}
