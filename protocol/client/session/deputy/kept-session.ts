/** What the event loop tells the deputy about its session, and what it learns from it. */
import type { Timer } from '../../../env.js';
import { FrameWriter } from '../../../frame.js';
import { COORDINATION_GROUP } from '../../../groups.js';
import type { Message } from '../../../messages.js';
import { addMessage } from '../../../wire.js';
import type { Questions } from '../ask.js';
import type { Deputy, Kept, Way } from './deputy.js';

/** The clocks of the loop and the deputy advance in steps of this length, ms. To be safe, a keepalive of the deputy counts as sent one step earlier. */
const STEP_MS = 10;
/** Correlation id of the deputy: each of its connections carries a single question. */
const CORRELATION = 1;
/** Minimum interval between two reads of the secret for the deputy, ms. */
const SECRET_REFRESH_MS = 10_000;

export class KeptSession {
  readonly #deputy: Deputy | undefined;
  readonly #questions: Questions;
  readonly #ttl_ms: number;
  /** The program was given something that it would lose with the session. */
  #isNeeded = false;
  #session = 0;
  #renewed: Kept['renewed'] | undefined;
  /** How far the clock of the deputy is ahead of that of the loop, ms. */
  #ahead_ms = 0;
  #refreshed_ms = 0;
  #refresh: Timer | undefined;

  /** Without a `deputy` only the loop renews the session. */
  constructor(deputy: Deputy | undefined, questions: Questions, ttl_ms: number) {
    this.#deputy = deputy;
    this.#questions = questions;
    this.#ttl_ms = ttl_ms;
    questions.links.watch(this);
  }

  /** When the deputy sent its last keepalive that was answered, by the clock of the loop, ms. */
  get renewed_ms(): number {
    const sent = this.#renewed === undefined ? 0n : Atomics.load(this.#renewed, 1);
    return sent === 0n ? Number.NEGATIVE_INFINITY : Number(sent) / 1000 - this.#ahead_ms - STEP_MS;
  }

  /** The program is going to be given something that it would lose with the session: from now on the deputy renews it. */
  need(): void {
    if (this.#isNeeded || this.#deputy === undefined) return;
    this.#isNeeded = true;
    this.#tell();
    this.#refreshSecret(this.#questions.alarms.now());
  }

  /** A session was opened. `sent_ms`: when that was asked for. */
  begin(session: number, sent_ms: number): void {
    if (this.#deputy === undefined) return;
    this.#session = session;
    this.#renewed = new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
    this.#ahead_ms = this.#deputy.now() - this.#questions.alarms.now();
    this.#refreshed_ms = sent_ms;
    this.renewed(sent_ms);
    this.#tell();
  }

  /** The loop has renewed the session by a keepalive that it sent at `sent_ms`. */
  renewed(sent_ms: number): void {
    if (this.#renewed !== undefined)
      Atomics.store(this.#renewed, 0, BigInt(Math.floor((sent_ms + this.#ahead_ms) * 1000)));
    this.#refreshSecret(sent_ms);
  }

  /** The loop's connections outlive a change of CA, but the deputy connects anew each time and needs the new secret. */
  #refreshSecret(now_ms: number): void {
    if (!this.#isNeeded || this.#renewed === undefined || now_ms - this.#refreshed_ms < SECRET_REFRESH_MS) return;
    this.#refreshed_ms = now_ms;
    this.#refresh?.cancel();
    this.#refresh = this.#questions.links.identity?.source?.refresh(() => this.#tell());
  }

  onLinksChanged(): void {
    this.#tell();
  }

  onLeaderChanged(group: string): void {
    if (group === COORDINATION_GROUP) this.#tell();
  }

  /** The session has ended, or is not renewed any more. */
  end(): void {
    if (this.#renewed === undefined) return;
    this.#renewed = undefined;
    this.#refresh?.cancel();
    if (this.#isNeeded) this.#deputy?.keep(null);
  }

  #tell(): void {
    if (!this.#isNeeded || this.#renewed === undefined) return;
    const ways = this.#questions.links.routesFor(COORDINATION_GROUP).map(({ address, hello }): Way => {
      return { address, hello: frameOf(hello) };
    });
    this.#deputy?.keep({
      ttl_ms: this.#ttl_ms,
      renewed: this.#renewed,
      ways,
      trust: this.#questions.links.identity?.trust ?? null,
      question: frameOf({ kind: 'keepalive', correlation: CORRELATION, session: this.#session }),
      yes: frameOf({ kind: 'answer', correlation: CORRELATION, value: true }),
    });
  }
}

/** The frame with `message`, in memory of its own: a message to a thread carries all memory behind its bytes. */
function frameOf(message: Message): Uint8Array {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return Uint8Array.from(writer.take() ?? []);
}
