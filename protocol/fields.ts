/** The types of message fields: each checks a decoded value before anything looks at it, and names what it expects. */

import type { ErrorCode } from './errors.js';

/** A field's type. `check` returns the value, typed, or throws `FieldError`. */
export interface Field<T> {
  /** What the field holds, for documents and errors: "u32", "text up to 64". */
  readonly holds: string;
  /** Absent on a field with a hand-written check, which an operation's argument or result must not use. */
  readonly shape?: Shape;
  /** True if `check` rejects some values that `shape` allows. */
  readonly hasExtraRules?: true;
  /** What new requests can contain (bounds.ts). Required for each number and binary in an operation's argument. */
  readonly bound?: Bound;
  check(value: unknown): T;
}

/** The structure and bounds of the values that a field accepts, for code that is generated from declarations. */
export type Shape =
  | { readonly kind: 'integer'; readonly min: number; readonly max: number }
  | { readonly kind: 'flag' | 'any' }
  | { readonly kind: 'text'; readonly max: number }
  | { readonly kind: 'bytes'; readonly min?: number; readonly max: number }
  | { readonly kind: 'oneOf'; readonly texts: readonly string[] }
  | { readonly kind: 'orNull'; readonly field: Field<unknown> }
  | { readonly kind: 'list'; readonly item: Field<unknown>; readonly max: number }
  | { readonly kind: 'tuple' | 'either'; readonly items: readonly Field<unknown>[] };

/** The named range of a number or of a text's length, or the rule for an encoded value. */
export type Bound =
  | {
      readonly kind: 'range';
      readonly name: string;
      readonly min: number;
      readonly max: number;
      readonly code: ErrorCode;
      readonly note?: string;
    }
  | { readonly kind: 'value'; readonly name: string; readonly decoded_max: number };

/** What a field's check found wrong. */
export class FieldError extends Error {
  override readonly name = 'FieldError';
  /** Set where that has a code of its own. */
  readonly code: ErrorCode | undefined;

  constructor(message: string, code?: ErrorCode) {
    super(message);
    this.code = code;
  }
}

/** The value that a field holds. */
export type Held<F> = F extends Field<infer T> ? T : never;

function field<T>(holds: string, shape: Shape, accepts: (value: unknown) => boolean): Field<T> {
  return {
    holds,
    shape,
    check(value) {
      if (!accepts(value)) throw new FieldError(`expected ${holds}`);
      return value as T;
    },
  };
}

/** An integer of 0 to 2^32 - 1. */
export const u32 = field<number>(
  'u32',
  { kind: 'integer', min: 0, max: 0xffff_ffff },
  (v) => typeof v === 'number' && v >>> 0 === v,
);

/** An integer of 0 to 2^53 - 1: an index, a term, milliseconds of cluster time. */
export const u53 = field<number>(
  'u53',
  { kind: 'integer', min: 0, max: Number.MAX_SAFE_INTEGER },
  (v) => typeof v === 'number' && Number.isSafeInteger(v) && v >= 0,
);

/** An integer of `from` to `to`. */
export const between = (from: number, to: number): Field<number> =>
  field(
    `${from} to ${to}`,
    { kind: 'integer', min: from, max: to },
    (v) => typeof v === 'number' && Number.isSafeInteger(v) && v >= from && v <= to,
  );

/** true or false. */
export const flag = field<boolean>('flag', { kind: 'flag' }, (v) => typeof v === 'boolean');

/** A string of at most `max` UTF-16 units. */
export const text = (max: number): Field<string> =>
  field(`text up to ${max}`, { kind: 'text', max }, (v) => typeof v === 'string' && v.length <= max);

/** One of these strings. */
export const oneOf = <const T extends string>(...texts: readonly T[]): Field<T> =>
  field(texts.join(' or '), { kind: 'oneOf', texts }, (v) => texts.some((one) => one === v));

/** As much of `value` as a field `text(max)` takes, with halves of surrogate pairs replaced: no encoder carries those. */
export function clip(value: string, max: number): string {
  return value.slice(0, max).replace(/\p{Surrogate}/gu, '\ufffd');
}

/** Bytes, at most `max`. */
export const bytes = (max: number): Field<Buffer> =>
  within(
    field(`bytes up to ${max}`, { kind: 'bytes', max }, (v) => Buffer.isBuffer(v)),
    max,
    'TOO_BIG',
  );

/** What `one` holds, no longer than `max`; else its error has that code. */
export function within<T extends string | Buffer>(one: Field<T>, max: number, code: ErrorCode): Field<T> {
  return {
    ...one,
    shape: { ...one.shape, max } as Shape,
    check(value) {
      const held = one.check(value);
      if (held.length > max) throw new FieldError(`expected ${one.holds}`, code);
      return held;
    },
  };
}

/** Any value that the guard lets through. */
export const any = field<unknown>('any', { kind: 'any' }, () => true);

/** What `one` holds, or null. */
export const orNull = <T>(one: Field<T>): Field<T | null> => ({
  holds: `${one.holds} or null`,
  shape: { kind: 'orNull', field: one },
  check: (value) => (value === null ? null : one.check(value)),
});

/** The specific code, such as TOO_BIG, for a new request that failed a field's check. Must not be used during apply. */
export function requestCodeOf(error: unknown): ErrorCode | undefined {
  return error instanceof FieldError ? (error.code ?? requestCodeOf(error.cause)) : undefined;
}

/** What one of these fields holds. */
export function either<A, B>(a: Field<A>, b: Field<B>): Field<A | B> {
  const holds = `${a.holds} or ${b.holds}`;
  return {
    holds,
    shape: { kind: 'either', items: [a, b] },
    check(value) {
      let cause: unknown;
      for (const one of [a, b]) {
        try {
          return one.check(value);
        } catch (error) {
          // It may be the other.
          if (requestCodeOf(error) !== undefined) cause = error;
        }
      }
      // The error has no code of its own, because that would change the results of committed entries.
      throw Object.assign(new FieldError(`expected ${holds}`), { cause });
    },
  };
}

/** A field that documents call by a name of its own. */
export const named = <T>(name: string, one: Field<T>): Field<T> => ({ ...one, holds: name });

/** A list of at most `max` items of one type. */
export function list<T>(item: Field<T>, max: number): Field<T[]> {
  const holds = `list of ${item.holds}, up to ${max}`;
  return {
    holds,
    shape: { kind: 'list', item, max },
    check(value) {
      if (!Array.isArray(value) || value.length > max) throw new FieldError(`expected ${holds}`);
      for (const one of value) item.check(one);
      return value as T[];
    },
  };
}

/** A fixed sequence of fields. */
export function tuple<const F extends readonly Field<unknown>[]>(...items: F): Field<{ [I in keyof F]: Held<F[I]> }> {
  const holds = `[${items.map((item) => item.holds).join(', ')}]`;
  return {
    holds,
    shape: { kind: 'tuple', items },
    check(value) {
      if (!Array.isArray(value) || value.length !== items.length) throw new FieldError(`expected ${holds}`);
      for (let i = 0; i < items.length; i++) items[i]?.check(value[i]);
      return value as { [I in keyof F]: Held<F[I]> };
    },
  };
}
