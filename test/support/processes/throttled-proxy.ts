/** A TCP proxy whose connections share one bandwidth in each direction, as on a client's slow link. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../../protocol/platform/address.js';

/** Each connection sends this much in its turn. */
const SEGMENT_BYTES = 8192;
/** Lets a direction make up for late timers. */
const CATCH_UP_MS_MAX = 20;

class Direction {
  bytes = 0;
  #freeAt_ms = 0;

  async *carry(source: Socket, proxy: ThrottledProxy): AsyncGenerator<Buffer> {
    for await (const data of source as AsyncIterable<Buffer>)
      for (let offset = 0; offset < data.length; offset += SEGMENT_BYTES) {
        const segment = data.subarray(offset, offset + SEGMENT_BYTES);
        const now_ms = performance.now();
        this.#freeAt_ms = Math.max(this.#freeAt_ms, now_ms - CATCH_UP_MS_MAX);
        this.#freeAt_ms += (1000 * segment.length) / proxy.bytes_per_s;
        if (this.#freeAt_ms > now_ms) await sleep(this.#freeAt_ms - now_ms);
        this.bytes += segment.length;
        yield segment;
      }
  }
}

export class ThrottledProxy implements Disposable {
  bytes_per_s = Number.POSITIVE_INFINITY;
  readonly up = new Direction();
  readonly down = new Direction();
  readonly #server = createServer({ noDelay: true });

  static async open(target: string): Promise<ThrottledProxy> {
    const proxy = new ThrottledProxy();
    proxy.#server.on('connection', (near) => {
      const far = connect({ ...parseAddress(target), noDelay: true });
      const close = () => {
        near.destroy();
        far.destroy();
      };
      for (const socket of [near, far]) socket.on('error', close);
      pipeline(proxy.up.carry(near, proxy), far).then(close, close);
      pipeline(proxy.down.carry(far, proxy), near).then(close, close);
    });
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  [Symbol.dispose](): void {
    this.#server.close();
  }
}
