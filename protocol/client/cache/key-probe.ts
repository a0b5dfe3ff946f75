/**
 * Finds out, for one key listing, which keys have a value if a cache owns them. Only the owning cache knows, and a read
 * at any other node would move the value there. Each node is therefore queried only about the cache lines that it
 * holds, and no response contains a value.
 */
import { READ_FLAGS } from '../../schema/services/cache.js';
import { shardGroupName, shardOf } from '../../schema/shards.js';
import type { ResolvedOptions } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallResponse } from '../session/types.js';
import { forEachConcurrent } from './key-listing.js';

/** A node that does not reply within this time is skipped for the rest of the listing. */
const PROBE_TIMEOUT_MS = 1000;

type ReadAtNode = (key: string, options: ResolvedOptions, flags: number) => Promise<CallResponse>;

export class KeyExistenceProbe {
  readonly #connection: ClusterConnection;
  readonly #read: ReadAtNode;
  /** The number of keys that each node has resolved so far, so that the likeliest owner is queried first. */
  readonly #resolvedCountByNode = new Map<string, number>();
  readonly #failedNodes = new Set<string>();

  constructor(connection: ClusterConnection, read: ReadAtNode) {
    this.#connection = connection;
    this.#read = read;
  }

  async filterExisting(keys: readonly string[], options: ResolvedOptions): Promise<ReadonlySet<string>> {
    const existing = new Set<string>();
    const unresolved = new Set(keys);
    const probe = async (key: string, probeOptions: ResolvedOptions, flags: number) => {
      const { value: reply } = await this.#read(key, probeOptions, flags);
      if (!Array.isArray(reply)) return;
      unresolved.delete(key);
      const [value] = reply;
      if (value !== null) existing.add(key);
    };
    const timeout_ms = Math.min(PROBE_TIMEOUT_MS, options.timeout_ms);
    const probeNode = async (node: string, isCandidate: (key: string) => boolean) => {
      const countBefore = unresolved.size;
      const probeOptions = { ...options, node, timeout_ms, onReceipt: undefined };
      // Ignore this node's errors. One that does not depend on the node, such as CANCELLED, recurs in the final pass.
      await forEachConcurrent([...unresolved].filter(isCandidate), (key) =>
        probe(key, probeOptions, READ_FLAGS.noValue | READ_FLAGS.heldOnly),
      ).catch(() => this.#failedNodes.add(node));
      this.#resolvedCountByNode.set(node, (this.#resolvedCountByNode.get(node) ?? 0) + countBefore - unresolved.size);
    };
    // A key's home is its likeliest owner.
    const { links } = this.#connection;
    const homeByKey = new Map(keys.map((key) => [key, links.leaderOf(shardGroupName(shardOf(key, links.shards)))]));
    for (const node of this.#candidateNodes()) await probeNode(node, (key) => homeByKey.get(key) === node);
    for (const node of this.#candidateNodes()) await probeNode(node, (key) => homeByKey.get(key) !== node);
    // The remaining keys have moved to another cache since the shard listed them, or their owner is unreachable.
    await forEachConcurrent(unresolved, (key) => probe(key, options, READ_FLAGS.noValue));
    return existing;
  }

  #candidateNodes(): string[] {
    const resolvedBy = (node: string) => this.#resolvedCountByNode.get(node) ?? 0;
    const { links } = this.#connection;
    return links.members
      .filter(({ id, connected }) => connected && !links.isAvoided(id) && !this.#failedNodes.has(id))
      .map(({ id }) => id)
      .sort((a, b) => resolvedBy(b) - resolvedBy(a));
  }
}
