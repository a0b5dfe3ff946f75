/** Tests that the hand-written envelope encoder and decoder match the general MessagePack codec byte for byte. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import msgpack from 'msgpack-lite';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { FieldError, tuple, u32 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import {
  decodeEnvelope,
  ENVELOPE_FIELDS,
  ENVELOPE_VERSION,
  type Envelope,
  encodeEnvelope,
} from '../../../../protocol/wire/envelope.js';
import { arbitraryBytes, arbitraryInteger, arbitraryText } from '../../../support/protocol/wire-arbitraries.js';

const arbitraryU53 = arbitraryInteger(Number.MAX_SAFE_INTEGER);
const arbitraryEnvelope: fc.Arbitrary<Envelope> = fc.record({
  group: arbitraryText(LIMITS.group_length_max),
  session: arbitraryU53,
  lane: arbitraryU53,
  confirmed: arbitraryU53,
  deadline_ms: arbitraryInteger(2 ** 32 - 1),
  name: fc.oneof(
    arbitraryText(LIMITS.name_length_max),
    fc.constantFrom('ü'.repeat(120), 'x'.repeat(255), '€'.repeat(255)),
  ),
  fence: arbitraryText(LIMITS.fence_length_max),
  principal: arbitraryText(LIMITS.name_length_max),
  operation: arbitraryInteger(2 ** 32 - 1),
  body: fc.oneof(
    arbitraryBytes(300),
    fc.constantFrom(0, 254, 255, 256, 65_535, 65_536).map((length) => Buffer.alloc(length, 1)),
  ),
});

const envelopeToArray = (e: Envelope): unknown[] => [
  ENVELOPE_VERSION,
  e.group,
  e.session,
  e.lane,
  e.confirmed,
  e.deadline_ms,
  e.name,
  e.fence,
  e.principal,
  e.operation,
  e.body,
];
const envelopeSchema = tuple(u32, ...Object.values(ENVELOPE_FIELDS));

/** The reference decoder: uses the general codec, then validates the fields. */
function decodeWithCodec(bytes: Buffer): Record<string, unknown> | 'refused' {
  try {
    const [version, ...values] = envelopeSchema.check(decode(bytes));
    if (version !== ENVELOPE_VERSION) return 'refused';
    return Object.fromEntries(Object.keys(ENVELOPE_FIELDS).map((name, i) => [name, values[i]]));
  } catch {
    return 'refused';
  }
}

function decodeWithFastPath(bytes: Buffer): Envelope | 'refused' {
  try {
    return decodeEnvelope(bytes);
  } catch (error) {
    expect(error).to.be.instanceOf(FieldError);
    return 'refused';
  }
}

/** Encodes a value in one of the longer MessagePack formats that other encoders can choose. */
function encodeLongFormat(value: unknown): Buffer {
  const out = Buffer.alloc(9);
  if (typeof value === 'number') {
    if (value % 3 === 0) {
      out[0] = 0xcb;
      out.writeDoubleBE(value, 1);
    } else {
      out[0] = value % 3 === 1 ? 0xcf : 0xd3;
      out.writeBigUInt64BE(BigInt(value), 1);
    }
    return out;
  }
  const bytes = typeof value === 'string' ? Buffer.from(value) : (value as Buffer);
  out[0] = typeof value === 'string' ? 0xdb : 0xc6;
  out.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([out.subarray(0, 5), bytes]);
}

describe('command envelope', () => {
  it('encodes to the same bytes as msgpack-lite', async () => {
    await fc.assert(
      fc.property(arbitraryEnvelope, (e) => {
        expect(encodeEnvelope(e).toString('hex')).to.equal(
          Buffer.from(msgpack.encode(envelopeToArray(e))).toString('hex'),
        );
      }),
      { numRuns: 500 },
    );
  });

  it('round-trips through encode and decode', async () => {
    await fc.assert(
      fc.property(arbitraryEnvelope, (e) => {
        expect(decodeEnvelope(encodeEnvelope(e))).to.deep.equal(e);
      }),
    );
  });

  it('decodes the longer MessagePack formats that other encoders can produce', async () => {
    await fc.assert(
      fc.property(arbitraryEnvelope, (e) => {
        const header = Buffer.from([0xdd, 0, 0, 0, 11]);
        const bytes = Buffer.concat([header, ...envelopeToArray(e).map(encodeLongFormat)]);
        expect(decodeEnvelope(bytes)).to.deep.equal(e);
      }),
    );
  });

  it('decodes corrupt bytes with the same result as the general codec', async () => {
    const corruptions = fc.array(fc.tuple(fc.nat(60), fc.integer({ min: 0, max: 255 })), { maxLength: 3 });
    await fc.assert(
      fc.property(arbitraryEnvelope, corruptions, (e, changes) => {
        const bytes = encodeEnvelope(e);
        for (const [at, value] of changes) if (at < bytes.length) bytes[at] = value;
        expect(decodeWithFastPath(bytes)).to.deep.equal(decodeWithCodec(bytes));
      }),
      { numRuns: 800 },
    );
  });

  it('decodes an envelope with an arbitrary value in one field with the same result as the general codec', async () => {
    const replacement = fc.oneof(
      fc.double(),
      fc.integer(),
      fc.string({ maxLength: 300 }),
      fc.constantFrom(null, true, [], {}, -1, 0.5, 2 ** 53, 2 ** 32, 'x'.repeat(256), '€'.repeat(17), Buffer.alloc(3)),
      fc.constantFrom('x'.repeat(17), Buffer.alloc(LIMITS.body_bytes_max), Buffer.alloc(LIMITS.body_bytes_max + 1)),
    );
    await fc.assert(
      fc.property(arbitraryEnvelope, fc.nat(10), replacement, (e, at, value) => {
        const items = envelopeToArray(e);
        items[at] = value;
        const bytes = Buffer.from(msgpack.encode(items));
        expect(decodeWithFastPath(bytes)).to.deep.equal(decodeWithCodec(bytes));
      }),
      { numRuns: 2000 },
    );
  });

  it('rejects truncated input and input with a trailing byte', async () => {
    await fc.assert(
      fc.property(arbitraryEnvelope, (e) => {
        const bytes = encodeEnvelope(e).subarray(0, 300);
        for (let length = 0; length < Math.min(bytes.length, 100); length++)
          expect(decodeWithFastPath(bytes.subarray(0, length))).to.equal('refused');
        expect(decodeWithFastPath(Buffer.concat([encodeEnvelope(e), Buffer.from([0])]))).to.equal('refused');
      }),
      { numRuns: 30 },
    );
  });

  it('rejects an unknown version or a wrong number of fields', () => {
    const valid = {
      group: 's0',
      session: 1,
      lane: 1,
      confirmed: 0,
      deadline_ms: 1,
      name: '',
      fence: '',
      principal: '',
    };
    const items = envelopeToArray({ ...valid, operation: 16, body: encode([]) });
    expect(decodeWithFastPath(encode(items))).to.not.equal('refused');
    expect(decodeWithFastPath(encode([2, ...items.slice(1)]))).to.equal('refused');
    expect(decodeWithFastPath(encode([...items, 0]))).to.equal('refused');
    expect(decodeWithFastPath(encode(items.slice(0, 10)))).to.equal('refused');
    expect(decodeWithFastPath(encode({ items }))).to.equal('refused');
  });

  it('decodes the body as a view of the input buffer, and copies the other fields', () => {
    const e = { group: 's0', session: 1, lane: 1, confirmed: 0, deadline_ms: 1, name: 'n', fence: '', principal: '' };
    const bytes = encodeEnvelope({ ...e, operation: 16, body: Buffer.from('abc') });
    const decoded = decodeEnvelope(bytes);
    bytes.fill('z', bytes.length - 3);
    expect(decoded.body.toString()).to.equal('zzz');
    expect(decoded.group).to.equal('s0');
  });

  it('throws when encoding a field that is out of range', () => {
    const e = { group: 's0', session: 1, lane: 1, confirmed: 0, deadline_ms: 1, name: '', fence: '', principal: '' };
    const valid: Envelope = { ...e, operation: 16, body: Buffer.alloc(0) };
    const invalidFields: Partial<Envelope>[] = [
      { group: 'x'.repeat(17) },
      { session: -1 },
      { lane: 1.5 },
      { confirmed: 2 ** 53 },
      { deadline_ms: 2 ** 32 },
      { name: 'x'.repeat(256) },
      { body: Buffer.alloc(LIMITS.body_bytes_max + 1) },
    ];
    for (const change of invalidFields) {
      const [name] = Object.keys(change);
      expect(() => encodeEnvelope({ ...valid, ...change }), name).to.throw(FieldError, `envelope.${name}`);
    }
  });

  it('fits into one command frame at its maximum size', () => {
    const e = { group: 'x'.repeat(16), session: 2 ** 53 - 1, lane: 2 ** 53 - 1, confirmed: 2 ** 53 - 1 };
    const longestName = '€'.repeat(LIMITS.name_length_max);
    const rest = {
      deadline_ms: 2 ** 32 - 1,
      name: longestName,
      fence: '€'.repeat(LIMITS.fence_length_max),
      principal: longestName,
      operation: 2 ** 32 - 1,
    };
    const largest = encodeEnvelope({ ...e, ...rest, body: Buffer.alloc(LIMITS.body_bytes_max) });
    expect(largest.length).to.be.at.most(LIMITS.envelope_bytes_max);
    expect(encode([10, 2 ** 32 - 1, largest]).length).to.be.at.most(LIMITS.frame_bytes_max);
  });
});
