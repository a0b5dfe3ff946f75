/** The program of the thread in which deputies run: the deputy, with the clock, timers and sockets of Node. */
import type netModule from 'node:net';
import type osModule from 'node:os';
import type { MessagePort } from 'node:worker_threads';
import { anchorPem, createDialer, type Dial } from '../../../tls/dialer.js';
import { deputy, type Kept, type Order } from './deputy.js';

/** A message to the thread: the session that a client with this number wants renewed, or null. */
export type Told = readonly [number: number, kept: Kept | null];

/** What the program of the thread imports for `begin`. */
interface Handed {
  readonly net: typeof netModule;
  readonly dial: Dial;
  readonly os: typeof osModule;
  readonly process: NodeJS.Process;
  readonly port: MessagePort;
}

/** The thread gets this function as text, so it uses nothing but its arguments. */
function begin(appoint: typeof deputy, { net, dial, os, process, port }: Handed): void {
  /** The same as `machineTime` in clock.ts. */
  const now = () =>
    process.platform === 'linux' ? os.uptime() * 1000 : Number(process.hrtime.bigint() / 1000n) / 1000;
  const order: Order = appoint({
    scheduler: {
      now,
      after(delay_ms, task) {
        const timer = setTimeout(task, Math.ceil(delay_ms));
        return { cancel: () => clearTimeout(timer) };
      },
    },
    network: {
      connect(address, handlers, { trust = null } = {}) {
        const colon = address.lastIndexOf(':');
        const host = address.slice(0, colon).replace(/^\[|\]$/g, '');
        const place = { host, port: Number(address.slice(colon + 1)) };
        let socket: netModule.Socket | undefined;
        let cancel = () => {};
        const adopt = (connected: netModule.Socket) => {
          let failure: Error | null = null;
          socket = connected.setNoDelay(true);
          socket.on('data', (chunk) => handlers.data(chunk));
          socket.on('error', (error) => {
            failure = error;
          });
          socket.once('close', () => handlers.close(failure));
        };
        if (trust === null) adopt(net.connect(place, () => handlers.open()));
        else
          cancel = dial(place, trust, {
            open(connected, secret) {
              adopt(connected);
              handlers.open(secret === undefined ? undefined : Buffer.from(secret));
            },
            failed: (error) => handlers.close(error),
          });
        return {
          remote: address,
          buffered: () => socket?.writableLength ?? 0,
          write: (data) => socket?.write(data) ?? false,
          pause: () => void socket?.pause(),
          resume: () => void socket?.resume(),
          end: () => void socket?.end(),
          destroy: () => (socket === undefined ? cancel() : void socket.destroy()),
        };
      },
    },
  });
  port.on('message', ([number, kept]: Told) => order(number, kept));
}

/** The program of the thread, an ES module that needs nothing but Node. */
export function programOfThread(): string {
  return [
    "import { createHash, X509Certificate } from 'node:crypto';",
    "import net from 'node:net';",
    "import os from 'node:os';",
    "import process from 'node:process';",
    "import tls from 'node:tls';",
    "import { parentPort as port } from 'node:worker_threads';",
    `const dial = (${createDialer})({ tls, X509Certificate, createHash, anchorPem: ${anchorPem} });`,
    `(${begin})(${deputy}, { net, dial, os, process, port });`,
  ].join('\n');
}
