/** What the caller of a command or question gets of its receipt. */
import { ConcordError } from '../../errors.js';
import type { ResolvedOptions } from './arguments.js';
import type { CallResponse } from './types.js';

/** All of the receipt. */
export function fullResponse(response: CallResponse): CallResponse {
  return response;
}

/** What was answered, of the type that its operation has. */
export function responseValue<T>({ value }: CallResponse): T {
  return value as T;
}

/** @throws ConcordError INTERNAL when no number was answered */
export function responseNumber({ value, node }: CallResponse): number {
  if (typeof value === 'number') return value;
  throw new ConcordError('INTERNAL', `node ${node} sent a malformed response: expected a number`);
}

/** The same as `take`, but calls `onReceipt` first. */
export function withOnReceipt<T>(
  { onReceipt }: ResolvedOptions,
  toResult: (response: CallResponse) => T,
): (response: CallResponse) => T {
  if (onReceipt === undefined) return toResult;
  return (response) => {
    onReceipt(response);
    return toResult(response);
  };
}
