/** The vouchers of one transfer. With them, a user who may not read all files can read and commit its chunks. */
import { ConcordError } from '../../errors.js';
import { HASH_BYTES, VOUCHER_BYTES } from '../../schema/services/files.js';
import type { MessageOf } from '../../wire/messages.js';

const NO_VOUCHER = Buffer.alloc(VOUCHER_BYTES);

/** The chunks of an existing file version that the transfer uses. */
export type OpenedRange = Pick<MessageOf<'file_open'>, 'version' | 'root' | 'first' | 'count'>;

export class ChunkVouchers {
  readonly path: string;
  /** Latin-1 strings, because a Buffer would keep its whole frame in memory. */
  readonly #byHash = new Map<string, string>();
  #range: OpenedRange | undefined;
  #opening: Promise<void> | undefined;

  constructor(path: string) {
    this.path = path;
  }

  add(hash: Buffer, voucher: Buffer): void {
    this.#byHash.set(hash.toString('latin1'), voucher.toString('latin1'));
  }

  /** Returns zeros for a missing voucher, which the node does not need if the user can read all files by now. */
  get(hash: Buffer): Buffer {
    const voucher = this.#byHash.get(hash.toString('latin1'));
    return voucher === undefined ? NO_VOUCHER : Buffer.from(voucher, 'latin1');
  }

  setRange(range: OpenedRange): void {
    this.#range = range;
    this.#opening = undefined;
  }

  /** Adds the vouchers of the range, once. `request` returns the response to `file_open`. */
  async open(request: (range: OpenedRange) => Promise<Buffer>): Promise<void> {
    if (this.#range === undefined) return;
    this.#opening ??= request(this.#range).then((pairs) => {
      for (let at = 0; at < pairs.length; at += HASH_BYTES + VOUCHER_BYTES)
        this.add(pairs.subarray(at, at + HASH_BYTES), pairs.subarray(at + HASH_BYTES, at + HASH_BYTES + VOUCHER_BYTES));
    });
    await this.#opening;
  }
}

export function isVoucherNeeded(error: unknown): boolean {
  return error instanceof ConcordError && error.details['needs_voucher'] === true;
}
