/** Declares a list of `[name, value]` pairs, in which the name selects the type of the value. */

import { type Field, FieldError, type FieldValue, list, oneOf, tuple } from '../../encoding/fields.js';
import type { Argument, Param } from './params.js';

type FieldTable = Readonly<Record<string, Field<unknown>>>;

/** One `[name, value]` pair of the table `T`. */
export type NamedValue<T extends FieldTable> = { [N in keyof T & string]: [N, FieldValue<T[N]>] }[keyof T & string];

/** The values of a list of pairs, by name. */
export type ValuesByName<P extends readonly [string, unknown]> = {
  readonly [N in P[0]]?: Extract<P, readonly [N, unknown]>[1] | undefined;
};

/** The maximum length of a list of named fields. It is fixed, so that all releases accept the same lists. */
const NAMED_FIELDS_MAX = 64;

/**
 * Declares a result, or the value of a parameter, to which a later release can add names. A node rejects an unknown
 * name in an argument, and a client ignores one in a result. If a name is repeated, its last value applies.
 */
export function namedFields<T extends FieldTable>(table: T): Field<NamedValue<T>[]> {
  return namedValues(table, NAMED_FIELDS_MAX);
}

type PairOf<P extends Param> = P extends Param<infer K, infer T> ? [K, T] : never;

/** Like `params()`, for an argument that is sent as `[name, value]` pairs. A caller can omit any parameter. */
export function namedParams<const P extends readonly Param[]>(...items: P) {
  const pairs = namedFields(Object.fromEntries(items.map((item) => [item.key, item]))) as Field<unknown>;
  const argument = { ...pairs, toFields: fromPairs, toTuple: toPairs };
  return argument as Argument<PairOf<P[number]>[], ValuesByName<PairOf<P[number]>>>;
}

/** Runs several times per job, and a loop is much faster than `Object.fromEntries`. */
export function fromPairs<P extends readonly [string, unknown]>(pairs: readonly P[]): ValuesByName<P> {
  const values: Record<string, unknown> = {};
  for (const pair of pairs) if (pair[0] !== '__proto__') values[pair[0]] = pair[1];
  return values as ValuesByName<P>;
}

/** Leaves out undefined values. */
export function toPairs<P extends readonly [string, unknown]>(values: ValuesByName<P>): P[] {
  const pairs: unknown[] = [];
  for (const name in values) {
    const value = values[name as P[0]];
    if (value !== undefined) pairs.push([name, value]);
  }
  return pairs as P[];
}

/** Unlike nested `either` fields, this field finds the type by name, and reports the error of that type. */
export function namedValue<T extends FieldTable>(table: T): Field<NamedValue<T>> {
  const pairs = new Map(Object.entries(table).map(([name, value]) => [name, tuple(oneOf(name), value)]));
  return {
    typeName: '[name, value]',
    shape: { kind: 'either', items: [...pairs.values()] },
    check(value) {
      const field = Array.isArray(value) ? pairs.get(value[0]) : undefined;
      if (field === undefined) throw new FieldError('expected [name, value] with a known name');
      return field.check(value) as NamedValue<T>;
    },
  };
}

export function namedValues<T extends FieldTable>(table: T, length_max: number): Field<NamedValue<T>[]> {
  return list(namedValue(table), length_max);
}
