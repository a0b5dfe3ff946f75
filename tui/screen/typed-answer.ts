/**
 * A single key can answer a confirmation, but many users type the whole word and Enter. This class recognizes the
 * rest of `yes` or `no`, so that it does not run as a command or answer the next confirmation. Pure.
 */
import type { KeyEvent } from '../terminal/key-event.js';

export class TypedAnswer {
  #typed: string;
  readonly #word: string;

  private constructor(typed: string, word: string) {
    this.#typed = typed;
    this.#word = word;
  }

  /** Returns null unless `text` is the start of `yes` or `no`, in either case. */
  static start(text: string): TypedAnswer | null {
    const typed = text.toLowerCase();
    const word = ['yes', 'no'].find((item) => item.startsWith(typed));
    return word === undefined ? null : new TypedAnswer(typed, word);
  }

  get isYes(): boolean {
    return this.#word === 'yes';
  }

  get isFirstLetter(): boolean {
    return this.#typed.length === 1;
  }

  get isComplete(): boolean {
    return this.#typed === this.#word;
  }

  /** Returns true if the event is the next part of the word, and then counts it as typed. */
  accept(event: KeyEvent): boolean {
    if (event.kind !== 'text' || !this.#word.startsWith(this.#typed + event.text.toLowerCase())) return false;
    this.#typed += event.text.toLowerCase();
    return true;
  }
}
