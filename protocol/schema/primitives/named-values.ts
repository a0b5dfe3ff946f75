/** Declares a list of `[name, value]` pairs, in which the name selects the type of the value. */

import { type Field, FieldError, type FieldValue, list, oneOf, tuple } from '../../encoding/fields.js';

type FieldTable = Readonly<Record<string, Field<unknown>>>;

/** One `[name, value]` pair of the table `T`. */
export type NamedValue<T extends FieldTable> = { [N in keyof T & string]: [N, FieldValue<T[N]>] }[keyof T & string];

/** Unlike nested `either` fields, this field finds the type by name, without an exception for each other name. */
export function namedValues<T extends FieldTable>(table: T, length_max: number): Field<NamedValue<T>[]> {
  const pairs = new Map(Object.entries(table).map(([name, value]) => [name, tuple(oneOf(name), value)]));
  const pair: Field<NamedValue<T>> = {
    typeName: '[name, value]',
    shape: { kind: 'either', items: [...pairs.values()] },
    check(value) {
      const field = Array.isArray(value) ? pairs.get(value[0]) : undefined;
      if (field === undefined) throw new FieldError('expected [name, value] with a known name');
      return field.check(value) as NamedValue<T>;
    },
  };
  return list(pair, length_max);
}
