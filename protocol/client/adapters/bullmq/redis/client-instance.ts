/** The Redis client that an application passes as BullMQ's option `connection`. Concord sends it no command. */

/** The members of ioredis, and `isOpen` of node-redis. */
interface RedisClient {
  readonly status?: string;
  readonly manuallyClosing?: boolean;
  readonly isOpen?: boolean;
  disconnect(): unknown;
  quit?(): unknown;
}

export class ClientInstance {
  readonly #client: RedisClient;
  #wasOpen: boolean;

  /** Returns undefined for connection options. BullMQ recognizes a client by the same methods. */
  static from(connection: unknown): ClientInstance | undefined {
    const client = Object(connection);
    const isClient = ['connect', 'disconnect', 'duplicate'].every((name) => typeof client[name] === 'function');
    return isClient ? new ClientInstance(client) : undefined;
  }

  constructor(client: RedisClient) {
    this.#client = client;
    this.#wasOpen = client.isOpen === true;
  }

  get hasEnded(): boolean {
    const { status, manuallyClosing, isOpen } = this.#client;
    this.#wasOpen ||= isOpen === true;
    // ioredis 5 keeps its status, and emits nothing, if it is disconnected between two attempts to connect.
    return status === 'end' || (status === 'reconnecting' && manuallyClosing === true) || (this.#wasOpen && !isOpen);
  }

  async end(method: 'disconnect' | 'quit'): Promise<void> {
    if (!this.hasEnded && this.#client.isOpen !== false) await this.#client[method]?.();
  }
}
