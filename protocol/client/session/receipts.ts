/** What the caller of a command or question gets of its receipt. */
import { ConcordError } from '../../errors.js';
import type { Terms } from './arguments.js';
import type { CallResponse } from './types.js';

/** All of the receipt. */
export function same(receipt: CallResponse): CallResponse {
  return receipt;
}

/** What was answered, of the type that its operation has. */
export function valueIn<T>({ value }: CallResponse): T {
  return value as T;
}

/** @throws ConcordError INTERNAL when no number was answered */
export function numberIn({ value, node }: CallResponse): number {
  if (typeof value === 'number') return value;
  throw new ConcordError('INTERNAL', `node ${node} sent a malformed response: expected a number`);
}

/** The same as `take`, but calls `onReceipt` first. */
export function telling<T>({ onReceipt }: Terms, take: (receipt: CallResponse) => T): (receipt: CallResponse) => T {
  if (onReceipt === undefined) return take;
  return (receipt) => {
    onReceipt(receipt);
    return take(receipt);
  };
}
