/** Generates values from the shapes of fields. Nothing here knows a particular operation. */
import type { Field, FieldShape } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Dice } from './dice.js';

/** A value, or a part of one, from an earlier argument or result. `label`: see `labelOf`. */
export interface Hint {
  readonly label: string;
  readonly value: unknown;
}

/** The sources of one generated value. */
export interface Recipe {
  /** Values that are reused where they fit. This is how ids, receipts, tokens and versions get into arguments. */
  readonly hints: readonly Hint[];
  /** The probability that a number, text, byte string or list is a boundary value. */
  readonly boundary: number;
  /** The probability that an ordinary value is an unusual one. If it is low, operations meet more often. */
  readonly variety: number;
  /** The few names that most texts are drawn from, so that operations meet. */
  readonly names: readonly string[];
}

const SMALL = [0, 0, 1, 1, 2, 3];
const LARGER = [2, 3, 5, 10, 20, 100, 1000];
const DURATIONS_MS = [1, 10, 100, 1000, 5000, 60_000, 3_600_000];
const EDGES = [9, 10, 11, 127, 128, 255, 256, 65_535, 65_536, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 48, 2 ** 52];
/** Texts with a syntax that some operation requires or treats specially. */
const WELL_FORMED = [
  '*',
  'a*',
  'host:1',
  'host:2',
  'cache:n1',
  'near:a',
  'cache',
  'a/b',
  '* * * * *',
  'UTC',
  'default',
];
const ODD = ['constructor', '__proto__', '\0', '\u0001', 'a\u00029', ' ', '\n', '\u{1f600}', '\ufeff', '\uffff', '/'];
/** Characters of 1, 2, 3 and 4 bytes in UTF-8. */
const FILLERS = ['x', 'é', '€', '\u{1f600}'];
/** MessagePack values, and bytes that are not one. */
const BODIES = [[1], [2], [50], [0xc0], [0xa1, 0x61], [], [0xc1], [0xd4, 1, 1], [0x91]].map((one) => Buffer.from(one));
/** The number of items of one list that are kept as hints. */
const HINTED_ITEMS_MAX = 4;

/** @throws Error if the field has a hand-written check, because no values can be generated for it */
export function shapeOf(field: Field<unknown>): FieldShape {
  if (field.shape !== undefined) return field.shape;
  throw new Error(`the field "${field.typeName}" has no shape: build it from protocol/fields.ts`);
}

/** The name of a field, such as `id`, or its type if it has no name. */
function labelOf({ bound, typeName }: Field<unknown>): string {
  return bound?.name ?? typeName;
}

function fits(field: Field<unknown>, value: unknown): boolean {
  try {
    field.check(value);
    return true;
  } catch {
    return false;
  }
}

/** The labels of all numbers in a field. */
export function numberLabelsOf(field: Field<unknown>): string[] {
  const shape = shapeOf(field);
  if (shape.kind === 'integer') return [labelOf(field)];
  if (shape.kind === 'orNull') return numberLabelsOf(shape.field);
  if (shape.kind === 'list') return numberLabelsOf(shape.item);
  return shape.kind === 'tuple' || shape.kind === 'either' ? shape.items.flatMap(numberLabelsOf) : [];
}

/** Appends a value that fits `field`, and all its parts, to `hints`. */
export function collectHints(field: Field<unknown>, value: unknown, hints: Hint[]): void {
  const shape = shapeOf(field);
  if (value === null || typeof value === 'boolean') return;
  if (shape.kind === 'orNull') {
    collectHints(shape.field, value, hints);
    return;
  }
  hints.push({ label: labelOf(field), value });
  if (!Array.isArray(value)) return;
  if (shape.kind === 'list') for (const item of value.slice(0, HINTED_ITEMS_MAX)) collectHints(shape.item, item, hints);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) collectHints(item, value[i], hints);
}

interface Range {
  readonly min: number;
  readonly max: number;
}

function clamp(value: number, { min, max }: Range): number {
  return Math.min(Math.max(value, min), max);
}

function isInBounds({ bound }: Field<unknown>, value: unknown): boolean {
  return bound?.kind !== 'range' || typeof value !== 'number' || clamp(value, bound) === value;
}

export class ValueGenerator {
  readonly #dice: Dice;
  /** Bytes that the current value may still take, roughly. Keeps nested lists within the size of a command. */
  #budget = 0;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** A value of the field's shape. A check that is stricter than the shape can still reject it. */
  generate(field: Field<unknown>, recipe: Recipe): unknown {
    this.#budget = LIMITS.body_bytes_max - 100;
    return this.#value(field, recipe);
  }

  /** A copy of `value` in which about one part is generated anew. */
  mutate(field: Field<unknown>, value: unknown, recipe: Recipe): unknown {
    const shape = shapeOf(field);
    if (!Array.isArray(value) || value.length === 0) return this.generate(field, recipe);
    const at = this.#dice.below(value.length);
    const part = shape.kind === 'tuple' ? shape.items[at] : shape.kind === 'list' ? shape.item : undefined;
    if (part === undefined || (shape.kind === 'list' && this.#dice.chance(0.3))) return this.generate(field, recipe);
    return value.with(at, this.mutate(part, value[at], recipe));
  }

  /** A value that asks for as much as possible: numbers are at either end of their range, and texts are empty. */
  extreme(field: Field<unknown>, recipe: Recipe): unknown {
    const dice = this.#dice;
    const shape = shapeOf(field);
    switch (shape.kind) {
      case 'integer':
        return dice.chance(0.5) ? shape.min : shape.max;
      case 'text':
        return dice.chance(0.7) ? '' : this.generate(field, recipe);
      case 'orNull':
        return dice.chance(0.2) ? null : this.extreme(shape.field, recipe);
      case 'tuple':
        return shape.items.map((item) => this.extreme(item, recipe));
      case 'either':
        return this.extreme(dice.pick(shape.items), recipe);
      default:
        return this.generate(field, recipe);
    }
  }

  #value(field: Field<unknown>, recipe: Recipe): unknown {
    const dice = this.#dice;
    const shape = shapeOf(field);
    const isBoundary = dice.chance(recipe.boundary);
    const hint = isBoundary ? undefined : this.#hint(field, shape, recipe.hints);
    if (hint !== undefined) return hint.value;
    this.#budget -= 20;
    switch (shape.kind) {
      case 'integer':
        return isBoundary ? this.#edge(field, shape) : this.#integer(field, shape, recipe);
      case 'flag':
        return dice.chance(0.3);
      case 'any':
        return dice.pick([null, 1, 'a', [], { a: 1 }]);
      case 'text':
        return this.#text(shape.max, isBoundary, recipe);
      case 'bytes':
        return this.#bytes(shape, isBoundary);
      case 'oneOf':
        return dice.pick(shape.choices);
      case 'orNull':
        return dice.chance(0.5) ? null : this.#value(shape.field, recipe);
      case 'list':
        return this.#list(shape.item, shape.max, isBoundary, recipe);
      case 'tuple':
        return shape.items.map((item) => this.#value(item, recipe));
      case 'either':
        return this.#value(dice.pick(shape.items), recipe);
    }
  }

  /** Prefers hints with the field's label, and otherwise sometimes takes any hint of the field's type. */
  #hint(field: Field<unknown>, { kind }: FieldShape, hints: readonly Hint[]): Hint | undefined {
    const dice = this.#dice;
    if (hints.length === 0 || kind === 'orNull' || kind === 'flag') return undefined;
    const label = labelOf(field);
    const isScalar = kind === 'integer' || kind === 'text';
    const type = kind === 'integer' ? 'number' : kind === 'text' ? 'string' : 'object';
    let candidates = dice.chance(isScalar ? 0.8 : 0.2) ? hints.filter((hint) => hint.label === label) : [];
    if (candidates.length === 0 && !label.endsWith('_ms') && dice.chance(0.3))
      candidates = hints.filter(({ value }) => typeof value === type);
    const hint = candidates.length === 0 ? undefined : dice.pick(candidates);
    return hint !== undefined && isInBounds(field, hint.value) && fits(field, hint.value) ? hint : undefined;
  }

  #integer(field: Field<unknown>, wire: Range, { variety }: Recipe): number {
    const dice = this.#dice;
    const isDuration = labelOf(field).endsWith('_ms');
    const usual = isDuration
      ? [0, dice.pick(DURATIONS_MS), dice.pick(DURATIONS_MS)]
      : dice.chance(0.2 + variety)
        ? LARGER
        : SMALL;
    return clamp(dice.pick(usual), field.bound?.kind === 'range' ? field.bound : wire);
  }

  /** A value at an end of the declared range or of the wire type. Committed entries can predate a declared range. */
  #edge({ bound }: Field<unknown>, wire: Range): number {
    const dice = this.#dice;
    const { min, max } = bound?.kind === 'range' && dice.chance(0.5) ? bound : wire;
    return clamp(dice.chance(0.7) ? dice.pick([min - 1, min, max - 1, max, max, max + 1]) : dice.pick(EDGES), wire);
  }

  #text(max: number, isBoundary: boolean, { names, variety }: Recipe): string {
    const dice = this.#dice;
    if (!isBoundary) {
      const usual = dice.chance(0.15) ? '' : dice.pick(names);
      return (dice.chance(variety) ? dice.pick(['', dice.pick(WELL_FORMED), `k${dice.below(30)}`]) : usual).slice(
        0,
        max,
      );
    }
    if (dice.chance(0.4) || this.#budget < 3 * max) return dice.pick(ODD).slice(0, max);
    const filler = dice.pick(FILLERS);
    this.#budget -= 3 * max;
    // Some limits count characters and others count bytes.
    return filler.repeat(Math.floor(max / (dice.chance(0.7) ? filler.length : Buffer.byteLength(filler))));
  }

  #bytes({ min = 0, max }: Extract<FieldShape, { kind: 'bytes' }>, isBoundary: boolean): Buffer {
    const dice = this.#dice;
    // A short maximum is usually an exact length, such as that of a hash.
    if (min > 0 || (max <= 64 && !isBoundary)) return Buffer.alloc(max, dice.below(3));
    if (!isBoundary) return dice.pick(BODIES);
    const wanted = dice.chance(0.1) ? max : dice.pick([0, 255, 256, 4000, 20_000, 65_536]);
    const length = Math.max(0, Math.min(wanted, max, this.#budget));
    this.#budget -= length;
    return Buffer.alloc(length, dice.below(256));
  }

  #list(item: Field<unknown>, max: number, isBoundary: boolean, recipe: Recipe): unknown[] {
    const dice = this.#dice;
    const long = dice.chance(0.15) ? Math.min(max, 2000) : dice.pick([0, 16, 70]);
    const length = Math.min(max, isBoundary ? long : dice.pick([0, 1, 1, 1, 1, 2, 3, 8]));
    // One invalid item makes a whole command fail, so a long list rarely has boundary values.
    const inner = length > 8 ? { ...recipe, boundary: recipe.boundary / length, hints: [] } : recipe;
    const items: unknown[] = [];
    while (items.length < length && this.#budget > 0) items.push(this.#value(item, inner));
    return items;
  }
}
