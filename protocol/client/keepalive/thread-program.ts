/** The program of the keepalive thread: runs the session renewer with the clock, timers and sockets of Node.js. */
import type dnsModule from 'node:dns';
import type netModule from 'node:net';
import type osModule from 'node:os';
import type { MessagePort } from 'node:worker_threads';
import { createResolver } from '../../platform/resolver.js';
import { createDialPacer } from '../../tls/dial-pacer.js';
import { createDialer, type Dial } from '../../tls/dialer.js';
import { createRenewer, type KeepaliveSession, type SessionRenewer } from './renewer.js';

/** A message to the keepalive thread: the session to renew for a client, or null to stop renewing. */
export type KeepaliveMessage = readonly [clientNumber: number, session: KeepaliveSession | null];

interface ThreadImports {
  readonly net: typeof netModule;
  readonly dns: typeof dnsModule;
  readonly createResolver: typeof createResolver;
  readonly dial: Dial;
  readonly os: typeof osModule;
  readonly process: NodeJS.Process;
  readonly port: MessagePort;
}

/** The keepalive thread receives this function as source text, so it must use nothing but its arguments. */
function threadMain(
  makeRenewer: typeof createRenewer,
  { net, dns, createResolver, dial, os, process, port }: ThreadImports,
): void {
  /** A copy of `machineUptimeMs`, which this function cannot import. */
  const now = () =>
    process.platform === 'linux' ? os.uptime() * 1000 : Number(process.hrtime.bigint() / 1000n) / 1000;
  const after = (delay_ms: number, task: () => void) => {
    const timer = setTimeout(task, Math.ceil(delay_ms));
    return { cancel: () => clearTimeout(timer) };
  };
  const hints = process.platform === 'win32' ? 0 : dns.ADDRCONFIG;
  const resolver = createResolver({
    lookup: (host, done) => dns.lookup(host, { all: true, hints }, done),
    after,
    random: Math.random,
  });
  const parseAddress = (address: string) => {
    const colon = address.lastIndexOf(':');
    return { host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) };
  };
  const renew: SessionRenewer = makeRenewer({
    scheduler: { now, after },
    network: {
      connect(address, handlers, { trust = null } = {}) {
        const destination = resolver.destination(parseAddress(address));
        let socket: netModule.Socket | undefined;
        let cancel = () => {};
        const attachSocket = (connected: netModule.Socket) => {
          let failure: Error | null = null;
          socket = connected.setNoDelay(true);
          socket.on('data', (chunk: Buffer) => handlers.data(chunk));
          socket.on('error', (error) => {
            failure = error;
          });
          socket.once('close', () => handlers.close(failure));
        };
        if (trust === null) attachSocket(net.connect(destination, () => handlers.open()));
        else
          cancel = dial(destination, trust, {
            open(connected, secret) {
              attachSocket(connected);
              handlers.open(secret === undefined ? undefined : Buffer.from(secret));
            },
            queued: (isQueued) => handlers.queued?.(isQueued),
            established: () => handlers.established?.(),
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
  port.on('message', ([clientNumber, session]: KeepaliveMessage) => {
    // Resolve host names in advance: a keepalive is due with half a TTL left, and slow DNS can take longer.
    for (const { address } of session?.ways ?? []) {
      const { host } = parseAddress(address);
      if (net.isIP(host) === 0) resolver.prefetch(host);
    }
    renew(clientNumber, session);
  });
}

/** Returns the keepalive thread's source text: an ES module that imports only Node.js built-ins. */
export function buildThreadSource(): string {
  return [
    "import { createHash, X509Certificate } from 'node:crypto';",
    "import dns from 'node:dns';",
    "import net from 'node:net';",
    "import os from 'node:os';",
    "import process from 'node:process';",
    "import tls from 'node:tls';",
    "import { parentPort as port } from 'node:worker_threads';",
    `const dial = (${createDialer})({ tls, X509Certificate, createHash }, (${createDialPacer})(setImmediate));`,
    `(${threadMain})(${createRenewer}, { net, dns, createResolver: ${createResolver}, dial, os, process, port });`,
  ].join('\n');
}
