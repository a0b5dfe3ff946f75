/**
 * Declares the parameters of an operation. The wire and the log keep a plain tuple. Handlers read named fields, and the
 * reference, the library's options, CLI flags and gateway schemas derive from the same declaration.
 */
import { either, type Field, type FieldValue, tuple } from '../../encoding/fields.js';

export interface ParamTraits<T> {
  /** The value that is sent if the caller omits the parameter, which makes the parameter an option. */
  readonly default?: T;
  /**
   * The log entry version that appended the position to a released tuple. The shorter tuple stays valid, and is sent
   * while the appended positions have their defaults, so that older nodes accept it.
   */
  readonly since?: number;
}

export interface Param<K extends string = string, T = unknown> extends Field<T>, ParamTraits<T> {
  readonly key: K;
  /** A noun phrase, or for a flag an imperative. It has no capital and no full stop. */
  readonly help: string;
}

export function param<const K extends string, T, const R extends ParamTraits<NoInfer<T>> = Record<never, never>>(
  key: K,
  field: Field<T>,
  help: string,
  traits?: R,
): Param<K, T> & R {
  return { ...field, key, help, ...(traits as R) };
}

type Values<P> = { readonly [I in keyof P]: FieldValue<P[I]> };
type Tuples<P> = P extends readonly [...infer Earlier, { readonly since: number }]
  ? Values<P> | Tuples<Earlier>
  : Values<P>;
type Fields<P extends Param> = { readonly [Item in P as Item['key']]: FieldValue<Item> };
export type Options<P extends Param> = { readonly [Item in P as Item['key']]?: FieldValue<Item> | undefined };

/** The argument of an operation, whose value `T` on the wire becomes the named fields `F`. */
export interface Argument<T = unknown, F = unknown> extends Field<T> {
  /** `value` must have passed `check`. */
  toFields(value: T): F;
  toTuple(fields: F): T;
}

/** `T` is the tuple, `P` the union of its parameters, and `O` of those that have a default. */
export interface Params<T = unknown, P extends Param = Param, O extends Param = Param> extends Field<T> {
  readonly params: readonly P[];
  readonly options: readonly O[];
  toFields(value: T): Fields<P>;
  toTuple(input: Input<P, O>): T;
}

export type Input<P extends Param, O extends Param> = Fields<Exclude<P, O>> & Options<O>;

/** The named fields of a declaration, as a handler receives them. */
export type Decoded<F> = F extends { toFields(value: never): infer Named } ? Named : never;

export type OptionsOf<F extends Pick<Params, 'options'>> = Options<F['options'][number]>;

type ParamsOf<P extends readonly Param[]> = Params<Tuples<P>, P[number], Extract<P[number], { default: unknown }>>;

/** Parameters from this log entry version on leave the errors of the shorter tuples as they were. */
const ERRORS_KEPT_SINCE = 9;

export function params<const P extends readonly Param[]>(...items: P): ParamsOf<P> {
  const lengths = [...items.keys()].filter((i) => items[i]?.since !== items[i - 1]?.since).concat(items.length);
  const forms = lengths.map((length): Field<unknown> => tuple(...items.slice(0, length)));
  const keys = items.map(({ key }) => key);
  const defaults = items.map((item) => item.default);
  const [shortest = 0] = lengths;
  const anyForm = forms.reduce(either);
  return {
    ...anyForm,
    ...(forms.length > 1 && { check: checkByLength(errorSourceOf(items, forms, lengths), forms, lengths) }),
    params: items,
    options: items.filter((item) => 'default' in item),
    toFields(value: readonly unknown[]) {
      const fields: Record<string, unknown> = {};
      for (let i = 0; i < keys.length; i++) fields[keys[i] as string] = i < value.length ? value[i] : defaults[i];
      return fields;
    },
    toTuple(input: Readonly<Record<string, unknown>>) {
      // The length is determined first, because shortening an array is slow.
      let length = shortest;
      for (let i = shortest; i < keys.length; i++) {
        const item = input[keys[i] as string];
        if (item !== undefined && item !== defaults[i]) length = lengths.find((candidate) => candidate > i) as number;
      }
      const value: unknown[] = [];
      for (let i = 0; i < length; i++) {
        const item = input[keys[i] as string];
        value.push(item === undefined ? defaults[i] : item);
      }
      return value;
    },
  } as Field<unknown> as ParamsOf<P>;
}

/**
 * Returns the field that provides the error for an invalid value. `either` drops error codes, which would change the
 * results of committed entries, so it combines only the forms that were released that way.
 */
function errorSourceOf(items: readonly Param[], forms: readonly Field<unknown>[], lengths: readonly number[]) {
  const earlier = forms.filter((_, i) => i === 0 || (items[(lengths[i] ?? 0) - 1]?.since ?? 0) < ERRORS_KEPT_SINCE);
  const combined = earlier.reduce(either);
  return (form: Field<unknown> | undefined) => (form === undefined || earlier.includes(form) ? combined : form);
}

/** Checks only the form that has the value's length, instead of searching all. */
function checkByLength(
  errorSource: ReturnType<typeof errorSourceOf>,
  forms: readonly Field<unknown>[],
  lengths: readonly number[],
) {
  return (value: unknown): unknown => {
    const form = forms[Array.isArray(value) ? lengths.indexOf(value.length) : -1];
    try {
      if (form !== undefined) return form.check(value);
    } catch {
      // The error is produced below.
    }
    return errorSource(form).check(value);
  };
}

/** Declares an argument that was released as a list without a tuple around it, and so can get no further parameter. */
export function soleParam<const K extends string, T>(key: K, field: Field<T>): Argument<T, Readonly<Record<K, T>>> {
  return { ...field, toFields: (value) => ({ [key]: value }) as Record<K, T>, toTuple: (fields) => fields[key] };
}
