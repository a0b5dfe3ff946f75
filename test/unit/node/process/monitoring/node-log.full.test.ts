/** Tests a node's log output: levels, destinations, rotation, and a blocked or closed standard output. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { openNodeLog } from '../../../../../node/process/monitoring/log.js';
import { validateLogDestination } from '../../../../../node/process/monitoring/log-destination.js';
import type { LogWriterMode } from '../../../../support/processes/log-writer.js';
import { patch } from '../../../../support/stub.js';
import { until } from '../../../../support/until.js';

describe('node log output', () => {
  let directory: string;
  /** A rotation can rename the file at any time, so checking first that it exists would not help. */
  function readLogFile(name: string): string {
    try {
      return fs.readFileSync(join(directory, name), 'utf8');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
      throw error;
    }
  }
  const loggedEvents = (name: string) => [...readLogFile(name).matchAll(/"msg":"(.*?)"/g)].map(([, event]) => event);

  beforeEach(() => {
    directory = fs.mkdtempSync(join(tmpdir(), 'node-log-'));
  });
  afterEach(() => fs.rmSync(directory, { recursive: true }));

  for (const [log_level, expected] of [
    ['info', ['role', 'peer down', 'internal error', 'audit']],
    ['warn', ['peer down', 'internal error', 'audit']],
    ['error', ['internal error', 'audit']],
  ] as const)
    it(`writes audit records, and events at level ${log_level} or above`, () => {
      const log = openNodeLog(directory, 'n1', { log_level });
      for (const event of ['role', 'peer down', 'internal error', 'audit'] as const) log.event(event, {});
      log.flush();
      expect(loggedEvents('node.log')).to.deep.equal(expected);
    });

  it('escapes control and invisible characters in audit records and errors, and keeps their values', () => {
    const target = '\n\u001b\u007f\u009b\u202e\u2028\u2029';
    const log = openNodeLog(directory, 'n1');
    log.event('audit', { target });
    log.error(new Error(target), 'failed');
    log.flush();
    expect(readLogFile('node.log')).to.match(/^([ -~]+\n){2}$/);
    const [audit, failure] = readLogFile('node.log')
      .split('\n', 2)
      .map((line) => JSON.parse(line));
    expect([audit.target, failure.err.message]).to.deep.equal([target, target]);
  });

  it('keeps its lines in order if the node exits while a background write is in flight', async () => {
    const log = openNodeLog(directory, 'n1');
    const { write } = fs;
    let resumeWrite: (() => void) | undefined;
    const holdWrite = (...args: unknown[]) => {
      resumeWrite = () => Reflect.apply(write, fs, args);
    };
    patch(fs, { write: holdWrite as typeof write });
    log.event('role', {});
    await until('the background write starts', () => resumeWrite !== undefined).finally(() => patch(fs, { write }));
    setImmediate(() => resumeWrite?.());
    await log.whenIdle();
    log.event('stopped', {});
    log.flush();
    expect(loggedEvents('node.log')).to.deep.equal(['role', 'stopped']);
  });

  it('names the log_file setting in the error if the file cannot be opened', () => {
    expect(() => openNodeLog(directory, 'n1', { log_file: join(directory, 'no/such.log') })).to.throw(
      /such.log.*log_file/,
    );
  });

  it('rejects a destination that is a directory, or is in a missing directory other than the data directory', () => {
    const data = join(directory, 'data');
    const missing = join(directory, 'no/such.log');
    expect(() => validateLogDestination(tmpdir(), '/var/lib/concord')).to.throw(/is a directory/);
    expect(() => validateLogDestination(missing, data)).to.throw(/create the directory/);
    expect(() => openNodeLog(directory, 'n1', { log_file: missing })).to.throw(/create the directory/);
    validateLogDestination(join(data, 'my.log'), data);
  });

  it('logs a warning to the old file if reopening the path fails', async () => {
    const log = openNodeLog(directory, 'n1');
    fs.renameSync(join(directory, 'node.log'), join(directory, 'node.log.1'));
    fs.mkdirSync(join(directory, 'node.log'));
    log.reopen();
    await until('the warning is written', () => loggedEvents('node.log.1').includes('log not reopened'));
  });

  it('writes to a new file after the old one was moved and the log reopened', async () => {
    const log = openNodeLog(directory, 'n1');
    log.event('stopped', {});
    log.flush();
    fs.renameSync(join(directory, 'node.log'), join(directory, 'node.log.1'));
    log.reopen();
    log.event('starting', {});
    await until('the new file has the line', () => loggedEvents('node.log').length === 1);
    expect(loggedEvents('node.log.1')).to.deep.equal(['stopped']);
  });

  it('rotates node.log to node.log.old at the maximum size, replacing the previous node.log.old', async () => {
    fs.writeFileSync(join(directory, 'node.log.old'), 'oldest\n');
    fs.writeFileSync(join(directory, 'node.log'), 'older\n'.repeat(30));
    openNodeLog(directory, 'n1', { log_file_bytes: 200 }).event('starting', {});
    await until('the line is written', () => loggedEvents('node.log').length === 1);
    expect(readLogFile('node.log')).not.to.contain('older');
    expect(readLogFile('node.log.old')).to.equal('older\n'.repeat(30));
  });

  describe('in a child process', () => {
    const WRITER_PATH = fileURLToPath(new URL('../../../../support/processes/log-writer.js', import.meta.url));
    const spawnWriter = (mode: LogWriterMode) =>
      spawn(process.execPath, [WRITER_PATH, directory, mode], { stdio: ['ignore', 'pipe', 'inherit'] });

    it('writes to standard output if that is the systemd journal', async () => {
      expect(await text(spawnWriter('journal').stdout)).to.contain('"msg":"starting"');
      expect(fs.readdirSync(directory)).to.deep.equal([]);
    });

    it('writes to node.log, not to the journal, if the systemd environment variables were only inherited from a parent', async () => {
      expect(await text(spawnWriter('inherited').stdout)).to.equal('');
      expect(loggedEvents('node.log')).to.deep.equal(['starting']);
    });

    for (const state of ['blocked', 'closed'])
      it(`lets the process run and exit if standard output is ${state}`, async () => {
        const child = spawnWriter('flood');
        if (state === 'closed') child.stdout.destroy();
        expect(await once(child, 'exit')).to.deep.equal([0, null]);
      });
  });
});
