/** The links to every known member, and the ways to choose one: by name, by leadership, or the nearest. */

import type { TimerHeap } from '../../alarms.js';
import type { CloseReason } from '../../connection.js';
import type { ClientIdentity, Env } from '../../env.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../messages.js';
import { Leaders } from './leaders.js';
import { Link, type LinkOwner, type News } from './link.js';
import type { Member } from './member.js';

/** Links of one client: at worst there are two addresses for each member. */
const LINKS_MAX = 2 * LIMITS.members_max;
const NONE_TRIED: ReadonlySet<Link> = new Set();
const NONE: readonly string[] = [];
const NO_SECRET = Buffer.alloc(0);

/** What the links tell whoever watches them. Each watcher has the methods that it needs. */
export interface LinksWatcher {
  linkUp?(link: Link): void;
  /** A link that was up is lost; or an attempt to connect has failed, and `wasUp` is false. */
  linkDown?(link: Link, wasUp: boolean, reason: CloseReason): void;
  /** A node has sent news. The links have taken in `leaders` already. */
  linkNews?(link: Link, news: News): void;
  /** A link came or went: whatever waits for a way to a node may have one. */
  linksChanged?(): void;
  /** Another node leads this group: whatever waits for a way to its leader may have one. */
  leaderChanged?(group: string): void;
  /** This node is no member any more, and its link is gone for good. */
  memberGone?(node: string): void;
}

/** Why a command cannot be sent. */
export interface Obstacle {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

/** All links of a client. */
export class Links implements LinkOwner {
  readonly #env: Env;
  readonly #alarms: TimerHeap;
  readonly #watchers: LinksWatcher[] = [];
  /** The name that the program gave, or else that of the first node that welcomed us: a client never connects to two clusters. */
  #cluster: string;
  readonly #clientId: string;
  readonly #patience: number | undefined;
  readonly #leaders = new Leaders();
  /** Groups of which a node has said that it has no replica. */
  readonly #moved = new Set<string>();
  #shards = 0;
  /** In order of preference: the addresses given, then members as they became known. */
  readonly #links: Link[] = [];
  /**
   * The addresses that the program gave. They stay in use for as long as the client lives: behind a load balancer, a tunnel or a name another node may
   * answer each time, so no address belongs to one member.
   */
  #given: readonly string[] = [];
  readonly #members = new Map<string, string>();
  /** Index of the entry that last changed the map of the cluster, as far as nodes have told; 0 before. The members are those of that map. */
  #map = 0;
  #closed = false;

  /** `patience`: as for `Link`. */
  constructor(env: Env, alarms: TimerHeap, options: { cluster: string; clientId: string; patience?: number }) {
    this.#env = env;
    this.#alarms = alarms;
    this.#cluster = options.cluster;
    this.#clientId = options.clientId;
    this.#patience = options.patience;
  }

  /** Watchers are told in the order in which they came. */
  watch(watcher: LinksWatcher): void {
    this.#watchers.push(watcher);
  }

  /** Starts to connect to these addresses. */
  start(addresses: readonly string[]): void {
    this.#given = [...new Set(addresses)];
    this.#callGiven();
  }

  /** Connects to each given address that has no link. */
  #callGiven(): void {
    for (const address of this.#given)
      if (!this.#links.some((link) => link.address === address)) this.#add(address, { node: '', seed: true });
  }

  /** Makes a link to every member that has none. While no link is up, also one to each given address: the members may have moved. */
  #reachAll(): void {
    for (const [id, address] of this.#members)
      if (!this.#links.some(({ node }) => node === id)) this.#add(address, { node: id, seed: false });
    if (this.nearest() === undefined) this.#callGiven();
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

  knows(node: string): boolean {
    return this.#members.has(node);
  }

  /** The link to that node when it is up. */
  get(node: string): Link | undefined {
    return this.#links.find((link) => link.up && link.node === node);
  }

  /** The link to the leader of `group` when it is known and up. */
  leader(group: string): Link | undefined {
    const node = this.#leaders.of(group);
    return node === '' ? undefined : this.get(node);
  }

  /** The link on which a read of `group` is to be asked first: that to its leader, where not every node has a replica. undefined: any link will do. */
  reader(group: string): Link | undefined {
    return this.#moved.has(group) ? this.leader(group) : undefined;
  }

  /** The name of the leader of `group`, or ''. */
  leaderOf(group: string): string {
    return this.#leaders.of(group);
  }

  /** When this changes, commands that were sent to the leader of `group` should be sent again. */
  epoch(group: string): number {
    return this.#leaders.epoch(group);
  }

  /** The first link that is up, in order of preference, but for those in `tried`. A node that stops is asked only when there is no other. */
  nearest(tried: ReadonlySet<Link> = NONE_TRIED): Link | undefined {
    const able = (link: Link) => link.up && !tried.has(link);
    return this.#links.find((link) => able(link) && !link.isLeaving) ?? this.#links.find(able);
  }

  /** Where members can be called, and the hello for each address: first the leader of `group`, then the members with a link that is up, then all others. */
  ways(group: string): { readonly address: string; readonly hello: MessageOf<'hello'> }[] {
    const leader = this.leader(group);
    const up = this.#links.filter((link) => link.up).sort((a, b) => Number(b === leader) - Number(a === leader));
    const others = this.#links
      .filter((link) => !link.up)
      .flatMap((link) => [
        { address: link.address, to: '' },
        { address: this.way(link, 0), to: link.node },
      ]);
    return [...up.map(({ called }) => called), ...others]
      .filter(({ address }) => address !== '')
      .map(({ address, to }) => ({ address, hello: this.hello(to) }));
  }

  /** Why nodes cannot be reached, for errors. What a node has said itself comes before what the network says. */
  get reasons(): { readonly text: string; readonly details: ErrorDetails } {
    const problem = this.identity?.source?.problem;
    if (problem !== undefined) return { text: `: ${problem}`, details: { reason: 'LOGIN_FAILED' } };
    const failures = this.#links.flatMap(({ address, failure }) =>
      failure === undefined ? [] : [{ address, ...failure }],
    );
    const [first, ...others] = failures.sort((a, b) => Number(b.by === 'them') - Number(a.by === 'them'));
    if (first === undefined) return { text: '', details: {} };
    const { address, error, message } = first;
    const more = others.length === 0 ? '' : `, and ${others.length} more`;
    const reason = error?.code ?? 'UNREACHABLE';
    // The system repeats the address at the end of its message.
    const said = message.replace(` ${address}`, '');
    return { text: `: ${address} ${error === null ? '' : `${error.code} `}(${said})${more}`, details: { reason } };
  }

  /** Why nothing can be sent to the leader of `group`, or undefined when something can. */
  obstacleTo(group: string): Obstacle | undefined {
    if (this.nearest() === undefined) {
      const { text, details } = this.reasons;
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
  after(link: Link | undefined): Link | undefined {
    const start = link === undefined ? 0 : this.#links.indexOf(link) + 1;
    for (let i = 0; i < this.#links.length; i++) {
      const next = this.#links[(start + i) % this.#links.length];
      if (next?.up) return next;
    }
    return undefined;
  }

  /** The node of `link` has answered a command: so it leads `group`. */
  leads(group: string, term: number, link: Link): void {
    if (this.#leaders.learn(group, term, link.node, link.node)) this.#tellLeader(group);
  }

  /** The node of `link` does not lead `group`. The details of its refusal may name the leader: {leader, address}. */
  refused(group: string, link: Link, { code, details }: ConcordError): void {
    if (code === 'MOVED') this.#moved.add(group);
    const { leader, address } = leaderIn(details);
    if (leader !== '' && address !== '' && !this.#members.has(leader)) this.#addMember(leader, address);
    this.#leaders.refused(group, link.node, leader);
  }

  /** Closes every link for good, after all queued messages have been sent. */
  stop(): void {
    this.#closed = true;
    for (const link of [...this.#links]) link.stop();
  }

  way(link: Link, attempt: number): string {
    if (link.node === '') return '';
    const own = new Set(this.#members.values());
    const direct = this.#links
      .filter((other) => other !== link && other.up && !other.led)
      .map(({ called }) => called.address);
    const ways = [...new Set([...direct, ...this.#given.filter((address) => !own.has(address))])];
    return ways[attempt % ways.length] ?? '';
  }

  hello(to: string): MessageOf<'hello'> {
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

  refusal({ cluster, id, incarnation }: MessageOf<'welcome'>): ConcordError | undefined {
    const known = this.#cluster;
    if (known === '' || known === cluster) return undefined;
    const isNamesake = known.split('#')[0] === cluster.split('#')[0];
    if (isNamesake && !isFounded(known)) {
      // A node with other data may be of a namesake. Those that have seen our cluster founded are about to tell its full name.
      const isReplaced = this.#links.some((link) => link.node === id && ![incarnation, ''].includes(link.incarnation));
      if (!isReplaced || !this.#links.some((link) => link.up && link.outdated)) return undefined;
      return new ConcordError(
        'NOT_FOUNDED',
        `node ${id} restarted with a different data directory, and may not belong to cluster ${known}`,
      );
    }
    if (isNamesake && !isFounded(cluster))
      return new ConcordError(
        'NOT_FOUNDED',
        `the node has not been bootstrapped yet, so the client cannot verify that it belongs to cluster ${known}`,
      );
    return new ConcordError(
      'WRONG_CLUSTER',
      `the node belongs to cluster ${cluster}, but this client uses cluster ${known}`,
    );
  }

  linkUp(link: Link, welcome: MessageOf<'welcome'>): boolean {
    const twin = this.#links.find((other) => other !== link && other.up && other.node === link.node);
    if (twin !== undefined) {
      this.#links.splice(this.#links.indexOf(link), 1);
      this.#reachAll();
      return false;
    }
    // The full name has a digest in it: from now on another cluster of the same name is refused.
    if (!isFounded(this.#cluster)) this.#cluster = welcome.cluster;
    if (!this.#members.has(welcome.id)) this.#addMember(welcome.id, welcome.address || link.address);
    this.#reachAll();
    for (const watcher of this.#watchers) watcher.linkUp?.(link);
    this.#tellChange();
    return true;
  }

  linkDown(link: Link, wasUp: boolean, reason: CloseReason): void {
    if (this.#closed || !this.#links.includes(link)) return;
    // This client has dropped the connection itself, to be welcomed anew. If the next attempt fails, watchers hear of that.
    if (link.outdated) link.outdated = false;
    else for (const watcher of this.#watchers) watcher.linkDown?.(link, wasUp, reason);
    if (wasUp) this.#reachAll();
    if (wasUp) this.#tellChange();
  }

  linkNews(link: Link, news: News): void {
    // The node has got members since it welcomed us. Only another welcome tells the full name of its cluster.
    if (news.kind === 'leaders' && news.map > 0 && !isFounded(link.cluster)) link.outdated = true;
    const changed = news.kind === 'leaders' ? this.#learn(link, news) : NONE;
    for (const watcher of this.#watchers) watcher.linkNews?.(link, news);
    for (const group of changed) this.#tellLeader(group);
  }

  #tellChange(): void {
    for (const watcher of this.#watchers) watcher.linksChanged?.();
  }

  #tellLeader(group: string): void {
    for (const watcher of this.#watchers) watcher.leaderChanged?.(group);
  }

  /** Learns what a node knows of the cluster. Returns the groups whose leaders have changed. */
  #learn(link: Link, { members, groups, shards, map }: MessageOf<'leaders'>): string[] {
    const changed: string[] = [];
    this.#shards ||= shards;
    this.#learnMembers(members, map);
    for (const [group, term, leader] of groups) {
      if (!this.#leaders.learn(group, term, leader, link.node)) continue;
      changed.push(group);
      if (leader !== '') this.#links.find((known) => known.node === leader)?.hurry();
    }
    return changed;
  }

  /** A node with an older map than others names members that have left, and does not know the new ones: it is not believed. */
  #learnMembers(members: MessageOf<'leaders'>['members'], map: number): void {
    if (map < this.#map) return;
    for (const [id, address] of members) this.#addMember(id, address);
    if (map === this.#map) return;
    this.#map = map;
    const ids = new Set(members.map(([id]) => id));
    for (const id of [...this.#members.keys()]) if (!ids.has(id)) this.#removeMember(id);
  }

  #removeMember(id: string): void {
    this.#members.delete(id);
    for (const link of this.#links.filter(({ node }) => node === id)) {
      this.#links.splice(this.#links.indexOf(link), 1);
      link.stop();
    }
    this.#reachAll();
    for (const watcher of this.#watchers) watcher.memberGone?.(id);
    // Questions to that node look for another way.
    this.#tellChange();
  }

  #addMember(id: string, address: string): void {
    if (!this.#members.has(id) && this.#members.size >= LIMITS.members_max) return;
    const previous = this.#members.get(id);
    this.#members.set(id, address);
    const link =
      this.#links.find((known) => known.node === id) ?? this.#links.find((known) => known.address === address);
    if (link === undefined) this.#add(address, { node: id, seed: false });
    else if (link.node === '') link.node = id;
    // A given address that was not the member's own, such as a tunnel, stays valid when the member moves.
    else if (link.node === id && (!link.seed || link.address === previous)) link.move(address);
  }

  #add(address: string, options: { node: string; seed: boolean }): void {
    if (this.#closed || this.#links.length >= LINKS_MAX) return;
    const link = new Link(this.#env, this.#alarms, this, address, { ...options, patience: this.#patience });
    this.#links.push(link);
    link.connect();
  }
}

/** Once a cluster has members, its name ends with a # and a digest of the first of them. */
function isFounded(cluster: string): boolean {
  return cluster.includes('#');
}

function leaderIn({ leader, address }: ErrorDetails): { leader: string; address: string } {
  return {
    leader: typeof leader === 'string' && leader.length <= LIMITS.id_length_max ? leader : '',
    address: typeof address === 'string' && address.length <= LIMITS.address_length_max ? address : '',
  };
}
