/** Functions that convert the `CallResponse` of a command or query into the result for the caller. */
import { ConcordError } from '../../../errors.js';
import type { ResolvedOptions } from '../arguments.js';
import type { CallResponse } from '../types.js';

export function fullResponse<R>(response: CallResponse<R>): CallResponse<R> {
  return response;
}

export function responseValue<R>({ value }: CallResponse<R>): R {
  return value;
}

/** @throws ConcordError INTERNAL if the response is not a number */
export function responseNumber({ value, node }: CallResponse<number>): number {
  if (typeof value === 'number') return value;
  throw new ConcordError('INTERNAL', `node ${node} sent a malformed response: expected a number`);
}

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
