/** Asks the nodes which chunks they have. A node also retains each chunk that it is asked about. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { majorityOf } from '../../schema/primitives/replication.js';
import { FILE_SERVICE } from '../../schema/services/files.js';
import type { LinkPool } from '../links/links.js';
import { type DataChannel, PATIENT_TIMEOUT_MS_MIN } from './data-channel.js';

const HASHES_PER_MESSAGE_MAX = FILE_SERVICE.limits.hashes_per_message_max.value;
/** Timeout for each node when all nodes are queried for whether they have a chunk. */
const PROBE_TIMEOUT_MS = 1000;
/** How often the nodes are notified that a chunk is still needed. They keep an unreferenced chunk for an hour. */
const RETENTION_RENEWAL_MS = 20 * 60_000;
/** How often a client with running transfers checks for a purge. Nodes wait 4 s before they delete unused chunks. */
const PURGE_POLL_MS = 1000;
const PURGE_POLL_TIMEOUT_MS = 10_000;

/** The result of `chunks_have`. */
type PresenceResult = readonly [time: number, flags: readonly boolean[], purged_at: number];

interface Probe {
  readonly hash: Buffer;
  /** The number of nodes that have reported the chunk so far. */
  copies: number;
  readonly resolve: (isReplicated: boolean) => void;
}

/** The chunks of one transfer. */
interface Retention {
  readonly hashes: readonly Buffer[];
  readonly started_ms: number;
  /** For each node, the last purge after which the chunks were renewed, and when that was. */
  readonly renewals: Map<string, { readonly purgedAt: number; readonly at_ms: number }>;
}

export class ChunkPresence {
  readonly #channel: DataChannel;
  readonly #timers: TimerHeap;
  readonly #links: LinkPool;
  #probes: Probe[] = [];
  readonly #retentions = new Set<Retention>();
  readonly #pollTimer = new CallbackTimer(() => this.#poll());
  readonly #renewingNodes = new Set<string>();

  constructor(channel: DataChannel) {
    this.#channel = channel;
    this.#timers = channel.timers;
    this.#links = channel.links;
  }

  /** True if a majority of the nodes has the chunk, so that it survives a node failure or a partition. */
  isReplicated(hash: Buffer): Promise<boolean> {
    return new Promise((resolve) => {
      const count = this.#probes.push({ hash, copies: 0, resolve });
      if (count === HASHES_PER_MESSAGE_MAX) this.#sendProbes();
      else if (count === 1) this.#timers.defer(() => this.#sendProbes());
    });
  }

  /** Has the nodes retain the chunks in `hashes`, including any added later, until the returned function is called. */
  retain(hashes: readonly Buffer[]): () => void {
    const retention = { hashes, started_ms: this.#timers.now(), renewals: new Map() };
    this.#retentions.add(retention);
    if (this.#pollTimer.slot === UNSET_SLOT) this.#timers.set(this.#pollTimer, PURGE_POLL_MS);
    return () => void this.#retentions.delete(retention);
  }

  /** Sends the probes of all transfers in one request per node. */
  #sendProbes(): void {
    const probes = this.#probes;
    if (probes.length === 0) return;
    this.#probes = [];
    const nodes = this.#connectedNodes;
    // A channel that has just opened learns the members from its first link.
    const memberCount = this.#links.members.length;
    const majority = memberCount === 0 ? Number.POSITIVE_INFINITY : majorityOf(memberCount);
    let pending = nodes.length;
    const settle = (flags: readonly boolean[]) => {
      for (const [i, probe] of probes.entries()) {
        if (flags[i] === true) probe.copies++;
        if (probe.copies >= majority) probe.resolve(true);
        else if (probe.copies + pending < majority) probe.resolve(false);
      }
    };
    settle([]);
    if (pending < majority) return;
    const hashes = probes.map(({ hash }) => hash);
    for (const node of nodes)
      void this.#ask(node, hashes, PROBE_TIMEOUT_MS).then(([_time, flags] = [0, [], 0]) => {
        pending--;
        settle(flags);
      });
  }

  #poll(): void {
    if (this.#retentions.size === 0) return;
    for (const node of this.#connectedNodes) if (!this.#renewingNodes.has(node)) void this.#pollNode(node);
    this.#timers.set(this.#pollTimer, PURGE_POLL_MS);
  }

  async #pollNode(node: string): Promise<void> {
    const result = await this.#ask(node, [], PURGE_POLL_TIMEOUT_MS);
    if (result === undefined || this.#renewingNodes.has(node)) return;
    const [_time, _flags, purgedAt] = result;
    const at_ms = this.#timers.now();
    const due = [...this.#retentions].filter(({ renewals, started_ms }) => {
      const last = renewals.get(node) ?? { purgedAt: 0, at_ms: started_ms };
      return purgedAt > last.purgedAt || at_ms - last.at_ms >= RETENTION_RENEWAL_MS;
    });
    const hashes = due.flatMap((retention) => retention.hashes);
    // The batches are sent together, because a round trip for each could outlast the nodes' wait after a purge.
    const batches = Array.from({ length: Math.ceil(hashes.length / HASHES_PER_MESSAGE_MAX) }, (_, i) =>
      hashes.slice(i * HASHES_PER_MESSAGE_MAX, (i + 1) * HASHES_PER_MESSAGE_MAX),
    );
    this.#renewingNodes.add(node);
    const results = await Promise.all(batches.map((batch) => this.#ask(node, batch, PATIENT_TIMEOUT_MS_MIN)));
    this.#renewingNodes.delete(node);
    if (!results.includes(undefined)) for (const { renewals } of due) renewals.set(node, { purgedAt, at_ms });
  }

  get #connectedNodes(): string[] {
    return this.#links.all.filter(({ isUp }) => isUp).map(({ node }) => node);
  }

  /** Returns undefined if the request fails. */
  #ask(node: string, hashes: Buffer[], timeout_ms: number): Promise<PresenceResult | undefined> {
    return this.#channel
      .ask(
        { buildMessage: (correlation) => ({ kind: 'chunks_have', correlation, hashes }) },
        { timeout_ms, signal: undefined, node },
      )
      .then(
        ({ value }) => value as PresenceResult,
        () => undefined,
      );
  }
}
