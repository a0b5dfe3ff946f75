/**
 * The deputy renews the sessions of a program while its event loop is busy: a program that computes is alive. It runs in a thread (in-thread.ts) that gets
 * it as text, so this function uses nothing but its arguments.
 */
import type { Network, Scheduler, SocketHandlers, Timer, TrustSettings } from '../../../env.js';

/** A way to a member of the cluster: an address, and the frame with the `hello` for it. */
export interface Way {
  readonly address: string;
  readonly hello: Uint8Array;
}

/** A session to be renewed. */
export interface Kept {
  readonly ttl_ms: number;
  /**
   * Two times, in memory that the loop and its deputy share: when each of them sent its last keepalive that the cluster has answered. In microseconds, by the
   * clock of the deputy.
   */
  readonly renewed: BigInt64Array<SharedArrayBuffer>;
  /** First the member that most likely leads. */
  readonly ways: readonly Way[];
  /** By what the nodes are known, where they show certificates. */
  readonly trust: TrustSettings | null;
  /** The frame with the `keepalive`, and the frame by which the leader answers that the session lives. */
  readonly question: Uint8Array;
  readonly yes: Uint8Array;
}

/** The deputy of one client. */
export interface Deputy {
  /** The clock of the deputy, ms. It goes on while the machine sleeps. */
  now(): number;
  /** Renews this session from now on; null: none. */
  keep(kept: Kept | null): void;
}

/** The same for many clients: each has a number. */
export type Order = (number: number, kept: Kept | null) => void;

/** What the thread gives the deputy: a clock that goes on while the machine sleeps, timers, and sockets. */
export interface DeputyWorld {
  readonly scheduler: Pick<Scheduler, 'now' | 'after'>;
  readonly network: Pick<Network, 'connect'>;
}

export function deputy({ scheduler, network }: DeputyWorld): Order {
  /** The deputy steps in when a session was not renewed for this part of its TTL. A loop that is free renews it after every third. */
  const STEP_IN = 1 / 2;
  /** It asks again after this part of the TTL, until it is answered. */
  const AGAIN = 1 / 10;

  interface Case {
    kept: Kept;
    /** Keepalives in a row without an answer. */
    unanswered: number;
    /** The way on which the last keepalive was answered; at first the first of all ways. */
    best: Way | undefined;
    timer: Timer | undefined;
  }
  const cases = new Map<number, Case>();

  function look(one: Case): void {
    const { ttl_ms, renewed } = one.kept;
    const last_ms = Math.max(Number(Atomics.load(renewed, 0)), Number(Atomics.load(renewed, 1))) / 1000;
    const left_ms = last_ms + ttl_ms * STEP_IN - scheduler.now();
    if (left_ms <= 0) ask(one);
    one.timer = scheduler.after(left_ms > 0 ? Math.max(left_ms, 1) : ttl_ms * AGAIN, () => look(one));
  }

  /** Asks the member that most likely leads; if that does not answer, the next time all members. */
  function ask(one: Case): void {
    const { best, kept } = one;
    const asked = one.unanswered++ === 0 && best !== undefined ? [best] : kept.ways;
    for (const way of asked) call(one, way);
  }

  function call(one: Case, way: Way): void {
    const { question, yes, renewed, ttl_ms, trust } = one.kept;
    /** When the keepalive was sent; 0 before. */
    let sent_ms = 0;
    let bytes = Buffer.alloc(0);
    const handlers: SocketHandlers = {
      open(secret) {
        const hello = Buffer.from(way.hello);
        // The hello has the first secret. All secrets of a user have the same length, so the frame stays valid.
        const offset = hello.lastIndexOf(trust?.secrets?.[0]?.text ?? '');
        if (secret !== undefined && offset < 0) socket.destroy();
        else {
          secret?.copy(hello, offset);
          socket.write(hello);
        }
      },
      data(chunk) {
        bytes = Buffer.concat([bytes, chunk]);
        for (let end = 0; bytes.length >= 4; bytes = bytes.subarray(end)) {
          end = 4 + bytes.readUInt32BE(0);
          if (bytes.length < end) return;
          // Only after the first frame, the welcome: a node that leads to another one does not pass on what came before it.
          if (sent_ms === 0) {
            sent_ms = scheduler.now();
            socket.write(Buffer.from(question));
          }
          if (!bytes.subarray(0, end).equals(yes)) continue;
          const sent = BigInt(Math.floor(sent_ms * 1000));
          if (sent > Atomics.load(renewed, 1)) Atomics.store(renewed, 1, sent);
          one.unanswered = 0;
          one.best = way;
          socket.destroy();
          return;
        }
      },
      drain() {},
      close() {
        late.cancel();
      },
    };
    const socket = network.connect(way.address, handlers, { trust });
    const late = scheduler.after(ttl_ms * STEP_IN, () => socket.destroy());
  }

  return (number, kept) => {
    cases.get(number)?.timer?.cancel();
    cases.delete(number);
    if (kept === null) return;
    const one: Case = { kept, unanswered: 0, best: kept.ways[0], timer: undefined };
    cases.set(number, one);
    look(one);
  };
}
