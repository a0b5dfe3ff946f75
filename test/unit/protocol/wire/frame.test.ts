/**
 * Tests framing: decoding does not depend on how the stream is split, size limits apply before buffering, and returned
 * buffers are never overwritten.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { FrameDecoder, FrameWriter } from '../../../../protocol/wire/frame.js';

const encodeHeader = (length: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(length);
  return bytes;
};
const encodeFrame = (body: Buffer): Buffer => Buffer.concat([encodeHeader(body.length), body]);

/** Pushes the chunks into a new decoder, and returns the decoded bodies and the last error. */
function decodeChunks(chunks: readonly Buffer[], limit = 1000): { bodies: Buffer[]; fault: ConcordError | null } {
  const decoder = new FrameDecoder(limit);
  const bodies: Buffer[] = [];
  let fault: ConcordError | null = null;
  for (const chunk of chunks) fault = decoder.push(chunk, (body) => bodies.push(body));
  return { bodies, fault };
}

/** Splits `bytes` into chunks, cycling through `lengths` for the chunk sizes. */
function splitIntoChunks(bytes: Buffer, lengths: readonly number[]): Buffer[] {
  const chunks: Buffer[] = [];
  for (let at = 0, i = 0; at < bytes.length; i++) {
    const length = lengths[i % lengths.length] ?? 1;
    chunks.push(bytes.subarray(at, at + length));
    at += length;
  }
  return chunks;
}

const anyFrameBodies = fc.array(fc.uint8Array({ minLength: 1, maxLength: 300 }).map((bytes) => Buffer.from(bytes)));

describe('frame decoder', () => {
  it('decodes the same bodies however the stream is split into chunks', async () => {
    const lengths = fc.array(fc.integer({ min: 1, max: 50 }), { minLength: 1 });
    await fc.assert(
      fc.property(anyFrameBodies, lengths, (sent, chunkLengths) => {
        const decoded = decodeChunks(splitIntoChunks(Buffer.concat(sent.map(encodeFrame)), chunkLengths));
        expect(decoded.fault).to.equal(null);
        expect(decoded.bodies).to.deep.equal(sent);
      }),
    );
  });

  it('decodes the same bodies if the stream arrives one byte at a time', () => {
    const sent = [Buffer.from('a'), Buffer.alloc(999, 7), Buffer.from('end')];
    expect(decodeChunks(splitIntoChunks(Buffer.concat(sent.map(encodeFrame)), [1])).bodies).to.deep.equal(sent);
  });

  it('emits no body before its last byte has arrived', () => {
    const bytes = encodeFrame(Buffer.from('body'));
    for (let length = 0; length < bytes.length; length++)
      expect(decodeChunks([bytes.subarray(0, length)]).bodies, `${length} bytes`).to.deep.equal([]);
    expect(decodeChunks([bytes]).bodies).to.have.length(1);
  });

  it('accepts a body at the size limit, and rejects a larger frame from its header alone', () => {
    expect(decodeChunks([encodeFrame(Buffer.alloc(1000))]).bodies).to.have.length(1);
    const oversized = decodeChunks([encodeHeader(1001)]);
    expect(oversized.fault?.code).to.equal('FRAME_TOO_BIG');
    expect(oversized.bodies).to.deep.equal([]);
  });

  it('rejects an oversized frame whose header arrives one byte at a time', () => {
    expect(decodeChunks(splitIntoChunks(encodeHeader(0xffff_ffff), [1])).fault?.code).to.equal('FRAME_TOO_BIG');
  });

  it('rejects a frame of length 0', () => {
    expect(decodeChunks([encodeHeader(0)]).fault?.code).to.equal('BAD_FRAME');
  });

  it('emits the bodies before an error, none after it, and returns the same error for later input', () => {
    const decoder = new FrameDecoder(10);
    const decoded: Buffer[] = [];
    const bytes = Buffer.concat([encodeFrame(Buffer.from('good')), encodeHeader(11), encodeFrame(Buffer.from('late'))]);
    const fault = decoder.push(bytes, (body) => decoded.push(body));
    expect(fault?.code).to.equal('FRAME_TOO_BIG');
    expect(decoder.push(encodeFrame(Buffer.from('later')), (body) => decoded.push(body))).to.equal(fault);
    expect(decoded.map(String)).to.deep.equal(['good']);
  });

  it('applies a size limit that the callback has raised to the next frame, even within the same chunk', () => {
    const decoder = new FrameDecoder(5);
    const decoded: number[] = [];
    const fault = decoder.push(Buffer.concat([encodeFrame(Buffer.alloc(5)), encodeFrame(Buffer.alloc(50))]), (body) => {
      decoder.limit = 50;
      decoded.push(body.length);
    });
    expect(fault).to.equal(null);
    expect(decoded).to.deep.equal([5, 50]);
  });

  it('emits bodies that stay intact when the input buffer is reused', async () => {
    await fc.assert(
      fc.property(anyFrameBodies, fc.integer({ min: 1, max: 40 }), (sent, length) => {
        const decoder = new FrameDecoder(1000);
        const decoded: Buffer[] = [];
        for (const chunk of splitIntoChunks(Buffer.concat(sent.map(encodeFrame)), [length])) {
          decoder.push(chunk, (body) => decoded.push(body));
          // Overwrite the chunk, because a socket reuses this memory for its next read.
          chunk.fill(0);
        }
        expect(decoded).to.deep.equal(sent);
      }),
    );
  });

  it('offers a body that is entirely within one chunk to the in-place reader, and copies other bodies', () => {
    const bytes = Buffer.concat(['short', 'long one', 'last'].map((text) => encodeFrame(Buffer.from(text))));
    const events: string[] = [];
    const readInPlace = (chunk: Buffer, start: number, end: number) => {
      const text = chunk.toString('latin1', start, end);
      if (text.length > 5) return false;
      events.push(`in place: ${text}`);
      return true;
    };
    const decoder = new FrameDecoder(1000);
    for (const chunk of [bytes.subarray(0, -1), bytes.subarray(-1)])
      decoder.push(chunk, (body) => events.push(`copied: ${body}`), readInPlace);
    expect(events).to.deep.equal(['in place: short', 'copied: long one', 'copied: last']);
  });

  it('does not allocate the full length that a header claims before the data arrives', () => {
    const before = process.memoryUsage().arrayBuffers;
    const decoders = Array.from({ length: 64 }, () => new FrameDecoder(LIMITS.frame_bytes_max));
    for (const decoder of decoders)
      decoder.push(Buffer.concat([encodeHeader(LIMITS.frame_bytes_max), Buffer.from('x')]), () => {});
    const bytesPerDecoder = (process.memoryUsage().arrayBuffers - before) / decoders.length;
    expect(bytesPerDecoder).to.be.below(LIMITS.frame_bytes_max / 8);
  });

  it('copies a large body that arrives in tiny chunks at most three times', () => {
    const body = Buffer.alloc(LIMITS.frame_bytes_max, 1);
    const decoder = new FrameDecoder(LIMITS.frame_bytes_max);
    let copied = 0;
    const copy = Buffer.prototype.copy;
    Buffer.prototype.copy = function (this: Buffer, ...rest: Parameters<typeof copy>) {
      const bytes = copy.apply(this, rest);
      copied += bytes;
      return bytes;
    };
    try {
      for (const chunk of splitIntoChunks(encodeFrame(body), [64])) decoder.push(chunk, () => {});
    } finally {
      Buffer.prototype.copy = copy;
    }
    expect(copied).to.be.within(body.length, 3 * body.length);
  });
});

describe('frame writer', () => {
  it('reuses its buffer only after reuse() is called', () => {
    const writer = new FrameWriter();
    const flush = (text: string) => {
      writer.add(Buffer.from(text));
      return writer.take() ?? Buffer.alloc(0);
    };
    const first = flush('one');
    const second = flush('two');
    expect([first, second].map(String)).to.deep.equal(
      [encodeFrame(Buffer.from('one')), encodeFrame(Buffer.from('two'))].map(String),
    );
    writer.reuse();
    const third = flush('and three');
    expect(third).to.deep.equal(encodeFrame(Buffer.from('and three')));
    expect([third.buffer === second.buffer, third.buffer === first.buffer]).to.deep.equal([true, false]);
  });

  it('does not reuse the buffer of a large flush for its next small flush', () => {
    const writer = new FrameWriter();
    writer.add(Buffer.alloc(10_000, 1));
    const large = writer.take() as Buffer;
    const copy = Buffer.from(large);
    writer.reuse();
    writer.add(Buffer.from('small'));
    writer.take();
    // Compare the contents, because Node.js 24 can allocate both buffers from one pool.
    expect(large.equals(copy), 'the large buffer is unchanged').to.equal(true);
  });

  it('passes the buffer of a large flush to another writer after reuse()', () => {
    const flush = (fill: number, writer = new FrameWriter()) => {
      writer.add(Buffer.alloc(20_000, fill));
      return writer.take() as Buffer;
    };
    const writer = new FrameWriter();
    const first = flush(1, writer);
    flush(2);
    expect(
      first.equals(encodeFrame(Buffer.alloc(20_000, 1))),
      'a buffer that is still in flight is unchanged',
    ).to.equal(true);
    writer.reuse();
    writer.reuse();
    const [second, third] = [flush(3), flush(4)];
    expect([second.buffer === first.buffer, third.buffer === first.buffer]).to.deep.equal([true, false]);
    expect(second.equals(encodeFrame(Buffer.alloc(20_000, 3)))).to.equal(true);
  });

  it('pools at most 8 large buffers, and no very large buffer', () => {
    const pooledCount = (bytes: number) => {
      const writers = Array.from({ length: 20 }, () => new FrameWriter());
      const flush = (writer: FrameWriter) => {
        writer.add(Buffer.alloc(bytes));
        return writer.take() as Buffer;
      };
      const first = writers.map(flush);
      const isReused = ({ buffer, byteOffset }: Buffer) =>
        first.some((earlier) => earlier.buffer === buffer && earlier.byteOffset === byteOffset);
      for (const writer of writers) writer.reuse();
      return writers.map(() => flush(new FrameWriter())).filter(isReused).length;
    };
    expect([pooledCount(20_000), pooledCount(100_000)]).to.deep.equal([8, 0]);
  });

  it('concatenates several length-prefixed frames into one buffer', async () => {
    await fc.assert(
      fc.property(anyFrameBodies, (sent) => {
        const writer = new FrameWriter();
        for (const body of sent) writer.add(body);
        const bytes = writer.take();
        expect(bytes ?? Buffer.alloc(0)).to.deep.equal(Buffer.concat(sent.map(encodeFrame)));
      }),
    );
  });

  it('returns null from take() if nothing was added', () => {
    const writer = new FrameWriter();
    expect(writer.take()).to.equal(null);
    writer.add(Buffer.from('x'));
    expect(writer.bytes).to.equal(5);
    writer.take();
    expect(writer.bytes).to.equal(0);
    expect(writer.take()).to.equal(null);
  });

  it('copies added bodies, and does not overwrite a buffer that was taken', () => {
    const writer = new FrameWriter();
    const body = Buffer.from('first');
    writer.add(body);
    body.fill(0);
    const first = writer.take();
    writer.add(Buffer.from('other'));
    writer.take();
    expect(first).to.deep.equal(encodeFrame(Buffer.from('first')));
  });

  it('passes a large payload through without copying it, in order with the other frames', () => {
    const [before, after] = [Buffer.from('before'), Buffer.from('after')];
    for (const length of [1, 100_000]) {
      const writer = new FrameWriter();
      const long = Buffer.alloc(length, 7);
      writer.add(before);
      const start = writer.begin(before.length);
      writer.endWith(writer.position + before.copy(start, writer.position), [long, after]);
      writer.add(after);
      const expected = Buffer.concat([before, Buffer.concat([before, long, after]), after].map(encodeFrame));
      expect(writer.bytes).to.equal(expected.length);
      const parts = writer.takeParts();
      expect(Buffer.concat(parts)).to.deep.equal(expected);
      expect(parts.includes(long)).to.equal(length > 1);
      expect(writer.take()).to.equal(null);
    }
  });

  it('throws for a frame above the size limit, and keeps the other frames', () => {
    const writer = new FrameWriter();
    writer.add(Buffer.from('good'));
    expect(() => writer.add(Buffer.alloc(LIMITS.frame_bytes_max + 1)))
      .to.throw()
      .with.property('code', 'FRAME_TOO_BIG');
    expect(writer.take()).to.deep.equal(encodeFrame(Buffer.from('good')));
  });
});
