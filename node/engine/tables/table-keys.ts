/** Order-preserving encodings of table keys: numbers, strings, and tuples of numbers and strings. */

export type Compare<K> = (a: K, b: K) => number;

export interface KeyCodec<K> {
  readonly compare: Compare<K>;
  /** Encodes a key to a new buffer, order-preserving and prefix-free. @throws RangeError outside 0 to 2^53 - 1 */
  encode(key: K): Buffer;
  /** @throws RangeError if the bytes are not a valid key */
  decode(bytes: Buffer): K;
}

/** The type of one element of a tuple key: an integer from 0 to 2^53 - 1, or a string. */
export type KeyElementType = 'number' | 'string';

export type TupleKey<E extends readonly KeyElementType[]> = {
  readonly [I in keyof E]: E[I] extends 'number' ? number : string;
};

export const compareNumbers: Compare<number> = (a, b) => a - b;

/** Compares UTF-16 code units, so that the order is independent of the machine's locale. */
export const compareStrings: Compare<string> = (a, b) => (a === b ? 0 : a < b ? -1 : 1);

export const comparePairs: Compare<readonly [number, number]> = (a, b) => a[0] - b[0] || a[1] - b[1];

export const numberKey: KeyCodec<number> = {
  compare: compareNumbers,
  encode: (key) => encodeKey([key], NUMBER_ELEMENTS),
  decode: (bytes) => decodeKey(bytes, NUMBER_ELEMENTS)[0] as number,
};

export const stringKey: KeyCodec<string> = {
  compare: compareStrings,
  encode: (key) => encodeKey([key], STRING_ELEMENTS),
  decode: (bytes) => decodeKey(bytes, STRING_ELEMENTS)[0] as string,
};

/** Creates a codec for tuple keys, which sort by their first element, then by the second, and so on. */
export function tupleKey<const E extends readonly KeyElementType[]>(...elements: E): KeyCodec<TupleKey<E>> {
  return {
    compare: selectCompare(elements),
    encode: (key) => encodeKey(key, elements),
    decode: (bytes) => decodeKey(bytes, elements) as TupleKey<E>,
  };
}

export const pairKey: KeyCodec<readonly [number, number]> = { ...tupleKey('number', 'number'), compare: comparePairs };

const NUMBER_ELEMENTS: readonly KeyElementType[] = ['number'];
const STRING_ELEMENTS: readonly KeyElementType[] = ['string'];

/** Size of an encoded number, which is big-endian. */
const NUMBER_BYTES = 7;
const UINT32_RANGE = 2 ** 32;

/**
 * Ends an encoded string; the code units 0 and 1 are escaped as 1, unit + 1. Other UTF-16 code units are encoded like
 * UTF-8 code points. Unlike real UTF-8, this preserves their order and allows unpaired surrogates.
 */
const STRING_END = 0;
const ESCAPE = 1;

type Tuple = readonly (number | string)[];

/** The most common keys, such as (queue, job ID) and (queue, message group), have faster functions without a loop. */
function selectCompare(elements: readonly KeyElementType[]): Compare<Tuple> {
  switch (elements.join()) {
    case 'string,number':
      return (a, b) => compareStrings(a[0] as string, b[0] as string) || (a[1] as number) - (b[1] as number);
    case 'string,string':
      return (a, b) => compareStrings(a[0] as string, b[0] as string) || compareStrings(a[1] as string, b[1] as string);
    case 'string,number,number,number,number':
      return (a, b) =>
        compareStrings(a[0] as string, b[0] as string) ||
        (a[1] as number) - (b[1] as number) ||
        (a[2] as number) - (b[2] as number) ||
        (a[3] as number) - (b[3] as number) ||
        (a[4] as number) - (b[4] as number);
    default:
      return compareTuples;
  }
}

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
  for (const element of key) size += typeof element === 'number' ? NUMBER_BYTES : encodedSizeOf(element);
  const bytes = Buffer.allocUnsafe(size);
  let offset = 0;
  for (let i = 0; i < elements.length; i++) {
    const element = key[i];
    offset =
      elements[i] === 'number'
        ? writeNumber(bytes, offset, element as number)
        : writeString(bytes, offset, element as string);
  }
  return bytes;
}

function encodedSizeOf(value: string): number {
  let size = value.length + 1;
  for (let i = 0; i < value.length; i++) {
    const unit = value.charCodeAt(i);
    if (unit <= ESCAPE || unit >= 0x80) size += unit < 0x800 ? 1 : 2;
  }
  return size;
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
  const reader = new TableKeyDecoder(bytes);
  const key = elements.map((element) => (element === 'number' ? reader.readNumber() : reader.readString()));
  reader.expectEnd();
  return key;
}

/** Decodes key elements in order. Accepts only what `encodeKey` writes, so that each key has one encoding. */
class TableKeyDecoder {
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

const FROM_CHAR_CODE_ARGS_MAX = 4096;

function fromCodeUnits(units: readonly number[]): string {
  let text = '';
  for (let i = 0; i < units.length; i += FROM_CHAR_CODE_ARGS_MAX)
    text += String.fromCharCode(...units.slice(i, i + FROM_CHAR_CODE_ARGS_MAX));
  return text;
}
