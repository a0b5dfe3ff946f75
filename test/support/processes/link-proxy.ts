/** A TCP proxy between two nodes, with which tests partition them. */
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

/**
 * `open` forwards everything. `silent` forwards nothing and reports no error, like a real partition; as with TCP, the
 * pending data arrives when the link is open again. `closed` breaks existing and new connections immediately.
 */
export type LinkMode = 'open' | 'silent' | 'closed';

interface SocketPair {
  readonly incoming: Socket;
  /** The socket to the target node. Null until the proxy has forwarded something. */
  outgoing: Socket | null;
}

/** Listens on `address` and forwards connections to the node at `target`. */
export class LinkProxy {
  readonly #server: Server;
  readonly #target: { host: string; port: number };
  readonly #socketPairs = new Set<SocketPair>();
  #mode: LinkMode = 'open';

  private constructor(target: string) {
    const colon = target.lastIndexOf(':');
    this.#target = { host: target.slice(0, colon), port: Number(target.slice(colon + 1)) };
    this.#server = createServer((incoming) => this.#accept(incoming));
  }

  static async open(target: string): Promise<LinkProxy> {
    const proxy = new LinkProxy(target);
    await new Promise<void>((resolve) => proxy.#server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  set mode(mode: LinkMode) {
    if (mode === this.#mode) return;
    this.#mode = mode;
    for (const pair of this.#socketPairs) this.#applyMode(pair);
  }

  close(): void {
    this.mode = 'closed';
    this.#server.close();
  }

  #accept(incoming: Socket): void {
    incoming.setNoDelay(true);
    incoming.pause();
    const pair: SocketPair = { incoming, outgoing: null };
    this.#socketPairs.add(pair);
    this.#propagateClose(pair, incoming);
    this.#applyMode(pair);
  }

  #applyMode(pair: SocketPair): void {
    const { incoming } = pair;
    switch (this.#mode) {
      case 'open':
        pair.outgoing ??= this.#connectToTarget(pair);
        incoming.pipe(pair.outgoing).pipe(incoming);
        break;
      case 'silent':
        if (pair.outgoing === null) break;
        incoming.unpipe(pair.outgoing).pause();
        pair.outgoing.unpipe(incoming).pause();
        break;
      case 'closed':
        incoming.destroy();
        pair.outgoing?.destroy();
        break;
      default:
        this.#mode satisfies never;
    }
  }

  #connectToTarget(pair: SocketPair): Socket {
    const outgoing = connect(this.#target);
    outgoing.setNoDelay(true);
    this.#propagateClose(pair, outgoing);
    return outgoing;
  }

  // `pipe` forwards a normal close. An error on one socket must destroy the other socket explicitly.
  #propagateClose(pair: SocketPair, side: Socket): void {
    side.on('error', () => {});
    side.on('close', (failed) => {
      this.#socketPairs.delete(pair);
      const other = side === pair.incoming ? pair.outgoing : pair.incoming;
      if (failed) other?.destroy();
      else other?.destroySoon();
    });
  }
}
