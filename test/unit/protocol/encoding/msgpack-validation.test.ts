/** Tests MessagePack validation: accepted input always decodes, and harmful input never reaches the decoder. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import msgpack from 'msgpack-lite';
import { decode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';

const bufferOf = (...items: (number | number[])[]): Buffer => Buffer.from(items.flat());
const encodeShortString = (value: string): number[] => [0xa0 + value.length, ...Buffer.from(value)];

function validationResult(input: Buffer): string {
  try {
    decode(input);
  } catch (error) {
    expect(error).to.be.instanceOf(ConcordError);
    expect((error as ConcordError).code).to.equal('BAD_MESSAGE');
    return (error as ConcordError).message;
  }
  return 'accepted';
}

/** Builds nested arrays that each claim as many items as there are bytes left. A decoder would allocate them all. */
function allocationBomb(length: number): Buffer {
  const input = Buffer.alloc(length, 0xc0);
  for (let offset = 0; offset + 5 <= length; offset += 5) {
    input[offset] = 0xdd;
    input.writeUInt32BE(length - offset - 5, offset + 1);
  }
  return input;
}

describe('input validation of the MessagePack decoder', () => {
  it('rejects nested array headers that would take gigabytes to decode', () => {
    expect(validationResult(allocationBomb(256 << 10))).to.match(/nested deeper/);
    expect(() => decode(allocationBomb(256 << 10))).to.throw(ConcordError);
  });

  it('rejects array lengths that fit the frame individually but not in total', () => {
    const wide = Buffer.alloc(200_000, 0xdc);
    for (let offset = 0; offset + 3 <= wide.length; offset += 3) wide.writeUInt16BE(0xffff, offset + 1);
    expect(validationResult(wide)).to.not.equal('accepted');
  });

  it('rejects counts and lengths that exceed the input', () => {
    for (const lead of [0xdd, 0xdf, 0xdb, 0xc6])
      expect(validationResult(bufferOf(lead, 0xff, 0xff, 0xff, 0xff, 1)), lead.toString(16)).to.match(
        /exceeds the input/,
      );
    expect(validationResult(bufferOf(0x92, 1))).to.match(/exceeds the input/);
    expect(validationResult(bufferOf(0x81, encodeShortString('k')))).to.match(/truncated/);
  });

  it('rejects every truncation of a valid value', () => {
    const good = Buffer.from(msgpack.encode([1, 'text', Buffer.alloc(300), { key: [1.5, -3, null, true] }]));
    expect(validationResult(good)).to.equal('accepted');
    for (let length = 0; length < good.length; length++)
      expect(validationResult(good.subarray(0, length)), `${length} bytes`).to.not.equal('accepted');
  });

  it('rejects trailing bytes after the value', () => {
    expect(validationResult(bufferOf(1, 2))).to.match(/after the value/);
  });

  it('rejects extension types and the unused lead byte', () => {
    for (const lead of [0xc1, 0xc7, 0xc8, 0xc9, 0xd4, 0xd5, 0xd6, 0xd7, 0xd8])
      expect(validationResult(Buffer.concat([bufferOf(lead), Buffer.alloc(32)])), lead.toString(16)).to.match(
        /type 0x/,
      );
  });

  it('rejects non-string map keys, and the key __proto__ in every string encoding', () => {
    expect(validationResult(bufferOf(0x81, 1, 1))).to.match(/not a string/);
    expect(validationResult(bufferOf(0x81, 0xc4, 1, 1, 1))).to.match(/not a string/);
    const name = [...Buffer.from('__proto__')];
    for (const header of [[0xa9], [0xd9, 9], [0xda, 0, 9], [0xdb, 0, 0, 0, 9]])
      expect(validationResult(bufferOf(0x81, header, name, 1))).to.match(/__proto__/);
    expect(validationResult(bufferOf(0x81, encodeShortString('__proto_'), 1))).to.equal('accepted');
    expect(validationResult(bufferOf(0x91, 0xa9, name))).to.equal('accepted');
  });

  it('rejects a map as a map key but accepts it as a value', () => {
    expect(validationResult(bufferOf(0x81, 0x80, 1))).to.match(/not a string/);
    expect(
      validationResult(
        bufferOf(0x82, encodeShortString('a'), 0x81, encodeShortString('b'), 1, encodeShortString('c'), 0x90),
      ),
    ).to.equal('accepted');
  });

  it('accepts nesting up to the depth limit and rejects one more level', () => {
    const nested = (depth: number) => Buffer.concat([Buffer.alloc(depth, 0x91), bufferOf(1)]);
    expect(validationResult(nested(LIMITS.depth_max))).to.equal('accepted');
    expect(validationResult(nested(LIMITS.depth_max + 1))).to.match(/nested deeper/);
  });

  it('accepts items up to the limit and rejects one more', () => {
    const list = (items: number) => {
      const input = Buffer.alloc(5 + items, 1);
      input[0] = 0xdd;
      input.writeUInt32BE(items, 1);
      return input;
    };
    expect(validationResult(list(LIMITS.items_max - 1))).to.equal('accepted');
    expect(validationResult(list(LIMITS.items_max))).to.match(/items/);
  });

  it('rejects 64-bit integers that would be rounded', () => {
    const integer = (lead: number, value: bigint) => {
      const input = Buffer.alloc(9);
      input[0] = lead;
      input.writeBigUInt64BE(BigInt.asUintN(64, value), 1);
      return input;
    };
    const maxSafe = BigInt(Number.MAX_SAFE_INTEGER);
    for (const good of [0n, maxSafe]) expect(decode(integer(0xcf, good))).to.equal(Number(good));
    for (const good of [0n, maxSafe, -1n, -maxSafe]) expect(decode(integer(0xd3, good))).to.equal(Number(good));
    expect(validationResult(integer(0xcf, maxSafe + 1n))).to.match(/2\^53/);
    for (const bad of [maxSafe + 1n, -maxSafe - 1n, -maxSafe - 2n, -(2n ** 63n)])
      expect(validationResult(integer(0xd3, bad)), String(bad)).to.match(/2\^53/);
  });

  it('accepts random bytes only if they decode', async () => {
    const random = fc.uint8Array({ maxLength: 60 }).map((input) => Buffer.from(input));
    await fc.assert(
      fc.property(random, (input) => {
        if (validationResult(input) === 'accepted') expect(decode(input)).to.deep.equal(msgpack.decode(input));
      }),
      { numRuns: 3000 },
    );
  });

  it('accepts every plain value that the encoder produces', async () => {
    const plain = fc.object({ values: [fc.string(), fc.integer(), fc.boolean(), fc.constant(null), fc.double()] });
    await fc.assert(
      fc.property(plain, (value) => {
        fc.pre(!JSON.stringify(value).includes('"__proto__"'));
        expect(validationResult(Buffer.from(msgpack.encode(value)))).to.equal('accepted');
      }),
    );
  });
});
