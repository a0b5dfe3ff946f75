/** Validates common kinds of argument without decoding or allocating. After a false result, the slow path decides. */
import type { Field } from '../../protocol/encoding/fields.js';
import { ignoreFieldError, MsgpackReader } from '../../protocol/encoding/reader.js';
import { LIMITS } from '../../protocol/limits.js';

/** Skips the next value, and returns true if it is certainly valid. */
type ValueScanner = () => boolean;

const reader = new MsgpackReader('the argument');
/** The items of the current body. Nested lists that are each within their limit can exceed that of the decoder. */
let itemCount = 0;

/** Returns a predicate that is true only for bodies that pass the field's `check` and are within its bounds. */
export function compileFastValidator(field: Field<unknown>): (body: Buffer) => boolean {
  const scan = compileScanner(field);
  return (body) => {
    try {
      reader.open(body);
      itemCount = 1;
      if (!scan() || itemCount > LIMITS.items_max) return false;
      reader.end();
      return true;
    } catch (error) {
      return ignoreFieldError(error) ?? false;
    }
  };
}

function compileScanner({ shape, bound, hasExtraRules }: Field<unknown>): ValueScanner {
  if (shape === undefined || hasExtraRules) return () => false;
  const range = bound?.kind === 'range' ? bound : undefined;
  switch (shape.kind) {
    case 'integer':
      return integerScanner(Math.max(shape.min, range?.min ?? 0), Math.min(shape.max, range?.max ?? shape.max));
    case 'flag':
      return () => skipTag('flag');
    case 'text':
      // A UTF-16 code unit takes one to three bytes in UTF-8.
      return sizedScanner('text', Math.max(0, 3 * (range?.min ?? 0) - 2), Math.min(shape.max, range?.max ?? shape.max));
    case 'bytes': {
      const min = bound?.kind === 'value' && bound.decoded_max > 0 ? bound.decoded_max + 1 : shape.min;
      return sizedScanner('bytes', min ?? 0, shape.max);
    }
    case 'orNull': {
      const scan = compileScanner(shape.field);
      return () => skipTag('nil') || scan();
    }
    case 'list':
      return listScanner(compileScanner(shape.item), shape.max);
    case 'tuple':
      return tupleScanner([shape.items]);
    case 'oneOf':
      return () => shape.choices.includes(reader.text(LIMITS.name_length_max));
    case 'either':
      return tupleFormScanner(shape.items) ?? numberOrTextScanner(shape.items) ?? namedValueScanner(shape.items);
    default:
      return () => false;
  }
}

/** Returns a scanner if the alternatives are tuples of different lengths, as those of `params()` are. */
function tupleFormScanner(alternatives: readonly Field<unknown>[]): ValueScanner | undefined {
  const forms = alternatives.flatMap(flattenEither);
  const tuples = forms.flatMap(({ shape, hasExtraRules }) =>
    shape?.kind === 'tuple' && !hasExtraRules ? [shape.items] : [],
  );
  return new Set(tuples.map(({ length }) => length)).size === forms.length ? tupleScanner(tuples) : undefined;
}

/** Returns a scanner if the alternatives are an integer and a text, as those of a reference to a job are. */
function numberOrTextScanner(alternatives: readonly Field<unknown>[]): ValueScanner | undefined {
  if (alternatives.map(({ shape }) => shape?.kind).join() !== 'integer,text') return undefined;
  const [scanNumber, scanText] = alternatives.map(compileScanner) as [ValueScanner, ValueScanner];
  return () => (reader.peek() === 'text' ? scanText() : scanNumber());
}

function flattenEither(field: Field<unknown>): Field<unknown>[] {
  return field.shape?.kind === 'either' && !field.hasExtraRules ? field.shape.items.flatMap(flattenEither) : [field];
}

/** Scans a `[name, value]` pair, if all alternatives are such pairs. */
function namedValueScanner(alternatives: readonly Field<unknown>[]): ValueScanner {
  const scanners = new Map<string, ValueScanner>();
  for (const { shape, hasExtraRules } of alternatives) {
    const [name, value, surplus] = shape?.kind === 'tuple' ? shape.items : [];
    if (name?.shape?.kind !== 'oneOf' || value === undefined || surplus || hasExtraRules) return () => false;
    for (const choice of name.shape.choices) if (!scanners.has(choice)) scanners.set(choice, compileScanner(value));
  }
  return () =>
    countItems(reader.length('array')) === 2 && scanners.get(reader.text(LIMITS.name_length_max))?.() === true;
}

function countItems(arrayLength: number): number {
  itemCount += arrayLength;
  return arrayLength;
}

function skipTag(kind: 'flag' | 'nil'): boolean {
  if (reader.peek() !== kind) return false;
  reader.skip(1);
  return true;
}

function integerScanner(min: number, max: number): ValueScanner {
  return () => {
    const value = reader.number();
    return value >= min && value <= max && Number.isSafeInteger(value);
  };
}

function sizedScanner(kind: 'text' | 'bytes', min: number, max: number): ValueScanner {
  return () => {
    const length = reader.length(kind);
    if (length < min || length > max) return false;
    reader.skip(length);
    return true;
  };
}

function listScanner(scanItem: ValueScanner, max: number): ValueScanner {
  return () => {
    for (let remaining = countItems(reader.arrayLength(max)); remaining > 0; remaining--) if (!scanItem()) return false;
    return true;
  };
}

/** Scans the one of `tuples` that has the length of the value. */
function tupleScanner(tuples: readonly (readonly Field<unknown>[])[]): ValueScanner {
  const scannersByLength: (ValueScanner[] | undefined)[] = [];
  for (const fields of tuples) scannersByLength[fields.length] = fields.map(compileScanner);
  return () => {
    const items = scannersByLength[countItems(reader.length('array'))];
    if (items === undefined) return false;
    for (let i = 0; i < items.length; i++) if (!(items[i] as ValueScanner)()) return false;
    return true;
  };
}
