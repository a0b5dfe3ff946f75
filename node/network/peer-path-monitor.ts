/**
 * Finds the members whose path carries heartbeats but no large packets, as with a wrong MTU. A slow verdict cannot move
 * work off such a member, because a handover needs its links. So this node refuses the link, and the member loses its
 * work as if it were partitioned. Paths are tested only after a sign of a stall, so a healthy cluster sends nothing.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { Env } from '../../protocol/platform/env.js';
import { CallbackTimer, TimerHeap } from '../../protocol/platform/timer-heap.js';
import { countSpareVoters, type VoterSets } from '../../protocol/schema/failure-tolerance.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { PeerLinks } from './peer-links.js';
import { type PeerPathResult, PeerPathTest } from './peer-path-test.js';

/**
 * A path is broken after two stalled tests in a row, which wait for these multiples of the link's idle timeout. The
 * second handshake shows that the member has not just paused, and the longer wait that the path is not just narrow.
 */
const STALL_FACTORS = { first: 0.5, second: 2 } as const;
/** The pause before the next test of a path, however many clients ask for a relay in the meantime. */
const TEST_PAUSE_MS = 4000;

export interface PeerPathHost {
  readonly peers: PeerLinks;
  /** Returns the hello with which this node connects to a member as a client. */
  createHello(peer: string): MessageOf<'hello'>;
  idleTimeoutOf(peer: string): number;
  listVoterSets(): VoterSets;
  /** Makes the other members test their paths to `peer`, which may only have carried nothing large yet. */
  reportStall(peer: string): void;
}

interface PeerPath {
  test: PeerPathTest | undefined;
  readonly timer: CallbackTimer;
  nextTestAt_ms: number;
  /** True if the last test has stalled. */
  hasStalled: boolean;
  /** True if the last test with a clear result has broken the link. */
  hasBrokenLink: boolean;
  isBroken: boolean;
  /** False for a test that a peer's report has caused. Otherwise the members would prompt each other forever. */
  shouldReport: boolean;
}

export class PeerPathMonitor {
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #host: PeerPathHost;
  readonly #pathByPeer = new Map<string, PeerPath>();
  /** Each member's boot ID when its link last came up. */
  readonly #bootIdByPeer = new Map<string, string>();

  constructor(env: Env, host: PeerPathHost) {
    this.#env = env;
    this.#timers = new TimerHeap(env.scheduler);
    this.#host = host;
  }

  /** Called for a sign that a connection to the member has stalled. */
  suspect(peer: string): void {
    this.#scheduleTest(peer).shouldReport = true;
  }

  onStallReported(peer: string): void {
    if (this.#host.peers.isUp(peer)) this.#scheduleTest(peer);
  }

  #scheduleTest(peer: string): PeerPath {
    const path = getOrInsert(this.#pathByPeer, peer, () => ({
      test: undefined,
      timer: new CallbackTimer(() => this.#startTest(peer)),
      nextTestAt_ms: Number.NEGATIVE_INFINITY,
      hasStalled: false,
      hasBrokenLink: false,
      isBroken: false,
      shouldReport: false,
    }));
    if (path.test === undefined) this.#timers.set(path.timer, path.nextTestAt_ms - this.#timers.now());
    return path;
  }

  /** Returns why this node refuses a link to the member, or null. A link that a majority needs is better than none. */
  findRefusal(peer: string): ConcordError | null {
    if (this.#pathByPeer.get(peer)?.isBroken !== true || !this.#hasMajorityWithout(peer)) return null;
    return this.#createStallError(peer);
  }

  /** Returns why a handshake with the member times out, or null if no test suggests a reason. */
  explainTimeout(peer: string): ConcordError | null {
    return this.#pathByPeer.get(peer)?.hasBrokenLink ? this.#createStallError(peer) : null;
  }

  #createStallError(peer: string): ConcordError {
    const message = `small packets pass between ${this.#host.peers.self} and ${peer}, but large ones are lost`;
    return new ConcordError('UNREACHABLE', message, { details: { cause: 'mtu' } });
  }

  onLinkPong(peer: string, correlation: number): void {
    this.#pathByPeer.get(peer)?.test?.onLinkPong(correlation);
  }

  /** If the member has not restarted since its previous link, that link may have stalled. */
  onLinkUp(peer: string, bootId: string): void {
    this.#pathByPeer.get(peer)?.test?.onLinkUp();
    if (this.#bootIdByPeer.get(peer) === bootId) this.suspect(peer);
    this.#bootIdByPeer.set(peer, bootId);
  }

  onLinkDown(peer: string): void {
    this.#pathByPeer.get(peer)?.test?.onLinkDown();
  }

  stop(): void {
    this.#timers.stop();
    for (const { test } of this.#pathByPeer.values()) test?.stop();
  }

  /** A Raft group on a few of the members can need a link that the majority of all members does not. */
  #hasMajorityWithout(peer: string): boolean {
    const { peers } = this.#host;
    const isUsable = (id: string) =>
      id === peers.self || (id !== peer && peers.isUp(id) && this.#pathByPeer.get(id)?.isBroken !== true);
    const voterSets = this.#host.listVoterSets().filter((ids) => ids.includes(peers.self) && ids.includes(peer));
    return countSpareVoters([[peers.self, ...peers.ids()], ...voterSets], isUsable) >= 0;
  }

  #startTest(peer: string): void {
    const { peers } = this.#host;
    const path = this.#pathByPeer.get(peer);
    const [address] = peers.addressesOf(peer)?.forProxy ?? [];
    if (path === undefined || address === undefined) {
      this.#pathByPeer.delete(peer);
      return;
    }
    const linkTimeout_ms = this.#host.idleTimeoutOf(peer);
    path.test = new PeerPathTest(this.#env, this.#timers, {
      peer,
      address,
      hello: this.#host.createHello(peer),
      linkTimeout_ms,
      stall_ms: linkTimeout_ms * STALL_FACTORS[path.hasStalled ? 'second' : 'first'],
      canRiskLink: () => this.#hasMajorityWithout(peer),
      sendOnLink: (message) => peers.send(peer, message),
      onResult: (result) => this.#onResult(peer, path, result),
    });
  }

  #onResult(peer: string, path: PeerPath, result: PeerPathResult): void {
    path.test = undefined;
    if (path.shouldReport && (result === 'stalled' || result === 'broke link')) this.#host.reportStall(peer);
    path.shouldReport = false;
    path.isBroken = isBrokenAfter(path, result);
    if (result !== 'unclear') path.hasBrokenLink = result === 'broke link';
    path.hasStalled = result === 'stalled';
    const isUnconfirmed = path.hasStalled && !path.isBroken;
    path.nextTestAt_ms = this.#timers.now() + (isUnconfirmed ? 0 : TEST_PAUSE_MS);
    if (path.hasStalled || path.hasBrokenLink) this.#scheduleTest(peer);
    const refusal = this.findRefusal(peer);
    if (refusal !== null) this.#host.peers.closeStalledLink(peer, refusal);
  }
}

/** One test never suffices, because a member that pauses at the wrong moment fails it too. */
function isBrokenAfter({ isBroken, hasStalled, hasBrokenLink }: PeerPath, result: PeerPathResult): boolean {
  if (result === 'stalled') return isBroken || hasStalled;
  // If handshakes stall for their size, the link cannot return anyway, and so needs no refusal.
  if (result === 'broke link') return hasBrokenLink;
  // A stalled handshake upholds only a verdict that began with one. Otherwise the member may merely be busy now.
  return result === 'unclear' && isBroken && hasBrokenLink;
}
