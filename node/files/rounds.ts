/** The regular work on the chunks of a node: removing those that nobody needs, and checking that the others are here and undamaged. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';
import { type Checking, Findings, type Pause } from './checking.js';
import type { Collecting, CollectingHost } from './collecting.js';
import { ABSENCE_SHARE } from './settings.js';

/** How often it is checked whether a removal is due, per time for which a chunk stays. */
const LOOKS = 20;
/** The pause between two rounds of removals that still find something, as a part of the time for which a chunk stays. */
const COLLECT_SHARE = 1 / 3;
/** When it is checked that all chunks are here: first after the start, then regularly, ms. */
const LIGHT_FIRST_MS = 5000;
const LIGHT_MS = 86_400_000;
/** When all bytes are read: first after the start, then regularly, ms. */
const DEEP_FIRST_MS = 600_000;
const DEEP_MS = 7 * LIGHT_MS;
/** The pause after each chunk: this many times as long as its check took, and at least PAUSE_MS_MIN. Requests of clients come first. */
const PAUSE_TIMES = 10;
const PAUSE_MS_MIN = 2;

type RoundsHost = Pick<CollectingHost, 'names' | 'time'>;

export class Rounds {
  /** What all checks have found together. */
  readonly findings = new Findings();
  readonly #host: RoundsHost;
  readonly #alarms: TimerHeap;
  readonly #collecting: Collecting;
  readonly #checking: Checking;
  readonly #keep_ms: number;
  /** When this process began, and the start of the last round of removals, both in cluster time. */
  #began = 0;
  #ranAt = Number.NEGATIVE_INFINITY;
  /** When this process began, monotonic ms. */
  #startedAt_ms = 0;
  /** An earlier process has saved all touches between these two cluster times; null: nothing is saved. */
  #known: { readonly since: number; readonly until: number } | null = null;
  /** True when the last round found no unneeded chunk, and none can have become one since. */
  #isClean = false;
  #started = false;
  readonly #look = new CallbackTimer(() => this.#collect());

  constructor(host: RoundsHost, alarms: TimerHeap, collecting: Collecting, checking: Checking, keep_ms: number) {
    this.#host = host;
    this.#alarms = alarms;
    this.#collecting = collecting;
    this.#checking = checking;
    this.#keep_ms = keep_ms;
  }

  get begun(): boolean {
    return this.#started;
  }

  begin(): void {
    if (this.#started || this.#host.names() === null) return;
    this.#started = true;
    // Touches before the start are unknown, so every chunk counts as touched now.
    this.#began = this.#host.time();
    this.#startedAt_ms = this.#alarms.now();
    this.#alarms.set(this.#look, this.#keep_ms / LOOKS);
    this.#every(LIGHT_FIRST_MS, LIGHT_MS, false);
    this.#every(DEEP_FIRST_MS, DEEP_MS, true);
  }

  /** Tells that an earlier process has saved all touches between these two cluster times. */
  remember(since: number, until: number): void {
    this.#known = { since, until };
  }

  /** The cluster time since which all touches are known. */
  get knownSince(): number {
    // At the start the cluster time known here may have been hours late. But no more time can have passed since the start than on the clock of this node.
    const began = this.#host.time() - (this.#alarms.now() - this.#startedAt_ms);
    this.#began = Math.max(this.#began, Math.ceil(began));
    const { since = 0, until = 0 } = this.#known ?? {};
    const isKnown = this.#known !== null && this.#began - until <= ABSENCE_SHARE * this.#keep_ms;
    return isKnown ? since : this.#began;
  }

  /** A chunk has arrived, or a version was removed. */
  changed(): void {
    this.#isClean = false;
  }

  #collect(): void {
    const keep_ms = this.#keep_ms;
    const again = () => this.#alarms.set(this.#look, keep_ms / LOOKS);
    const time = this.#host.time();
    const due = Math.max(this.knownSince + keep_ms, this.#ranAt + keep_ms * COLLECT_SHARE);
    if (this.#host.names() === null || this.#isClean || time < due) {
      again();
      return;
    }
    this.#isClean = true;
    this.#collecting.run((unneeded) => {
      if (unneeded !== 0) this.#isClean = false;
      if (unneeded !== null) this.#ranAt = time;
      again();
    });
  }

  #every(first_ms: number, next_ms: number, deep: boolean): void {
    const again = new CallbackTimer(() =>
      this.#checking.all(
        () => this.#host.names(),
        { deep, mend: true },
        this.findings,
        this.#pausing(),
        () => this.#alarms.set(again, next_ms),
      ),
    );
    this.#alarms.set(again, first_ms);
  }

  /** A pause after each chunk, in proportion to the time that its check took. */
  #pausing(): Pause {
    let since = this.#alarms.now();
    return (next) => {
      const ms = Math.max(PAUSE_MS_MIN, PAUSE_TIMES * (this.#alarms.now() - since));
      const goOn = new CallbackTimer(() => {
        since = this.#alarms.now();
        next();
      });
      this.#alarms.set(goOn, ms);
    };
  }
}
