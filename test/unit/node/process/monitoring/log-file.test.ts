/**
 * Tests the node's diagnostic log file. On a full disk it buffers a bounded amount of output and never blocks the node.
 */
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { LogFile } from '../../../../../node/process/monitoring/log-file.js';
import { itIf } from '../../../../support/conditional-tests.js';
import { until } from '../../../../support/until.js';

describe('diagnostic log file', () => {
  let directory: string;
  let path: string;
  let fd: number;
  const readLog = () => fs.readFileSync(path, 'utf8');

  beforeEach(() => {
    directory = fs.mkdtempSync(join(tmpdir(), 'log-file-'));
    path = join(directory, 'node.log');
    fd = fs.openSync(path, 'a');
  });

  afterEach(() => {
    fs.closeSync(fd);
    fs.rmSync(directory, { recursive: true });
  });

  it('writes all lines in order, including lines flushed at exit', async () => {
    const log = new LogFile(fd);
    log.write('first\n');
    log.write('second\n');
    await until('both are written', () => readLog() === 'first\nsecond\n');
    log.write('last\n');
    log.flush();
    expect(readLog()).to.equal('first\nsecond\nlast\n');
  });

  describe('on a full disk', () => {
    const { write } = fs;
    /** Remaining free space on the fake disk. */
    let free_bytes: number;

    beforeEach(() => {
      free_bytes = 8;
      Object.assign(fs, {
        write: (...call: [number, Buffer, (error: Error | null, written: number) => void]) => {
          // Writes to other files in this process are not affected.
          if (call[0] !== fd) return write(...call);
          const [, bytes, done] = call;
          if (free_bytes === 0) return setImmediate(done, Object.assign(new Error('no space'), { code: 'ENOSPC' }), 0);
          const part = bytes.subarray(0, free_bytes);
          free_bytes -= part.length;
          return write(fd, part, done);
        },
      });
    });

    afterEach(() => {
      Object.assign(fs, { write });
    });

    it('resumes when space is freed, and counts the lines dropped at the buffer limit', async () => {
      const log = new LogFile(fd);
      log.write('first line\n');
      await until('the bytes that fit are written', () => readLog() === 'first li');
      // `LogFile` may not know yet that part of the first line is written, so the whole line counts towards its buffer
      // limit.
      log.write(`${'x'.repeat((1 << 20) - 'first line\n'.length - 1)}\n`);
      log.write('one too many\n');
      expect(log.droppedLines).to.equal(1);
      free_bytes = Number.POSITIVE_INFINITY;
      await until('the rest is written', () => /^first line\nx+\n$/.test(readLog()));
    });
  });

  itIf({ '/dev/full': fs.existsSync('/dev/full') }, 'returns from a flush even if the disk is full', () => {
    const full = fs.openSync('/dev/full', 'a');
    const log = new LogFile(full);
    log.write('last words\n');
    log.flush();
    fs.closeSync(full);
  });
});
