/** Exchanges status with the connected members: free disk space, durable progress, latency, clocks and addresses. */
import { isDeepStrictEqual } from 'node:util';
import type { RoundTrip } from '../../protocol/schema/node-state.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import type { Environment } from '../environment/environment.js';
import type { MemberFeatures } from './features.js';
import {
  decodeLatencyReport,
  EMPTY_REPORT,
  encodeLatencyReport,
  hasChangedMaterially,
  type LatencyReport,
} from './latency-report.js';
import type { MemberClocks } from './member-clocks.js';
import type { PeerLinks } from './peer-links.js';

/** Time that a link's idle timeout allows for a ping and its pong, in addition to the election timeout. */
const PING_ALLOWANCE_MS = 1000;
/** Link timeouts assume at least this election timeout, because reconnecting costs more than a short stall. */
export const ELECTION_MS_MIN = 1000;

export type BudgetReport = MessageOf<'eviction_budget'>;
export type PressureReport = MessageOf<'pressure'>;
const NO_PRESSURE: PressureReport = { kind: 'pressure', level: 0, reserve_bytes: 0, targets: [] };

export class Gossip {
  readonly #env: Environment;
  readonly #peers: PeerLinks;
  readonly #clocks: MemberClocks;
  readonly #features: MemberFeatures;
  readonly #election_ms: number;
  readonly #peersLowOnSpace = new Set<string>();
  readonly #peersBehind = new Set<string>();
  readonly #pressureByPeer = new Map<string, PressureReport>();
  readonly #keyPressureByPeer = new Map<string, number>();
  readonly #evictionBudgetByPeer = new Map<string, BudgetReport>();
  readonly #latencyByPeer = new Map<string, LatencyReport>();
  #sentLatency = EMPTY_REPORT;
  #evictionBudget: BudgetReport | undefined;
  #keyPressure = 0;
  #pressure = NO_PRESSURE;
  #isLowOnSpace = false;
  #isBehind = true;
  #isStarting = true;
  #awaitsClients = false;

  constructor(
    env: Environment,
    links: { peers: PeerLinks; clocks: MemberClocks; features: MemberFeatures },
    election_ms: number,
  ) {
    this.#env = env;
    this.#peers = links.peers;
    this.#clocks = links.clocks;
    this.#features = links.features;
    this.#election_ms = election_ms;
  }

  /** True while this node catches up after starting or joining a Raft group, and while its disk is stalled or full. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /** True until this node has caught up for the first time since it started. */
  get isStarting(): boolean {
    return this.#isStarting;
  }

  get isAnyPeerLowOnSpace(): boolean {
    return this.#peersLowOnSpace.size > 0;
  }

  peersWithSpace(): string[] {
    return this.#peers.connected().filter((id) => !this.#peersLowOnSpace.has(id));
  }

  setLowOnSpace(isLow: boolean): void {
    if (isLow === this.#isLowOnSpace) return;
    this.#isLowOnSpace = isLow;
    this.#broadcast({ kind: 'room', lacking: isLow });
  }

  pressureOf(peer: string): PressureReport {
    return this.#pressureByPeer.get(peer) ?? NO_PRESSURE;
  }

  setPressure(report: PressureReport): void {
    if (isDeepStrictEqual(report, this.#pressure)) return;
    this.#pressure = report;
    this.#broadcast(report);
  }

  get hasAnyPeerKeyPressure(): boolean {
    return this.#keyPressureByPeer.size > 0;
  }

  keyPressureOf(peer: string): number {
    return this.#keyPressureByPeer.get(peer) ?? 0;
  }

  setKeyPressure(level: number): void {
    if (level === this.#keyPressure) return;
    this.#keyPressure = level;
    this.#broadcast({ kind: 'key_pressure', level });
  }

  evictionBudgetOf(peer: string): BudgetReport | undefined {
    return this.#evictionBudgetByPeer.get(peer);
  }

  setEvictionBudget(report: BudgetReport): void {
    this.#evictionBudget = report;
    this.#broadcast(report);
  }

  latencyOf(peer: string): LatencyReport | undefined {
    return this.#latencyByPeer.get(peer);
  }

  /** Returns true if the report has changed enough to be sent. */
  setLatency(report: LatencyReport): boolean {
    if (!hasChangedMaterially(this.#sentLatency, report, (peer) => this.#peers.isUp(peer))) return false;
    this.#sentLatency = report;
    this.#broadcast(encodeLatencyReport(report));
    return true;
  }

  /** A node that only answers a peer's heartbeats has no samples of its own, and uses those of the peer. */
  roundTripTo(peer: string): RoundTrip | undefined {
    if (!this.#peers.isUp(peer)) return undefined;
    return (
      this.#peers.roundTrips.summarize(peer, this.#env.scheduler.now()) ??
      this.latencyOf(peer)?.roundTrips.get(this.#peers.self) ??
      this.#sentLatency.roundTrips.get(peer)
    );
  }

  reportStalledPath(member: string): void {
    for (const peer of this.#peers.connected())
      if (peer !== member) this.#peers.send(peer, { kind: 'path_stalled', member });
  }

  isPeerBehind(peer: string): boolean {
    return this.#peersBehind.has(peer);
  }

  setBehind(isBehind: boolean): void {
    if (isBehind === this.#isBehind) return;
    this.#isBehind = isBehind;
    this.#isStarting &&= isBehind;
    this.#broadcastBehind();
  }

  /** While set, peers give this node no leadership, because clients could reach it only through relays. */
  setAwaitsClients(awaitsClients: boolean): void {
    if (awaitsClients === this.#awaitsClients) return;
    this.#awaitsClients = awaitsClients;
    this.#broadcastBehind();
  }

  #broadcastBehind(): void {
    this.#broadcast({ kind: 'behind', is: this.#isBehind || this.#awaitsClients });
  }

  /** Returns how long a healthy link to the member can be idle, in ms. */
  idleTimeoutOf(peer: string): number {
    const peer_ms = this.#features.electionTimeoutOf(peer);
    const election_ms = Math.max(ELECTION_MS_MIN, this.#election_ms, Number.isFinite(peer_ms) ? peer_ms : 0);
    return election_ms + PING_ALLOWANCE_MS;
  }

  onLinkUp(peer: string, isBootstrapped: boolean): void {
    if (this.#isLowOnSpace) this.#peers.send(peer, { kind: 'room', lacking: true });
    if (this.#pressure.level > 0) this.#peers.send(peer, this.#pressure);
    if (this.#keyPressure > 0) this.#peers.send(peer, { kind: 'key_pressure', level: this.#keyPressure });
    if (this.#evictionBudget !== undefined) this.#peers.send(peer, this.#evictionBudget);
    if (this.#sentLatency !== EMPTY_REPORT) this.#peers.send(peer, encodeLatencyReport(this.#sentLatency));
    if (this.#isBehind || this.#awaitsClients) this.#peers.send(peer, { kind: 'behind', is: true });
    // The clock request precedes all Raft messages, so a member that votes for this node has reported its clock.
    this.#clocks.onLinkUp(peer);
    const others = this.#peers.connected().filter((id) => id !== peer);
    if (isBootstrapped && others.length > 0)
      this.#peers.send(peer, { kind: 'addresses', members: others.map((id) => [id, this.#peers.addressOf(id)]) });
  }

  onLinkDown(peer: string): void {
    this.#peersLowOnSpace.delete(peer);
    this.#peersBehind.delete(peer);
    this.#pressureByPeer.delete(peer);
    this.#keyPressureByPeer.delete(peer);
    this.#evictionBudgetByPeer.delete(peer);
    this.#latencyByPeer.delete(peer);
    this.#clocks.onLinkDown(peer);
  }

  /** Returns true if the message needs no further handling. */
  receive(peer: string, message: WireMessage): boolean {
    switch (message.kind) {
      case 'addresses':
        for (const [id, address] of message.members) this.#peers.addAddressHint(id, address);
        return true;
      case 'clock_ask':
        this.#peers.send(peer, {
          kind: 'clock',
          sent: message.sent,
          wall: Math.max(0, Math.floor(this.#env.wall())),
        });
        return true;
      case 'clock':
        this.#clocks.onTimeResponse(peer, message.sent, message.wall);
        return true;
      case 'pressure':
        this.#pressureByPeer.set(peer, message);
        return true;
      case 'key_pressure':
        if (message.level > 0) this.#keyPressureByPeer.set(peer, message.level);
        else this.#keyPressureByPeer.delete(peer);
        return true;
      case 'eviction_budget':
        this.#evictionBudgetByPeer.set(peer, message);
        return true;
      case 'latency':
        this.#latencyByPeer.set(peer, decodeLatencyReport(message));
        return true;
      case 'room':
        if (message.lacking) this.#peersLowOnSpace.add(peer);
        else this.#peersLowOnSpace.delete(peer);
        return false;
      case 'behind':
        if (message.is) this.#peersBehind.add(peer);
        else this.#peersBehind.delete(peer);
        return false;
      default:
        return false;
    }
  }

  #broadcast(message: WireMessage): void {
    for (const peer of this.#peers.connected()) this.#peers.send(peer, message);
  }
}
