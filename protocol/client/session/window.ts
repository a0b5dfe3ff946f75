/** The commands of a lane that have a number and no answer yet. Their numbers are less than LIMITS.window_max apart. */
import { LIMITS } from '../../limits.js';
import type { Call } from './call.js';

/** A window over the numbers of a lane. */
export class SendWindow {
  readonly #ring: (Call | undefined)[] = new Array<Call | undefined>(LIMITS.window_max).fill(undefined);
  #first = 1;
  #next = 1;
  #bytes = 0;

  /** The lowest number without an answer; the next number to be given when there is none. */
  get first(): number {
    return this.#first;
  }

  /** The next number to be given. */
  get next(): number {
    return this.#next;
  }

  /** Every number up to this one has been answered. */
  get confirmedUpTo(): number {
    return this.#first - 1;
  }

  get isEmpty(): boolean {
    return this.#first === this.#next;
  }

  get isFull(): boolean {
    return this.#next - this.#first >= LIMITS.window_max;
  }

  /** Bytes of all bodies in the window. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The call with this number, while it is not answered. */
  at(sequence: number): Call | undefined {
    return sequence >= this.#first && sequence < this.#next ? this.#ring[sequence % LIMITS.window_max] : undefined;
  }

  /** Gives `call` the next number. Only while the window is not full. */
  add(call: Call): void {
    call.sequence = this.#next++;
    call.stage = 'numbered';
    this.#ring[call.sequence % LIMITS.window_max] = call;
    this.#bytes += call.body.length;
  }

  /** `call` has been answered. */
  remove(call: Call): void {
    if (this.at(call.sequence) !== call) return;
    this.#ring[call.sequence % LIMITS.window_max] = undefined;
    this.#bytes -= call.body.length;
    while (this.#first < this.#next && this.#ring[this.#first % LIMITS.window_max] === undefined) this.#first++;
  }

  /** Takes back the number of a call that has surely not run. Returns false when a later number has been given. */
  retract(call: Call): boolean {
    if (call.sequence !== this.#next - 1) return false;
    this.remove(call);
    this.#next--;
    if (this.#first > this.#next) this.#first = this.#next;
    return true;
  }

  /** Turns `call` into a `lane.void` with the same number. */
  voidCall(call: Call): void {
    const previousBytes = call.body.length;
    call.convertToVoid();
    if (this.at(call.sequence) === call) this.#bytes += call.body.length - previousBytes;
  }

  /** Takes out all calls, in order. Numbers begin with 1 again. */
  clear(): Call[] {
    const calls: Call[] = [];
    for (let sequence = this.#first; sequence < this.#next; sequence++) {
      const call = this.at(sequence);
      if (call !== undefined) calls.push(call);
    }
    this.#ring.fill(undefined);
    this.#first = 1;
    this.#next = 1;
    this.#bytes = 0;
    return calls;
  }
}
