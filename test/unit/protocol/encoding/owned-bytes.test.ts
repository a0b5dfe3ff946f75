/** Tests when large bytes share memory, and when they are copied. */
import { expect } from 'chai';
import { decode, decodeShared, encode, encodeInParts } from '../../../../protocol/encoding/codec.js';
import { SHARED_BYTES_MIN, toOwned } from '../../../../protocol/encoding/owned-bytes.js';
import { encodeValue } from '../../../../protocol/encoding/user-value.js';
import { countAllocatedBytes } from '../../../support/allocations.js';

const LARGE = Buffer.alloc(64_000, 'large');

describe('toOwned', () => {
  const sliceOf = (length: number, slack: number) => Buffer.alloc(length + slack, 1).subarray(slack);

  it('shares an allocation that exceeds large bytes by a 64th', () => {
    const bytes = sliceOf(64_000, 1000);
    expect(toOwned(bytes)).to.equal(bytes);
  });

  for (const [length, slack] of [
    [64_000, 1001],
    [SHARED_BYTES_MIN - 1, 1],
  ] as const)
    it(`copies ${length} bytes that would pin ${slack} further bytes`, () => {
      expect(toOwned(sliceOf(length, slack)).buffer.byteLength).to.equal(length);
    });
});

describe('decoding a large binary', () => {
  it('shares the memory of immutable input that the binary nearly fills', () => {
    const input = encode(['id', LARGE]);
    const [, binary] = decodeShared(input) as [string, Buffer];
    expect(binary.equals(LARGE)).to.equal(true);
    expect(binary.buffer).to.equal(input.buffer);
  });

  it('copies from immutable input that the binary does not fill', () => {
    const binaries = decodeShared(encode([LARGE, LARGE])) as Buffer[];
    expect(binaries.map(({ buffer }) => buffer.byteLength)).to.deep.equal([LARGE.length, LARGE.length]);
  });

  it('copies from input that is overwritten later, also after a shared decoding', () => {
    const input = encode([LARGE]);
    decodeShared(input);
    const [binary] = decode(input) as [Buffer];
    input.fill(0);
    expect(binary.equals(LARGE)).to.equal(true);
  });
});

describe('encoding a large value', () => {
  it('returns parts that contain each binary itself, and that join to the usual encoding', () => {
    const items = ['id', 70_000, LARGE, 'key'];
    const parts = encodeInParts(items);
    expect(parts).to.include(LARGE);
    expect(Buffer.concat(parts).equals(encode(items))).to.equal(true);
  });

  it('allocates once if further fields follow a long string', async () => {
    const value = { data: 'x'.repeat(1_000_000), opts: 'y'.repeat(5000) };
    expect(await countAllocatedBytes(() => encodeValue(value))).to.be.within(1_000_000, 1_100_000);
  });
});
