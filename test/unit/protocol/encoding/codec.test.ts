/**
 * Tests the MessagePack codec: values round-trip, unsupported values are rejected, and results are never overwritten.
 */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import * as fc from 'fast-check';
import msgpack from 'msgpack-lite';
import { checkEncodable, decode, encode, encodeBorrowed } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { arbitraryValue } from '../../../support/protocol/wire-arbitraries.js';

const anyScalar = fc.oneof(
  fc.constantFrom(null, true, false),
  fc.nat(300),
  fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  fc.string({ maxLength: 31 }),
  fc.uint8Array({ maxLength: 300, size: 'max' }).map((bytes) => Buffer.from(bytes)),
);
const anyFastPathValue = fc.oneof(
  anyScalar,
  fc.array(fc.oneof(anyScalar, fc.array(anyScalar, { maxLength: 3 })), { maxLength: 20, size: 'max' }),
);

function expectSameAsMsgpackLite(value: unknown): void {
  expect(encode(value)).to.deep.equal(msgpack.encode(value));
  expect(encodeBorrowed(value)).to.deep.equal(msgpack.encode(value));
}

function encodeErrorOf(value: unknown): string {
  try {
    encode(value);
  } catch (error) {
    expect(error).to.be.instanceOf(ConcordError);
    expect((error as ConcordError).code).to.be.oneOf(['INVALID', 'TOO_BIG']);
    return (error as ConcordError).message;
  }
  return 'accepted';
}

function nestedValue(depth: number): unknown {
  let value: unknown = 1;
  for (let i = 0; i < depth; i++) value = i % 2 === 0 ? [value] : { value };
  return value;
}

describe('MessagePack encode and decode', () => {
  it('round-trips every supported value', async () => {
    await fc.assert(
      fc.property(arbitraryValue, (value) => {
        expect(decode(encode(value))).to.deep.equal(value);
      }),
    );
  });

  it('encodes simple values on the fast path to the same bytes as msgpack-lite', async () => {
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
      expectSameAsMsgpackLite(value);
    await fc.assert(fc.property(anyFastPathValue, expectSameAsMsgpackLite));
  });

  it('decodes values as msgpack-lite does, and either decodes corrupt input identically or rejects it', async () => {
    await fc.assert(
      fc.property(fc.oneof(anyFastPathValue, arbitraryValue), fc.nat(), fc.nat(255), (value, position, byte) => {
        const bytes = msgpack.encode(value);
        expect(decode(bytes)).to.deep.equal(value);
        const at = position % bytes.length;
        const changed = Buffer.from(bytes).fill(byte, at, at + 1);
        for (const other of [changed, bytes.subarray(0, at), Buffer.concat([bytes, Buffer.of(byte)])]) {
          let decoded: unknown;
          try {
            decoded = decode(other);
          } catch (error) {
            expect((error as ConcordError).code).to.equal('BAD_MESSAGE');
            continue;
          }
          expect(decoded).to.deep.equal(msgpack.decode(other));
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

  it('returns encoded buffers that later calls do not overwrite', async () => {
    await fc.assert(
      fc.property(fc.array(arbitraryValue, { minLength: 2 }), (values) => {
        const encoded = values.map(encode);
        const hexBefore = encoded.map((bytes) => bytes.toString('hex'));
        for (const value of values) encodeBorrowed([value, 'x'.repeat(3000)]);
        expect(encoded.map((bytes) => bytes.toString('hex'))).to.deep.equal(hexBefore);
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
    class CustomClass {}
    expect(encodeErrorOf(new Map([[1, 2]]))).to.match(/a Map: .*plain object/);
    expect(encodeErrorOf({ list: [new Set([1])] })).to.match(/a Set at list\.0/);
    expect(encodeErrorOf(new Date(0))).to.match(/a Date/);
    expect(encodeErrorOf(new ArrayBuffer(3))).to.match(/an? ArrayBuffer/);
    expect(encodeErrorOf(new CustomClass())).to.match(/a CustomClass/);
    expect(encodeErrorOf(new Error('no'))).to.match(/a Error/);
    expect(encodeErrorOf(10n)).to.match(/bigint/);
    expect(encodeErrorOf([() => 1])).to.match(/a function at 0/);
    expect(encodeErrorOf(Symbol('s'))).to.match(/symbol/);
    expect(encodeErrorOf('half \ud83d')).to.match(/surrogate/);
    expect(encodeErrorOf({ '\udc00': 1 })).to.match(/surrogate/);
  });

  it('encodes any Uint8Array as bytes, and accepts plain objects from another VM context', () => {
    const foreign = runInNewContext('({ bytes: new Uint8Array([1, 2]), list: [{}] })');
    expect(decode(encode(foreign))).to.deep.equal({ bytes: Buffer.from([1, 2]), list: [{}] });
    expect(decode(encode(new Uint8Array([0, 1, 2, 3]).subarray(1, 3)))).to.deep.equal(Buffer.from([1, 2]));
    expect(encodeErrorOf(runInNewContext('new Map()'))).to.match(/a Map/);
  });

  it('rejects object keys with a special meaning, such as __proto__', () => {
    expect(encodeErrorOf(JSON.parse('{"__proto__": 1}'))).to.match(/__proto__/);
    expect(encodeErrorOf({ _isUint64BE: true })).to.match(/_isUint64BE/);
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
    expect(encodeErrorOf(cycle)).to.match(/nested deeper/);
    expect(encodeErrorOf(nestedValue(LIMITS.depth_max + 1))).to.match(/nested deeper/);
    expect(decode(encode(nestedValue(LIMITS.depth_max)))).to.deep.equal(nestedValue(LIMITS.depth_max));
  });

  it('rejects values above the item limit, and accepts values at the limit', () => {
    const list = (items: number) => Array.from({ length: items }, () => 1);
    const map = (keys: number) => Object.fromEntries(Array.from({ length: keys }, (_, i) => [`k${i}`, i]));
    expect(decode(encode(list(LIMITS.items_max - 1)))).to.have.length(LIMITS.items_max - 1);
    expect(encodeErrorOf(list(LIMITS.items_max))).to.match(/items/);
    expect(Object.keys(decode(encode(map((LIMITS.items_max - 2) / 2))) as object)).to.have.length(
      (LIMITS.items_max - 2) / 2,
    );
    expect(encodeErrorOf(map(LIMITS.items_max / 2))).to.match(/items/);
  });

  it('decodes every value that the encoder accepts', async () => {
    await fc.assert(
      fc.property(fc.anything({ withBigInt: true, withMap: true, withSet: true, withDate: true }), (value) => {
        if (encodeErrorOf(value) === 'accepted') expect(() => decode(encode(value))).to.not.throw();
      }),
    );
  });

  it('decodes arbitrary bytes to a value or fails with BAD_MESSAGE', async () => {
    await fc.assert(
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
    const roundTrip = (value: unknown) => decode(encode(value));
    for (const value of [{ a: undefined }, { a: { b: undefined, c: [1, undefined] }, d: 2 }, new Array(2)])
      expect(roundTrip(value)).to.deep.equal(JSON.parse(JSON.stringify(value)));
    expect(roundTrip([Buffer.of(1), [undefined]])).to.deep.equal([Buffer.of(1), [null]]);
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
