/**
 * Exchanges the direct addresses (see `PeerAddresses`) of members that advertise host names. A replaced pod has a new
 * IP address, while DNS caches still return the old one. Each node therefore reports its own IP address, passes on
 * those of its peers, and stores them: at the end of a fast rollout, the last pod has only stale names.
 */
import { hasHostName, isAddress, parseAddress } from '../../protocol/platform/address.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { directAddressOf, type PeerLinks } from './peer-links.js';

/** Changes within this time share one report, because each report lists all members and goes to all of them. */
const REPORT_DELAY_MS = 20;

type MemberAddress = [id: string, address: string];

export class DirectAddresses {
  readonly #scheduler: Scheduler;
  readonly #peers: PeerLinks;
  readonly #store: (addresses: readonly MemberAddress[]) => void;
  /** The members to which each connected peer has a link. */
  readonly #linkedByPeer = new Map<string, readonly string[]>();
  /** The address of this node's listener, or '' if this node advertises no host name. */
  #listening = '';
  #reportTimer: Timer | null = null;
  #isStopped = false;

  constructor(scheduler: Scheduler, peers: PeerLinks, store: (addresses: readonly MemberAddress[]) => void) {
    this.#scheduler = scheduler;
    this.#peers = peers;
    this.#store = store;
  }

  start(advertised: string, listening: string): void {
    if (hasHostName(advertised)) this.#listening = listening;
  }

  stop(): void {
    this.#isStopped = true;
    this.#reportTimer?.cancel();
  }

  /** Returns the members to which a peer has a link, but this node has none. */
  findMissingLinks(): string[] {
    const linked = new Set([...this.#linkedByPeer.values()].flat());
    return this.#peers.ids().filter((id) => linked.has(id) && !this.#peers.isUp(id));
  }

  hasReportedLink(peer: string, other: string): boolean {
    return this.#linkedByPeer.get(peer)?.includes(other) === true;
  }

  onLinkUp(peer: string): void {
    this.#report(peer, this.#listPeers());
    this.scheduleReport();
  }

  onLinkDown(peer: string): void {
    this.#linkedByPeer.delete(peer);
    this.scheduleReport();
  }

  /** Returns true if the message needs no further handling. */
  receive(peer: string, message: WireMessage): boolean {
    if (message.kind !== 'direct_addresses') return false;
    const linked = message.members.map(([id]) => id);
    this.#linkedByPeer.set(peer, linked);
    for (const [id, address] of message.members.filter(([, address]) => isAddress(address))) {
      const addresses = this.#peers.addressesOf(id);
      if (id !== peer) this.#peers.addDirectHint(id, address);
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
    return this.#peers.connected().map((id) => [id, this.#peers.addressesOf(id)?.direct ?? '']);
  }

  #report(peer: string, members: readonly MemberAddress[]): void {
    const others = members.filter(([id]) => id !== peer);
    this.#peers.send(peer, {
      kind: 'direct_addresses',
      members: [[this.#peers.self, this.#ownAddressFor(peer)], ...others],
    });
  }

  /** A listener on all interfaces is reached most likely at the one that the link to `peer` uses. */
  #ownAddressFor(peer: string): string {
    if (this.#listening === '') return '';
    return (
      directAddressOf(parseAddress(this.#listening).host, this.#listening) ||
      directAddressOf(this.#peers.localHostOf(peer), this.#listening)
    );
  }
}
