/**
 * Finds out which owned keys have a value, for one listing. Only a key's owner knows, and a read at any other node
 * would move the value there. So each node is asked about the lines that it holds, and no reply contains a value.
 */
import { READ_FLAGS } from '../../services/cache.js';
import type { Terms } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallResponse } from '../session/types.js';
import { forEach } from './keys.js';

/** A node that does not reply within this time is skipped for the rest of the listing. */
const PROBE_MS = 1000;

type Read = (key: string, terms: Terms, flags: number) => Promise<CallResponse>;

export class KeyProbe {
  readonly #connection: ClusterConnection;
  readonly #read: Read;
  /** The number of keys for which each node has answered. The likeliest owner is asked first. */
  readonly #answered = new Map<string, number>();
  readonly #failed = new Set<string>();

  constructor(connection: ClusterConnection, read: Read) {
    this.#connection = connection;
    this.#read = read;
  }

  /** Returns those of `keys` that have a value. */
  async existing(keys: readonly string[], terms: Terms): Promise<ReadonlySet<string>> {
    const existing = new Set<string>();
    const unknown = new Set(keys);
    const ask = async (key: string, asking: Terms, flags: number) => {
      const { value: reply } = await this.#read(key, asking, flags);
      if (!Array.isArray(reply)) return;
      unknown.delete(key);
      const [value] = reply;
      if (value !== null) existing.add(key);
    };
    const timeout_ms = Math.min(PROBE_MS, terms.timeout_ms);
    for (const node of this.#candidates()) {
      const before = unknown.size;
      const asking = { ...terms, node, timeout_ms, onReceipt: undefined };
      // An error that does not depend on the node, such as CANCELLED, occurs again below.
      await forEach(unknown, (key) => ask(key, asking, READ_FLAGS.noValue | READ_FLAGS.heldOnly)).catch(() =>
        this.#failed.add(node),
      );
      this.#answered.set(node, (this.#answered.get(node) ?? 0) + before - unknown.size);
    }
    // The line has moved since the shard listed it, or its owner is unreachable.
    await forEach(unknown, (key) => ask(key, terms, READ_FLAGS.noValue));
    return existing;
  }

  #candidates(): string[] {
    const answered = (node: string) => this.#answered.get(node) ?? 0;
    return this.#connection.links.members
      .filter(({ id, connected }) => connected && !this.#failed.has(id))
      .map(({ id }) => id)
      .sort((a, b) => answered(b) - answered(a));
  }
}
