/**
 * A SHA-256 whose state can be saved, so that an append need not rehash the whole file. `node:crypto` is much faster,
 * but cannot resume from a saved state.
 *
 * The hash-wasm package can save its state, but each build rejects the states of other builds. Concord stores the state
 * for the lifetime of the file, and clients in any language must resume from it, so it is just the FIPS 180-4 words.
 */

const BLOCK_BYTES = 64;
const STATE_WORDS = 8;
const STATE_BYTES = 4 * STATE_WORDS;

/** The initial hash value and the round constants from FIPS 180-4. */
const INITIAL_STATE = Buffer.from('6a09e667bb67ae853c6ef372a54ff53a510e527f9b05688c1f83d9ab5be0cd19', 'hex');
const ROUND_CONSTANTS = Int32Array.from(
  [
    '428a2f9871374491b5c0fbcfe9b5dba53956c25b59f111f1923f82a4ab1c5ed5d807aa9812835b01243185be550c7dc3',
    '72be5d7480deb1fe9bdc06a7c19bf174e49b69c1efbe47860fc19dc6240ca1cc2de92c6f4a7484aa5cb0a9dc76f988da',
    '983e5152a831c66db00327c8bf597fc7c6e00bf3d5a7914706ca63511429296727b70a852e1b21384d2c6dfc53380d13',
    '650a7354766a0abb81c2c92e92722c85a2bfe8a1a81a664bc24b8b70c76c51a3d192e819d6990624f40e3585106aa070',
    '19a4c1161e376c082748774c34b0bcb5391c0cb34ed8aa4a5b9cca4f682e6ff3748f82ee78a5636f84c878148cc70208',
    '90befffaa4506cebbef9a3f7c67178f2',
  ]
    .join('')
    .match(/.{8}/g) ?? [],
  (word) => Number.parseInt(word, 16) | 0,
);

export class ResumableSha256 {
  readonly #state = new Int32Array(STATE_WORDS);
  readonly #messageSchedule = new Int32Array(ROUND_CONSTANTS.length);
  /** The number of bytes that the state covers. `#tail` holds the input after them, which is less than one block. */
  #hashedBytes: number;
  #tail: Buffer = Buffer.alloc(0);

  /** Resumes from a saved `state` that covers the first `length` bytes of the input. */
  constructor(state: Buffer = INITIAL_STATE, length = 0) {
    for (let i = 0; i < STATE_WORDS; i++) this.#state[i] = state.readInt32BE(4 * i);
    this.#hashedBytes = length;
  }

  /** The hash state after the last full block, in the format for saving. */
  get state(): Buffer {
    const bytes = Buffer.alloc(STATE_BYTES);
    for (const [i, word] of this.#state.entries()) bytes.writeInt32BE(word, 4 * i);
    return bytes;
  }

  copy(): ResumableSha256 {
    const copy = new ResumableSha256(this.state, this.#hashedBytes);
    copy.#tail = this.#tail;
    return copy;
  }

  add(bytes: Buffer): void {
    const input = this.#tail.length === 0 ? bytes : Buffer.concat([this.#tail, bytes]);
    let offset = 0;
    for (; offset + BLOCK_BYTES <= input.length; offset += BLOCK_BYTES) this.#compressBlock(input, offset);
    this.#hashedBytes += offset;
    this.#tail = Buffer.from(input.subarray(offset));
  }

  /** Returns the hash of all bytes so far. More bytes can be added afterwards. */
  digest(): Buffer {
    const final = new ResumableSha256(this.state, this.#hashedBytes);
    const tail = this.#tail;
    const length = this.#hashedBytes + tail.length;
    // SHA-256 padding: a 1 bit, then zeros, and the input length in bits at the end of the last block.
    const padded = Buffer.alloc(Math.ceil((tail.length + 9) / BLOCK_BYTES) * BLOCK_BYTES);
    tail.copy(padded);
    padded[tail.length] = 0x80;
    padded.writeBigUInt64BE(8n * BigInt(length), padded.length - 8);
    final.add(padded);
    return final.state;
  }

  #compressBlock(bytes: Buffer, offset: number): void {
    const w = this.#messageSchedule;
    const state = this.#state;
    for (let i = 0; i < 16; i++) {
      const from = offset + 4 * i;
      w[i] =
        ((bytes[from] as number) << 24) |
        ((bytes[from + 1] as number) << 16) |
        ((bytes[from + 2] as number) << 8) |
        (bytes[from + 3] as number);
    }
    for (let i = 16; i < w.length; i++) {
      const x = w[i - 15] as number;
      const y = w[i - 2] as number;
      const s0 = ((x >>> 7) | (x << 25)) ^ ((x >>> 18) | (x << 14)) ^ (x >>> 3);
      const s1 = ((y >>> 17) | (y << 15)) ^ ((y >>> 19) | (y << 13)) ^ (y >>> 10);
      w[i] = ((w[i - 16] as number) + s0 + (w[i - 7] as number) + s1) | 0;
    }
    let a = state[0] as number;
    let b = state[1] as number;
    let c = state[2] as number;
    let d = state[3] as number;
    let e = state[4] as number;
    let f = state[5] as number;
    let g = state[6] as number;
    let h = state[7] as number;
    for (let i = 0; i < w.length; i++) {
      const s1 = ((e >>> 6) | (e << 26)) ^ ((e >>> 11) | (e << 21)) ^ ((e >>> 25) | (e << 7));
      const t1 = (h + s1 + ((e & f) ^ (~e & g)) + (ROUND_CONSTANTS[i] as number) + (w[i] as number)) | 0;
      const s0 = ((a >>> 2) | (a << 30)) ^ ((a >>> 13) | (a << 19)) ^ ((a >>> 22) | (a << 10));
      const t2 = (s0 + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      h = g;
      g = f;
      f = e;
      e = (d + t1) | 0;
      d = c;
      c = b;
      b = a;
      a = (t1 + t2) | 0;
    }
    state[0] = (state[0] as number) + a;
    state[1] = (state[1] as number) + b;
    state[2] = (state[2] as number) + c;
    state[3] = (state[3] as number) + d;
    state[4] = (state[4] as number) + e;
    state[5] = (state[5] as number) + f;
    state[6] = (state[6] as number) + g;
    state[7] = (state[7] as number) + h;
  }
}
