/**
 * Declares the range of each number and encoded value in an operation's argument. A bound applies to new requests only
 * (validate.ts). It never changes a field's `check`, which must keep accepting committed entries and stored rows.
 */

import type { ErrorCode } from './errors.js';
import { bytes, type Field, type FieldShape } from './fields.js';

/** Restricts a number to a range, or a text to a range of lengths. `code`: the error for other values. */
export function ranged<T extends number | string>(
  name: string,
  field: Field<T>,
  min: number,
  max: number,
  code: ErrorCode = 'INVALID',
): Field<T> {
  return { ...field, bound: { kind: 'range', name, min, max, code } };
}

/** A number that is only compared, stored or returned, so that every value of its type is safe. */
export const identifier = (name: string, field: Field<number>): Field<number> => withFullRange(name, field);

/** A count that the handler reduces to `max`. */
export const clamped = (name: string, field: Field<number>, max: number, min = 0): Field<number> =>
  withFullRange(name, field, `treated as at most ${max}`, min);

/** A count or a duration that costs no work or memory, and whose sums fit the rows or saturate. */
export const quantity = (name: string, field: Field<number>): Field<number> => withFullRange(name, field);

/** Bytes that nodes store and return without depending on their content. */
export const opaque = (name: string, max: number): Field<Buffer> => encoded(name, max, 0);

/** Bytes that nodes decode if there are at most `decoded_max` of them. The codec must accept such a value. */
export function encoded(name: string, max: number, decoded_max: number): Field<Buffer> {
  return { ...bytes(max), bound: { kind: 'value', name, decoded_max } };
}

function withFullRange(name: string, field: Field<number>, note = '', lowest = 0): Field<number> {
  const { min, max } = field.shape as Extract<FieldShape, { kind: 'integer' }>;
  return { ...field, bound: { kind: 'range', name, min: Math.max(min, lowest), max, code: 'INVALID', note } };
}
