/** Tests that output which is not being read takes bounded memory. */
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { OutputWriter } from '../../../../tui/line-mode/output-writer.js';

describe('an output writer whose reader has stalled', () => {
  it('drops messages beyond its backlog limit, and reports their number when the reader continues', async () => {
    const stream = new PassThrough({ highWaterMark: 1 });
    const writer = new OutputWriter(stream, 10);
    for (let i = 0; i < 100; i++) void writer.writeLine(`line ${i}`);
    const output = text(stream);
    await writer.flush();
    stream.end();
    expect(await output).to.equal(
      'line 0\nline 1\n\nwarning: messages dropped while the output was not being read: 98\n',
    );
  });
});
