/** Tests that encoded row keys sort in the same order as the keys, and decode to the original keys. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  type KeyCodec,
  numberKey,
  pairKey,
  stringKey,
  tupleKey,
} from '../../../../../node/engine/tables/table-keys.js';

const anyKeyNumber = fc.oneof(
  fc.nat(3),
  fc.maxSafeNat(),
  fc.constantFrom(255, 256, 2 ** 32 - 1, 2 ** 32, 2 ** 52 + 5, Number.MAX_SAFE_INTEGER),
);
/** Strings of arbitrary UTF-16 code units, often with a common prefix. */
const anyKeyString = fc.oneof(
  fc
    .array(fc.constantFrom(0, 1, 2, 0x61, 0x7f, 0x80, 0x7ff, 0x800, 0xd800, 0xdc00, 0xe000, 0xffff), { maxLength: 4 })
    .map((units) => String.fromCharCode(...units)),
  fc.string({ unit: 'binary', maxLength: 6 }),
);

const sign = (n: number): number => Math.sign(n) + 0;

async function assertOrderPreserved<K>(format: KeyCodec<K>, key: fc.Arbitrary<K>): Promise<void> {
  await fc.assert(
    fc.property(key, key, (a, b) => {
      const [bytesA, bytesB] = [format.encode(a), format.encode(b)];
      expect(sign(Buffer.compare(bytesA, bytesB))).to.equal(sign(format.compare(a, b)));
      expect(format.decode(bytesA)).to.deep.equal(a);
    }),
    { numRuns: 2000 },
  );
}

describe('row key encoding', () => {
  it('preserves order and round-trips for numbers', async () => {
    await assertOrderPreserved(numberKey, anyKeyNumber);
  });

  it('preserves order and round-trips for strings, including lone surrogates and NUL characters', async () => {
    await assertOrderPreserved(stringKey, anyKeyString);
  });

  it('preserves order and round-trips for pairs of numbers', async () => {
    await assertOrderPreserved(pairKey, fc.tuple(anyKeyNumber, anyKeyNumber));
  });

  it('preserves order and round-trips for tuples that contain strings', async () => {
    await assertOrderPreserved(tupleKey('string', 'number'), fc.tuple(anyKeyString, anyKeyNumber));
    await assertOrderPreserved(tupleKey('string', 'string'), fc.tuple(anyKeyString, anyKeyString));
    await assertOrderPreserved(
      tupleKey('string', 'string', 'number'),
      fc.tuple(anyKeyString, anyKeyString, anyKeyNumber),
    );
    await assertOrderPreserved(
      tupleKey('number', 'number', 'string'),
      fc.tuple(anyKeyNumber, anyKeyNumber, anyKeyString),
    );
  });

  it("never encodes a string as a prefix of another string's encoding", async () => {
    await fc.assert(
      fc.property(anyKeyString, anyKeyString, (a, b) => {
        const [bytesA, bytesB] = [stringKey.encode(a), stringKey.encode(b)];
        expect(bytesB.subarray(0, bytesA.length).equals(bytesA)).to.equal(a === b);
      }),
    );
  });

  it("fits two numbers and a name of the maximum length within the state store's key limit", () => {
    const key = tupleKey('number', 'number', 'string').encode([1, 2, '\uffff'.repeat(255)]);
    expect(key.length).to.be.below(1000);
  });

  it('rejects a number that is not a non-negative safe integer', () => {
    for (const invalid of [-1, 0.5, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY])
      expect(() => numberKey.encode(invalid)).to.throw(RangeError);
  });

  it('decodes only canonical encodings', async () => {
    const format = tupleKey('number', 'string');
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.uint8Array({ maxLength: 14 }),
          fc.tuple(anyKeyNumber, anyKeyString).map((key) => format.encode(key)),
        ),
        fc.nat(13),
        fc.nat(255),
        (bytes, offset, invalid) => {
          const corrupt = Buffer.from(bytes);
          if (offset < corrupt.length) corrupt[offset] = invalid;
          let key: readonly [number, string];
          try {
            key = format.decode(corrupt);
          } catch (error) {
            expect(error).to.be.instanceOf(RangeError);
            return;
          }
          expect(format.encode(key)).to.deep.equal(corrupt);
        },
      ),
      { numRuns: 2000 },
    );
  });
});
