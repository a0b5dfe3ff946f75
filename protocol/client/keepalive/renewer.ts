/**
 * The logic of the keepalive thread, which renews sessions while the application's event loop is blocked. The thread
 * receives `createRenewer` as source text, so that function must use nothing but its arguments.
 */
import type { Network, Scheduler, SocketHandlers, Timer, TrustSettings } from '../../platform/env.js';

/** An address through which a member can be reached, and the encoded `hello` frame to send there. */
export interface KeepaliveRoute {
  readonly address: string;
  readonly hello: Uint8Array;
  /** True if the address is no member's own, so that each connection can lead to another node. Default: false. */
  readonly isShared?: boolean;
}

export interface KeepaliveSession {
  readonly ttl_ms: number;
  /**
   * Shared memory with the send times of the last acknowledged keepalives of the event loop (index 0) and the keepalive
   * thread (index 1). In microseconds, by the keepalive thread's clock.
   */
  readonly renewed: BigInt64Array<SharedArrayBuffer>;
  /**
   * Shared memory with the time after which the thread sends no keepalives, in microseconds by its clock. The event
   * loop keeps advancing that time while it runs. Undefined means no limit.
   */
  readonly renewUntil?: BigInt64Array<SharedArrayBuffer> | undefined;
  /**
   * Shared memory with the time before which the thread sends no keepalives, in microseconds by its clock. A running
   * event loop advances that time while its own keepalive is late.
   */
  readonly standByUntil?: BigInt64Array<SharedArrayBuffer> | undefined;
  /** The routes to the members, with the most likely leader first. */
  readonly ways: readonly KeepaliveRoute[];
  /** How to verify the nodes' TLS certificates, or null without TLS. */
  readonly trust: TrustSettings | null;
  /** `question` is the encoded `keepalive` frame. `yes` is the leader's response if the session is alive. */
  readonly question: Uint8Array;
  readonly yes: Uint8Array;
}

export interface KeepaliveThread {
  /** The keepalive thread's clock, in ms. It keeps advancing while the machine sleeps. */
  now(): number;
  /** Sets the session to renew from now on. null stops the renewal. */
  keep(session: KeepaliveSession | null): void;
}

/** Sets the session that the keepalive thread renews for one client. null stops the renewal. */
export type SessionRenewer = (clientNumber: number, session: KeepaliveSession | null) => void;

/** The renewer's timers, sockets and clock. The clock must keep advancing while the machine sleeps. */
export interface RenewerEnvironment {
  readonly scheduler: Pick<Scheduler, 'now' | 'after'>;
  readonly network: Pick<Network, 'connect'>;
}

export function createRenewer({ scheduler, network }: RenewerEnvironment): SessionRenewer {
  /** The thread takes over after this fraction of the TTL. An unblocked event loop renews after a third of the TTL. */
  const TAKEOVER_TTL_FRACTION = 1 / 2;
  const RETRY_TTL_FRACTION = 1 / 10;
  /** The timeout of a handshake or a keepalive. It is below the TTL that a new leader grants to every session. */
  const TIMEOUT_TTL_FRACTION = 3 / 4;
  /** An unused connection stays open this long, because an application that has blocked often blocks again. */
  const IDLE_TTL_FRACTION = 1;
  // Copies of the protocol's declarations, which this function cannot import.
  const FEATURE_KEEPALIVE_REUSE = 'keepalive:reuse';
  const PING_FRAME = [0, 0, 0, 3, 0x92, 4, 0];
  const PONG_MESSAGE = 5;
  const FAILURE_MESSAGE = 22;

  /** A connection of the keepalive thread. It has at most one keepalive in flight. */
  interface Channel {
    readonly routeKey: string;
    isWelcomed: boolean;
    /** True if the node's welcome allows further keepalives. Otherwise other clients may need the connection's slot. */
    isReusable: boolean;
    /** Sends a keepalive unless one is under way. Returns false if the connection may not reach its node. */
    renew(): boolean;
    close(): void;
  }

  interface Renewal {
    session: KeepaliveSession;
    consecutiveMisses: number;
    /** The route of the last successful keepalive, or initially the first route. */
    bestRoute: KeepaliveRoute | undefined;
    timer: Timer | undefined;
    /** Each channel can occupy a connection of a node's reserve. */
    readonly channels: Set<Channel>;
  }
  const renewals = new Map<number, Renewal>();

  function checkRenewal(renewal: Renewal): void {
    const { ttl_ms, renewed, renewUntil } = renewal.session;
    const lastRenewed_ms = Math.max(Number(Atomics.load(renewed, 0)), Number(Atomics.load(renewed, 1))) / 1000;
    const untilDue_ms = lastRenewed_ms + ttl_ms * TAKEOVER_TTL_FRACTION - scheduler.now();
    const isHung = renewUntil !== undefined && scheduler.now() > Number(Atomics.load(renewUntil, 0)) / 1000;
    if (untilDue_ms <= 0 && !isHung) sendKeepalives(renewal);
    renewal.timer = scheduler.after(untilDue_ms > 0 ? Math.max(untilDue_ms, 1) : ttl_ms * RETRY_TTL_FRACTION, () =>
      checkRenewal(renewal),
    );
  }

  /** Sends a keepalive to the most likely leader, or to all members if the previous keepalive got no response. */
  function sendKeepalives(renewal: Renewal): void {
    const { bestRoute, session } = renewal;
    const { standByUntil } = session;
    if (standByUntil !== undefined && scheduler.now() < Number(Atomics.load(standByUntil, 0)) / 1000) return;
    const routes = renewal.consecutiveMisses++ === 0 && bestRoute !== undefined ? [bestRoute] : session.ways;
    for (const route of routes) sendKeepalive(renewal, route);
  }

  /** A new connection would cost a busy node another TLS handshake, and would wait behind the existing one. */
  function sendKeepalive(renewal: Renewal, route: KeepaliveRoute): void {
    const routeKey = `${route.address} ${route.hello}`;
    let isUnderWay = false;
    for (const channel of renewal.channels) if (channel.routeKey === routeKey && channel.renew()) isUnderWay = true;
    if (!isUnderWay) openChannel(renewal, route, routeKey);
  }

  function openChannel(renewal: Renewal, route: KeepaliveRoute, routeKey: string): void {
    const { question, yes, renewed, ttl_ms, trust } = renewal.session;
    /** True if the node has accepted the TCP connection or, after its welcome, has responded to the last ping. */
    let isReachable = false;
    /** True while the dial waits for its turn in this thread, where another dial would wait behind it. */
    let isDialQueued = false;
    /** When the keepalive in flight was sent. Undefined if there is none. */
    let sent_ms: number | undefined;
    let received = Buffer.alloc(0);
    let timer: Timer | undefined;

    const closeAfter = (ttlFraction: number) => {
      timer?.cancel();
      timer = scheduler.after(ttl_ms * ttlFraction, channel.close);
    };
    const forget = () => {
      timer?.cancel();
      renewal.channels.delete(channel);
    };
    const closeOthers = (shouldClose: (other: Channel) => boolean) => {
      for (const other of renewal.channels) if (other !== channel && shouldClose(other)) other.close();
    };
    const ask = () => {
      sent_ms = scheduler.now();
      socket.write(Buffer.from(question));
      closeAfter(TIMEOUT_TTL_FRACTION);
    };
    const onEstablished = () => {
      if (route.isShared) return;
      isReachable = true;
      // A welcomed connection stays open, because a slow node responds to its keepalive first.
      closeOthers((other) => other.routeKey === routeKey && !other.isWelcomed);
    };
    const onResponse = (isRenewed: boolean) => {
      if (isRenewed) {
        const sent_us = BigInt(Math.floor((sent_ms ?? 0) * 1000));
        if (sent_us > Atomics.load(renewed, 1)) Atomics.store(renewed, 1, sent_us);
        renewal.consecutiveMisses = 0;
        renewal.bestRoute = route;
        closeOthers((other) => other.routeKey === routeKey || !other.isReusable);
      }
      sent_ms = undefined;
      // The next connection to a shared address can lead to the leader.
      if (channel.isReusable && (isRenewed || !route.isShared)) closeAfter(IDLE_TTL_FRACTION);
      else channel.close();
    };
    const onFrame = (frame: Buffer) => {
      const messageNumber = frame[5];
      // Wait for the welcome (the first frame), because a relaying node does not forward earlier data.
      if (!channel.isWelcomed) {
        channel.isWelcomed = true;
        isReachable = true;
        channel.isReusable = frame.includes(FEATURE_KEEPALIVE_REUSE);
        ask();
      } else if (messageNumber === PONG_MESSAGE) isReachable = true;
      else if (messageNumber === FAILURE_MESSAGE) onResponse(false);
      else if (frame.equals(yes)) onResponse(true);
    };
    const channel: Channel = {
      routeKey,
      isWelcomed: false,
      isReusable: false,
      renew() {
        if (!channel.isWelcomed) return isReachable || isDialQueued;
        const isUnderWay = isReachable || sent_ms === undefined;
        if (sent_ms === undefined) ask();
        // The pong distinguishes a leader that is slow to respond from a connection that was lost without notice.
        isReachable = false;
        socket.write(Buffer.from(PING_FRAME));
        return isUnderWay;
      },
      close() {
        forget();
        socket.destroy();
      },
    };
    const handlers: SocketHandlers = {
      queued(isQueued) {
        isDialQueued = isQueued;
      },
      established: onEstablished,
      open(secret) {
        onEstablished();
        const hello = Buffer.from(route.hello);
        // Replace the first secret in the `hello` frame with the chosen one. All of a user's secrets have equal length.
        const offset = hello.lastIndexOf(trust?.secrets?.[0]?.text ?? '');
        if (secret !== undefined && offset < 0) channel.close();
        else {
          secret?.copy(hello, offset);
          socket.write(hello);
        }
      },
      data(chunk) {
        received = Buffer.concat([received, chunk]);
        for (let end = 0; received.length >= 4 && renewal.channels.has(channel); received = received.subarray(end)) {
          end = 4 + received.readUInt32BE(0);
          if (received.length < end) return;
          onFrame(received.subarray(0, end));
        }
      },
      drain() {},
      close: forget,
    };
    const socket = network.connect(route.address, handlers, { trust });
    renewal.channels.add(channel);
    closeAfter(TIMEOUT_TTL_FRACTION);
  }

  return (clientNumber, session) => {
    const previous = renewals.get(clientNumber);
    // Routes change many times in a failover. If each change began a new round, a fleet would flood the nodes.
    if (
      previous !== undefined &&
      session !== null &&
      Buffer.compare(previous.session.question, session.question) === 0
    ) {
      Object.assign(previous, { session, consecutiveMisses: 0, bestRoute: session.ways[0] });
      return;
    }
    previous?.timer?.cancel();
    for (const channel of previous?.channels ?? []) channel.close();
    renewals.delete(clientNumber);
    if (session === null) return;
    const renewal: Renewal = {
      session,
      consecutiveMisses: 0,
      bestRoute: session.ways[0],
      timer: undefined,
      channels: new Set(),
    };
    renewals.set(clientNumber, renewal);
    checkRenewal(renewal);
  };
}
