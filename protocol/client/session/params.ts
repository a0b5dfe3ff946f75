/** Derives the library's option names and their validation from declared parameters. */
import type { Field } from '../../encoding/fields.js';
import type { Input, Options, Param, Params } from '../../schema/primitives/params.js';
import { checkDuration, checkFlag, checkInteger, describeValue, throwInvalid } from './arguments.js';

/** The encoder validates the value that an application gives for `key`, and returns its form on the wire. */
export function createEncoder(key: string, { shape, bound }: Field<unknown>): (value: unknown) => unknown {
  const label = `\`${key}\``;
  switch (shape?.kind) {
    case 'orNull':
      return createEncoder(key, shape.field);
    case 'flag':
      return (value) => checkFlag(key, value as boolean);
    case 'integer': {
      const { min, max } = bound?.kind === 'range' ? bound : shape;
      if (!key.endsWith('_ms')) return (value) => checkInteger(label, value as number, min, max);
      return (value) => checkInteger(label, checkDuration(key, value as number, max), min, max);
    }
    case 'oneOf': {
      const choices = shape.choices.map((choice) => `'${choice}'`);
      const expected = `${label} must be ${choices.slice(0, -1).join(', ')} or ${choices.at(-1)}`;
      return (value) =>
        shape.choices.includes(value as string) ? value : throwInvalid(`${expected}, got ${describeValue(value)}`);
    }
    // The field itself checks any other type when the request is encoded.
    default:
      return (value) => value;
  }
}

/**
 * Returns the function that builds an argument from `fields` and a caller's `options`, which it validates. It reads
 * each option by name, because an application's object can inherit it. An option that is null selects its default.
 */
export function encoderOf<T, P extends Param, O extends Param>(
  declared: Params<T, P, O>,
): (fields: Input<P, O>, options?: Options<O>) => T {
  const encoders = declared.options.map((option) => [option.key, createEncoder(option.key, option)] as const);
  return (fields, options) => {
    const values: Record<string, unknown> = { ...fields };
    for (const [key, encode] of encoders) {
      const given = values[key] ?? (options as Readonly<Record<string, unknown>> | undefined)?.[key] ?? null;
      values[key] = given === null ? undefined : encode(given);
    }
    return declared.toTuple(values as never);
  };
}

/** Lists the options of an operation for `OptionNames`. */
export function optionKeysOf<O extends Param>({ options }: { readonly options: readonly O[] }) {
  return Object.fromEntries(options.map(({ key }) => [key, true])) as Record<O['key'], true>;
}
