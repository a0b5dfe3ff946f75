/** Numbered messages whose length and content follow from their number, so that none can be taken for another or be changed unnoticed. */
import { randomFillSync } from 'node:crypto';

/** Of the number that a body begins with. */
const NUMBER_BYTES = 6;
const POOL_BYTES = 1 << 20;
/** Numbers next to each other give lengths and contents that are not: odd, and close to 2^32 over the golden ratio. */
const HASH_MULTIPLIER = 0x9e3779b1;

export class MessageBodies {
  readonly #minBytes: number;
  readonly #maxBytes: number;
  readonly #pool = randomFillSync(Buffer.alloc(POOL_BYTES));

  /** Of `least` to `most` bytes; at least 6, and less than a MiB. */
  constructor(minBytes: number, maxBytes: number) {
    this.#minBytes = minBytes;
    this.#maxBytes = maxBytes;
  }

  generate(number: number): Buffer {
    const body = Buffer.allocUnsafe(this.#lengthOf(number));
    body.writeUIntBE(number, 0, NUMBER_BYTES);
    this.#contentOf(number).copy(body, NUMBER_BYTES);
    return body;
  }

  /** The number of a message that came out of the queue. @throws Error when it is not as it was when it went in */
  verify(body: unknown): number {
    if (!Buffer.isBuffer(body) || body.length < NUMBER_BYTES)
      throw new Error(`dequeued a body that was never enqueued: ${body}`);
    const number = body.readUIntBE(0, NUMBER_BYTES);
    if (!body.subarray(NUMBER_BYTES).equals(this.#contentOf(number)))
      throw new Error(`message ${number} is corrupt: ${body.length} bytes`);
    return number;
  }

  #lengthOf(number: number): number {
    return this.#minBytes + (hashNumber(number) % (this.#maxBytes - this.#minBytes + 1));
  }

  #contentOf(number: number): Buffer {
    const length = this.#lengthOf(number) - NUMBER_BYTES;
    const offset = hashNumber(number + this.#maxBytes) % (POOL_BYTES - length);
    return this.#pool.subarray(offset, offset + length);
  }
}

function hashNumber(number: number): number {
  return Math.imul(number, HASH_MULTIPLIER) >>> 0;
}
