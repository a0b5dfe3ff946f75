/** Tests that large binaries reach the socket without a copy, and that no reused buffer reaches a reader. */
import { expect } from 'chai';
import { encodeEnvelope, encodeEnvelopeInParts } from '../../../../protocol/wire/envelope.js';
import { FrameDecoder, FrameWriter, INITIAL_BODY_BUFFER_BYTES } from '../../../../protocol/wire/frame.js';
import { addMessage, encodeMessage, type OutgoingMessage } from '../../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';

const LARGE = Buffer.alloc(100_000, 'large');
const SMALL = Buffer.from('small');
const PING: WireMessage = { kind: 'ping', correlation: 1 };

function toFrame(body: Buffer): Buffer {
  const writer = new FrameWriter();
  writer.add(body);
  return writer.take() as Buffer;
}

describe('a message with a large binary', () => {
  function expectSentWithoutCopy(message: OutgoingMessage, received: WireMessage): void {
    const writer = new FrameWriter();
    for (const each of [PING, message, PING]) addMessage(writer, each);
    const expected = Buffer.concat([PING, received, PING].map((each) => toFrame(encodeMessage(each))));
    expect(writer.bytes).to.equal(expected.length);
    const parts = writer.takeParts();
    expect(parts).to.include(LARGE);
    expect(Buffer.concat(parts).equals(expected)).to.equal(true);
  }

  const position = { group: 's0', term: 2, previousIndex: 3, previousTerm: 1, commit: 2 };
  const MESSAGES: WireMessage[] = [
    { kind: 'command', correlation: 7, envelope: LARGE },
    { kind: 'reply', correlation: 7, group: 's0', term: 2, index: 3, ok: true, result: LARGE },
    { kind: 'append', ...position, runs: [SMALL, LARGE, SMALL, LARGE] },
  ];
  for (const message of MESSAGES)
    it(`passes the binary of ${message.kind} to the socket without a copy`, () =>
      expectSentWithoutCopy(message, message));

  it('sends a command in parts as the command with the joined envelope', () => {
    const sender = { session: 1, lane: 2, confirmed: 1, principal: '', fence: '' };
    const envelope = { ...sender, group: 's0', deadline_ms: 5, name: 'q', operation: 3, body: LARGE };
    const body = Buffer.concat([SMALL, LARGE, SMALL]);
    expectSentWithoutCopy(
      { kind: 'command_in_parts', correlation: 7, parts: encodeEnvelopeInParts(envelope, [SMALL, LARGE, SMALL]) },
      { kind: 'command', correlation: 7, envelope: encodeEnvelope({ ...envelope, body }) },
    );
  });
});

describe('large frames that arrive concurrently on several connections', () => {
  it('keeps every body unchanged while later frames arrive', () => {
    const sizes = [200_000, INITIAL_BODY_BUFFER_BYTES, INITIAL_BODY_BUFFER_BYTES + 1, 100_000];
    const connections = [0, 1, 2].map((id) => {
      const sent = sizes.map((size, i) => Buffer.alloc(size, `${id}.${i}`));
      const received: Buffer[] = [];
      return { sent, received, stream: Buffer.concat(sent.map(toFrame)), decoder: new FrameDecoder(1 << 20) };
    });
    for (let step = 0; step < 50; step++)
      for (const [id, { stream, decoder, received }] of connections.entries()) {
        const length = 10_000 * (id + 1);
        const chunk = Buffer.from(stream.subarray(step * length, (step + 1) * length));
        decoder.push(chunk, (body) => received.push(body));
        chunk.fill(0);
      }
    for (const { sent, received } of connections)
      expect(received.map((body, i) => sent[i]?.equals(body))).to.deep.equal(sizes.map(() => true));
  });
});
