/**
 * Generates numbered message bodies whose length and content derive from the number, to detect mix-ups and corruption.
 */
import { randomFillSync } from 'node:crypto';

/** The size of the message number at the start of each body, in bytes. */
const MESSAGE_NUMBER_BYTES = 6;
const RANDOM_POOL_BYTES = 1 << 20;
/**
 * Hash multiplier that gives consecutive messages unrelated lengths and contents: an odd number close to 2^32 divided
 * by the golden ratio.
 */
const HASH_MULTIPLIER = 0x9e3779b1;

export class MessageBodies {
  readonly #minBytes: number;
  readonly #maxBytes: number;
  readonly #randomPool = randomFillSync(Buffer.alloc(RANDOM_POOL_BYTES));

  /** Bodies have `minBytes` to `maxBytes` bytes. Both must be at least 6 and less than 1 MiB. */
  constructor(minBytes: number, maxBytes: number) {
    this.#minBytes = minBytes;
    this.#maxBytes = maxBytes;
  }

  generate(number: number): Buffer {
    const body = Buffer.allocUnsafe(this.#lengthOf(number));
    body.writeUIntBE(number, 0, MESSAGE_NUMBER_BYTES);
    this.#contentOf(number).copy(body, MESSAGE_NUMBER_BYTES);
    return body;
  }

  /** Checks a dequeued body and returns its number. @throws Error if the body differs from the generated one */
  verify(body: unknown): number {
    if (!Buffer.isBuffer(body) || body.length < MESSAGE_NUMBER_BYTES)
      throw new Error(`dequeued a body that was never enqueued: ${body}`);
    const number = body.readUIntBE(0, MESSAGE_NUMBER_BYTES);
    if (!body.subarray(MESSAGE_NUMBER_BYTES).equals(this.#contentOf(number)))
      throw new Error(`message ${number} is corrupt: ${body.length} bytes`);
    return number;
  }

  #lengthOf(number: number): number {
    return this.#minBytes + (hashNumber(number) % (this.#maxBytes - this.#minBytes + 1));
  }

  #contentOf(number: number): Buffer {
    const length = this.#lengthOf(number) - MESSAGE_NUMBER_BYTES;
    const offset = hashNumber(number + this.#maxBytes) % (RANDOM_POOL_BYTES - length);
    return this.#randomPool.subarray(offset, offset + length);
  }
}

function hashNumber(number: number): number {
  return Math.imul(number, HASH_MULTIPLIER) >>> 0;
}
