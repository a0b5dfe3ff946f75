/**
 * Tests that the hand-written encoding of commands, appends and their replies matches the general codec and the schema.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { decode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { FrameDecoder, FrameWriter } from '../../../../protocol/wire/frame.js';
import {
  addMessage,
  decodeFast,
  decodeInPlace,
  decodeMessage,
  encodeMessage,
} from '../../../../protocol/wire/message-codec.js';
import { messageFromArray, type WireMessage } from '../../../../protocol/wire/messages.js';
import { arbitraryMessage } from '../../../support/protocol/wire-arbitraries.js';

const BOUNDARY_LENGTH_BUFFERS = [0, 1, 24, 25, 254, 255, 256, 65_535, 65_536].map((length) => Buffer.alloc(length, 7));
const U32_BOUNDARIES = [0, 127, 128, 255, 256, 65_535, 65_536, 2 ** 32 - 1];
const U53_BOUNDARIES = [...U32_BOUNDARIES, 2 ** 32, Number.MAX_SAFE_INTEGER];
const GROUP_NAMES = ['', 's0', 'x'.repeat(16), 'é'.repeat(16), '€'.repeat(16)];
const ENTRY_BATCH_LISTS = [15, 16, LIMITS.runs_per_append_max].map((length) =>
  new Array<Buffer>(length).fill(Buffer.from('run')),
);

const anyFastPathMessage: fc.Arbitrary<WireMessage> = fc.oneof(
  arbitraryMessage('command'),
  arbitraryMessage('read'),
  arbitraryMessage('reply'),
  arbitraryMessage('cache_read'),
  arbitraryMessage('append'),
  arbitraryMessage('append_reply'),
  arbitraryMessage('chunk_write'),
  fc.record({
    kind: fc.constant('answer' as const),
    correlation: fc.constantFrom(...U32_BOUNDARIES),
    value: fc.constantFrom(...BOUNDARY_LENGTH_BUFFERS.flatMap((data) => [data, [null, 0, data]])),
  }),
  fc.record({
    kind: fc.constant('command' as const),
    correlation: fc.constantFrom(...U32_BOUNDARIES),
    envelope: fc.constantFrom(...BOUNDARY_LENGTH_BUFFERS),
  }),
  fc.record({
    kind: fc.constant('read' as const),
    correlation: fc.constantFrom(...U32_BOUNDARIES),
    deadline_ms: fc.constantFrom(...U32_BOUNDARIES),
    group: fc.constantFrom(...GROUP_NAMES),
    name: fc.constantFrom('', 'jobs', '€'.repeat(LIMITS.name_length_max)),
    fence: fc.constantFrom('', 'lock:7'),
    operation: fc.constantFrom(...U32_BOUNDARIES),
    body: fc.constantFrom(...BOUNDARY_LENGTH_BUFFERS),
  }),
  fc.record({
    kind: fc.constant('reply' as const),
    correlation: fc.constantFrom(...U32_BOUNDARIES),
    group: fc.constantFrom(...GROUP_NAMES),
    term: fc.constantFrom(...U53_BOUNDARIES),
    index: fc.constantFrom(...U53_BOUNDARIES),
    ok: fc.boolean(),
    result: fc.constantFrom(...BOUNDARY_LENGTH_BUFFERS),
  }),
  fc.record({
    kind: fc.constant('append' as const),
    group: fc.constantFrom(...GROUP_NAMES),
    term: fc.constantFrom(...U53_BOUNDARIES),
    previousIndex: fc.constantFrom(...U53_BOUNDARIES),
    previousTerm: fc.constantFrom(...U53_BOUNDARIES),
    commit: fc.constantFrom(...U53_BOUNDARIES),
    runs: fc.oneof(
      fc.array(fc.constantFrom(...BOUNDARY_LENGTH_BUFFERS), { maxLength: 3 }),
      fc.constantFrom(...ENTRY_BATCH_LISTS),
    ),
  }),
  fc.record({
    kind: fc.constant('append_reply' as const),
    group: fc.constantFrom(...GROUP_NAMES),
    term: fc.constantFrom(...U53_BOUNDARIES),
    rejected: fc.boolean(),
    match: fc.constantFrom(...U53_BOUNDARIES),
    hintIndex: fc.constantFrom(...U53_BOUNDARIES),
    hintTerm: fc.constantFrom(...U53_BOUNDARIES),
    repairing: fc.boolean(),
  }),
);

const APPEND_FIELDS = { kind: 'append' as const, group: 's0', term: 1, previousIndex: 1, previousTerm: 1, commit: 1 };

/** Returns the bodies of the frames that the writer has buffered. */
function takeFrameBodies(writer: FrameWriter): Buffer[] {
  const bodies: Buffer[] = [];
  new FrameDecoder(LIMITS.frame_bytes_max).push(writer.take() ?? Buffer.alloc(0), (body) => bodies.push(body));
  return bodies;
}

/** Decodes with the general codec. Returns undefined if the bytes are invalid. */
function decodeWithCodec(bytes: Buffer): WireMessage | undefined {
  try {
    return messageFromArray(decode(bytes));
  } catch {
    return undefined;
  }
}

describe('fast-path message encoding', () => {
  it('writes the same bytes as the general codec', async () => {
    await fc.assert(
      fc.property(fc.array(anyFastPathMessage, { minLength: 1, maxLength: 5 }), (messages) => {
        const writer = new FrameWriter();
        for (const message of messages) addMessage(writer, message);
        const expected = messages.map((message) => Buffer.from(encodeMessage(message)));
        expect(takeFrameBodies(writer)).to.deep.equal(expected);
      }),
    );
  });

  it('does not copy a whole chunk that it writes', () => {
    const data = Buffer.alloc(512 << 10);
    const writer = new FrameWriter();
    addMessage(writer, { kind: 'answer', correlation: 1, value: [null, 0, data] });
    expect(writer.takeParts()).to.include(data);
  });

  it('preserves an answer that only resembles a whole chunk', () => {
    const data = Buffer.from('data');
    for (const value of [
      [data, 0, data],
      [null, 1, data],
      [null, 0, 'data'],
      [null, 0, data, 1],
    ]) {
      const writer = new FrameWriter();
      addMessage(writer, { kind: 'answer', correlation: 1, value });
      expect(takeFrameBodies(writer).map(decodeMessage)).to.deep.equal([{ kind: 'answer', correlation: 1, value }]);
    }
  });

  it('decodes the same messages as the general codec', async () => {
    await fc.assert(
      fc.property(anyFastPathMessage, (message) => {
        const bytes = Buffer.from(encodeMessage(message));
        expect(decodeFast(bytes)).to.deep.equal(message);
        expect(decodeMessage(bytes)).to.deep.equal(decodeWithCodec(bytes));
      }),
    );
  });

  it('decodes a message in place inside a larger buffer if the message has no binary fields', async () => {
    await fc.assert(
      fc.property(anyFastPathMessage, fc.uint8Array({ maxLength: 20 }), (message, padding) => {
        const body = encodeMessage(message);
        const bytes = Buffer.concat([padding, body, padding]);
        const plain = message.kind === 'cache_read' || message.kind === 'append_reply' ? message : undefined;
        expect(decodeInPlace(bytes, padding.length, padding.length + body.length)).to.deep.equal(plain);
        // The decoder must not read past the given end offset.
        if (body.length > 1)
          expect(decodeInPlace(bytes, padding.length, padding.length + body.length - 1)).to.equal(undefined);
      }),
    );
  });

  it('leaves malformed messages and other message kinds to the general codec', async () => {
    const change = fc.tuple(fc.nat(40), fc.nat(255), fc.integer({ min: -3, max: 3 }));
    await fc.assert(
      fc.property(anyFastPathMessage, change, (message, [at, byte, lengthDelta]) => {
        const original = Buffer.from(encodeMessage(message));
        const bytes = Buffer.concat([original, Buffer.alloc(3, byte)]).subarray(
          0,
          Math.max(0, original.length + lengthDelta),
        );
        bytes[at % Math.max(1, bytes.length)] = byte;
        const fastResult = decodeFast(bytes);
        if (fastResult !== undefined) expect(fastResult).to.deep.equal(decodeWithCodec(bytes));
      }),
      { numRuns: 2000 },
    );
    expect(decodeFast(Buffer.from(encodeMessage({ kind: 'ping', correlation: 1 })))).to.equal(undefined);
    expect(decodeFast(Buffer.alloc(0))).to.equal(undefined);
  });

  it('accepts fields up to their size limits, and no larger', () => {
    const command = (length: number) => ({ kind: 'command' as const, correlation: 1, envelope: Buffer.alloc(length) });
    const largest = Buffer.from(encodeMessage(command(LIMITS.envelope_bytes_max)));
    expect(decodeFast(largest)).to.have.property('kind', 'command');
    expect(decodeFast(Buffer.from(encodeMessage(command(LIMITS.envelope_bytes_max + 1))))).to.equal(undefined);
    const append = (length: number) => ({ ...APPEND_FIELDS, runs: new Array<Buffer>(length).fill(Buffer.from('run')) });
    expect(decodeFast(Buffer.from(encodeMessage(append(LIMITS.runs_per_append_max))))).to.have.property(
      'kind',
      'append',
    );
    expect(decodeFast(Buffer.from(encodeMessage(append(LIMITS.runs_per_append_max + 1))))).to.equal(undefined);
  });

  it('writes nothing if a message exceeds the frame size limit', () => {
    const writer = new FrameWriter();
    const reply = { kind: 'reply' as const, correlation: 1, group: 's0', term: 1, index: 1, ok: true };
    const tooBig = { ...reply, result: Buffer.alloc(LIMITS.frame_bytes_max) };
    expect(() => addMessage(writer, tooBig))
      .to.throw(ConcordError)
      .with.property('code', 'FRAME_TOO_BIG');
    expect([writer.bytes, writer.take()]).to.deep.equal([0, null]);
    addMessage(writer, { ...reply, result: Buffer.from([1]) });
    expect(() => addMessage(writer, tooBig)).to.throw(ConcordError);
    addMessage(writer, { ...reply, result: Buffer.from([2]) });
    expect(takeFrameBodies(writer).map((body) => body.at(-1))).to.deep.equal([1, 2]);
    expect(() => addMessage(writer, { ...APPEND_FIELDS, runs: [Buffer.alloc(LIMITS.frame_bytes_max)] })).to.throw(
      ConcordError,
    );
    expect(writer.bytes).to.equal(0);
  });

  it('leaves a decoded message intact when the next message is decoded', () => {
    const bytes = Buffer.from(encodeMessage({ kind: 'command', correlation: 1, envelope: Buffer.from('first') }));
    const first = decodeFast(bytes);
    decodeFast(Buffer.from(encodeMessage({ kind: 'command', correlation: 2, envelope: Buffer.from('second') })));
    expect(first).to.deep.include({ correlation: 1, envelope: Buffer.from('first') });
  });
});
