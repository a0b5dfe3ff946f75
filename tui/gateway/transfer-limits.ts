/** Bounds the memory of the uploads, or of the downloads. Large transfers cannot use the room of small ones. */
import { GATEWAY_LIMITS } from './limits.js';
import { overloaded } from './problems.js';
import { SharedLimit } from './shared-limit.js';

const { transfers_max, slot_bytes, small_file_bytes_max, small_transfer_bytes_max, requests_max } = GATEWAY_LIMITS;
/** The limit on requests alone bounds the transfers of this size. */
const EXEMPT_BYTES_MAX = small_transfer_bytes_max / requests_max;

export class TransferLimits {
  readonly #large = new SharedLimit(transfers_max * slot_bytes);
  readonly #small = new SharedLimit(small_transfer_bytes_max);

  /** `length` is infinite if it is unknown. Returns the function that ends the transfer. @throws HttpError 429 */
  admit(caller: string, length: number): () => void {
    if (length <= EXEMPT_BYTES_MAX) return () => {};
    const isSmall = length <= small_file_bytes_max;
    const limit = isSmall ? this.#small : this.#large;
    const bytes = Math.min(length, slot_bytes);
    if (!limit.hasRoom(caller, bytes))
      throw isSmall
        ? overloaded(small_transfer_bytes_max, 'bytes in transfers of small files')
        : overloaded(transfers_max, 'concurrent transfers of large files');
    limit.add(caller, bytes);
    return () => limit.add(caller, -bytes);
  }
}
