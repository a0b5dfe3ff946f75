/**
 * The interfaces for time, deferred tasks, sockets and randomness. Nodes and the client library access these only
 * through `Env`, so one process can simulate a whole cluster. `realEnv` provides the real implementations.
 */

/** A source of random numbers, which a simulation can make reproducible. */
export interface Random {
  uint32(): number;
}

export interface Timer {
  cancel(): void;
  /** Lets the process exit before the timer fires. Absent if the timer does not keep a process alive. */
  unref?(): void;
}

export interface Scheduler {
  /** Monotonic time in fractional ms, including time spent suspended. Only differences are meaningful. */
  now(): number;
  /** Runs `task` once, at least `delay_ms` from now. */
  after(delay_ms: number, task: () => void): Timer;
  /** Runs `task` after the input that is already pending has been read. */
  defer(task: () => void): void;
}

/** The callbacks of a socket's owner. `close` is called exactly once and last, even if connecting failed. */
export interface SocketHandlers {
  /** Called when an outgoing connection opens. `secret` is the credential that the network chose for it, if any. */
  open(secret?: Buffer): void;
  /** The TCP handshake of an outgoing TLS connection is complete. `open` follows after the TLS handshake. */
  established?(): void;
  /** The DNS lookup for an outgoing connection has started (true) or ended (false). */
  resolving?(isResolving: boolean): void;
  /** A TLS dial, or an accepted connection's handshake, waits for its turn in this process (true) or starts (false). */
  queued?(isQueued: boolean): void;
  /** Receives incoming bytes. `chunk` is overwritten after the call, so copy any data that must be retained. */
  data(chunk: Buffer): void;
  /** The send buffer has emptied after a `write` that returned false. */
  drain(): void;
  close(error: Error | null): void;
}

export interface Socket {
  /** The "host:port" of the other end. */
  readonly remote: string;
  /**
   * For an accepted socket: true if the other end presented a node certificate. Valid from the first received byte.
   * Absent without TLS, in which case there is no authentication.
   */
  readonly certified?: boolean;
  /** For an accepted TLS socket: the name that the other end expects in the certificate (SNI), or ''. */
  readonly serverName?: string;
  /** The IP address of this end, or '' while the socket is not connected. Absent if the network cannot know it. */
  localHost?(): string;
  /** The number of bytes that `write` has accepted but not yet passed to the operating system. */
  buffered(): number;
  /** True if writes are no longer sent and `close` is imminent. Absent if the socket cannot know that early. */
  ended?(): boolean;
  /** Queues bytes. If it returns false, wait for `drain`. The caller must not modify `data` until `buffered` is 0. */
  write(data: Buffer): boolean;
  /** Like one `write` of the joined parts. Absent if the socket cannot send them without a copy. */
  writeParts?(parts: readonly Buffer[]): boolean;
  /** Stops `data` events until `resume`, which applies backpressure to the other end. */
  pause(): void;
  resume(): void;
  /** Sends the queued data, then closes the socket. */
  end(): void;
  /** Closes the socket immediately, discarding queued data. */
  destroy(): void;
  /** Lets the process exit while the socket is open. Absent if the socket does not keep a process alive. */
  unref?(): void;
}

export function writeParts(socket: Socket, parts: readonly Buffer[]): boolean {
  if (parts.length === 1) return socket.write(parts[0] as Buffer);
  return socket.writeParts?.(parts) ?? socket.write(Buffer.concat(parts));
}

export interface Listener {
  /** The "host:port" that the listener is bound to. */
  readonly address: string;
  close(done: () => void): void;
}

/** How a client verifies the TLS certificates of nodes. */
export interface TrustSettings {
  /** The DNS name for which node certificates must be valid. */
  readonly name: string;
  /** The trusted CA certificates, as PEM. If '', the CAs that `secrets` identify are trusted. */
  readonly ca: string;
  /** If true, `ca` has an intermediate certificate without its root. */
  readonly allowPartialTrustChain?: boolean;
  /** The client's secrets, each with the ID of its CA in hexadecimal, and that CA as PEM once a node has sent it. */
  readonly secrets?: readonly {
    readonly authority: string;
    readonly text: string;
    readonly anchor?: string | undefined;
  }[];
}

/** The credentials with which a client authenticates. */
export interface ClientIdentity {
  readonly user: string;
  /** The secret for the next connection, as of the last successful `refresh`. Never throws. */
  secret(): Buffer;
  /** Where to reload the secret from. Absent if the secret never changes. */
  readonly source?: {
    /** Reloads the secret before a connection. Calls `done` once, possibly synchronously, unless cancelled. */
    refresh(done: (error: Error | null) => void): Timer;
    /** Why the secret is currently unavailable, or undefined if it is available. */
    readonly problem: string | undefined;
  };
  /** How to verify nodes, as of the last successful `refresh`; null without TLS. */
  readonly trust: TrustSettings | null;
}

export interface TlsConnectOptions {
  /** If true, the connection does not present this node's certificate, because it proxies a client. */
  readonly asNobody?: boolean;
  /** How to verify the other end, for a network that has no trust settings of its own. */
  readonly trust?: TrustSettings | null;
}

/** TCP networking with "host:port" addresses. */
export interface Network {
  /** The client's credentials. Absent if no authentication is needed. */
  readonly identity?: ClientIdentity;
  connect(address: string, handlers: SocketHandlers, options?: TlsConnectOptions): Socket;
  /**
   * `accept` returns the handlers for a new connection. `done` receives the listener, or the error from binding. If
   * `hasPriority` is true for a remote "host:port", its TLS handshake goes ahead of the others. A TLS listener
   * sends the result of `publicFeatures` in its refusal of a plain TCP connection.
   */
  listen(
    address: string,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: Error | null, listener: Listener | null) => void,
    hasPriority?: (remote: string) => boolean,
    publicFeatures?: () => readonly string[],
  ): void;
}

export interface ProcessIdentity {
  readonly host: string;
  readonly pid: number;
}

/** The external dependencies that both a node and a client need. */
export interface Env {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly random: Random;
  /** The operating system user that a client reports to nodes for their audit logs. Default: none. */
  readonly osUser?: string | undefined;
  /** With `operator`, a client can use the connections that a full node reserves for operators. Default: none. */
  readonly purpose?: 'operator' | 'application';
  /** The process that a client reports for its session, so that operators can find a lock's holder. Default: none. */
  readonly processIdentity?: ProcessIdentity | undefined;
  /** How often a client verifies its waits, in ms. The simulator's runs need a shorter interval. Default: 60,000. */
  readonly verifyWaits_ms?: number | undefined;
  /**
   * If true, a client sends its cache calls to its first available node, and every read takes a cache line. The CLI sets
   * this, so that its commands show the textbook MESI states.
   */
  readonly usesTextbookCache?: boolean;
}
