/** Generates random values from the shapes of protocol fields, with no knowledge of specific operations. */
import type { Field, FieldShape } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { RandomChoices } from './random-choices.js';

/** A value from an earlier argument or result that the generator can reuse. `label` is its field's name or type. */
export interface ValueHint {
  readonly label: string;
  readonly value: unknown;
}

/** The inputs and probabilities for generating one value. */
export interface GeneratorOptions {
  /** Earlier values to reuse in matching fields. This is how IDs, receipts, tokens and versions get into arguments. */
  readonly hints: readonly ValueHint[];
  readonly boundaryChance: number;
  /**
   * The probability that a non-boundary value is unusual. A low value makes operations touch the same data more often.
   */
  readonly unusualChance: number;
  /** A small pool of names from which most strings are picked, so that operations touch the same resources. */
  readonly names: readonly string[];
}

const SMALL_INTEGERS = [0, 0, 1, 1, 2, 3];
const LARGER_INTEGERS = [2, 3, 5, 10, 20, 100, 1000];
const DURATIONS_MS = [1, 10, 100, 1000, 5000, 60_000, 3_600_000];
const EDGE_INTEGERS = [9, 10, 11, 127, 128, 255, 256, 65_535, 65_536, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 48, 2 ** 52];
/** Strings with a syntax that some operation requires or treats specially. */
const SPECIAL_SYNTAX_STRINGS = [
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
const UNUSUAL_STRINGS = [
  'constructor',
  '__proto__',
  '\0',
  '\u0001',
  'a\u00029',
  ' ',
  '\n',
  '\u{1f600}',
  '\ufeff',
  '\uffff',
  '/',
];
/** Characters of 1, 2, 3 and 4 bytes in UTF-8. */
const FILLER_CHARACTERS = ['x', 'é', '€', '\u{1f600}'];
/** Message bodies: some are valid MessagePack values and some are malformed. */
const MESSAGE_BODIES = [[1], [2], [50], [0xc0], [0xa1, 0x61], [], [0xc1], [0xd4, 1, 1], [0x91]].map((bytes) =>
  Buffer.from(bytes),
);
const HINTS_PER_LIST_MAX = 4;

/**
 * Returns a field's shape.
 * @throws Error if the field has a hand-written check, because no values can be generated for it
 */
export function shapeOf(field: Field<unknown>): FieldShape {
  if (field.shape !== undefined) return field.shape;
  throw new Error(`the field "${field.typeName}" has no shape: build it from protocol/encoding/fields.ts`);
}

/** Returns the name of a field, such as `id`, or its type if it has no name. */
function labelOf({ bound, typeName }: Field<unknown>): string {
  return bound?.name ?? typeName;
}

function isValid(field: Field<unknown>, value: unknown): boolean {
  try {
    field.check(value);
    return true;
  } catch {
    return false;
  }
}

/** Returns the labels of all integer fields nested in `field`. */
export function numberLabelsOf(field: Field<unknown>): string[] {
  const shape = shapeOf(field);
  if (shape.kind === 'integer') return [labelOf(field)];
  if (shape.kind === 'orNull') return numberLabelsOf(shape.field);
  if (shape.kind === 'list') return numberLabelsOf(shape.item);
  return shape.kind === 'tuple' || shape.kind === 'either' ? shape.items.flatMap(numberLabelsOf) : [];
}

/** Appends `value`, which must match `field`, and all its nested parts to `hints`. */
export function collectHints(field: Field<unknown>, value: unknown, hints: ValueHint[]): void {
  const shape = shapeOf(field);
  if (value === null || typeof value === 'boolean') return;
  if (shape.kind === 'orNull') {
    collectHints(shape.field, value, hints);
    return;
  }
  hints.push({ label: labelOf(field), value });
  if (!Array.isArray(value)) return;
  if (shape.kind === 'list')
    for (const item of value.slice(0, HINTS_PER_LIST_MAX)) collectHints(shape.item, item, hints);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) collectHints(item, value[i], hints);
}

interface IntegerRange {
  readonly min: number;
  readonly max: number;
}

function clamp(value: number, { min, max }: IntegerRange): number {
  return Math.min(Math.max(value, min), max);
}

function isInBounds({ bound }: Field<unknown>, value: unknown): boolean {
  return bound?.kind !== 'range' || typeof value !== 'number' || clamp(value, bound) === value;
}

export class ValueGenerator {
  readonly #random: RandomChoices;
  /** The approximate number of bytes left for the current value. Keeps nested lists within a command's size limit. */
  #bytesLeft = 0;

  constructor(random: RandomChoices) {
    this.#random = random;
  }

  /**
   * Generates a value of the field's shape. A field check that is stricter than the shape can still reject the value.
   */
  generate(field: Field<unknown>, options: GeneratorOptions): unknown {
    this.#bytesLeft = LIMITS.body_bytes_max - 100;
    return this.#generateValue(field, options);
  }

  /** Returns a copy of `value` in which about one part is regenerated. */
  mutate(field: Field<unknown>, value: unknown, options: GeneratorOptions): unknown {
    const shape = shapeOf(field);
    if (!Array.isArray(value) || value.length === 0) return this.generate(field, options);
    const index = this.#random.below(value.length);
    const part = shape.kind === 'tuple' ? shape.items[index] : shape.kind === 'list' ? shape.item : undefined;
    if (part === undefined || (shape.kind === 'list' && this.#random.chance(0.3))) return this.generate(field, options);
    return value.with(index, this.mutate(part, value[index], options));
  }

  /**
   * Generates an argument that requests as much as possible: numbers at either end of their range, and empty strings.
   */
  generateExtreme(field: Field<unknown>, options: GeneratorOptions): unknown {
    const random = this.#random;
    const shape = shapeOf(field);
    switch (shape.kind) {
      case 'integer':
        return random.chance(0.5) ? shape.min : shape.max;
      case 'text':
        return random.chance(0.7) ? '' : this.generate(field, options);
      case 'orNull':
        return random.chance(0.2) ? null : this.generateExtreme(shape.field, options);
      case 'tuple':
        return shape.items.map((item) => this.generateExtreme(item, options));
      case 'either':
        return this.generateExtreme(random.pick(shape.items), options);
      default:
        return this.generate(field, options);
    }
  }

  #generateValue(field: Field<unknown>, options: GeneratorOptions): unknown {
    const random = this.#random;
    const shape = shapeOf(field);
    const isBoundary = random.chance(options.boundaryChance);
    const hint = isBoundary ? undefined : this.#pickHint(field, shape, options.hints);
    if (hint !== undefined) return hint.value;
    this.#bytesLeft -= 20;
    switch (shape.kind) {
      case 'integer':
        return isBoundary ? this.#pickBoundaryInteger(field, shape) : this.#generateInteger(field, shape, options);
      case 'flag':
        return random.chance(0.3);
      case 'any':
        return random.pick([null, 1, 'a', [], { a: 1 }]);
      case 'text':
        return this.#generateString(shape.max, isBoundary, options);
      case 'bytes':
        return this.#generateBytes(shape, isBoundary);
      case 'oneOf':
        return random.pick(shape.choices);
      case 'orNull':
        return random.chance(0.5) ? null : this.#generateValue(shape.field, options);
      case 'list':
        return this.#generateList(shape.item, shape.max, isBoundary, options);
      case 'tuple':
        return shape.items.map((item) => this.#generateValue(item, options));
      case 'either':
        return this.#generateValue(random.pick(shape.items), options);
    }
  }

  /** Picks a hint with the field's label if possible, and otherwise sometimes any hint of the field's type. */
  #pickHint(field: Field<unknown>, { kind }: FieldShape, hints: readonly ValueHint[]): ValueHint | undefined {
    const random = this.#random;
    if (hints.length === 0 || kind === 'orNull' || kind === 'flag') return undefined;
    const label = labelOf(field);
    const isScalar = kind === 'integer' || kind === 'text';
    const type = kind === 'integer' ? 'number' : kind === 'text' ? 'string' : 'object';
    let candidates = random.chance(isScalar ? 0.8 : 0.2) ? hints.filter((hint) => hint.label === label) : [];
    if (candidates.length === 0 && !label.endsWith('_ms') && random.chance(0.3))
      candidates = hints.filter(({ value }) => typeof value === type);
    const hint = candidates.length === 0 ? undefined : random.pick(candidates);
    return hint !== undefined && isInBounds(field, hint.value) && isValid(field, hint.value) ? hint : undefined;
  }

  #generateInteger(field: Field<unknown>, wireRange: IntegerRange, { unusualChance }: GeneratorOptions): number {
    const random = this.#random;
    const isDuration = labelOf(field).endsWith('_ms');
    const usual = isDuration
      ? [0, random.pick(DURATIONS_MS), random.pick(DURATIONS_MS)]
      : random.chance(0.2 + unusualChance)
        ? LARGER_INTEGERS
        : SMALL_INTEGERS;
    return clamp(random.pick(usual), field.bound?.kind === 'range' ? field.bound : wireRange);
  }

  /**
   * Picks an integer at an end of the declared range, or of the wire type, because committed entries can be older than
   * a declared range.
   */
  #pickBoundaryInteger({ bound }: Field<unknown>, wireRange: IntegerRange): number {
    const random = this.#random;
    const { min, max } = bound?.kind === 'range' && random.chance(0.5) ? bound : wireRange;
    return clamp(
      random.chance(0.7) ? random.pick([min - 1, min, max - 1, max, max, max + 1]) : random.pick(EDGE_INTEGERS),
      wireRange,
    );
  }

  #generateString(max: number, isBoundary: boolean, { names, unusualChance }: GeneratorOptions): string {
    const random = this.#random;
    if (!isBoundary) {
      const usual = random.chance(0.15) ? '' : random.pick(names);
      return (
        random.chance(unusualChance)
          ? random.pick(['', random.pick(SPECIAL_SYNTAX_STRINGS), `k${random.below(30)}`])
          : usual
      ).slice(0, max);
    }
    if (random.chance(0.4) || this.#bytesLeft < 3 * max) return random.pick(UNUSUAL_STRINGS).slice(0, max);
    const filler = random.pick(FILLER_CHARACTERS);
    this.#bytesLeft -= 3 * max;
    // Some limits count characters and others count bytes.
    return filler.repeat(Math.floor(max / (random.chance(0.7) ? filler.length : Buffer.byteLength(filler))));
  }

  #generateBytes({ min = 0, max }: Extract<FieldShape, { kind: 'bytes' }>, isBoundary: boolean): Buffer {
    const random = this.#random;
    // A short maximum is usually an exact length, such as that of a hash.
    if (min > 0 || (max <= 64 && !isBoundary)) return Buffer.alloc(max, random.below(3));
    if (!isBoundary) return random.pick(MESSAGE_BODIES);
    const wanted = random.chance(0.1) ? max : random.pick([0, 255, 256, 4000, 20_000, 65_536]);
    const length = Math.max(0, Math.min(wanted, max, this.#bytesLeft));
    this.#bytesLeft -= length;
    return Buffer.alloc(length, random.below(256));
  }

  #generateList(item: Field<unknown>, max: number, isBoundary: boolean, options: GeneratorOptions): unknown[] {
    const random = this.#random;
    const long = random.chance(0.15) ? Math.min(max, 2000) : random.pick([0, 16, 70]);
    const length = Math.min(max, isBoundary ? long : random.pick([0, 1, 1, 1, 1, 2, 3, 8]));
    // One invalid item makes a whole command fail, so a long list rarely has boundary values.
    const inner = length > 8 ? { ...options, boundaryChance: options.boundaryChance / length, hints: [] } : options;
    const items: unknown[] = [];
    while (items.length < length && this.#bytesLeft > 0) items.push(this.#generateValue(item, inner));
    return items;
  }
}
