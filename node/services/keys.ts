/** Keys of rows: numbers, strings, and tuples of these. Values and their bytes sort in the same order. */

/** Returns a negative number when `a` comes first, 0 when both are the same key, a positive number when `b` comes first. */
export type Compare<K> = (a: K, b: K) => number;

/** The type and the format of a table's keys. */
export interface KeyCodec<K> {
  readonly compare: Compare<K>;
  /**
   * The bytes of a key, in memory of their own. They sort like the keys, and no key's bytes begin with those of another. @throws RangeError for a number that
   * is no u53
   */
  encode(key: K): Buffer;
  /** The key with these bytes. @throws RangeError when no key has them */
  decode(bytes: Buffer): K;
}

/** The type of an element: an integer of 0 to 2^53 - 1, or a string. */
export type KeyElementType = 'number' | 'string';

/** The type of keys with these elements. */
export type TupleKey<E extends readonly KeyElementType[]> = {
  readonly [I in keyof E]: E[I] extends 'number' ? number : string;
};

/** Numbers, ascending. */
export const compareNumbers: Compare<number> = (a, b) => a - b;

/** Strings by UTF-16 code units: the same on every machine, whatever its locale. */
export const compareStrings: Compare<string> = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/** Pairs of numbers, by the first and then by the second. */
export const comparePairs: Compare<readonly [number, number]> = (a, b) => a[0] - b[0] || a[1] - b[1];

/** Keys that are one number. */
export const numberKey: KeyCodec<number> = {
  compare: compareNumbers,
  encode: (key) => encodeKey([key], NUMBER_ELEMENTS),
  decode: (bytes) => decodeKey(bytes, NUMBER_ELEMENTS)[0] as number,
};

/** Keys that are one string. */
export const stringKey: KeyCodec<string> = {
  compare: compareStrings,
  encode: (key) => encodeKey([key], STRING_ELEMENTS),
  decode: (bytes) => decodeKey(bytes, STRING_ELEMENTS)[0] as string,
};

/** Keys of several elements, sorted by the first, then by the second, and so on. */
export function tupleKey<const E extends readonly KeyElementType[]>(...elements: E): KeyCodec<TupleKey<E>> {
  return {
    compare: compareTuples,
    encode: (key) => encodeKey(key, elements),
    decode: (bytes) => decodeKey(bytes, elements) as TupleKey<E>,
  };
}

/** Keys that are two numbers. */
export const pairKey: KeyCodec<readonly [number, number]> = { ...tupleKey('number', 'number'), compare: comparePairs };

const NUMBER_ELEMENTS: readonly KeyElementType[] = ['number'];
const STRING_ELEMENTS: readonly KeyElementType[] = ['string'];

/** Bytes of a number, the most significant first. */
const NUMBER_BYTES = 7;
const UINT32_RANGE = 2 ** 32;
/** Most bytes of a UTF-16 code unit. */
const CODE_UNIT_BYTES_MAX = 3;

/**
 * A string is stored as its UTF-16 code units, each in the form that UTF-8 has for a code point of that number. Unlike UTF-8 this keeps the order of code
 * units, and can hold half a surrogate pair. A zero ends the string; the units 0 and 1 are stored as a one followed by the unit + 1.
 */
const STRING_END = 0;
const ESCAPE = 1;

type Tuple = readonly (number | string)[];

function compareTuples(a: Tuple, b: Tuple): number {
  for (let i = 0; i < a.length; i++) {
    const element = a[i] as number | string;
    const order = typeof element === 'number' ? element - (b[i] as number) : compareStrings(element, b[i] as string);
    if (order !== 0) return order;
  }
  return 0;
}

function encodeKey(key: Tuple, elements: readonly KeyElementType[]): Buffer {
  let size = 0;
  for (const element of key)
    size += typeof element === 'number' ? NUMBER_BYTES : element.length * CODE_UNIT_BYTES_MAX + 1;
  const bytes = Buffer.allocUnsafe(size);
  let offset = 0;
  for (let i = 0; i < elements.length; i++) {
    const element = key[i];
    offset =
      elements[i] === 'number'
        ? writeNumber(bytes, offset, element as number)
        : writeString(bytes, offset, element as string);
  }
  return offset === size ? bytes : Buffer.from(bytes.subarray(0, offset));
}

function writeNumber(bytes: Buffer, offset: number, value: number): number {
  if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`${value} cannot be part of a key`);
  bytes.writeUIntBE(Math.floor(value / UINT32_RANGE), offset, NUMBER_BYTES - 4);
  return bytes.writeUInt32BE(value % UINT32_RANGE, offset + NUMBER_BYTES - 4);
}

function writeString(bytes: Buffer, from: number, value: string): number {
  let offset = from;
  for (let i = 0; i < value.length; i++) {
    const unit = value.charCodeAt(i);
    if (unit <= ESCAPE) {
      bytes[offset++] = ESCAPE;
      bytes[offset++] = unit + 1;
    } else if (unit < 0x80) {
      bytes[offset++] = unit;
    } else if (unit < 0x800) {
      bytes[offset++] = 0xc0 | (unit >> 6);
      bytes[offset++] = 0x80 | (unit & 0x3f);
    } else {
      bytes[offset++] = 0xe0 | (unit >> 12);
      bytes[offset++] = 0x80 | ((unit >> 6) & 0x3f);
      bytes[offset++] = 0x80 | (unit & 0x3f);
    }
  }
  bytes[offset] = STRING_END;
  return offset + 1;
}

function decodeKey(bytes: Buffer, elements: readonly KeyElementType[]): (number | string)[] {
  const reader = new KeyReader(bytes);
  const key = elements.map((element) => (element === 'number' ? reader.readNumber() : reader.readString()));
  reader.expectEnd();
  return key;
}

/** Reads one element after the other. Accepts only what `encodeAll` writes, so that no two byte strings are the same key. */
class KeyReader {
  readonly #bytes: Buffer;
  #offset = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  readNumber(): number {
    let value = 0;
    for (let i = 0; i < NUMBER_BYTES; i++) value = value * 256 + this.#readByte();
    return Number.isSafeInteger(value) ? value : this.#fail();
  }

  readString(): string {
    const units: number[] = [];
    for (let byte = this.#readByte(); byte !== STRING_END; byte = this.#readByte())
      units.push(this.#readCodeUnit(byte));
    return fromCodeUnits(units);
  }

  expectEnd(): void {
    if (this.#offset !== this.#bytes.length) this.#fail();
  }

  #readCodeUnit(first: number): number {
    if (first === ESCAPE) {
      const unit = this.#readByte() - 1;
      return unit === 0 || unit === 1 ? unit : this.#fail();
    }
    if (first < 0x80) return first;
    if (first >= 0xc2 && first < 0xe0) return ((first & 0x1f) << 6) | this.#readContinuation();
    if (first < 0xe0 || first > 0xef) return this.#fail();
    const unit = ((first & 0x0f) << 12) | (this.#readContinuation() << 6) | this.#readContinuation();
    return unit >= 0x800 ? unit : this.#fail();
  }

  #readContinuation(): number {
    const byte = this.#readByte();
    return (byte & 0xc0) === 0x80 ? byte & 0x3f : this.#fail();
  }

  #readByte(): number {
    return this.#bytes[this.#offset++] ?? this.#fail();
  }

  #fail(): never {
    throw new RangeError(`invalid encoding of a table key: ${this.#bytes.toString('hex')}`);
  }
}

/** Most units in one call of `fromCharCode`. */
const CODE_UNITS_PER_CALL = 4096;

function fromCodeUnits(units: readonly number[]): string {
  let text = '';
  for (let i = 0; i < units.length; i += CODE_UNITS_PER_CALL)
    text += String.fromCharCode(...units.slice(i, i + CODE_UNITS_PER_CALL));
  return text;
}
