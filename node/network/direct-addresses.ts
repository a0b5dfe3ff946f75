/**
 * Exchanges the direct addresses (see `PeerAddresses`) of members that advertise host names. A replaced pod has a new
 * IP address, while DNS caches still return the old one. Each node therefore reports its own IP address, passes on
 * those of its peers, and stores them: at the end of a fast rollout, the last pod has only stale names.
 */
import { hasHostName, isAddress, parseAddress } from '../../protocol/platform/address.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import type { MemberFeatures } from './features.js';
import { type Gossip, MESSAGE_VERSIONS } from './gossip.js';
import { directAddressOf, type PeerLinks } from './peer-links.js';

/** Changes within this time share one report, because each report lists all members and goes to all of them. */
const REPORT_DELAY_MS = 20;
/** After this time since the start, DNS caches are assumed to have this node's address. Kubernetes caches for 30 s. */
const STALE_NAME_MS = 35_000;

type MemberAddress = [id: string, address: string];

interface MemberLinks {
  readonly peers: PeerLinks;
  readonly features: MemberFeatures;
  readonly gossip: Gossip;
}

export class DirectAddresses {
  readonly #scheduler: Scheduler;
  readonly #links: MemberLinks;
  readonly #store: (addresses: readonly MemberAddress[]) => void;
  /** The members to which each connected peer has a link. A peer of an older release reports them only on connect. */
  readonly #linkedByPeer = new Map<string, readonly string[]>();
  /** The address of this node's listener, or '' if this node advertises no host name. */
  #listening = '';
  #reportTimer: Timer | null = null;
  #staleNameTimer: Timer | null = null;
  #isStopped = false;

  constructor(scheduler: Scheduler, links: MemberLinks, store: (addresses: readonly MemberAddress[]) => void) {
    this.#scheduler = scheduler;
    this.#links = links;
    this.#store = store;
  }

  start(advertised: string, listening: string): void {
    if (!hasHostName(advertised)) return;
    this.#listening = listening;
    this.#staleNameTimer = this.#scheduler.after(STALE_NAME_MS, () => {
      this.#staleNameTimer = null;
      for (const peer of this.#links.peers.connected()) this.#links.gossip.setLeadershipDeclined(peer, false);
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#reportTimer?.cancel();
    this.#staleNameTimer?.cancel();
  }

  /** Returns the members to which a peer has a link, but this node has none. */
  findMissingLinks(): string[] {
    const { peers } = this.#links;
    const linked = new Set([...this.#linkedByPeer.values()].flat());
    return peers.ids().filter((id) => linked.has(id) && !peers.isUp(id));
  }

  hasReportedLink(peer: string, other: string): boolean {
    return this.#linkedByPeer.get(peer)?.includes(other) === true;
  }

  onLinkUp(peer: string): void {
    const { peers, gossip } = this.#links;
    this.#report(peer, this.#listPeers());
    this.scheduleReport();
    // An older release proxies clients only to this node's name. A link that it has opened shows that the name works.
    if (this.#staleNameTimer !== null && !this.#isSupportedBy(peer) && !peers.isInbound(peer))
      gossip.setLeadershipDeclined(peer, true);
  }

  onLinkDown(peer: string): void {
    this.#linkedByPeer.delete(peer);
    this.scheduleReport();
  }

  /** Returns true if the message needs no further handling. */
  receive(peer: string, message: WireMessage): boolean {
    if (message.kind !== 'direct_addresses' && message.kind !== 'addresses') return false;
    const linked = message.members.map(([id]) => id);
    this.#linkedByPeer.set(peer, linked);
    if (message.kind === 'addresses') return false;
    const { peers } = this.#links;
    for (const [id, address] of message.members.filter(([, address]) => isAddress(address))) {
      const addresses = peers.addressesOf(id);
      if (id !== peer) peers.addDirectHint(id, address);
      else if (addresses !== undefined) {
        if (addresses.direct !== address) this.scheduleReport();
        addresses.setDirect('reported', address);
      }
    }
    return true;
  }

  /** Sends the current links and addresses to all peers soon, and stores the addresses. */
  scheduleReport(): void {
    if (this.#isStopped) return;
    this.#reportTimer ??= this.#scheduler.after(REPORT_DELAY_MS, () => {
      this.#reportTimer = null;
      const members = this.#listPeers();
      for (const [peer] of members) this.#report(peer, members);
      this.#store(members.filter(([, address]) => address !== ''));
    });
  }

  #listPeers(): MemberAddress[] {
    const { peers } = this.#links;
    return peers.connected().map((id) => [id, peers.addressesOf(id)?.direct ?? '']);
  }

  #report(peer: string, members: readonly MemberAddress[]): void {
    const { peers, features } = this.#links;
    const others = members.filter(([id]) => id !== peer);
    const known = others.filter(([, address]) => address !== '');
    if (this.#isSupportedBy(peer))
      peers.send(peer, { kind: 'direct_addresses', members: [[peers.self, this.#ownAddressFor(peer)], ...others] });
    else if (known.length > 0 && features.supports(peer, MESSAGE_VERSIONS.addresses))
      peers.send(peer, { kind: 'addresses', members: known });
  }

  /** A listener on all interfaces is reached most likely at the one that the link to `peer` uses. */
  #ownAddressFor(peer: string): string {
    if (this.#listening === '') return '';
    return (
      directAddressOf(parseAddress(this.#listening).host, this.#listening) ||
      directAddressOf(this.#links.peers.localHostOf(peer), this.#listening)
    );
  }

  #isSupportedBy(peer: string): boolean {
    return this.#links.features.supports(peer, MESSAGE_VERSIONS.direct_addresses);
  }
}
