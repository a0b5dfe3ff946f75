/** The real outside world: the process's clock and event loop, TCP by node:net, randomness by node:crypto. */
import { randomFillSync } from 'node:crypto';
import dns from 'node:dns';
import net from 'node:net';
import timers from 'node:timers';
import { formatAddress, parseAddress } from './address.js';
import { createMachineClock } from './clock.js';
import type { Env, Network, Random, Scheduler, Socket, SocketHandlers, Timer } from './env.js';
import { createResolver, type ResolvingConnectOptions } from './resolver.js';

// Kept from the beginning: tests of a program put false ones in their place, and nothing would be sent nor end in time.
const { setTimeout, clearTimeout, setImmediate } = timers;

/** Timers of Node stand still while the machine sleeps: set anew so often, they ring so much too late at most, ms. */
const TIMER_MS_MAX = 1000;
/** TCP probes a silent connection after this, so that one whose other end lost power is noticed at last. */
const KEEPALIVE_DELAY_MS = 60_000;
/** Sockets read into this memory, one after the other: new memory for each read takes longer than a small request. */
const READ_BUFFER = Buffer.allocUnsafeSlow(64 << 10);
/** The beginnings of it that were read into, by their length: small requests come in few lengths, and each view takes time to make. */
const SHORT_VIEWS: Buffer[] = [];
const SHORT_VIEW_BYTES_MAX = 1024;
/** Random numbers drawn at once. */
const RANDOM_BATCH_SIZE = 256;

const RESOLVER = createResolver({
  // The hints are those of `net.connect`.
  lookup: (host, done) =>
    dns.lookup(host, { all: true, hints: process.platform === 'win32' ? 0 : dns.ADDRCONFIG }, done),
  after(delay_ms, task) {
    const timer = setTimeout(task, delay_ms);
    return { cancel: () => clearTimeout(timer) };
  },
  random: Math.random,
});

/** The options to connect to `address` through the resolver of this process. @throws Error if it is no address */
export function connectOptionsFor(
  address: string,
  handlers: Pick<SocketHandlers, 'resolving'>,
): ResolvingConnectOptions {
  return RESOLVER.destination(parseAddress(address), (isResolving) => handlers.resolving?.(isResolving));
}

/** Time, sockets and randomness as they are. */
export function realEnv(): Env {
  return { scheduler: realScheduler(), network: realNetwork(), random: realRandom() };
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
      // Timers of Node may be a millisecond early.
      const arm = () => {
        handle = setTimeout(fire, Math.min(Math.max(Math.ceil(due_ms - now()), 0), TIMER_MS_MAX));
      };
      const fire = () => {
        if (now() < due_ms) arm();
        else task();
      };
      arm();
      return { cancel: () => clearTimeout(handle) } satisfies Timer;
    },
  };
}

/** TCP as it is, for whoever asks nobody who they are. */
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
      const onAccept = (accepted: net.Socket) => {
        let handlers: SocketHandlers | null = null;
        const socket = reopenWithOptions(
          accepted,
          sharedReadOptions(() => handlers),
        );
        const remote = formatAddress(socket.remoteAddress ?? '', socket.remotePort ?? 0);
        handlers = accept(wrapSocket(socket, remote));
        forwardSocketEvents(socket, handlers);
      };
      listenAt(address, onAccept, done);
    },
  };
}

/** Listens; what is accepted has not been read from. */
export function listenAt(
  address: string,
  onAccept: (accepted: net.Socket) => void,
  done: Parameters<Network['listen']>[2],
): void {
  const server = net.createServer({ pauseOnConnect: true }, onAccept);
  server.once('error', (error) => done(error, null));
  try {
    server.listen({ ...parseAddress(address), exclusive: true }, () => {
      // From here on an error concerns one connection that could not be accepted; its client sees it closed.
      server.removeAllListeners('error').on('error', () => {});
      const bound = server.address() as net.AddressInfo;
      done(null, {
        address: formatAddress(bound.address, bound.port),
        // The port is free at once; `server.close` would wait for the connections too.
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

/** Options of a socket that hands over what it has read. */
function sharedReadOptions(handlers: () => SocketHandlers | null): net.SocketConstructorOpts {
  const onread: net.OnReadOpts = {
    buffer: READ_BUFFER,
    callback(length) {
      handlers()?.data(readBufferView(length));
      return true;
    },
  };
  // The types know it as an option of `connect` only.
  return { onread } as net.SocketConstructorOpts;
}

function readBufferView(length: number): Buffer {
  if (length > SHORT_VIEW_BYTES_MAX) return READ_BUFFER.subarray(0, length);
  SHORT_VIEWS[length] ??= READ_BUFFER.subarray(0, length);
  return SHORT_VIEWS[length];
}

/**
 * The same connection as a socket with options, which those that a server of Node accepts cannot be given. Node makes both kinds in this way
 * (lib/net.js, `onconnection`).
 */
function reopenWithOptions(accepted: net.Socket, options: net.SocketConstructorOpts): net.Socket {
  const internals = accepted as { _handle?: unknown };
  const handle = internals._handle;
  internals._handle = null;
  return new net.Socket({ ...options, handle } as net.SocketConstructorOpts);
}

/** Tells what befalls a socket; what it reads comes in another way. */
export function forwardSocketEvents(socket: net.Socket, handlers: Pick<SocketHandlers, 'drain' | 'close'>): void {
  let failure: Error | null = null;
  socket.on('drain', () => handlers.drain());
  socket.on('error', (error) => {
    failure = error;
  });
  socket.once('close', () => handlers.close(flattenAggregateError(failure)));
}

/** If all addresses of a name fail, Node.js reports an error whose message is empty. */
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
  socket.setKeepAlive(true, KEEPALIVE_DELAY_MS);
  return {
    remote,
    buffered: () => socket.writableLength,
    ended: () => !socket.writable,
    write: (data) => socket.write(data),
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
  };
}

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
