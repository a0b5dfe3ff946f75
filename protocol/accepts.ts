/**
 * The validator's fast path: walks over the MessagePack bytes of an argument without decoding or allocating. It
 * does not evaluate every kind of field, so "not accepted" means that the slow path must decide.
 */
import type { Field } from './fields.js';
import { ignoreFieldError, Reader } from './reader.js';

/** Skips the next value, and returns true if it is certainly valid. */
type Skip = () => boolean;

const reader = new Reader('the argument');

/** Returns a predicate that is true only for bodies that pass the field's `check` and are within its bounds. */
export function compileAccepts(field: Field<unknown>): (body: Buffer) => boolean {
  const skip = compile(field);
  return (body) => {
    try {
      reader.open(body);
      if (!skip()) return false;
      reader.end();
      return true;
    } catch (error) {
      return ignoreFieldError(error) ?? false;
    }
  };
}

function compile({ shape, bound, hasExtraRules }: Field<unknown>): Skip {
  if (shape === undefined || hasExtraRules) return () => false;
  const range = bound?.kind === 'range' ? bound : undefined;
  switch (shape.kind) {
    case 'integer':
      return integer(Math.max(shape.min, range?.min ?? 0), Math.min(shape.max, range?.max ?? shape.max));
    case 'flag':
      return () => skipTag('flag');
    case 'text':
      // A UTF-16 unit takes one to three bytes.
      return sized('text', Math.max(0, 3 * (range?.min ?? 0) - 2), Math.min(shape.max, range?.max ?? shape.max));
    case 'bytes': {
      const min = bound?.kind === 'value' && bound.decoded_max > 0 ? bound.decoded_max + 1 : shape.min;
      return sized('bytes', min ?? 0, shape.max);
    }
    case 'orNull': {
      const skip = compile(shape.field);
      return () => skipTag('nil') || skip();
    }
    case 'list':
      return list(compile(shape.item), shape.max);
    case 'tuple':
      return tuple(shape.items.map(compile));
    default:
      return () => false;
  }
}

function skipTag(kind: 'flag' | 'nil'): boolean {
  if (reader.peek() !== kind) return false;
  reader.skip(1);
  return true;
}

function integer(min: number, max: number): Skip {
  return () => {
    const value = reader.number();
    return value >= min && value <= max && Number.isSafeInteger(value);
  };
}

function sized(kind: 'text' | 'bytes', min: number, max: number): Skip {
  return () => {
    const length = reader.length(kind);
    if (length < min || length > max) return false;
    reader.skip(length);
    return true;
  };
}

function list(item: Skip, max: number): Skip {
  return () => {
    for (let left = reader.list(max); left > 0; left--) if (!item()) return false;
    return true;
  };
}

function tuple(items: readonly Skip[]): Skip {
  return () => {
    if (reader.length('array') !== items.length) return false;
    for (let i = 0; i < items.length; i++) if (!(items[i] as Skip)()) return false;
    return true;
  };
}
