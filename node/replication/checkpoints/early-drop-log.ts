import { DROP_REMEDIES, type EarlyDrop } from '../../services/queues/retention/early-drops.js';

const LOG_INTERVAL_MS = 60_000;
const LINES_PER_INTERVAL_MAX = 16;

/** Logs the first early drop of a queue at once, and the later ones at most once a minute. */
export class EarlyDropLog {
  readonly #log: (fields: Record<string, unknown>) => void;
  readonly #lastLines = new WeakMap<Readonly<EarlyDrop>, { readonly count: number; readonly at: number }>();
  /** Bounds the lines if many queues take turns, which keeps replacing their records. */
  #window = { end: 0, lineCount: 0 };

  constructor(log: (fields: Record<string, unknown>) => void) {
    this.#log = log;
  }

  poll(group: string, drops: readonly Readonly<EarlyDrop>[], now: number): void {
    for (const drop of drops) {
      const last = this.#lastLines.get(drop);
      const dropped = drop.count - (last?.count ?? 0);
      if (dropped === 0 || (last !== undefined && now < last.at + LOG_INTERVAL_MS)) continue;
      if (now >= this.#window.end) this.#window = { end: now + LOG_INTERVAL_MS, lineCount: 0 };
      if (this.#window.lineCount++ >= LINES_PER_INTERVAL_MAX) return;
      this.#lastLines.set(drop, { count: drop.count, at: now });
      this.#log({ group, queue: drop.queue, dropped, remedy: DROP_REMEDIES[drop.cause] });
    }
  }
}
