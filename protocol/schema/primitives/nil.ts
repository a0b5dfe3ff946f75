import { type Field, FieldError } from '../../encoding/fields.js';

/** The result of an operation that returns nothing. */
export const nil: Field<null> = {
  typeName: 'nil',
  shape: { kind: 'any' },
  hasExtraRules: true,
  check(value) {
    if (value !== null) throw new FieldError('expected nil');
    return value;
  },
};
