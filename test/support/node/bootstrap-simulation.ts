/**
 * Randomized simulation of cluster bootstrap: three nodes connect in any order, crash between any two steps, and can
 * lose a data directory.
 */
import { Bootstrap, hasMembersDigest, type PeerIntroduction } from '../../../node/network/bootstrap.js';
import { type Identity, newIdentity } from '../../../node/storage/identity.js';
import type { Random } from '../../../protocol/platform/env.js';

/** A handshake message in flight. It is dropped if its sender or receiver has restarted since it was sent. */
interface HandshakeMessage {
  readonly from: BootstrappingNode;
  readonly to: BootstrappingNode;
  readonly startCountSum: number;
  readonly kind: 'hello' | 'welcome' | 'introduction';
  readonly content: PeerIntroduction;
}

/** The bootstrap state of one simulated node, on disk and in memory. */
class BootstrappingNode {
  readonly id: string;
  readonly #members: readonly string[];
  disk: Identity;
  bootstrap: Bootstrap;
  /** Identities whose write to disk has not completed yet. */
  pendingWrites: Identity[] = [];
  startCount = 0;
  /**
   * True if the node has stopped itself because of a fatal bootstrap error. After a restart it detects the error again.
   */
  stopped = false;

  constructor(id: string, members: readonly string[], incarnation: string) {
    this.id = id;
    this.#members = members;
    this.disk = newIdentity('test', id, incarnation);
    this.bootstrap = new Bootstrap(this.disk, members, 1);
  }

  start(): void {
    this.startCount++;
    this.pendingWrites = [];
    this.stopped = false;
    this.bootstrap = new Bootstrap(this.disk, this.#members, 1);
    if (this.bootstrap.start().action === 'remember') this.pendingWrites.push(this.bootstrap.identity);
  }

  /** Builds the introduction that this node sends to the node `to`. */
  introductionFor(to: string): PeerIntroduction {
    const { cluster, incarnation, bootstrapped, members } = this.bootstrap.durableIdentity;
    return { id: this.id, cluster, incarnation, bootstrapped, recorded: members[to] ?? '' };
  }
}

/** One simulated bootstrap. If `canLoseData` is set, one node can lose its data directory once, at any time. */
export class BootstrapSimulation {
  readonly nodes: readonly BootstrappingNode[];
  readonly trace: string[] = [];
  /** ID of the node that lost its data directory, or ''. */
  lostNodeId = '';
  readonly #random: Random;
  readonly #messagesInFlight: HandshakeMessage[] = [];
  /** The cluster name and incarnations on the first node that bootstrapped. They must never change. */
  #bootstrappedCluster: { readonly name: string; readonly incarnations: Readonly<Record<string, string>> } | null =
    null;
  #incarnationCount = 0;
  #canLoseData: boolean;

  constructor(random: Random, canLoseData: boolean, ids: readonly string[] = ['n1', 'n2', 'n3']) {
    this.#random = random;
    this.#canLoseData = canLoseData;
    this.nodes = ids.map((id) => new BootstrappingNode(id, ids, this.#nextIncarnation()));
    for (const node of this.nodes) node.start();
  }

  runSteps(steps: number): void {
    for (let step = 0; step < steps; step++) this.#runRandomEvent();
  }

  /** Restarts stopped nodes, then completes all messages and writes until the state is stable. */
  heal(): void {
    for (const node of this.nodes) if (node.stopped) this.#crash(node, false);
    for (let round = 0; round < 12; round++) {
      for (const from of this.nodes) for (const to of this.nodes) if (from.id < to.id) this.#sendHello(from, to);
      for (let done = false; !done;) {
        done = this.#messagesInFlight.length === 0;
        while (this.#messagesInFlight.length > 0) this.#deliver(0);
        for (const node of this.nodes) while (node.pendingWrites.length > 0) this.#completeWrite(node);
        done &&= this.#messagesInFlight.length === 0;
      }
    }
  }

  get bootstrappedIds(): readonly string[] {
    return this.nodes
      .filter((node) => node.bootstrap.durableIdentity.bootstrapped && !node.stopped)
      .map(({ id }) => id);
  }

  /** IDs of the nodes whose identity on disk is marked as bootstrapped. */
  get durableMemberIds(): readonly string[] {
    return this.nodes.filter(({ disk }) => disk.bootstrapped).map(({ id }) => id);
  }

  /** The name of the cluster that was bootstrapped, or ''. */
  get cluster(): string {
    return this.#bootstrappedCluster?.name ?? '';
  }

  /** True while every member still has the data directory with which the cluster was bootstrapped. */
  get hasOriginalData(): boolean {
    const cluster = this.#bootstrappedCluster;
    return cluster === null || this.nodes.every(({ id, disk }) => cluster.incarnations[id] === disk.incarnation);
  }

  #runRandomEvent(): void {
    const node = this.#pickRandom(this.nodes);
    switch (this.#random.uint32() % 10) {
      case 0:
      case 1: {
        const other = this.#pickRandom(this.nodes);
        if (node.id < other.id) this.#sendHello(node, other);
        break;
      }
      case 2:
      case 3:
      case 4:
      case 5:
        if (this.#messagesInFlight.length > 0) this.#deliver(this.#random.uint32() % this.#messagesInFlight.length);
        break;
      case 6:
      case 7:
        if (node.pendingWrites.length > 0) this.#completeWrite(node);
        break;
      case 8:
        if (this.#random.uint32() % 3 === 0) this.#crash(node, this.#random.uint32() % 2 === 0);
        break;
      default:
        if (this.#canLoseData && this.#random.uint32() % 6 === 0) this.#loseDataDirectory(node);
    }
  }

  #sendHello(from: BootstrappingNode, to: BootstrappingNode): void {
    if (!from.stopped && !to.stopped) this.#send(from, to, 'hello');
  }

  #deliver(index: number): void {
    const [message] = this.#messagesInFlight.splice(index, 1);
    if (message === undefined) return;
    const { from, to, kind, content } = message;
    if (message.startCountSum !== from.startCount + to.startCount || from.stopped || to.stopped) return;
    const outcome = to.bootstrap.admitPeer(content);
    this.trace.push(`${to.id} receives ${kind} from ${from.id} ${content.cluster}: ${outcome.action}`);
    if (outcome.action === 'stop') to.stopped = true;
    // A node that has not bootstrapped stops if a peer rejects it as an unknown member.
    if (
      outcome.action === 'refuse' &&
      outcome.error.code === 'UNKNOWN_MEMBER' &&
      !from.bootstrap.durableIdentity.bootstrapped
    )
      from.stopped = true;
    if (outcome.action === 'remember') to.pendingWrites.push(to.bootstrap.identity);
    if (outcome.action === 'refuse' || outcome.action === 'stop') return;
    if (kind === 'hello') this.#send(to, from, 'welcome');
    if (kind !== 'introduction') this.#sendIntroduction(to, from);
  }

  #completeWrite(node: BootstrappingNode): void {
    const identity = node.pendingWrites.shift();
    if (identity === undefined) return;
    node.disk = identity;
    node.bootstrap.markDurable(identity);
    this.trace.push(`${node.id} has persisted ${identity.cluster} ${identity.bootstrapped ? 'bootstrapped' : ''}`);
    this.#checkSingleCluster(node);
    for (const other of this.nodes) if (other !== node) this.#sendIntroduction(node, other);
  }

  /** Crashes and restarts a node. If `written` is true, its oldest pending write reaches the disk first. */
  #crash(node: BootstrappingNode, written: boolean): void {
    const [next] = node.pendingWrites;
    if (written && next !== undefined) node.disk = next;
    this.trace.push(`${node.id} crashes`);
    node.start();
    this.#checkSingleCluster(node);
  }

  #loseDataDirectory(node: BootstrappingNode): void {
    this.#canLoseData = false;
    this.lostNodeId = node.id;
    this.trace.push(`${node.id} loses its data directory`);
    node.disk = newIdentity('test', node.id, this.#nextIncarnation());
    node.start();
  }

  #sendIntroduction(from: BootstrappingNode, to: BootstrappingNode): void {
    if (hasMembersDigest(from.bootstrap.durableIdentity)) this.#send(from, to, 'introduction');
  }

  #send(from: BootstrappingNode, to: BootstrappingNode, kind: HandshakeMessage['kind']): void {
    this.#messagesInFlight.push({
      from,
      to,
      startCountSum: from.startCount + to.startCount,
      kind,
      content: from.introductionFor(to.id),
    });
  }

  /** @throws Error if the node bootstrapped with another cluster name or other incarnations than the first node did */
  #checkSingleCluster(node: BootstrappingNode): void {
    const { bootstrapped, cluster, members, incarnation } = node.disk;
    if (!bootstrapped) return;
    const incarnations = { ...members, [node.id]: incarnation };
    this.#bootstrappedCluster ??= { name: cluster, incarnations };
    const recentTrace = () => this.trace.slice(-40).join('\n');
    if (cluster !== this.#bootstrappedCluster.name)
      throw new Error(`${node.id} is bootstrapped into ${cluster}, a second cluster:\n${recentTrace()}`);
    for (const { id } of this.nodes)
      if (incarnations[id] !== this.#bootstrappedCluster.incarnations[id])
        throw new Error(`${node.id} records ${id} as incarnation ${incarnations[id]}:\n${recentTrace()}`);
  }

  #pickRandom<T>(items: readonly T[]): T {
    return items[this.#random.uint32() % items.length] as T;
  }

  #nextIncarnation(): string {
    return `i${++this.#incarnationCount}`;
  }
}
