/** Tests the MessagePack encoding of user values: JSON semantics, Dates and rejected types. */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeBody } from '../../../../protocol/encoding/body-value.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { copyAsStored, encodeValue } from '../../../../protocol/encoding/user-value.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';

const roundTrip = (value: unknown) => decodeBody(encodeValue(value));

function encodeErrorOf(value: unknown): ConcordError {
  try {
    encodeValue(value);
  } catch (error) {
    if (error instanceof ConcordError) return error;
    throw error;
  }
  throw new Error('the value was accepted');
}

class SampleClass {
  readonly id = 7;
  readonly #secret = 'hidden';
  readonly callback = () => this.#secret;
}

describe('encoding of user values', () => {
  it('produces the same bytes as the strict codec for values that the codec accepts', async () => {
    const hasBytesOfCodec = (value: unknown) => {
      let expected: Buffer;
      try {
        expected = encode(value);
      } catch {
        return true;
      }
      return encodeValue(value).equals(expected);
    };
    const anything = fc.anything({ withNullPrototype: true, withSparseArray: true, stringUnit: 'grapheme' });
    await fc.assert(fc.property(anything, hasBytesOfCodec), { numRuns: 300 });
    const sizes = [0, 15, 16, 31, 32, 254, 255, 256, 65_535, 65_536];
    const numbers = [5, 7, 8, 15, 16, 31, 32, 53].flatMap((bits) => [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]);
    const objectWithUndefined = (size: number) =>
      Object.fromEntries(Array.from({ length: size }, (_, i) => [`k${i}`, i % 9 === 1 ? undefined : i]));
    const edges = [
      ...sizes.flatMap((size) => ['x'.repeat(size), 'é'.repeat(size), new Uint8Array(size).fill(1)]),
      ...numbers.flatMap((number) => [number, -number]),
      ...[2, 15, 16, 17, 18, 300].map(objectWithUndefined),
      [-0, 0.5, Number.NaN, Number.NEGATIVE_INFINITY],
      Object.assign([1], { toJSON: () => 2 }),
      Object.defineProperty({ a: 1 }, 'toJSON', { value: () => 2 }),
    ];
    for (const edge of edges) expect(encodeValue({ edge, z: 1 }).equals(encode({ edge, z: 1 }))).to.equal(true);
  });

  const jsonCases: Record<string, unknown> = {
    'a class instance': new SampleClass(),
    'an inherited toJSON': { url: new URL('https://example.com/a') },
    'the key that toJSON receives': { a: { toJSON: (key: string) => key }, b: [{ toJSON: (key: string) => key }] },
    'a toJSON that returns undefined': { a: { toJSON() {} }, b: [{ toJSON() {} }] },
    'a toJSON that returns its object': Object.assign(new SampleClass(), {
      toJSON() {
        return this;
      },
    }),
    'a toJSON that encodes another value': { a: 'x', b: { toJSON: () => encodeValue({ c: 1 }).length }, d: 'y' },
    'an Error with toJSON': Object.assign(new Error('no'), { toJSON: () => ({ message: 'no' }) }),
    'boxed primitives': [Object(1), Object('a'), Object(false)],
    'functions, symbols and undefined': { a() {}, b: Symbol('b'), c: undefined, d: [() => {}, Symbol('d'), undefined] },
    'an object that occurs twice': Array(2).fill({ a: 1 }),
    'keys that are special to msgpack-lite': { _isUint64BE: true, constructor: { name: 'Date' } },
  };
  for (const [name, value] of Object.entries(jsonCases))
    it(`behaves like JSON for ${name}`, () =>
      expect(roundTrip(value)).to.deep.equal(JSON.parse(JSON.stringify(value))));

  it('preserves every valid Date at any depth', async () => {
    const edges = [0, 1, -1, -999, -1000, 2 ** 32 * 1000, 2 ** 34 * 1000 - 1, 2 ** 34 * 1000, 8.64e15, -8.64e15 + 1];
    const check = (date: Date) => {
      for (const value of [date, { a: [{ date }] }]) expect(roundTrip(value)).to.deep.equal(value);
    };
    for (const ms of edges) check(new Date(ms));
    await fc.assert(fc.property(fc.date({ noInvalidDate: true }), check));
  });

  it('writes a Date as the shortest standard MessagePack timestamp', () => {
    const hex = [1000, 1002, -1000].map((ms) => encodeValue(new Date(ms)).toString('hex'));
    expect(hex).to.deep.equal(['d6ff00000001', 'd7ff007a120000000001', 'c70cff00000000ffffffffffffffff']);
  });

  it('accepts values from another JavaScript realm', () => {
    const value = runInNewContext(
      '({ at: new Date(5), bytes: new Uint8Array([1]), list: [new Number(2)], row: new (class { id = 3 })() })',
    );
    expect(roundTrip(value)).to.deep.equal({ at: new Date(5), bytes: Buffer.from([1]), list: [2], row: { id: 3 } });
  });

  it('accepts an object that shows that it is empty', () => {
    const sources = [
      '({})',
      'Object.create(Object.create(null))',
      'new (class {})()',
      'new (class { name; check() {} })()',
      '({ run() {} })',
      'new (class Ping extends (class { run = () => {}; }) { describe() { return this.constructor.name + " #1"; } })()',
    ];
    expect(sources.map((source) => roundTrip(runInNewContext(source)))).to.deep.equal(sources.map(() => ({})));
  });

  it('refuses many references to one large value without reading them all', () => {
    let readCount = 0;
    const bytes = Buffer.alloc(1 << 20);
    const counted = {
      toJSON() {
        readCount++;
        return bytes;
      },
    };
    const codes = [bytes, counted].map((item) => encodeErrorOf(Array(2000).fill(item)).code);
    expect(codes).to.deep.equal(['TOO_BIG', 'TOO_BIG']);
    expect(readCount).to.be.below(100);
  });

  it('copies a value that has exponentially many paths once', () => {
    const value = Array.from({ length: 60 }).reduce((inner) => [inner, inner], 1);
    const [first, second] = copyAsStored(value) as unknown[];
    expect([first === second, first === (value as unknown[])[0]]).to.deep.equal([true, false]);
  });

  const lossyCases = {
    'a Map': 'Object.assign(new Map([[1, 2]]), { label: 1 })',
    'a Set': 'new Set([1])',
    'a WeakMap': 'new WeakMap()',
    'an Error': 'Object.assign(new TypeError("no"), { code: 1 })',
    'a RegExp': '/a/',
    'a Promise': 'Promise.resolve()',
    'a BigInt': 'Object(1n)',
    'an ArrayBuffer': 'new ArrayBuffer(1)',
    'a Float32Array': 'new Float32Array(1)',
    'a Generator': '(function* () {})()',
    'a Bag': 'new (class Bag { #items = [1]; *[Symbol.iterator]() { yield* this.#items; } })()',
    'an instance of Money': 'new (class Money { #cents = 1; add = () => {}; get cents() { return this.#cents; } })()',
    'an instance of Note': 'new (class Note { #text = 1; tag; get text() { return this.#text; } })()',
    'an instance of Secret': 'new (class Secret { #text = 1; })()',
    'an instance of Compiled':
      'const all = new WeakMap(); new (class Compiled { constructor() { all.set(this, 1); } run() {} })()',
    'an instance of Heir': 'new (class Heir extends (class { #text = 1; }) { run() {} })()',
    'a JSON.rawJSON() value': 'JSON.rawJSON("12345678901234567890")',
    'a stream': 'new (class { path = "a"; async *[Symbol.asyncIterator]() {} })()',
    'an instance of Object': 'Object.create({ cents: 1 })',
    'an object': 'Object.defineProperty({ [Symbol()]: 1 }, "cents", { value: 1 })',
    'an invalid Date': 'new Date(NaN)',
    'a string with an unpaired surrogate': '"\\ud800"',
  };
  for (const [name, source] of Object.entries(lossyCases))
    it(`rejects ${name} and reports its path`, () => {
      const { code, message, details } = encodeErrorOf({ ok: {}, rows: [0, { bad: runInNewContext(source) }] });
      expect([code, details]).to.deep.equal(['INVALID', { path: 'rows.1.bad' }]);
      expect(message).to.contain(`cannot store ${name} at rows.1.bad: `);
    });

  it('rejects a circular reference and reports the path at which the cycle closes', () => {
    const parent = { children: [] as unknown[] };
    parent.children.push({ parent });
    expect(encodeErrorOf(parent).message).to.contain('a circular reference at children.0.parent:');
  });

  it('calls the toJSON of a plain object only if it is enumerable', () => {
    const withToJson = (enumerable: boolean) =>
      Object.defineProperty({ a: 1 }, 'toJSON', { value: () => 2, enumerable });
    expect([true, false].map(withToJson).map(roundTrip)).to.deep.equal([2, { a: 1 }]);
  });

  it('reports the fields of a plain object that toJSON throws', () => {
    const toJSON = () => {
      throw { status: 502 };
    };
    expect(encodeErrorOf({ toJSON }).message).to.contain('threw: { status: 502 }');
  });

  it('reports the path and the cause if toJSON throws', () => {
    const cause = new Error('not loaded');
    const toJSON = () => {
      throw cause;
    };
    expect(encodeErrorOf({ user: { toJSON } })).to.include({ code: 'INVALID', cause });
    expect(encodeErrorOf({ user: { toJSON } }).message).to.match(/at user: .*not loaded/);
    expect(roundTrip({ next: 1 })).to.deep.equal({ next: 1 });
  });

  it('rejects values that JSON cannot represent, and the key __proto__', () => {
    for (const value of [undefined, () => {}, Symbol('a'), { toJSON() {} }, JSON.parse('{"__proto__":1}')])
      expect(encodeErrorOf(value).code).to.equal('INVALID');
  });

  it('enforces the same nesting and item limits as protocol messages', () => {
    const nested = (depth: number): unknown => (depth === 0 ? 1 : { a: nested(depth - 1) });
    expect(roundTrip(nested(LIMITS.depth_max))).to.deep.equal(nested(LIMITS.depth_max));
    expect(encodeErrorOf(nested(LIMITS.depth_max + 1)).code).to.equal('INVALID');
    expect(roundTrip(Array(LIMITS.items_max - 1).fill(-1))).to.have.length(LIMITS.items_max - 1);
    expect(encodeErrorOf(Array(LIMITS.items_max).fill(-1)).code).to.equal('TOO_BIG');
    expect(encodeErrorOf(Array(50_000).fill({ i: 1, n: 'a' })).message).to.include('JSON text or a Buffer');
  });
});
