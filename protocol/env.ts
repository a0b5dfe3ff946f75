/**
 * What the outside world hands in: time, deferral, sockets and randomness. Nodes and the client library reach none of these
 * by themselves, so one process can hold a whole simulated cluster. The real forms stand in tcp.ts.
 */

/** A source of reproducible randomness. */
export interface Random {
  /** The next integer, 0 to 2^32 - 1. */
  uint32(): number;
}

/** A pending one-shot timer. */
export interface Timer {
  cancel(): void;
}

/** Monotonic time and the event loop. */
export interface Scheduler {
  /** Monotonic milliseconds with a fraction, those that the machine slept among them; only differences have a meaning. */
  now(): number;
  /** Runs `task` once, `delay_ms` or more from now. */
  after(delay_ms: number, task: () => void): Timer;
  /** Runs `task` after the input that already waits has been read. */
  defer(task: () => void): void;
}

/** What a socket tells its owner. `close` comes exactly once, last, also for a connect that failed. */
export interface SocketHandlers {
  /** An outgoing connection is up. Never called for an accepted one: that is up already. `secret`: the secret for this node, if the network chose one. */
  open(secret?: Buffer): void;
  /** The DNS lookup for an outgoing connection has started (true) or ended (false). */
  resolving?(isResolving: boolean): void;
  /** Bytes that arrived. The chunk is written over after the call: what is kept has to be copied. */
  data(chunk: Buffer): void;
  /** What was buffered after a `write` that returned false has left. */
  drain(): void;
  close(error: Error | null): void;
}

/** One end of a TCP connection. */
export interface Socket {
  /** "host:port" of the other end. */
  readonly remote: string;
  /**
   * Of an accepted one: whether the other end has shown the certificate of a node. Known from the first byte that it sends on. Left out where there are
   * no certificates: then nobody is asked who they are.
   */
  readonly certified?: boolean;
  /** Of an accepted one: it has begun to show who it is, and waits until this node has time for it. */
  readonly waits?: boolean;
  /** Bytes accepted by `write` and not yet handed to the operating system. */
  buffered(): number;
  /** Nothing that is written leaves any more, and `close` is about to be told. Left out where nobody can know that before. */
  ended?(): boolean;
  /** Queues bytes; false asks to wait for `drain`. Nobody may write to the buffer until `buffered` is 0. */
  write(data: Buffer): boolean;
  /** Stops `data` until `resume`: the other end feels it as backpressure. */
  pause(): void;
  resume(): void;
  /** Sends what is queued, then closes. */
  end(): void;
  /** Closes at once. */
  destroy(): void;
}

/** A listening port. */
export interface Listener {
  /** "host:port" as bound. */
  readonly address: string;
  close(done: () => void): void;
}

/** By what nodes are known, where they show certificates. */
export interface TrustSettings {
  /** For which their certificates have to be. */
  readonly name: string;
  /** The trusted authorities, PEM. If '', the authorities of `secrets` are trusted. */
  readonly ca: string;
  /** If true, `ca` has an intermediate without its root. */
  readonly allowPartialTrustChain?: boolean;
  /** The client's secrets, each with the ID of its authority in hexadecimal. */
  readonly secrets?: readonly { readonly authority: string; readonly text: string }[];
}

/** How a program shows who it is. */
export interface ClientIdentity {
  readonly user: string;
  /** The secret for the next connection, as of the last successful `refresh`. Never throws. */
  secret(): Buffer;
  /** Absent if the secret never changes. */
  readonly source?: {
    /** Reads the secret again, before each connection. Calls `done` once, possibly synchronously, unless cancelled. */
    refresh(done: (error: Error | null) => void): Timer;
    /** Why the secret is unavailable at the moment, or undefined if it is available. */
    readonly problem: string | undefined;
  };
  /** How to verify nodes, as of the last successful `refresh`; null without TLS. */
  readonly trust: TrustSettings | null;
}

/** How a connection begins, where there are certificates. */
export interface TlsConnectOptions {
  /** Without showing that of this node, for whoever is led elsewhere is no node. */
  readonly asNobody?: boolean;
  /** By what the other end is known, for who finds it out in no other way. */
  readonly trust?: TrustSettings | null;
}

/** TCP, by "host:port" addresses. */
export interface Network {
  /** Left out where nobody has to log in. */
  readonly identity?: ClientIdentity;
  connect(address: string, handlers: SocketHandlers, options?: TlsConnectOptions): Socket;
  /**
   * `accept` returns the handlers of a new connection. `done` gets the listener or why the port could not be had. Those for whom `isFirst` says so, by
   * their "host:port", need not wait until others have shown who they are.
   */
  listen(
    address: string,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: Error | null, listener: Listener | null) => void,
    hasPriority?: (remote: string) => boolean,
  ): void;
}

/** Everything that both a node and a client need from outside. */
export interface Env {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly random: Random;
}
