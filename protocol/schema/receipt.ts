/**
 * Formats and parses receipts, with which workers settle deliveries. `s7.jobs.1042.2` is delivery 2 of message 1042 of
 * the queue `jobs` in shard s7. A receipt needs no shell quoting, whatever the queue's name.
 */

import { GENERATION_COUNT } from './services/queues/queue-model.js';

export interface DeliveryReceipt {
  readonly group: string;
  readonly queue: string;
  readonly id: number;
  /** The delivery number: 1 for the message's first delivery, unless the message was restored from a backup. */
  readonly delivery: number;
}

const FIRST_GENERATION_START = 2 ** 30;
const GENERATION_SIZE = 2 ** 20;

/** Returns the number of a message's delivery `count`. A message that was never restored has no generation. */
export function toDeliveryNumber(generation: number | undefined, count: number): number {
  if (generation === undefined) return count;
  return FIRST_GENERATION_START + generation * GENERATION_SIZE + (count % GENERATION_SIZE);
}

/** Returns how often a message has been delivered, up to and including the delivery with this number. */
export function deliveryCountOf(delivery: number): number {
  return delivery < FIRST_GENERATION_START ? delivery : delivery % GENERATION_SIZE;
}

export function generationOfDelivery(delivery: number): number | undefined {
  if (delivery < FIRST_GENERATION_START) return undefined;
  return Math.floor((delivery - FIRST_GENERATION_START) / GENERATION_SIZE) % GENERATION_COUNT;
}

export function formatReceipt({ group, queue, id, delivery }: DeliveryReceipt): string {
  return `${group}.${encodeURIComponent(queue).replace(SHELL_SPECIAL_CHARS, percentEncode)}.${id}.${delivery}`;
}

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
/** Characters that are special to a shell, but that `encodeURIComponent` does not escape. */
const SHELL_SPECIAL_CHARS = /[!'()*~]/g;

function percentEncode(char: string): string {
  return `%${char.charCodeAt(0).toString(16).toUpperCase()}`;
}
