/** The real `Env`: the process's clock and event loop, TCP from node:net, and randomness from node:crypto. */
import { randomFillSync } from 'node:crypto';
import dns from 'node:dns';
import net from 'node:net';
import { hostname } from 'node:os';
import timers from 'node:timers';
import { formatAddress, listenOptionsFor, parseAddress, remoteAddressOf } from './address.js';
import { createMachineClock } from './clock.js';
import type { Env, Network, Random, Scheduler, Socket, SocketHandlers, Timer } from './env.js';
import { createResolver, type ResolvingConnectOptions } from './resolver.js';

// Capture the timer functions now, because fake timers in an application's tests would stall the client.
const { setTimeout, clearTimeout, setImmediate } = timers;

/** Node.js timers stop while the machine is suspended. Rearming them at this interval limits how late they fire. */
const TIMER_REARM_INTERVAL_MS = 1000;
/** The idle time before TCP keepalive probes start, which eventually detect a remote end that lost power. */
const TCP_KEEPALIVE_IDLE_MS = 60_000;
/**
 * A whole fleet connects at once to a node that has returned. Beyond Node.js's default of 511, the kernel would drop
 * the attempts, and the clients would take the node for unreachable. The kernel lowers this to `net.core.somaxconn`.
 */
const LISTEN_BACKLOG = 65_535;
/** All sockets read into this buffer, because allocating memory for each read costs more than a small request. */
const READ_BUFFER = Buffer.allocUnsafeSlow(64 << 10);
/** Cached views of the read buffer by length: small requests have few distinct lengths, and views are costly. */
const READ_VIEWS_BY_LENGTH: Buffer[] = [];
const CACHED_VIEW_BYTES_MAX = 1024;
const RANDOM_BATCH_SIZE = 256;

const RESOLVER = createResolver({
  // These are the same hints that `net.connect` uses.
  lookup: (host, done) =>
    dns.lookup(host, { all: true, hints: process.platform === 'win32' ? 0 : dns.ADDRCONFIG }, done),
  after(delay_ms, task) {
    const timer = setTimeout(task, delay_ms);
    return { cancel: () => clearTimeout(timer) };
  },
  random: Math.random,
});

/** The options to connect to `address` through this process's resolver. @throws Error if the address is invalid */
export function connectOptionsFor(
  address: string,
  handlers: Pick<SocketHandlers, 'resolving'>,
): ResolvingConnectOptions {
  return RESOLVER.destination(parseAddress(address), (isResolving) => handlers.resolving?.(isResolving));
}

export function realEnv(): Env {
  const processIdentity = { host: hostname(), pid: process.pid };
  return { scheduler: realScheduler(), network: realNetwork(), random: systemRandom, processIdentity };
}

function realScheduler(): Scheduler {
  const now = createMachineClock();
  return {
    now,
    defer(task) {
      setImmediate(task);
    },
    after(delay_ms, task) {
      const due_ms = now() + delay_ms;
      let handle: NodeJS.Timeout;
      let isUnrefed = false;
      // Rearm the timer until it is due, because Node.js timers can fire a millisecond early.
      const arm = () => {
        handle = setTimeout(fire, Math.min(Math.max(Math.ceil(due_ms - now()), 0), TIMER_REARM_INTERVAL_MS));
        if (isUnrefed) handle.unref();
      };
      const fire = () => {
        if (now() < due_ms) arm();
        else task();
      };
      arm();
      return {
        cancel: () => clearTimeout(handle),
        unref() {
          isUnrefed = true;
          handle.unref();
        },
      } satisfies Timer;
    },
  };
}

/** Plain TCP, without TLS or authentication. */
export function realNetwork(): Network {
  return {
    connect(address, handlers) {
      const socket = new net.Socket(sharedReadOptions(() => handlers));
      try {
        socket.connect(connectOptionsFor(address, handlers));
      } catch (error) {
        socket.destroy(error as Error);
      }
      socket.once('connect', () => handlers.open());
      forwardSocketEvents(socket, handlers);
      return wrapSocket(socket, address);
    },
    listen(address, accept, done) {
      listenAt(address, (accepted) => adoptSocket(accepted, accept), done);
    },
  };
}

/** Passes a plain TCP socket from `listenAt` to `accept`, with its current remote address, and starts to read it. */
export function adoptSocket(accepted: net.Socket, accept: (socket: Socket) => SocketHandlers): void {
  let handlers: SocketHandlers | null = null;
  const socket = reopenWithOptions(
    accepted,
    sharedReadOptions(() => handlers),
  );
  handlers = accept(wrapSocket(socket, remoteAddressOf(socket)));
  forwardSocketEvents(socket, handlers);
}

/** Listens on `address`. Accepted sockets are paused, so no data has been read from them. */
export function listenAt(
  address: string,
  onAccept: (accepted: net.Socket) => void,
  done: Parameters<Network['listen']>[2],
): void {
  const server = net.createServer({ pauseOnConnect: true }, onAccept);
  server.once('error', (error) => done(error, null));
  try {
    server.listen({ ...listenOptionsFor(address), backlog: LISTEN_BACKLOG }, () => {
      // Later errors concern a single connection that could not be accepted. Its client sees the connection close.
      server.removeAllListeners('error').on('error', () => {});
      const bound = server.address() as net.AddressInfo;
      done(null, {
        address: formatAddress(bound.address, bound.port),
        // The port is released immediately. The callback of `server.close` would also wait for open connections.
        close(onClosed) {
          server.close();
          setImmediate(onClosed);
        },
      });
    });
  } catch (error) {
    setImmediate(() => done(error as Error, null));
  }
}

/** Socket options that read into the shared buffer and pass the data to the handlers. */
function sharedReadOptions(handlers: () => SocketHandlers | null): net.SocketConstructorOpts {
  const onread: net.OnReadOpts = {
    buffer: READ_BUFFER,
    callback(length) {
      handlers()?.data(readBufferView(length));
      return true;
    },
  };
  // The typings declare `onread` only as an option of `connect`.
  return { onread } as net.SocketConstructorOpts;
}

function readBufferView(length: number): Buffer {
  if (length > CACHED_VIEW_BYTES_MAX) return READ_BUFFER.subarray(0, length);
  READ_VIEWS_BY_LENGTH[length] ??= READ_BUFFER.subarray(0, length);
  return READ_VIEWS_BY_LENGTH[length];
}

/**
 * Moves an accepted connection to a new socket with `options`, which a Node.js server cannot apply itself. Node.js
 * creates accepted sockets in the same way (lib/net.js, `onconnection`).
 */
function reopenWithOptions(accepted: net.Socket, options: net.SocketConstructorOpts): net.Socket {
  const internals = accepted as { _handle?: unknown };
  const handle = internals._handle;
  internals._handle = null;
  return new net.Socket({ ...options, handle } as net.SocketConstructorOpts);
}

/** Forwards a socket's drain and close events to `handlers`. The caller must forward its data separately. */
export function forwardSocketEvents(socket: net.Socket, handlers: Pick<SocketHandlers, 'drain' | 'close'>): void {
  let failure: Error | null = null;
  socket.on('drain', () => handlers.drain());
  socket.on('error', (error) => {
    failure = error;
  });
  socket.once('close', () => handlers.close(flattenAggregateError(failure)));
}

/** Adds a message to the AggregateError that Node.js reports, without one, if all addresses of a host fail. */
export function flattenAggregateError(error: Error | null): Error | null {
  if (!(error instanceof AggregateError) || error.message !== '') return error;
  const errors = error.errors as NodeJS.ErrnoException[];
  // ECONNREFUSED means that the node is not running, which is only known if no address timed out.
  const { code } =
    errors.find((cause) => cause.code === 'ETIMEDOUT') ?? errors.find(isConnectionRefused) ?? errors[0] ?? {};
  const messages = errors.map(({ message }) => message).sort();
  return Object.assign(new Error(messages.join(', ')), { code });
}

function isConnectionRefused({ code }: NodeJS.ErrnoException): boolean {
  return code === 'ECONNREFUSED';
}

export function wrapSocket(socket: net.Socket, remote: string): Socket {
  socket.setNoDelay(true);
  socket.setKeepAlive(true, TCP_KEEPALIVE_IDLE_MS);
  return {
    remote,
    localHost: () => socket.localAddress ?? '',
    buffered: () => socket.writableLength,
    ended: () => !socket.writable,
    write: (data) => socket.write(data),
    writeParts(parts) {
      // One system call sends all parts, so that a short header does not wake the receiver by itself.
      socket.cork();
      for (const part of parts) socket.write(part);
      socket.uncork();
      // A large corked write always asks for a drain event, which follows even if nothing was buffered.
      return !socket.writableNeedDrain;
    },
    pause() {
      socket.pause();
    },
    resume() {
      socket.resume();
    },
    end() {
      socket.end();
    },
    destroy() {
      socket.destroy();
    },
    unref() {
      socket.unref();
    },
  };
}

export const systemRandom = realRandom();

function realRandom(): Random {
  const batch = new Uint32Array(RANDOM_BATCH_SIZE);
  let remaining = 0;
  return {
    uint32() {
      if (remaining === 0) {
        randomFillSync(batch);
        remaining = batch.length;
      }
      return batch[--remaining] ?? 0;
    },
  };
}
