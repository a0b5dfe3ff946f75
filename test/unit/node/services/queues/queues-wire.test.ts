/** Tests that the hand-written encoders and decoders of queue operations match the generic codec. */
import { expect } from 'chai';
import fc from 'fast-check';
import { readArgument } from '../../../../../node/engine/fast-codec.js';
import {
  decodeAck,
  decodeConsume,
  decodeProduce,
  encodeAckResults,
  encodeProduceResults,
} from '../../../../../node/services/queues/wire.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import {
  arbitraryBody,
  arbitraryInteger,
  arbitraryText,
  mostlyU32,
} from '../../../../support/protocol/wire-arbitraries.js';

const u32 = arbitraryInteger(2 ** 32 - 1);
const u53 = arbitraryInteger(2 ** 53 - 1);
const bytes = fc.uint8Array({ maxLength: 300 }).map((array) => Buffer.from(array));
const name = fc.oneof(arbitraryText(LIMITS.name_length_max), fc.constant('x'.repeat(256)));
const listOf = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 20 });

const argument = fc.oneof(
  fc.tuple(listOf(fc.tuple(bytes, u53, mostlyU32, name, u53)), u53),
  fc.tuple(mostlyU32, mostlyU32, mostlyU32, fc.boolean()),
  fc.tuple(listOf(fc.tuple(u53, mostlyU32)), listOf(fc.tuple(name, bytes, u53, mostlyU32))),
);

describe('hand-written decoders of queue arguments', () => {
  it('accepts and rejects the same input as the generic codec', () => {
    fc.assert(
      fc.property(arbitraryBody(argument), (bytes) => {
        expect(decodeProduce(bytes)).to.deep.equal(readArgument('queue.produce', bytes));
        expect(decodeConsume(bytes)).to.deep.equal(readArgument('queue.consume', bytes));
        expect(decodeAck(bytes)).to.deep.equal(readArgument('queue.ack', bytes));
      }),
      { numRuns: 1000 },
    );
  });
});

describe('hand-written encoders of queue results', () => {
  it('produces the same bytes as the generic codec', () => {
    fc.assert(
      fc.property(listOf(fc.tuple(u53, fc.boolean())), listOf(fc.tuple(u32, u32)), (produced, acked) => {
        expect(encodeProduceResults(produced)).to.deep.equal(encode(produced));
        expect(encodeAckResults(acked)).to.deep.equal(encode(acked));
      }),
    );
  });
});
