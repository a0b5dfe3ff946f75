/** Tests that the hand-written encoders and decoders of queue operations match the generic codec. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { readArgument } from '../../../../../node/engine/fast-codec.js';
import {
  decodeAck,
  decodeAdd,
  decodeConsume,
  decodeProduce,
  encodeAckResults,
  encodeProduceResults,
} from '../../../../../node/services/queues/core/wire.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import type { OperationName } from '../../../../../protocol/schema/operations.js';
import {
  arbitraryBody,
  arbitraryInteger,
  arbitraryMostlyU32,
  arbitraryText,
} from '../../../../support/protocol/wire-arbitraries.js';

const anyU32 = arbitraryInteger(2 ** 32 - 1);
const anyU53 = arbitraryInteger(2 ** 53 - 1);
const anyBuffer = fc.uint8Array({ maxLength: 300 }).map((array) => Buffer.from(array));
const anyName = fc.oneof(arbitraryText(LIMITS.name_length_max), fc.constant('x'.repeat(256)));
const anyListOf = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 20 });

const anyQueueArgument = fc.oneof(
  fc.tuple(anyListOf(fc.tuple(anyBuffer, anyU53, arbitraryMostlyU32, anyName, anyU53)), anyU53),
  fc.tuple(arbitraryMostlyU32, arbitraryMostlyU32, arbitraryMostlyU32, fc.boolean()),
  fc.tuple(
    anyListOf(fc.tuple(anyU53, arbitraryMostlyU32)),
    anyListOf(fc.tuple(anyName, anyBuffer, anyU53, arbitraryMostlyU32)),
  ),
);

function expectSameArgument(name: OperationName, fast: unknown, bytes: Buffer): void {
  expect(fast).to.deep.equal(readArgument(name, bytes));
}

describe('hand-written decoders of queue arguments', () => {
  it('accepts and rejects the same input as the generic codec', async () => {
    await fc.assert(
      fc.property(arbitraryBody(anyQueueArgument), (bytes) => {
        expectSameArgument('queue.produce', decodeProduce(bytes), bytes);
        expectSameArgument('queue.consume', decodeConsume(bytes), bytes);
        expectSameArgument('queue.ack', decodeAck(bytes), bytes);
      }),
      { numRuns: 1000 },
    );
  });

  it("decodes a job's options as the generic codec does, whether or not the previous job had the same", async () => {
    const anyOption = fc.constantFrom(['name', 'a'], ['name', 'b'], ['priority', 9], ['keep_dead', 9]);
    await fc.assert(
      fc.property(anyBuffer, fc.array(anyOption, { maxLength: 2 }), (body, options) => {
        const bytes = encode([[[body, options]]]);
        expectSameArgument('queue.add', decodeAdd(bytes), bytes);
        // A socket's read buffer is reused.
        bytes.fill(0);
      }),
      { numRuns: 1000 },
    );
  });

  it('leaves several jobs, and a job with an unknown option, to the generic codec', () => {
    const job = [Buffer.alloc(1), []];
    expect(decodeAdd(encode([[job, job]]))).to.equal(undefined);
    expect(decodeAdd(encode([[[Buffer.alloc(1), [['colour', 1]]]]]))).to.equal(undefined);
  });
});

describe('hand-written encoders of queue results', () => {
  it('produces the same bytes as the generic codec', async () => {
    await fc.assert(
      fc.property(anyListOf(fc.tuple(anyU53, fc.boolean())), anyListOf(fc.tuple(anyU32, anyU32)), (produced, acked) => {
        expect(encodeProduceResults(produced)).to.deep.equal(encode(produced));
        expect(encodeAckResults(acked)).to.deep.equal(encode(acked));
      }),
    );
  });
});
