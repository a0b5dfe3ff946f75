/**
 * Declares the range of each number and encoded value in an operation's argument. The validator applies a bound to new
 * requests only. A bound never changes a field's `check`, which must keep accepting committed entries and stored rows.
 */

import { bytes, type Field, type FieldShape } from '../../encoding/fields.js';
import type { ErrorCode } from '../../errors.js';

/** Restricts a number, or a string's length, to a range. Other values are rejected with the error `code`. */
export function ranged<T extends number | string>(
  name: string,
  field: Field<T>,
  min: number,
  max: number,
  code: ErrorCode = 'INVALID',
): Field<T> {
  return { ...field, bound: { kind: 'range', name, min, max, code } };
}

/** Declares a number that is only compared, stored or returned, so that every value of its type is safe. */
export const identifier = (name: string, field: Field<number>): Field<number> => withFullRange(name, field);

/** Declares a count that the operation's handler clamps to `max`. */
export const clamped = (name: string, field: Field<number>, max: number, min = 0): Field<number> =>
  withFullRange(name, field, max, min);

/** Declares a count or duration that needs no limit: it costs no work or memory, and its sums cannot overflow. */
export const quantity = (name: string, field: Field<number>): Field<number> => withFullRange(name, field);

/** Declares bytes that nodes store and return without interpreting them. */
export const opaqueBytes = (name: string, max: number): Field<Buffer> => decodableBytes(name, max, 0);

/** Declares bytes that nodes decode if their length is at most `decoded_max`. Such a value must be decodable. */
export function decodableBytes(name: string, max: number, decoded_max: number): Field<Buffer> {
  return { ...bytes(max), bound: { kind: 'value', name, decoded_max } };
}

function withFullRange(name: string, field: Field<number>, clamp_max?: number, lowest = 0): Field<number> {
  const { min, max } = field.shape as Extract<FieldShape, { kind: 'integer' }>;
  return { ...field, bound: { kind: 'range', name, min: Math.max(min, lowest), max, code: 'INVALID', clamp_max } };
}
