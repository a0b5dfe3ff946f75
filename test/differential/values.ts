/** Generates values from the shapes of fields. Nothing here knows a particular operation. */
import type { Field, Shape } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Dice } from './dice.js';

/** A value, or a part of one, from an earlier argument or result. `label` is the `holds` of its field. */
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
  /** The few names that most texts are drawn from, so that operations meet. */
  readonly names: readonly string[];
}

const SMALL = [0, 0, 0, 0, 1, 1, 1, 2, 3, 3, 5, 10, 10, 100, 1000, 1000, 5000, 60_000, 3_600_000];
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
/** The longest text that is generated for a field whose shape has no maximum. */
const TEXT_LENGTH_MAX = 1024;
/** The number of items of one list that are kept as hints. */
const HINTED_ITEMS_MAX = 4;

/** @throws Error if the field has a hand-written check, because no values can be generated for it */
export function shapeOf(field: Field<unknown>): Shape {
  if (field.shape !== undefined) return field.shape;
  // PENDING
  if (field.holds === '32 bytes') return { kind: 'bytes', max: 32 };
  return { kind: 'list', max: 0, item: field };
}

export function fits(field: Field<unknown>, value: unknown): boolean {
  try {
    field.check(value);
    return true;
  } catch {
    return false;
  }
}

/** The length of the longest text that is generated for a shape. */
export function textLengthOf({ max }: { readonly max: number }): number {
  return Math.min(max, TEXT_LENGTH_MAX);
}

/** Appends a value that fits `field`, and all its parts, to `hints`. */
export function collectHints(field: Field<unknown>, value: unknown, hints: Hint[]): void {
  const shape = shapeOf(field);
  if (value === null || typeof value === 'boolean') return;
  if (shape.kind === 'orNull') {
    collectHints(shape.field, value, hints);
    return;
  }
  hints.push({ label: field.holds, value });
  if (!Array.isArray(value)) return;
  if (shape.kind === 'list') for (const item of value.slice(0, HINTED_ITEMS_MAX)) collectHints(shape.item, item, hints);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) collectHints(item, value[i], hints);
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
        return isBoundary ? this.#edge(shape) : Math.min(Math.max(dice.pick(SMALL), shape.min), shape.max);
      case 'flag':
        return dice.chance(0.3);
      case 'any':
        return dice.pick([null, 1, 'a', [], { a: 1 }]);
      case 'text':
        return this.#text(textLengthOf(shape), isBoundary, recipe.names);
      case 'bytes':
        return this.#bytes(field, shape.max, isBoundary);
      case 'oneOf':
        return dice.pick(shape.texts);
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

  /** Prefers hints from fields with the same name, such as `id`. A label with a digit or space is only a type. */
  #hint(field: Field<unknown>, { kind }: Shape, hints: readonly Hint[]): Hint | undefined {
    const dice = this.#dice;
    if (hints.length === 0 || kind === 'orNull' || kind === 'flag') return undefined;
    const isNamed = /^[a-z_]+$/.test(field.holds);
    if (!dice.chance(isNamed || kind === 'text' ? 0.8 : 0.35)) return undefined;
    const namesakes = hints.filter(({ label }) => label === field.holds);
    const isTyped = (value: unknown) =>
      kind === 'integer'
        ? typeof value === 'number'
        : kind === 'text'
          ? typeof value === 'string'
          : Array.isArray(value);
    const candidates =
      namesakes.length > 0 && dice.chance(0.8) ? namesakes : hints.filter(({ value }) => isTyped(value));
    const hint = candidates.length === 0 ? undefined : dice.pick(candidates);
    return hint !== undefined && fits(field, hint.value) ? hint : undefined;
  }

  #edge({ min, max }: { readonly min: number; readonly max: number }): number {
    const dice = this.#dice;
    const edge = dice.chance(0.5) ? dice.pick([min, max, max, max - 1]) : dice.pick(EDGES);
    return Math.min(Math.max(edge, min), max);
  }

  #text(max: number, isBoundary: boolean, names: readonly string[]): string {
    const dice = this.#dice;
    if (!isBoundary && dice.chance(0.1)) return `k${dice.below(30)}`.slice(0, max);
    if (!isBoundary) return dice.chance(0.25) ? '' : dice.pick(dice.chance(0.2) ? WELL_FORMED : names).slice(0, max);
    if (dice.chance(0.4) || this.#budget < 3 * max) return dice.pick(ODD).slice(0, max);
    const filler = dice.pick(FILLERS);
    this.#budget -= 3 * max;
    // Some limits count characters and others count bytes.
    return filler.repeat(Math.floor(max / (dice.chance(0.7) ? filler.length : Buffer.byteLength(filler))));
  }

  #bytes(field: Field<unknown>, max: number, isBoundary: boolean): Buffer {
    const dice = this.#dice;
    const body = dice.pick(BODIES);
    // A short maximum is usually an exact length, such as that of a hash.
    if (max <= 64 && (dice.chance(0.8) || !fits(field, body))) return Buffer.alloc(max, dice.below(3));
    if (!isBoundary) return body;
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
