/** News of locks. One command of the session waits at the cluster until something happens to its locks that the client has not asked for. */
import { CallbackTimer } from '../../alarms.js';
import { LOCK_EVENT_KINDS, PERMISSION_LOST_EVENT } from '../../services/locks.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallResponse } from '../session/types.js';
import type { LockEvent } from './types.js';

/** How long one command waits for news, ms. The next follows while locks are held. */
const POLL_WAIT_MS = 60_000;
/** The client never gives the command up, ms: to wait costs nothing, and another command would have to follow. */
const POLL_TIMEOUT_MS = 2 ** 31 - 1;
/** Pause after a refusal, ms. */
const RETRY_DELAY_MS = 1000;

const EVENT_KINDS: ReadonlyMap<number, keyof typeof LOCK_EVENT_KINDS> = new Map(
  Object.entries(LOCK_EVENT_KINDS).map(([kind, code]) => [code, kind as keyof typeof LOCK_EVENT_KINDS]),
);

/** Waits for news while locks are held. */
export class LockEventPoller {
  readonly #connection: ClusterConnection;
  readonly #shouldPoll: () => boolean;
  readonly #onEvent: (event: LockEvent) => void;
  readonly #onForbidden: (owner: number, name: string, token: number) => void;
  readonly #retryTimer = new CallbackTimer(() => this.start());
  #isPolling = false;
  /** Number of the latest news in this session. */
  #lastSeq = 0;

  /** `wanted`: whether there is anything to hear of. `heard` is called once with each piece of news. */
  constructor(
    connection: ClusterConnection,
    shouldPoll: () => boolean,
    onEvent: (event: LockEvent) => void,
    onForbidden: (owner: number, name: string, token: number) => void,
  ) {
    this.#onForbidden = onForbidden;
    this.#connection = connection;
    this.#shouldPoll = shouldPoll;
    this.#onEvent = onEvent;
  }

  /** Waits for news, unless a command does already or there is nothing to hear of. */
  start(): void {
    if (this.#isPolling || !this.#shouldPoll()) return;
    this.#isPolling = true;
    this.#connection.timers.clear(this.#retryTimer);
    this.#poll().then(
      () => {
        this.#isPolling = false;
        this.start();
      },
      () => {
        this.#isPolling = false;
        if (this.#shouldPoll()) this.#connection.timers.set(this.#retryTimer, RETRY_DELAY_MS);
      },
    );
  }

  /** The session has ended. The next one numbers its news from 1 again. */
  reset(): void {
    this.#lastSeq = 0;
    this.#connection.timers.clear(this.#retryTimer);
  }

  #poll(): Promise<void> {
    const argument: [number, number] = [this.#lastSeq, POLL_WAIT_MS];
    // Read the news as soon as it arrives: later answers may bring new grants, which it is not about.
    const onResponse = (response: CallResponse) => this.#dispatchEvents(response.value);
    return this.#connection.run('lock.news', argument, { timeout_ms: POLL_TIMEOUT_MS }, onResponse, { mustRun: true });
  }

  #dispatchEvents(rows: unknown): void {
    for (const row of Array.isArray(rows) ? rows : []) {
      const [seq, code, owner, lock, token, ms] = row as [number, number, number, string, number, number];
      if (seq <= this.#lastSeq) continue;
      this.#lastSeq = seq;
      if (code === PERMISSION_LOST_EVENT) this.#onForbidden(owner, lock, token);
      const kind = EVENT_KINDS.get(code);
      if (kind !== undefined) this.#onEvent({ kind, lock, token, owner, ms });
    }
  }
}
