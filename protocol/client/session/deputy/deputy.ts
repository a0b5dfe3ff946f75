/**
 * The deputy renews the sessions of a program while its event loop is busy: a program that computes is alive. It runs in a thread (in-thread.ts) that gets
 * it as text, so this function uses nothing but its arguments.
 */
import type { Network, Scheduler, SocketHandlers, Timer, TrustSettings } from '../../../env.js';

/** A way to a member of the cluster: an address, and the frame with the `hello` for it. */
export interface KeepaliveRoute {
  readonly address: string;
  readonly hello: Uint8Array;
}

/** A session to be renewed. */
export interface KeepaliveSession {
  readonly ttl_ms: number;
  /**
   * Two times, in memory that the loop and its deputy share: when each of them sent its last keepalive that the cluster has answered. In microseconds, by the
   * clock of the deputy.
   */
  readonly renewed: BigInt64Array<SharedArrayBuffer>;
  /** First the member that most likely leads. */
  readonly ways: readonly KeepaliveRoute[];
  /** By what the nodes are known, where they show certificates. */
  readonly trust: TrustSettings | null;
  /** The frame with the `keepalive`, and the frame by which the leader answers that the session lives. */
  readonly question: Uint8Array;
  readonly yes: Uint8Array;
}

/** The deputy of one client. */
export interface KeepaliveThread {
  /** The clock of the deputy, ms. It goes on while the machine sleeps. */
  now(): number;
  /** Renews this session from now on; null: none. */
  keep(session: KeepaliveSession | null): void;
}

/** The same for many clients: each has a number. */
export type SessionRenewer = (clientNumber: number, session: KeepaliveSession | null) => void;

/** What the thread gives the deputy: a clock that goes on while the machine sleeps, timers, and sockets. */
export interface RenewerEnvironment {
  readonly scheduler: Pick<Scheduler, 'now' | 'after'>;
  readonly network: Pick<Network, 'connect'>;
}

export function createRenewer({ scheduler, network }: RenewerEnvironment): SessionRenewer {
  /** The deputy steps in when a session was not renewed for this part of its TTL. A loop that is free renews it after every third. */
  const TAKEOVER_TTL_FRACTION = 1 / 2;
  /** It asks again after this part of the TTL, until it is answered. */
  const RETRY_TTL_FRACTION = 1 / 10;

  interface Renewal {
    session: KeepaliveSession;
    /** Keepalives in a row without an answer. */
    missedResponses: number;
    /** The way on which the last keepalive was answered; at first the first of all ways. */
    bestRoute: KeepaliveRoute | undefined;
    timer: Timer | undefined;
  }
  const renewals = new Map<number, Renewal>();

  function checkRenewal(renewal: Renewal): void {
    const { ttl_ms, renewed } = renewal.session;
    const lastRenewed_ms = Math.max(Number(Atomics.load(renewed, 0)), Number(Atomics.load(renewed, 1))) / 1000;
    const untilDue_ms = lastRenewed_ms + ttl_ms * TAKEOVER_TTL_FRACTION - scheduler.now();
    if (untilDue_ms <= 0) sendKeepalives(renewal);
    renewal.timer = scheduler.after(untilDue_ms > 0 ? Math.max(untilDue_ms, 1) : ttl_ms * RETRY_TTL_FRACTION, () =>
      checkRenewal(renewal),
    );
  }

  /** Asks the member that most likely leads; if that does not answer, the next time all members. */
  function sendKeepalives(renewal: Renewal): void {
    const { bestRoute, session } = renewal;
    const routes = renewal.missedResponses++ === 0 && bestRoute !== undefined ? [bestRoute] : session.ways;
    for (const route of routes) sendKeepalive(renewal, route);
  }

  function sendKeepalive(renewal: Renewal, route: KeepaliveRoute): void {
    const { question, yes, renewed, ttl_ms, trust } = renewal.session;
    /** When the keepalive was sent; 0 before. */
    let sent_ms = 0;
    let received = Buffer.alloc(0);
    const handlers: SocketHandlers = {
      open(secret) {
        const hello = Buffer.from(route.hello);
        // The hello has the first secret. All secrets of a user have the same length, so the frame stays valid.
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
          // Only after the first frame, the welcome: a node that leads to another one does not pass on what came before it.
          if (sent_ms === 0) {
            sent_ms = scheduler.now();
            socket.write(Buffer.from(question));
          }
          if (!received.subarray(0, end).equals(yes)) continue;
          const sent_us = BigInt(Math.floor(sent_ms * 1000));
          if (sent_us > Atomics.load(renewed, 1)) Atomics.store(renewed, 1, sent_us);
          renewal.missedResponses = 0;
          renewal.bestRoute = route;
          socket.destroy();
          return;
        }
      },
      drain() {},
      close() {
        timeoutTimer.cancel();
      },
    };
    const socket = network.connect(route.address, handlers, { trust });
    const timeoutTimer = scheduler.after(ttl_ms * TAKEOVER_TTL_FRACTION, () => socket.destroy());
  }

  return (clientNumber, session) => {
    renewals.get(clientNumber)?.timer?.cancel();
    renewals.delete(clientNumber);
    if (session === null) return;
    const renewal: Renewal = { session, missedResponses: 0, bestRoute: session.ways[0], timer: undefined };
    renewals.set(clientNumber, renewal);
    checkRenewal(renewal);
  };
}
