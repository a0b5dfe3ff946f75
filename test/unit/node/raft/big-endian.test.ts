import { expect } from 'chai';
import * as fc from 'fast-check';
import { readUint, writeUint } from '../../../../node/raft/big-endian.js';

const anyInteger = fc
  .integer({ min: 1, max: 6 })
  .chain((width) => fc.record({ width: fc.constant(width), value: fc.integer({ min: 0, max: 256 ** width - 1 }) }));

describe('big-endian integers', () => {
  it('writes and reads the same bytes as Buffer', async () => {
    await fc.assert(
      fc.property(anyInteger, fc.nat(2), ({ width, value }, offset) => {
        const [actual, expected] = [Buffer.alloc(8, 0xaa), Buffer.alloc(8, 0xaa)];
        expect(writeUint(actual, value, offset, width)).to.equal(expected.writeUIntBE(value, offset, width));
        expect(actual).to.deep.equal(expected);
        expect(readUint(expected, offset, width)).to.equal(value);
      }),
    );
  });

  it('rejects a value that does not fit its width', () => {
    for (const value of [-1, 2 ** 48, Number.NaN, Number.POSITIVE_INFINITY])
      expect(() => writeUint(Buffer.alloc(6), value, 0, 6), `${value}`).to.throw(RangeError);
  });

  it('rejects an offset at which the integer is not within the bytes', () => {
    for (const offset of [-1, 1]) {
      expect(() => readUint(Buffer.alloc(4), offset, 4)).to.throw(RangeError);
      expect(() => writeUint(Buffer.alloc(4), 0, offset, 4)).to.throw(RangeError);
    }
  });
});
