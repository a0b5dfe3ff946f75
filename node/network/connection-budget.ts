/** Counts the requests of one connection against the byte budgets, and decides when the node must not read from it. */
import { LIMITS } from '../../protocol/limits.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import { ByteBudget } from './byte-budget.js';

/** A connection can always have this much in flight, so that producers cannot hold up a client that sends little. */
const GUARANTEED_BYTES = 64 << 10;
/** A frame that stops arriving for this long gives up its reservation, because its client may never finish it. */
const STALLED_FRAME_MS = 2000;

/** A large frame of which only a part has been read. */
interface PartialFrame {
  readonly bytes: number;
  state: 'waiting' | 'reserved' | 'stalled';
  hasProgress: boolean;
  timer?: Timer;
}

export class ConnectionBudget {
  readonly #own = new ByteBudget(LIMITS.request_bytes_max);
  /** The connection's own budget, its user's and the node's. */
  readonly #budgets: readonly ByteBudget[];
  readonly #scheduler: Scheduler;
  readonly #onChanged: () => void;
  readonly #bytesByRequest = new Map<number, number>();
  #frame: PartialFrame | undefined;
  #isExhausted = false;
  #isClosed = false;
  readonly #check = () => this.#update();

  /** `onChanged` is called when `isExhausted` has changed. */
  constructor(sharedBudgets: readonly ByteBudget[], scheduler: Scheduler, onChanged: () => void) {
    this.#budgets = [this.#own, ...sharedBudgets];
    this.#scheduler = scheduler;
    this.#onChanged = onChanged;
  }

  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  get used(): number {
    return this.#own.used;
  }

  charge(correlation: number, bytes: number): void {
    if (this.#isClosed) return;
    this.#bytesByRequest.set(correlation, (this.#bytesByRequest.get(correlation) ?? 0) + bytes);
    this.#acquire(bytes);
    this.#update();
  }

  release(correlation: number): void {
    const bytes = this.#bytesByRequest.size > 0 ? this.#bytesByRequest.get(correlation) : undefined;
    if (bytes === undefined) return;
    this.#bytesByRequest.delete(correlation);
    this.#release(bytes);
    if (this.#isExhausted) this.#update();
  }

  /** A large frame needs its whole size before the rest is read. Otherwise each connection could add one frame. */
  onPartialFrame(bytes: number): void {
    if (this.#frame !== undefined) this.#frame.hasProgress = true;
    else if (bytes > GUARANTEED_BYTES) {
      this.#frame = { bytes, state: 'waiting', hasProgress: false };
      this.#update();
    }
  }

  /** Called after each frame has been handled. */
  onFrameEnd(): void {
    const frame = this.#frame;
    if (frame === undefined) return;
    this.#frame = undefined;
    frame.timer?.cancel();
    if (frame.state === 'reserved') this.#release(frame.bytes);
    this.#update();
  }

  close(): void {
    this.#isClosed = true;
    this.onFrameEnd();
    for (const correlation of [...this.#bytesByRequest.keys()]) this.release(correlation);
  }

  #update(): void {
    if (this.#isClosed) return;
    const frame = this.#frame;
    const needsCapacity = frame === undefined ? this.used > GUARANTEED_BYTES : frame.state === 'waiting';
    const isExhausted = needsCapacity && this.#budgets.some((budget) => !budget.hasCapacity(this.#check));
    if (!isExhausted && frame?.state === 'waiting') {
      frame.state = 'reserved';
      this.#acquire(frame.bytes);
      this.#watch(frame);
    }
    if (isExhausted === this.#isExhausted) return;
    this.#isExhausted = isExhausted;
    this.#onChanged();
  }

  #watch(frame: PartialFrame): void {
    frame.hasProgress = false;
    frame.timer = this.#scheduler.after(STALLED_FRAME_MS, () => {
      if (frame.hasProgress) this.#watch(frame);
      else {
        frame.state = 'stalled';
        this.#release(frame.bytes);
      }
    });
  }

  #acquire(bytes: number): void {
    for (const budget of this.#budgets) budget.acquire(bytes);
  }

  #release(bytes: number): void {
    for (const budget of this.#budgets) budget.release(bytes);
  }
}
