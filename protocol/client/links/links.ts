/** The links to every known member, and the ways to choose one: by name, by leadership, or the nearest. */

import type { TimerHeap } from '../../alarms.js';
import type { CloseReason } from '../../connection.js';
import type { ClientIdentity, Env } from '../../env.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../messages.js';
import { LeaderTable } from './leaders.js';
import { Link, type LinkOwner, type PushMessage } from './link.js';
import type { Member } from './member.js';

/** Links of one client: at worst there are two addresses for each member. */
const LINKS_MAX = 2 * LIMITS.members_max;
const NONE_TRIED: ReadonlySet<Link> = new Set();
const NO_GROUPS: readonly string[] = [];
const NO_SECRET = Buffer.alloc(0);

/** What the links tell whoever watches them. Each watcher has the methods that it needs. */
export interface LinksWatcher {
  onLinkUp?(link: Link): void;
  /** A link that was up is lost; or an attempt to connect has failed, and `wasUp` is false. */
  onLinkDown?(link: Link, wasUp: boolean, reason: CloseReason): void;
  /** A node has sent news. The links have taken in `leaders` already. */
  onPush?(link: Link, push: PushMessage): void;
  /** A link came or went: whatever waits for a way to a node may have one. */
  onLinksChanged?(): void;
  /** Another node leads this group: whatever waits for a way to its leader may have one. */
  onLeaderChanged?(group: string): void;
  /** This node is no member any more, and its link is gone for good. */
  onMemberRemoved?(node: string): void;
}

/** Why a command cannot be sent. */
export interface SendBlocker {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

/** All links of a client. */
export class LinkPool implements LinkOwner {
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #watchers: LinksWatcher[] = [];
  /** The name that the program gave, or else that of the first node that welcomed us: a client never connects to two clusters. */
  #cluster: string;
  readonly #clientId: string;
  readonly #idleChecks_max: number | undefined;
  readonly #leaders = new LeaderTable();
  /** Groups of which a node has said that it has no replica. */
  readonly #partlyHostedGroups = new Set<string>();
  #shards = 0;
  /** In order of preference: the addresses given, then members as they became known. */
  readonly #links: Link[] = [];
  /**
   * The addresses that the program gave. They stay in use for as long as the client lives: behind a load balancer, a tunnel or a name another node may
   * answer each time, so no address belongs to one member.
   */
  #seeds: readonly string[] = [];
  readonly #members = new Map<string, string>();
  /** Index of the entry that last changed the map of the cluster, as far as nodes have told; 0 before. The members are those of that map. */
  #mapIndex = 0;
  #isClosed = false;

  /** `patience`: as for `Link`. */
  constructor(env: Env, timers: TimerHeap, options: { cluster: string; clientId: string; idleChecks_max?: number }) {
    this.#env = env;
    this.#timers = timers;
    this.#cluster = options.cluster;
    this.#clientId = options.clientId;
    this.#idleChecks_max = options.idleChecks_max;
  }

  /** Watchers are told in the order in which they came. */
  watch(watcher: LinksWatcher): void {
    this.#watchers.push(watcher);
  }

  /** Starts to connect to these addresses. */
  start(addresses: readonly string[]): void {
    this.#seeds = [...new Set(addresses)];
    this.#dialSeeds();
  }

  /** Connects to each given address that has no link. */
  #dialSeeds(): void {
    for (const address of this.#seeds)
      if (!this.#links.some((link) => link.address === address)) this.#addLink(address, { node: '', isSeed: true });
  }

  /** Makes a link to every member that has none. While no link is up, also one to each given address: the members may have moved. */
  #dialMissing(): void {
    for (const [id, address] of this.#members)
      if (!this.#links.some(({ node }) => node === id)) this.#addLink(address, { node: id, isSeed: false });
    if (this.firstAvailable() === undefined) this.#dialSeeds();
  }

  /** How this client shows who it is, where it has to. */
  get identity(): ClientIdentity | undefined {
    return this.#env.network.identity;
  }

  /** How many shards the cluster has; 0 before a node has told. */
  get shards(): number {
    return this.#shards;
  }

  get all(): readonly Link[] {
    return this.#links;
  }

  get members(): readonly Member[] {
    return [...this.#members].map(([id, address]) => ({ id, address, connected: this.get(id) !== undefined }));
  }

  isMember(node: string): boolean {
    return this.#members.has(node);
  }

  /** The link to that node when it is up. */
  get(node: string): Link | undefined {
    return this.#links.find((link) => link.isUp && link.node === node);
  }

  /** The link to the leader of `group` when it is known and up. */
  leaderLink(group: string): Link | undefined {
    const node = this.#leaders.leaderOf(group);
    return node === '' ? undefined : this.get(node);
  }

  /** The link on which a read of `group` is to be asked first: that to its leader, where not every node has a replica. undefined: any link will do. */
  readLink(group: string): Link | undefined {
    return this.#partlyHostedGroups.has(group) ? this.leaderLink(group) : undefined;
  }

  /** The name of the leader of `group`, or ''. */
  leaderOf(group: string): string {
    return this.#leaders.leaderOf(group);
  }

  /** When this changes, commands that were sent to the leader of `group` should be sent again. */
  epoch(group: string): number {
    return this.#leaders.epoch(group);
  }

  /** The first link that is up, in order of preference, but for those in `tried`. A node that stops is asked only when there is no other. */
  firstAvailable(tried: ReadonlySet<Link> = NONE_TRIED): Link | undefined {
    const isUsable = (link: Link) => link.isUp && !tried.has(link);
    return this.#links.find((link) => isUsable(link) && !link.isStopping) ?? this.#links.find(isUsable);
  }

  /** Where members can be called, and the hello for each address: first the leader of `group`, then the members with a link that is up, then all others. */
  routesFor(group: string): { readonly address: string; readonly hello: MessageOf<'hello'> }[] {
    const leader = this.leaderLink(group);
    const connected = this.#links
      .filter((link) => link.isUp)
      .sort((a, b) => Number(b === leader) - Number(a === leader));
    const others = this.#links
      .filter((link) => !link.isUp)
      .flatMap((link) => [
        { address: link.address, to: '' },
        { address: this.relayAddress(link, 0), to: link.node },
      ]);
    return [...connected.map(({ dialRoute }) => dialRoute), ...others]
      .filter(({ address }) => address !== '')
      .map(({ address, to }) => ({ address, hello: this.buildHello(to) }));
  }

  /** Why nodes cannot be reached, for errors. What a node has said itself comes before what the network says. */
  get unreachableReason(): { readonly text: string; readonly details: ErrorDetails } {
    const problem = this.identity?.source?.problem;
    if (problem !== undefined) return { text: `: ${problem}`, details: { reason: 'LOGIN_FAILED' } };
    const failures = this.#links.flatMap(({ address, failure }) =>
      failure === undefined ? [] : [{ address, ...failure }],
    );
    const [first, ...others] = failures.sort((a, b) => Number(b.by === 'them') - Number(a.by === 'them'));
    if (first === undefined) return { text: '', details: {} };
    const { address, error, message } = first;
    const suffix = others.length === 0 ? '' : `, and ${others.length} more`;
    const reason = error?.code ?? 'UNREACHABLE';
    // The system repeats the address at the end of its message.
    const detail = message.replace(` ${address}`, '');
    return { text: `: ${address} ${error === null ? '' : `${error.code} `}(${detail})${suffix}`, details: { reason } };
  }

  /** Why nothing can be sent to the leader of `group`, or undefined when something can. */
  sendBlockerFor(group: string): SendBlocker | undefined {
    if (this.firstAvailable() === undefined) {
      const { text, details } = this.unreachableReason;
      return { code: 'UNREACHABLE', message: `no node of the cluster could be reached${text}`, details };
    }
    const leader = this.leaderOf(group);
    const details = { group, leader };
    if (leader === '') return { code: 'NO_LEADER', message: `Raft group ${group} has no leader`, details };
    if (this.get(leader) !== undefined) return undefined;
    const problem = this.identity?.source?.problem;
    const cause = problem === undefined ? '' : `: ${problem}`;
    return {
      code: 'UNREACHABLE',
      message: `node ${leader}, the leader of Raft group ${group}, could not be reached${cause}`,
      details,
    };
  }

  /** The next link that is up after `link`, going round; the same one when there is no other. */
  nextAfter(link: Link | undefined): Link | undefined {
    const start = link === undefined ? 0 : this.#links.indexOf(link) + 1;
    for (let i = 0; i < this.#links.length; i++) {
      const next = this.#links[(start + i) % this.#links.length];
      if (next?.isUp) return next;
    }
    return undefined;
  }

  /** The node of `link` has answered a command: so it leads `group`. */
  recordLeader(group: string, term: number, link: Link): void {
    if (this.#leaders.recordLeader(group, term, link.node, link.node)) this.#notifyLeaderChanged(group);
  }

  /** The node of `link` does not lead `group`. The details of its refusal may name the leader: {leader, address}. */
  recordRedirect(group: string, link: Link, { code, details }: ConcordError): void {
    if (code === 'MOVED') this.#partlyHostedGroups.add(group);
    const { leader, address } = parseLeaderHint(details);
    if (leader !== '' && address !== '' && !this.#members.has(leader)) this.#addMember(leader, address);
    this.#leaders.recordRedirect(group, link.node, leader);
  }

  /** Closes every link for good, after all queued messages have been sent. */
  stop(): void {
    this.#isClosed = true;
    for (const link of [...this.#links]) link.stop();
  }

  relayAddress(link: Link, attempt: number): string {
    if (link.node === '') return '';
    const memberAddresses = new Set(this.#members.values());
    const direct = this.#links
      .filter((other) => other !== link && other.isUp && !other.isRelayed)
      .map(({ dialRoute }) => dialRoute.address);
    const relays = [...new Set([...direct, ...this.#seeds.filter((address) => !memberAddresses.has(address))])];
    return relays[attempt % relays.length] ?? '';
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
      features: [],
      auth: this.#env.network.identity?.secret() ?? NO_SECRET,
      recorded: '',
      as_of: 0,
      to,
    };
  }

  checkWelcome({ cluster, id, incarnation }: MessageOf<'welcome'>): ConcordError | undefined {
    const expected = this.#cluster;
    if (expected === '' || expected === cluster) return undefined;
    const hasSameName = expected.split('#')[0] === cluster.split('#')[0];
    if (hasSameName && !isBootstrapped(expected)) {
      // A node with other data may be of a namesake. Those that have seen our cluster founded are about to tell its full name.
      const isReplaced = this.#links.some((link) => link.node === id && ![incarnation, ''].includes(link.incarnation));
      if (!isReplaced || !this.#links.some((link) => link.isUp && link.isOutdated)) return undefined;
      return new ConcordError(
        'NOT_FOUNDED',
        `node ${id} restarted with a different data directory, and may not belong to cluster ${expected}`,
      );
    }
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

  onLinkUp(link: Link, welcome: MessageOf<'welcome'>): boolean {
    const duplicate = this.#links.find((other) => other !== link && other.isUp && other.node === link.node);
    if (duplicate !== undefined) {
      this.#links.splice(this.#links.indexOf(link), 1);
      this.#dialMissing();
      return false;
    }
    // The full name has a digest in it: from now on another cluster of the same name is refused.
    if (!isBootstrapped(this.#cluster)) this.#cluster = welcome.cluster;
    if (!this.#members.has(welcome.id)) this.#addMember(welcome.id, welcome.address || link.address);
    this.#dialMissing();
    for (const watcher of this.#watchers) watcher.onLinkUp?.(link);
    this.#notifyLinksChanged();
    return true;
  }

  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    if (this.#isClosed || !this.#links.includes(link)) return;
    // This client has dropped the connection itself, to be welcomed anew. If the next attempt fails, watchers hear of that.
    if (link.isOutdated) link.isOutdated = false;
    else for (const watcher of this.#watchers) watcher.onLinkDown?.(link, wasUp, reason);
    if (wasUp) this.#dialMissing();
    if (wasUp) this.#notifyLinksChanged();
  }

  onPush(link: Link, push: PushMessage): void {
    // The node has got members since it welcomed us. Only another welcome tells the full name of its cluster.
    if (push.kind === 'leaders' && push.map > 0 && !isBootstrapped(link.cluster)) link.isOutdated = true;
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

  /** Learns what a node knows of the cluster. Returns the groups whose leaders have changed. */
  #applyLeaders(link: Link, { members, groups, shards, map }: MessageOf<'leaders'>): string[] {
    const changed: string[] = [];
    this.#shards ||= shards;
    this.#applyMembers(members, map);
    for (const [group, term, leader] of groups) {
      if (!this.#leaders.recordLeader(group, term, leader, link.node)) continue;
      changed.push(group);
      if (leader !== '') this.#links.find((candidate) => candidate.node === leader)?.reconnectNow();
    }
    return changed;
  }

  /** A node with an older map than others names members that have left, and does not know the new ones: it is not believed. */
  #applyMembers(members: MessageOf<'leaders'>['members'], mapIndex: number): void {
    if (mapIndex < this.#mapIndex) return;
    for (const [id, address] of members) this.#addMember(id, address);
    if (mapIndex === this.#mapIndex) return;
    this.#mapIndex = mapIndex;
    const ids = new Set(members.map(([id]) => id));
    for (const id of [...this.#members.keys()]) if (!ids.has(id)) this.#removeMember(id);
  }

  #removeMember(id: string): void {
    this.#members.delete(id);
    for (const link of this.#links.filter(({ node }) => node === id)) {
      this.#links.splice(this.#links.indexOf(link), 1);
      link.stop();
    }
    this.#dialMissing();
    for (const watcher of this.#watchers) watcher.onMemberRemoved?.(id);
    // Questions to that node look for another way.
    this.#notifyLinksChanged();
  }

  #addMember(id: string, address: string): void {
    if (!this.#members.has(id) && this.#members.size >= LIMITS.members_max) return;
    const previous = this.#members.get(id);
    this.#members.set(id, address);
    const link =
      this.#links.find((candidate) => candidate.node === id) ??
      this.#links.find((candidate) => candidate.address === address);
    if (link === undefined) this.#addLink(address, { node: id, isSeed: false });
    else if (link.node === '') link.node = id;
    // A given address that was not the member's own, such as a tunnel, stays valid when the member moves.
    else if (link.node === id && (!link.isSeed || link.address === previous)) link.setAddress(address);
  }

  #addLink(address: string, options: { node: string; isSeed: boolean }): void {
    if (this.#isClosed || this.#links.length >= LINKS_MAX) return;
    const link = new Link(this.#env, this.#timers, this, address, { ...options, idleChecks_max: this.#idleChecks_max });
    this.#links.push(link);
    link.connect();
  }
}

/** Once a cluster has members, its name ends with a # and a digest of the first of them. */
function isBootstrapped(cluster: string): boolean {
  return cluster.includes('#');
}

function parseLeaderHint({ leader, address }: ErrorDetails): { leader: string; address: string } {
  return {
    leader: typeof leader === 'string' && leader.length <= LIMITS.id_length_max ? leader : '',
    address: typeof address === 'string' && address.length <= LIMITS.address_length_max ? address : '',
  };
}
