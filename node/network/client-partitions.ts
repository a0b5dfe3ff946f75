/** The clients that injected partitions cut off from this node, and the clients that are connected to it. */
import { deriveClientId } from '../../protocol/client/session/arguments.js';
import { ConcordError } from '../../protocol/errors.js';
import { CACHE_CLIENT_PREFIX } from '../../protocol/schema/services/cache.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/schema/services/files.js';
import { CUT_CLIENTS_MAX } from '../../protocol/wire/messages.js';

export class ClientPartitions {
  readonly #onChange: () => void;
  readonly #clients = new Set<string>();
  /** The IDs in the `hello` of every connection that the clients can open. */
  #helloIds = new Set<string>();
  readonly #connectionCounts = new Map<string, number>();
  #hasHealed = false;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  get isEmpty(): boolean {
    return this.#clients.size === 0;
  }

  list(): string[] {
    return [...this.#clients];
  }

  isCut(helloId: string): boolean {
    return this.#helloIds.has(helloId);
  }

  isConnected(client: string): boolean {
    return this.#connectionCounts.has(client);
  }

  countConnection(helloId: string, change: 1 | -1): void {
    const count = (this.#connectionCounts.get(helloId) ?? 0) + change;
    if (count === 0) this.#connectionCounts.delete(helloId);
    else this.#connectionCounts.set(helloId, count);
  }

  /** @throws ConcordError INVALID at the limit */
  cut(client: string): void {
    if (this.#clients.size >= CUT_CLIENTS_MAX && !this.#clients.has(client))
      throw new ConcordError('INVALID', `at most ${CUT_CLIENTS_MAX} clients can be cut off: heal one first`);
    this.#clients.add(client);
    this.#update();
  }

  /** Ends the partition of one client, or of all. */
  heal(client?: string): void {
    this.#hasHealed = true;
    if (client === undefined) this.#clients.clear();
    else this.#clients.delete(client);
    this.#update();
  }

  /**
   * Takes over a peer's partitions. A client does not enforce its side, so it would otherwise reach a node that has
   * restarted or joined. After a `heal`, the peer's list can be older than this node's.
   */
  inherit(clients: readonly string[]): void {
    if (this.#hasHealed) return;
    for (const client of clients) if (this.#clients.size < CUT_CLIENTS_MAX) this.#clients.add(client);
    this.#update();
  }

  #update(): void {
    const prefixes = ['', CACHE_CLIENT_PREFIX.near, FILE_CLIENT_PREFIX];
    this.#helloIds = new Set(this.list().flatMap((id) => prefixes.map((prefix) => deriveClientId(prefix, id))));
    this.#onChange();
  }
}
