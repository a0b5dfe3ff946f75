/** Tests the lines of the gateway's access log, and its memory limit. */
import { randomBytes, randomUUID } from 'node:crypto';
import { Writable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { formatReceipt } from '../../../../protocol/schema/receipt.js';
import { AccessLog, redactPath } from '../../../../tui/gateway/access-log.js';
import { OutputWriter } from '../../../../tui/line-mode/output-writer.js';

const REQUEST = { remote: '::1', method: 'GET', url: '/', route: 'other', status: 200, duration_ms: 1, aborted: false };
const escapeAll = (text: string) => Buffer.from(text).toString('hex').replace(/../g, '%$&');

describe("the gateway's access log", () => {
  function createLog() {
    const lines: string[] = [];
    const stream = new Writable({
      write(chunk, _, done) {
        lines.push(String(chunk));
        done();
      },
    });
    return { lines, stream, log: new AccessLog(new OutputWriter(stream)) };
  }

  const key = randomBytes(32).toString('base64url');
  const CREDENTIALS = {
    'a secret': [`ann@concord/${key}`, '/v1/keys/ann@concord/REDACTED'],
    'the confidential part of a secret': [key.slice(0, 22), '/v1/keys/REDACTED'],
    'a UUID': [randomUUID(), '/v1/keys/REDACTED'],
    'a receipt': [formatReceipt({ group: 's12', queue: 'mail/v2.x', id: 7, delivery: 1 }), '/v1/keys/REDACTED'],
  } as const;
  for (const [name, [text, expected]] of Object.entries(CREDENTIALS))
    it(`redacts ${name} in a path, however it is percent-encoded`, () => {
      for (const written of [text, encodeURIComponent(text), escapeAll(text), encodeURIComponent(escapeAll(text))])
        expect(redactPath(`/v1/keys/${written}`), written).to.equal(expected);
    });

  it('keeps ordinary names, and omits the query', () => {
    const path = '/v1/queues/customer-notification-emails%20%C3%A9/jobs/17';
    expect(redactPath(`${path}?token=short`)).to.equal(path);
  });

  it('omits a very long path instead of truncating it', () => {
    expect(redactPath('/a'.repeat(600))).to.equal('REDACTED');
  });

  it('writes one line of printable ASCII, whatever the path contains', () => {
    const { lines, log } = createLog();
    const url = '/"\\\n\x1b[2J\x7f\x9b\u2028%0A';
    log.record({ ...REQUEST, url });
    expect(lines.join('')).to.match(/^[ -~]+\n$/);
    expect(JSON.parse(lines.join('')).path).to.equal(url);
  });

  it('drops and counts lines while the output is stalled, and resumes afterwards', async () => {
    const { lines, stream, log } = createLog();
    stream.cork();
    for (let i = 0; i < 20_000; i++) log.record(REQUEST);
    expect(stream.writableLength).to.be.below(1.1 * 2 ** 20);
    stream.uncork();
    await setImmediate();
    const dropped = 20_000 - lines.length;
    log.record(REQUEST);
    expect(JSON.parse(lines.at(-1) ?? '').dropped).to.equal(dropped);
  });

  it('counts lines as dropped after the output has failed', () => {
    const { stream, log } = createLog();
    stream.emit('error', new Error('no space left on device'));
    log.record(REQUEST);
    expect(log.droppedCount).to.equal(1);
  });
});
