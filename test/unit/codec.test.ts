/** The codec: what goes in comes out, what cannot is refused on the way in, and no result is touched by a later call. */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import fc from 'fast-check';
import msgpack from 'msgpack-lite';
import { checkEncodable, decode, encode, encodeBorrowed } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { someValue } from './values.js';

const simpleItem = fc.oneof(
  fc.constantFrom(null, true, false),
  fc.nat(300),
  fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  fc.string({ maxLength: 31 }),
  fc.uint8Array({ maxLength: 300, size: 'max' }).map((bytes) => Buffer.from(bytes)),
);
const simpleValue = fc.oneof(
  simpleItem,
  fc.array(fc.oneof(simpleItem, fc.array(simpleItem, { maxLength: 3 })), { maxLength: 20, size: 'max' }),
);

function expectAsByLibrary(value: unknown): void {
  expect(encode(value)).to.deep.equal(msgpack.encode(value));
  expect(encodeBorrowed(value)).to.deep.equal(msgpack.encode(value));
}

function refused(value: unknown): string {
  try {
    encode(value);
  } catch (error) {
    expect(error).to.be.instanceOf(ConcordError);
    expect((error as ConcordError).code).to.be.oneOf(['INVALID', 'TOO_BIG']);
    return (error as ConcordError).message;
  }
  return 'accepted';
}

function nested(depth: number): unknown {
  let value: unknown = 1;
  for (let i = 0; i < depth; i++) value = i % 2 === 0 ? [value] : { value };
  return value;
}

describe('MessagePack encode and decode', () => {
  it('round-trips every supported value', () => {
    fc.assert(
      fc.property(someValue, (value) => {
        expect(decode(encode(value))).to.deep.equal(value);
      }),
    );
  });

  it('encodes simple values on the fast path to the same bytes as msgpack-lite', () => {
    const bytes = Buffer.alloc(300, 7);
    for (const value of [
      -0,
      '',
      'x'.repeat(31),
      'x'.repeat(32),
      'ü',
      bytes,
      Array(40).fill(bytes),
      Array(250).fill(bytes),
      [],
    ])
      expectAsByLibrary(value);
    fc.assert(fc.property(simpleValue, expectAsByLibrary));
  });

  it('decode values as msgpack-lite does, and corrupt ones either identically or not at all', () => {
    fc.assert(
      fc.property(fc.oneof(simpleValue, someValue), fc.nat(), fc.nat(255), (value, place, byte) => {
        const bytes = msgpack.encode(value);
        expect(decode(bytes)).to.deep.equal(value);
        const at = place % bytes.length;
        const changed = Buffer.from(bytes).fill(byte, at, at + 1);
        for (const other of [changed, bytes.subarray(0, at), Buffer.concat([bytes, Buffer.of(byte)])]) {
          let read: unknown;
          try {
            read = decode(other);
          } catch (error) {
            expect((error as ConcordError).code).to.equal('BAD_MESSAGE');
            continue;
          }
          expect(read).to.deep.equal(msgpack.decode(other));
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('round-trips very large and very small numbers as floats', () => {
    for (const number of [2 ** 53, -(2 ** 60), 1e21, -1e300, Number.MAX_VALUE, Number.MIN_VALUE])
      expect(decode(encode([number]))).to.deep.equal([number]);
  });

  it('decodes bytes into a Buffer that shares no memory with the input', () => {
    const bytes = encode([Buffer.from('abc')]);
    const [buffer] = decode(bytes) as [Buffer];
    bytes.fill(0);
    expect(buffer.toString()).to.equal('abc');
  });

  it('returns encoded buffers that later calls do not overwrite', () => {
    fc.assert(
      fc.property(fc.array(someValue, { minLength: 2 }), (values) => {
        const encoded = values.map(encode);
        const kept = encoded.map((bytes) => bytes.toString('hex'));
        for (const value of values) encodeBorrowed([value, 'x'.repeat(3000)]);
        expect(encoded.map((bytes) => bytes.toString('hex'))).to.deep.equal(kept);
      }),
    );
  });

  it('round-trips values near the sizes at which the encode buffer grows', () => {
    for (const size of [2040, 2048, 2050, 65_530, 65_536, 70_000, 900_000]) {
      const value = ['x'.repeat(size), Buffer.alloc(size, 1), size];
      expect(decode(encode(value))).to.deep.equal(value);
      expect(decode(encode([size])), `after ${size}`).to.deep.equal([size]);
    }
  });

  it('leaves no bytes of a failed encode in the next result', () => {
    for (const bad of [
      [1, 2, 10n],
      ['x'.repeat(5000), 10n],
      [Buffer.alloc(5000), 10n],
    ]) {
      expect(() => encodeBorrowed(bad)).to.throw(ConcordError);
      expect(encode([9]).toString('hex')).to.equal('9109');
    }
  });

  it('rejects values that would decode differently, such as Map, Date, bigint and lone surrogates', () => {
    class Thing {}
    expect(refused(new Map([[1, 2]]))).to.match(/a Map: .*plain object/);
    expect(refused({ list: [new Set([1])] })).to.match(/a Set at list\.0/);
    expect(refused(new Date(0))).to.match(/a Date/);
    expect(refused(new ArrayBuffer(3))).to.match(/an? ArrayBuffer/);
    expect(refused(new Thing())).to.match(/a Thing/);
    expect(refused(new Error('no'))).to.match(/a Error/);
    expect(refused(10n)).to.match(/bigint/);
    expect(refused([() => 1])).to.match(/a function at 0/);
    expect(refused(Symbol('s'))).to.match(/symbol/);
    expect(refused('half \ud83d')).to.match(/surrogate/);
    expect(refused({ '\udc00': 1 })).to.match(/surrogate/);
  });

  it('encodes any Uint8Array as bytes, and accepts plain objects from another VM context', () => {
    const foreign = runInNewContext('({ bytes: new Uint8Array([1, 2]), list: [{}] })');
    expect(decode(encode(foreign))).to.deep.equal({ bytes: Buffer.from([1, 2]), list: [{}] });
    expect(decode(encode(new Uint8Array([0, 1, 2, 3]).subarray(1, 3)))).to.deep.equal(Buffer.from([1, 2]));
    expect(refused(runInNewContext('new Map()'))).to.match(/a Map/);
  });

  it('rejects object keys with a special meaning, such as __proto__', () => {
    expect(refused(JSON.parse('{"__proto__": 1}'))).to.match(/__proto__/);
    expect(refused({ _isUint64BE: true })).to.match(/_isUint64BE/);
  });

  it('round-trips objects that have `constructor` and `prototype` keys', () => {
    for (const name of ['toString', 'valueOf', 'hasOwnProperty', '__proto__']) {
      const value = { constructor: { name }, prototype: 1 };
      expect(decode(encode(value))).to.deep.equal(value);
    }
  });

  it('rejects cycles and nesting beyond the depth limit, and accepts nesting at the limit', () => {
    const cycle: unknown[] = [];
    cycle.push(cycle);
    expect(refused(cycle)).to.match(/nested deeper/);
    expect(refused(nested(LIMITS.depth_max + 1))).to.match(/nested deeper/);
    expect(decode(encode(nested(LIMITS.depth_max)))).to.deep.equal(nested(LIMITS.depth_max));
  });

  it('rejects values above the item limit, and accepts values at the limit', () => {
    const list = (items: number) => Array.from({ length: items }, () => 1);
    const map = (keys: number) => Object.fromEntries(Array.from({ length: keys }, (_, i) => [`k${i}`, i]));
    expect(decode(encode(list(LIMITS.items_max - 1)))).to.have.length(LIMITS.items_max - 1);
    expect(refused(list(LIMITS.items_max))).to.match(/items/);
    expect(Object.keys(decode(encode(map((LIMITS.items_max - 2) / 2))) as object)).to.have.length(
      (LIMITS.items_max - 2) / 2,
    );
    expect(refused(map(LIMITS.items_max / 2))).to.match(/items/);
  });

  it('decodes every value that the encoder accepts', () => {
    fc.assert(
      fc.property(fc.anything({ withBigInt: true, withMap: true, withSet: true, withDate: true }), (value) => {
        if (refused(value) === 'accepted') expect(() => decode(encode(value))).to.not.throw();
      }),
    );
  });

  it('decodes arbitrary bytes to a value or fails with BAD_MESSAGE', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
        try {
          decode(Buffer.from(bytes));
        } catch (error) {
          expect((error as ConcordError).code).to.equal('BAD_MESSAGE');
        }
      }),
    );
  });
});

describe('encoding of undefined', () => {
  it('omits undefined from objects and turns it into null in arrays, like JSON', () => {
    const carried = (value: unknown) => decode(encode(value));
    for (const value of [{ a: undefined }, { a: { b: undefined, c: [1, undefined] }, d: 2 }, new Array(2)])
      expect(carried(value)).to.deep.equal(JSON.parse(JSON.stringify(value)));
    expect(carried([Buffer.of(1), [undefined]])).to.deep.equal([Buffer.of(1), [null]]);
  });
});

describe('checkEncodable', () => {
  it('reports the correct path of the invalid value in consecutive errors', () => {
    expect(() => checkEncodable({ a: [1n] })).to.throw(/at a\.0/);
    expect(() => checkEncodable([{ b: 1n }])).to.throw(/at 0\.b/);
    expect(() => checkEncodable({ a: [1] })).to.not.throw();
    expect(() => checkEncodable({ a: { b: undefined } })).to.throw(/undefined at a\.b: .*null/);
  });
});
