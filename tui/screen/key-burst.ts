/** Recognizes a paste from a terminal without bracketed paste mode, among the keys that arrive in one read. Pure. */
import type { KeyEvent } from '../terminal/key-event.js';

/** More characters than a user types between two reads, even over a slow link. */
const TYPED_LENGTH_MAX = 256;

export interface BurstText {
  readonly text: string;
  /** The index of the first event that remains. */
  readonly next: number;
}

export class KeyBurst {
  readonly #events: readonly KeyEvent[];
  readonly #firstText: number;
  readonly #lastText: number;
  readonly #isPaste: boolean;

  constructor(events: readonly KeyEvent[]) {
    this.#events = events;
    this.#firstText = events.findIndex(({ kind }) => kind === 'text');
    this.#lastText = events.findLastIndex(({ kind }) => kind === 'text');
    const length = events.reduce((sum, event) => sum + (event.kind === 'text' ? event.text.length : 0), 0);
    this.#isPaste = length > TYPED_LENGTH_MAX;
  }

  /** True for a tab that is text. A user who wants a completion waits for it before typing on. */
  isPastedTab(at: number): boolean {
    return this.#nameAt(at) === 'tab' && (this.#isPaste || at < this.#lastText);
  }

  /** True for a control character or escape sequence inside pasted text, which as a key would edit the command. */
  isPastedControl(at: number): boolean {
    const name = this.#nameAt(at);
    const isControl = name !== undefined && name !== 'tab' && name !== 'enter';
    return isControl && this.#isPaste && at > this.#firstText && at < this.#lastText;
  }

  /** Returns the text from `from` to the next Enter, which it consumes. Null if another key or the end is first. */
  readLine(from: number): BurstText | null {
    const { text, next } = this.readText(from);
    return this.#nameAt(next) === 'enter' ? { text, next: next + 1 } : null;
  }

  /** Returns the text and tabs that start at `from`. */
  readText(from: number): BurstText {
    let text = '';
    for (let at = from; ; at++) {
      const event = this.#events[at];
      if (event?.kind !== 'text' && !this.isPastedTab(at)) return { text, next: at };
      text += event?.kind === 'text' ? event.text : '\t';
    }
  }

  #nameAt(at: number): string | undefined {
    const event = this.#events[at];
    return event?.kind === 'key' ? event.name : undefined;
  }
}
