/**
 * Tests the protocol's message schema: every message round-trips through its encoding, and invalid input is rejected.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encode } from '../../../../protocol/encoding/codec.js';
import { clipText, FieldError } from '../../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { mergeDeclarations, SERVICES } from '../../../../protocol/schema/services/services.js';
import { decodeMessage, encodeMessage } from '../../../../protocol/wire/message-codec.js';
import {
  MESSAGES,
  type MessageName,
  messageFromArray,
  messageToArray,
  type WireMessage,
} from '../../../../protocol/wire/messages.js';
import { anyMessage, arbitraryMessage, arbitraryValue } from '../../../support/protocol/wire-arbitraries.js';

const MESSAGE_KINDS = Object.keys(MESSAGES) as MessageName[];

describe('protocol message schema', () => {
  for (const kind of MESSAGE_KINDS)
    it(`round-trips a ${kind} message`, async () => {
      await fc.assert(
        fc.property(arbitraryMessage(kind), (message) => {
          expect(decodeMessage(Buffer.from(encodeMessage(message)))).to.deep.equal(message);
        }),
        { numRuns: 30 },
      );
    });

  it('assigns a unique number to every message and every operation', () => {
    for (const schema of [MESSAGES, OPERATIONS]) {
      const numbers = Object.values(schema).map((type) => type.number);
      expect(new Set(numbers).size).to.equal(numbers.length);
    }
  });

  it('has no duplicate operation, metric or limit names across services', () => {
    for (const kind of ['operations', 'metrics', 'limits'] as const) {
      const names = SERVICES.flatMap((service) => Object.keys(service[kind]));
      expect(names, kind).to.have.length(Object.keys(mergeDeclarations(kind)).length);
    }
  });

  it('rejects anything but an array that starts with a known message number', () => {
    for (const bad of [null, 5, 'hello', {}, [], ['1'], [0], [9999], [-1], [1.5], [[1]]])
      expect(() => messageFromArray(bad), JSON.stringify(bad)).to.throw(FieldError);
  });

  it('rejects a message with a missing or extra field', async () => {
    await fc.assert(
      fc.property(anyMessage, (message) => {
        const fields = messageToArray(message);
        expect(() => messageFromArray(fields.slice(0, -1))).to.throw(FieldError);
        expect(() => messageFromArray([...fields, 0])).to.throw(FieldError);
      }),
    );
  });

  it('names the message and the field of an invalid value', () => {
    expect(() => messageFromArray([4, -1])).to.throw(FieldError, 'ping.correlation: expected u32');
    expect(() => messageFromArray([23, 1, 's0', 2 ** 53, 1])).to.throw(FieldError, 'pending.term: expected u53');
    expect(() => messageFromArray([11, 1, 1, 'x'.repeat(17), '', '', 18, Buffer.alloc(0)])).to.throw(
      'read.group: expected text',
    );
    expect(() => messageFromArray([10, 1, 'text'])).to.throw('command.envelope: expected bytes');
    expect(() => messageFromArray([20, [['n1']], [], 1, 0])).to.throw('leaders.members: expected [');
    expect(() => messageFromArray([22, 1, 'TIMEOUT', '', 1, {}])).to.throw('failure.definite: expected flag');
  });

  it('rejects a list that exceeds its length limit', () => {
    const strays = Array.from({ length: LIMITS.groups_max + 1 }, () => ['s0', 1]);
    expect(() => messageFromArray([45, 1, strays])).to.throw('heartbeat_reply.strays');
    expect(() => messageFromArray([45, 1, strays.slice(1)])).to.not.throw();
  });

  it('fits the largest `recalls` message, with the longest keys, into one frame', () => {
    const key = '湖'.repeat(LIMITS.name_length_max);
    const repeatToLimit = <T>(item: T): T[] => Array.from({ length: LIMITS.recalls_max }, () => item);
    const [session, grant] = [Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER];
    const lists = { recalls: repeatToLimit([key, grant, 1] as const), orphans: repeatToLimit([session, key] as const) };
    const message = { kind: 'recalls', group: 's63', session, ...lists } as const;
    expect(encodeMessage(message).length).to.be.below(LIMITS.frame_bytes_max);
  });

  it('returns a message or throws FieldError for arbitrary field values', async () => {
    await fc.assert(
      fc.property(fc.array(arbitraryValue), fc.constantFrom(...MESSAGE_KINDS), (values, kind) => {
        try {
          const message = messageFromArray([MESSAGES[kind].number, ...values]);
          expect(message.kind).to.equal(kind);
        } catch (error) {
          expect(error).to.be.instanceOf(FieldError);
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('rejects encoding a value that would not round-trip', () => {
    const bad = { kind: 'answer', correlation: 1, value: { at: new Date(0) } } as WireMessage;
    expect(() => encodeMessage(bad)).to.throw(ConcordError, 'a Date at 2.at');
  });
});

describe('clipText', () => {
  it('returns an encodable string within the length limit for any input', async () => {
    const units = fc.array(fc.integer({ min: 0, max: 0xffff }), { maxLength: 50 });
    await fc.assert(
      fc.property(units, fc.nat(30), (codes, max) => {
        const clipped = clipText(String.fromCharCode(...codes), max);
        expect(clipped.length).to.be.at.most(max);
        expect(() => encode(clipped)).to.not.throw();
      }),
    );
  });

  it('leaves a valid string within the limit unchanged', () => {
    expect(clipText('déjà 😀', 100)).to.equal('déjà 😀');
  });
});
