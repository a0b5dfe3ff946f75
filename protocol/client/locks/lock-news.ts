/** News of locks. One command of the session waits at the cluster until something happens to its locks that the client has not asked for. */
import { CallbackTimer } from '../../alarms.js';
import { FORBIDDEN_NEWS, LOCK_NEWS } from '../../services/locks.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallResponse } from '../session/types.js';
import type { LockEvent } from './types.js';

/** How long one command waits for news, ms. The next follows while locks are held. */
const NEWS_WAIT_MS = 60_000;
/** The client never gives the command up, ms: to wait costs nothing, and another command would have to follow. */
const TIMEOUT_MS = 2 ** 31 - 1;
/** Pause after a refusal, ms. */
const PAUSE_MS = 1000;

const KINDS: ReadonlyMap<number, keyof typeof LOCK_NEWS> = new Map(
  Object.entries(LOCK_NEWS).map(([kind, number]) => [number, kind as keyof typeof LOCK_NEWS]),
);

/** Waits for news while locks are held. */
export class NewsFeed {
  readonly #connection: ClusterConnection;
  readonly #wanted: () => boolean;
  readonly #heard: (news: LockEvent) => void;
  readonly #forbidden: (owner: number, name: string, token: number) => void;
  readonly #pause = new CallbackTimer(() => this.start());
  #asking = false;
  /** Number of the latest news in this session. */
  #seq = 0;

  /** `wanted`: whether there is anything to hear of. `heard` is called once with each piece of news. */
  constructor(
    connection: ClusterConnection,
    wanted: () => boolean,
    heard: (news: LockEvent) => void,
    forbidden: (owner: number, name: string, token: number) => void,
  ) {
    this.#forbidden = forbidden;
    this.#connection = connection;
    this.#wanted = wanted;
    this.#heard = heard;
  }

  /** Waits for news, unless a command does already or there is nothing to hear of. */
  start(): void {
    if (this.#asking || !this.#wanted()) return;
    this.#asking = true;
    this.#connection.alarms.clear(this.#pause);
    this.#ask().then(
      () => {
        this.#asking = false;
        this.start();
      },
      () => {
        this.#asking = false;
        if (this.#wanted()) this.#connection.alarms.set(this.#pause, PAUSE_MS);
      },
    );
  }

  /** The session has ended. The next one numbers its news from 1 again. */
  reset(): void {
    this.#seq = 0;
    this.#connection.alarms.clear(this.#pause);
  }

  #ask(): Promise<void> {
    const argument: [number, number] = [this.#seq, NEWS_WAIT_MS];
    // Read the news as soon as it arrives: later answers may bring new grants, which it is not about.
    const take = (receipt: CallResponse) => this.#take(receipt.value);
    return this.#connection.run('lock.news', argument, { timeout_ms: TIMEOUT_MS }, take, { steadfast: true });
  }

  #take(rows: unknown): void {
    for (const row of Array.isArray(rows) ? rows : []) {
      const [seq, number, owner, lock, token, ms] = row as [number, number, number, string, number, number];
      if (seq <= this.#seq) continue;
      this.#seq = seq;
      if (number === FORBIDDEN_NEWS) this.#forbidden(owner, lock, token);
      const kind = KINDS.get(number);
      if (kind !== undefined) this.#heard({ kind, lock, token, owner, ms });
    }
  }
}
