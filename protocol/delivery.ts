/**
 * Receipts: what a worker shows to say what has become of a message, as a text that people can copy. `s7.jobs.1042.2` is the second delivery of
 * message 1042 of the queue `jobs`, which is in shard s7. One word in a shell, whatever the name of the queue.
 */

/** One delivery of a message. */
export interface DeliveryReceipt {
  /** The shard of its queue. */
  readonly group: string;
  readonly queue: string;
  readonly id: number;
  /** 1 for the first time that it was given to somebody. */
  readonly delivery: number;
}

export function formatReceipt({ group, queue, id, delivery }: DeliveryReceipt): string {
  return `${group}.${encodeURIComponent(queue).replace(SHELL_SPECIAL_CHARS, percentEncode)}.${id}.${delivery}`;
}

/** The delivery of a receipt; undefined for what is none. */
export function parseReceipt(text: string): DeliveryReceipt | undefined {
  const [, group = '', name = '', id, delivery] = RECEIPT_PATTERN.exec(text) ?? [];
  try {
    const receipt = { group, queue: decodeURIComponent(name), id: Number(id), delivery: Number(delivery) };
    return Number.isSafeInteger(receipt.id) && receipt.delivery < 2 ** 32 ? receipt : undefined;
  } catch {
    return undefined;
  }
}

const RECEIPT_PATTERN = /^(s\d{1,5})\.(.+)\.(\d{1,16})\.(\d{1,10})$/;
/** What `encodeURIComponent` leaves as it is and a shell does not. */
const SHELL_SPECIAL_CHARS = /[!'()*~]/g;

function percentEncode(char: string): string {
  return `%${char.charCodeAt(0).toString(16).toUpperCase()}`;
}
