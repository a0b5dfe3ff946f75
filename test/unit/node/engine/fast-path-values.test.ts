/** Tests that the hand-written value encoders and decoders agree with the general codec. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  decodeEnqueue,
  decodePlainWrite,
  decodeWait,
  readArgument,
  writeInteger,
  writeMessage,
} from '../../../../node/engine/fast-codec.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { anyValue } from '../../../support/services/test-replica.js';

describe('fast-path value encoding', () => {
  const integer = fc.oneof(
    fc.constantFrom(0, 127, 128, 255, 256, 65_535, 65_536, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER),
    fc.maxSafeNat(),
    fc.nat(100_000),
  );
  const length = fc.oneof(fc.constantFrom(0, 254, 255, 256, 65_535, 65_536, 70_000), fc.nat(600));

  it('writes the same bytes as the general codec', async () => {
    await fc.assert(
      fc.property(integer, length, (id, bytes) => {
        const body = Buffer.alloc(bytes, 3);
        expect(writeInteger(id).equals(encode(id))).to.equal(true);
        expect(writeMessage(id, body).equals(encode([id, body]))).to.equal(true);
      }),
    );
  });

  it('decodes values that the general codec encoded', async () => {
    await fc.assert(
      fc.property(fc.nat(2 ** 32 - 1), length, (wait_ms, bytes) => {
        const body = Buffer.alloc(bytes, 3);
        expect(decodeWait(encode([wait_ms]))).to.deep.equal({ wait_ms });
        expect(decodeEnqueue(encode([body]))).to.deep.equal({ body });
      }),
    );
  });

  it('decodes exactly the valid writes of a value without a condition like the general codec', () => {
    const value = encode('v');
    const items = [value, null, 0, -1, 2 ** 53, true, false, ['version', 1]];
    const lists = items.flatMap((a) => items.flatMap((b) => items.map((c) => [a, b, c])));
    const bodies = [[], [value, 0], ...lists, ...lists.flatMap((list) => items.map((d) => [...list, d]))].map(encode);
    for (const body of [...bodies, Buffer.concat([encode([value, 0, null]), encode(0)])]) {
      const write = readArgument('line.write', body);
      const isPlain = write?.value && write.condition === null && write.evictable !== null;
      expect(decodePlainWrite(body)).to.deep.equal(isPlain ? write : undefined);
    }
  });

  it('either declines arbitrary input or decodes it like the general codec', async () => {
    const arbitraryBytes = fc.oneof(
      fc.uint8Array({ maxLength: 12 }).map((bytes) => Buffer.from(bytes)),
      fc.uint8Array({ maxLength: 8 }).map((bytes) => Buffer.from([0x91, ...bytes])),
      anyValue.map((value) => encode(value)),
    );
    await fc.assert(
      fc.property(arbitraryBytes, (bytes) => {
        const decodeWithCodec = (): unknown => {
          try {
            return decode(bytes);
          } catch {
            return undefined;
          }
        };
        const number = decodeWait(bytes);
        if (number !== undefined) expect([number.wait_ms]).to.deep.equal(decodeWithCodec());
        const body = decodeEnqueue(bytes);
        if (body !== undefined) expect([body.body]).to.deep.equal(decodeWithCodec());
      }),
      { numRuns: 2000 },
    );
  });
});
