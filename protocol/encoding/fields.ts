/** The types of message fields. Each type validates a decoded value before use, and describes what it expects. */

import type { ErrorCode } from '../errors.js';

/** A field's type. `check` returns the typed value, or throws `FieldError`. */
export interface Field<T> {
  /** Describes the type in the reference and in errors, such as "u32" or "text up to 64". */
  readonly typeName: string;
  /** The field's structure. Absent if the check is hand-written, which operation arguments and results must avoid. */
  readonly shape?: FieldShape;
  /** True if `check` rejects some values that `shape` allows. */
  readonly hasExtraRules?: true;
  /** Limits the values in new requests. Required for each number and binary in an operation's argument. */
  readonly bound?: FieldBound;
  check(value: unknown): T;
}

/** The structure and bounds of the values that a field accepts, for code that is generated from declarations. */
export type FieldShape =
  | { readonly kind: 'integer'; readonly min: number; readonly max: number }
  | { readonly kind: 'flag' | 'any' }
  | { readonly kind: 'text'; readonly max: number }
  | { readonly kind: 'bytes'; readonly min?: number; readonly max: number }
  | { readonly kind: 'oneOf'; readonly choices: readonly string[] }
  | { readonly kind: 'orNull'; readonly field: Field<unknown> }
  | { readonly kind: 'list'; readonly item: Field<unknown>; readonly max: number }
  | { readonly kind: 'tuple' | 'either'; readonly items: readonly Field<unknown>[] };

/** The named range of a number or of a string's length, or the rule for an encoded value. */
export type FieldBound =
  | {
      readonly kind: 'range';
      readonly name: string;
      readonly min: number;
      readonly max: number;
      readonly code: ErrorCode;
      /** The handler treats a higher number as this one. */
      readonly clamp_max?: number | undefined;
    }
  | { readonly kind: 'value'; readonly name: string; readonly decoded_max: number };

export class FieldError extends Error {
  override readonly name = 'FieldError';
  /** A specific error code such as TOO_BIG, if the violation has one. */
  readonly code: ErrorCode | undefined;

  constructor(message: string, code?: ErrorCode) {
    super(message);
    this.code = code;
  }
}

export type FieldValue<F> = F extends Field<infer T> ? T : never;

function field<T>(typeName: string, shape: FieldShape, isValid: (value: unknown) => boolean): Field<T> {
  return {
    typeName,
    shape,
    check(value) {
      if (!isValid(value)) throw new FieldError(`expected ${typeName}`);
      return value as T;
    },
  };
}

export const u32 = field<number>(
  'u32',
  { kind: 'integer', min: 0, max: 0xffff_ffff },
  (value) => typeof value === 'number' && value >>> 0 === value,
);

/** An integer from 0 to 2^53 - 1, such as a log index, a term or a cluster time in ms. */
export const u53 = field<number>(
  'u53',
  { kind: 'integer', min: 0, max: Number.MAX_SAFE_INTEGER },
  (value) => typeof value === 'number' && Number.isSafeInteger(value) && value >= 0,
);

export const between = (min: number, max: number): Field<number> =>
  field(
    `${min} to ${max}`,
    { kind: 'integer', min, max },
    (value) => typeof value === 'number' && Number.isSafeInteger(value) && value >= min && value <= max,
  );

export const flag = field<boolean>('flag', { kind: 'flag' }, (value) => typeof value === 'boolean');

/** A string of at most `max` UTF-16 code units. */
export const text = (max: number): Field<string> =>
  field(`text up to ${max}`, { kind: 'text', max }, (value) => typeof value === 'string' && value.length <= max);

export const oneOf = <const T extends string>(...choices: readonly T[]): Field<T> =>
  field(choices.join(' or '), { kind: 'oneOf', choices }, (value) => choices.includes(value as T));

/** Truncates `value` to fit a `text(max)` field, and replaces unpaired surrogates, which cannot be encoded. */
export function clipText(value: string, max: number): string {
  return value.slice(0, max).toWellFormed();
}

export const bytes = (max: number): Field<Buffer> =>
  withMaxLength(
    field(`bytes up to ${max}`, { kind: 'bytes', max }, (value) => Buffer.isBuffer(value)),
    max,
    'TOO_BIG',
  );

/** Limits the length of the values of `inner` to `max`. A longer value fails with the error `code`. */
export function withMaxLength<T extends string | Buffer>(inner: Field<T>, max: number, code: ErrorCode): Field<T> {
  return {
    ...inner,
    shape: { ...inner.shape, max } as FieldShape,
    check(value) {
      const checked = inner.check(value);
      if (checked.length > max) throw new FieldError(`expected ${inner.typeName}`, code);
      return checked;
    },
  };
}

export const any = field<unknown>('any', { kind: 'any' }, () => true);

export const orNull = <T>(inner: Field<T>): Field<T | null> => ({
  typeName: `${inner.typeName} or null`,
  shape: { kind: 'orNull', field: inner },
  check: (value) => (value === null ? null : inner.check(value)),
});

/** The error code, such as TOO_BIG, for a request that failed a field check. State machines must not use this. */
export function fieldErrorCodeOf(error: unknown): ErrorCode | undefined {
  return error instanceof FieldError ? (error.code ?? fieldErrorCodeOf(error.cause)) : undefined;
}

/**
 * False if `field.check(value)` would certainly throw. It selects among alternatives without an exception, which costs
 * far more than a check.
 */
export function fitsShape({ shape }: Field<unknown>, value: unknown): boolean {
  switch (shape?.kind) {
    case 'integer':
      return Number.isSafeInteger(value) && (value as number) >= shape.min && (value as number) <= shape.max;
    case 'flag':
      return typeof value === 'boolean';
    case 'text':
      return typeof value === 'string' && value.length <= shape.max;
    case 'bytes':
      return Buffer.isBuffer(value) && value.length >= (shape.min ?? 0) && value.length <= shape.max;
    case 'oneOf':
      return shape.choices.includes(value as string);
    case 'orNull':
      return value === null || fitsShape(shape.field, value);
    case 'list':
      return Array.isArray(value) && value.length <= shape.max && value.every((item) => fitsShape(shape.item, item));
    case 'tuple':
      return (
        Array.isArray(value) &&
        value.length === shape.items.length &&
        shape.items.every((item, i) => fitsShape(item, value[i]))
      );
    case 'either':
      return shape.items.some((item) => fitsShape(item, value));
    default:
      return true;
  }
}

export function either<A, B>(a: Field<A>, b: Field<B>): Field<A | B> {
  const typeName = `${a.typeName} or ${b.typeName}`;
  return {
    typeName,
    shape: { kind: 'either', items: [a, b] },
    check(value) {
      try {
        return (fitsShape(a, value) ? a : b).check(value);
      } catch {
        // The error depends on how both alternatives fail.
      }
      let cause: unknown;
      for (const candidate of [a, b]) {
        try {
          return candidate.check(value);
        } catch (error) {
          // Keep going, because the value may still match the other field type.
          if (fieldErrorCodeOf(error) !== undefined) cause = error;
        }
      }
      // The error has no code of its own, because that would change the results of committed entries.
      throw Object.assign(new FieldError(`expected ${typeName}`), { cause });
    },
  };
}

/** Returns a field that the reference and error messages call `name`. */
export const named = <T>(name: string, inner: Field<T>): Field<T> => ({ ...inner, typeName: name });

export function list<T>(item: Field<T>, max: number): Field<T[]> {
  const typeName = `list of ${item.typeName}, up to ${max}`;
  return {
    typeName,
    shape: { kind: 'list', item, max },
    check(value) {
      if (!Array.isArray(value) || value.length > max) throw new FieldError(`expected ${typeName}`);
      for (const element of value) item.check(element);
      return value as T[];
    },
  };
}

export function tuple<const F extends readonly Field<unknown>[]>(
  ...items: F
): Field<{ [I in keyof F]: FieldValue<F[I]> }> {
  const typeName = `[${items.map((item) => item.typeName).join(', ')}]`;
  return {
    typeName,
    shape: { kind: 'tuple', items },
    check(value) {
      if (!Array.isArray(value) || value.length !== items.length) throw new FieldError(`expected ${typeName}`);
      for (let i = 0; i < items.length; i++) items[i]?.check(value[i]);
      return value as { [I in keyof F]: FieldValue<F[I]> };
    },
  };
}
