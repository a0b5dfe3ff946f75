/**
 * The logic of the keepalive thread, which renews sessions while the application's event loop is blocked. The thread
 * receives `createRenewer` as source text, so that function must use nothing but its arguments.
 */
import type { Network, Scheduler, Socket, SocketHandlers, Timer, TrustSettings } from '../../platform/env.js';

/** An address through which a member can be reached, and the encoded `hello` frame to send there. */
export interface KeepaliveRoute {
  readonly address: string;
  readonly hello: Uint8Array;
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
  const FAILURE_MESSAGE = 22;

  interface Renewal {
    session: KeepaliveSession;
    consecutiveMisses: number;
    /** The route of the last successful keepalive, or initially the first route. */
    bestRoute: KeepaliveRoute | undefined;
    timer: Timer | undefined;
    /** The attempts that have not ended. Each can occupy a connection of a node's reserve. */
    readonly attempts: Set<Socket>;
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

  function sendKeepalive(renewal: Renewal, route: KeepaliveRoute): void {
    const { question, yes, renewed, ttl_ms, trust } = renewal.session;
    let sent_ms = 0;
    let received = Buffer.alloc(0);
    const handlers: SocketHandlers = {
      open(secret) {
        const hello = Buffer.from(route.hello);
        // Replace the first secret in the `hello` frame with the chosen one. All of a user's secrets have equal length.
        const offset = hello.lastIndexOf(trust?.secrets?.[0]?.text ?? '');
        if (secret !== undefined && offset < 0) socket.destroy();
        else {
          secret?.copy(hello, offset);
          socket.write(hello);
        }
      },
      data(chunk) {
        received = Buffer.concat([received, chunk]);
        for (let end = 0; received.length >= 4; received = received.subarray(end)) {
          end = 4 + received.readUInt32BE(0);
          if (received.length < end) return;
          // Wait for the welcome (the first frame), because a relaying node does not forward earlier data.
          if (sent_ms === 0) {
            sent_ms = scheduler.now();
            socket.write(Buffer.from(question));
          }
          // A node that is not the leader sends nothing more after its failure. The byte is the message's number.
          if (received[5] === FAILURE_MESSAGE) socket.destroy();
          if (!received.subarray(0, end).equals(yes)) continue;
          const sent_us = BigInt(Math.floor(sent_ms * 1000));
          if (sent_us > Atomics.load(renewed, 1)) Atomics.store(renewed, 1, sent_us);
          renewal.consecutiveMisses = 0;
          renewal.bestRoute = route;
          for (const attempt of [...renewal.attempts]) attempt.destroy();
          return;
        }
      },
      drain() {},
      close() {
        timeoutTimer.cancel();
        renewal.attempts.delete(socket);
      },
    };
    const socket = network.connect(route.address, handlers, { trust });
    renewal.attempts.add(socket);
    const timeoutTimer = scheduler.after(ttl_ms * TAKEOVER_TTL_FRACTION, () => socket.destroy());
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
    renewals.delete(clientNumber);
    if (session === null) return;
    const renewal: Renewal = {
      session,
      consecutiveMisses: 0,
      bestRoute: session.ways[0],
      timer: undefined,
      attempts: new Set(),
    };
    renewals.set(clientNumber, renewal);
    checkRenewal(renewal);
  };
}
