/**
 * The validator's fast path: walks over the MessagePack bytes of an argument without decoding or allocating. It
 * recognises only the encodings that clients commonly send, so "not accepted" means that the slow path must decide.
 */
import type { Field } from './fields.js';

/** Returns the offset after a valid value that begins at `at`, or UNDECIDED. */
type Skip = (bytes: Buffer, at: number) => number;

const UNDECIDED = -1;
const NIL = 0xc0;

/** Returns a predicate that is true only for bodies that pass the field's `check` and are within its bounds. */
export function compileAccepts(field: Field<unknown>): (body: Buffer) => boolean {
  const skip = compile(field);
  return (body) => skip(body, 0) === body.length;
}

function compile({ shape, bound, hasExtraRules }: Field<unknown>): Skip {
  if (shape === undefined || hasExtraRules) return () => UNDECIDED;
  const range = bound?.kind === 'range' ? bound : undefined;
  switch (shape.kind) {
    case 'integer':
      return integer(Math.max(shape.min, range?.min ?? 0), Math.min(shape.max, range?.max ?? shape.max));
    case 'flag':
      return (bytes, at) => (bytes[at] === 0xc2 || bytes[at] === 0xc3 ? at + 1 : UNDECIDED);
    case 'text':
      // A UTF-16 unit takes one to three bytes.
      return text(Math.max(0, 3 * (range?.min ?? 0) - 2), Math.min(shape.max, range?.max ?? shape.max));
    case 'bytes':
      return binary(bound?.kind === 'value' && bound.decoded_max > 0 ? bound.decoded_max + 1 : shape.min, shape.max);
    case 'orNull': {
      const skip = compile(shape.field);
      return (bytes, at) => (bytes[at] === NIL ? at + 1 : skip(bytes, at));
    }
    case 'list':
      return list(compile(shape.item), shape.max);
    case 'tuple':
      return tuple(shape.items.map(compile));
    default:
      return () => UNDECIDED;
  }
}

function integer(min: number, max: number): Skip {
  return (bytes, at) => {
    const lead = bytes[at] ?? NIL;
    if (lead < 0x80) return lead >= min && lead <= max ? at + 1 : UNDECIDED;
    if (lead < 0xcb || lead > 0xce) return UNDECIDED;
    const width = lead === 0xcb ? 8 : 1 << (lead - 0xcc);
    if (at + width >= bytes.length) return UNDECIDED;
    const value = lead === 0xcb ? bytes.readDoubleBE(at + 1) : unsigned(bytes, at + 1, width);
    return value >= min && value <= max && Number.isInteger(value) ? at + 1 + width : UNDECIDED;
  };
}

function text(min: number, max: number): Skip {
  return (bytes, at) => {
    const lead = bytes[at] ?? NIL;
    if (lead >> 5 !== 5 && lead !== 0xd9) return UNDECIDED;
    const length = lead === 0xd9 ? unsigned(bytes, at + 1, 1) : lead & 0x1f;
    return length >= min && length <= max ? at + (lead === 0xd9 ? 2 : 1) + length : UNDECIDED;
  };
}

function binary(min: number | undefined, max: number): Skip {
  return (bytes, at) => {
    const lead = bytes[at] ?? NIL;
    if (lead < 0xc4 || lead > 0xc6) return UNDECIDED;
    const width = 1 << (lead - 0xc4);
    const length = unsigned(bytes, at + 1, width);
    return length >= (min ?? 0) && length <= max ? at + 1 + width + length : UNDECIDED;
  };
}

function list(item: Skip, max: number): Skip {
  return (bytes, at) => {
    const lead = bytes[at] ?? NIL;
    if (lead >> 4 !== 9 && lead !== 0xdc) return UNDECIDED;
    const count = lead === 0xdc ? unsigned(bytes, at + 1, 2) : lead & 0x0f;
    if (count > max) return UNDECIDED;
    let next = at + (lead === 0xdc ? 3 : 1);
    for (let i = 0; i < count && next !== UNDECIDED; i++) next = item(bytes, next);
    return next;
  };
}

function tuple(items: readonly Skip[]): Skip {
  return (bytes, at) => {
    if (items.length > 15 || bytes[at] !== 0x90 + items.length) return UNDECIDED;
    let next = at + 1;
    for (let i = 0; i < items.length && next !== UNDECIDED; i++) next = (items[i] as Skip)(bytes, next);
    return next;
  };
}

/** Bytes beyond the end count as 0. The resulting offset is then beyond the end too, so the body is not accepted. */
function unsigned(bytes: Buffer, at: number, width: number): number {
  let value = 0;
  for (let i = 0; i < width; i++) value = value * 0x100 + (bytes[at + i] ?? 0);
  return value;
}
