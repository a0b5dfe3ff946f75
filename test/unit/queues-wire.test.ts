/** What queues read and write by hand is what the codec would read and write. */
import { expect } from 'chai';
import fc from 'fast-check';
import {
  decodeAck,
  decodeConsume,
  decodeProduce,
  encodeAckResults,
  encodeProduceResults,
} from '../../node/services/queues/wire.js';
import { readArgument } from '../../node/services/values.js';
import { encode } from '../../protocol/codec.js';
import { LIMITS } from '../../protocol/limits.js';
import { aboutU32, anyBody, someInteger, someText } from './values.js';

const u32 = someInteger(2 ** 32 - 1);
const u53 = someInteger(2 ** 53 - 1);
const bytes = fc.uint8Array({ maxLength: 300 }).map((array) => Buffer.from(array));
const name = fc.oneof(someText(LIMITS.name_length_max), fc.constant('x'.repeat(256)));
const some = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 20 });

const argument = fc.oneof(
  fc.tuple(some(fc.tuple(bytes, u53, aboutU32, name, u53)), u53),
  fc.tuple(aboutU32, aboutU32, aboutU32, fc.boolean()),
  fc.tuple(some(fc.tuple(u53, aboutU32)), some(fc.tuple(name, bytes, u53, aboutU32))),
);

describe('hand-written decoders of queue arguments', () => {
  it('accepts and rejects the same input as the generic codec', () => {
    fc.assert(
      fc.property(anyBody(argument), (bytes) => {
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
      fc.property(some(fc.tuple(u53, fc.boolean())), some(fc.tuple(u32, u32)), (produced, acked) => {
        expect(encodeProduceResults(produced)).to.deep.equal(encode(produced));
        expect(encodeAckResults(acked)).to.deep.equal(encode(acked));
      }),
    );
  });
});
