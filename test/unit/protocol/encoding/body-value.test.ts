/**
 * Tests decoding message bodies from clients in other languages. A value that JavaScript can represent exactly is
 * decoded, and any other body is returned as raw bytes.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeBody, decodePlainBody } from '../../../../protocol/encoding/body-value.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { arbitraryValue } from '../../../support/protocol/wire-arbitraries.js';

const fromHex = (hex: string) => Buffer.from(hex.replaceAll(' ', ''), 'hex');

describe('message body decoding', () => {
  it('round-trips any value that a JavaScript client encoded', async () => {
    await fc.assert(
      fc.property(arbitraryValue, (value) => {
        expect(decodeBody(encode(value))).to.deep.equal(value);
        expect(decodePlainBody(encode(value))).to.deep.equal(value);
      }),
    );
  });

  const decodableCases: [string, string, unknown][] = [
    ['an integer beyond 2^53 - 1', 'cf ffffffffffffffff', 2n ** 64n - 1n],
    ['a large negative integer', 'd3 8000000000000000', -(2n ** 63n)],
    [
      'a small integer in its longest encoding, next to a large integer',
      '92 cf 0000000000000007 cf 0020000000000000',
      [7, 2n ** 53n],
    ],
    ['a timestamp in seconds', 'd6 ff 00000001', new Date(1000)],
    ['a timestamp with milliseconds', 'd7 ff 007a1200 00000001', new Date(1002)],
    ['a timestamp before 1970', 'c7 0c ff 00000000 ffffffffffffffff', new Date(-1000)],
    ['a map with numbers as keys', '82 01 a161 02 c0', new Map<unknown, unknown>([[1, 'a'], [2, null]])], // biome-ignore format: a pair each
    ['a map with the key __proto__', '81 a9 5f5f70726f746f5f5f 01', new Map([['__proto__', 1]])],
    ['every basic type next to a large integer', '9b cf ffffffffffffffff c2 c3 ca3fc00000 cb3ff8000000000000 cc ff cd 0100 ce 00010000 d0 ff d1 ff00 81 a16b c4 01 07', [2n ** 64n - 1n, false, true, 1.5, 1.5, 255, 256, 65_536, -1, -256, { k: Buffer.from([7]) }]], // biome-ignore format: one row each
  ];
  for (const [label, hex, value] of decodableCases)
    it(`decodes ${label} exactly`, () => {
      expect(decodeBody(fromHex(hex))).to.deep.equal(value);
      expect(decodePlainBody(fromHex(hex))).to.deep.equal(value instanceof Date ? value : fromHex(hex));
    });

  const rawCases: [string, string][] = [
    ['a timestamp with microseconds', 'd7 ff 00000fa0 00000001'],
    ['a custom extension type', 'd4 05 01'],
    ['a string that is not valid UTF-8', '91 a2 c3 28'],
    ['a map with a duplicate numeric key', '82 01 01 01 02'],
    ['an empty body', ''],
    ['invalid MessagePack', 'c1'],
    ['more than one value', '01 02'],
    ['a declared length that exceeds the data', 'dd ffffffff 01'],
    ['nesting deep enough to overflow the stack', '91'.repeat(100_000)],
  ];
  for (const [label, hex] of rawCases)
    it(`returns the raw bytes for ${label}`, () => {
      expect(decodeBody(fromHex(hex))).to.deep.equal(fromHex(hex));
      expect(decodePlainBody(fromHex(hex))).to.deep.equal(fromHex(hex));
    });

  it('decodes a string that contains U+FFFD', () => {
    expect(decodeBody(encode('a\ufffd'))).to.equal('a\ufffd');
    expect(decodePlainBody(encode({ 'a\ufffd': 1 }))).to.deep.equal({ 'a\ufffd': 1 });
  });

  it('never throws on random bytes', async () => {
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 60 }), (random) => void decodeBody(Buffer.from(random))));
  });
});
