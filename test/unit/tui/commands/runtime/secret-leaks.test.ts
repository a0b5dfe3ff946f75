/**
 * Tests that secrets stay out of recordings, history files and errors. Also tests that saved backups and recordings are
 * readable only by their owner, and never replace an unrelated file.
 */
import {
  chmodSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { inspect } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { expect } from 'chai';
import { BackupWriter } from '../../../../../protocol/backup/backup-format.js';
import { connect } from '../../../../../protocol/client/index.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { redactSecrets } from '../../../../../protocol/secrets/secret-text.js';
import { errorReply, successReply } from '../../../../../tui/commands/runtime/execute.js';
import { resolveDestination } from '../../../../../tui/platform/local-file.js';
import { BACKUP_FILE, RECORDING_FILE, savePrivateFile } from '../../../../../tui/platform/private-file.js';
import { openHistory } from '../../../../../tui/screen/history-file.js';
import { buildRecording } from '../../../../../tui/screen/recording/recording.js';
import { decodeRecording, encodeRecording } from '../../../../../tui/screen/recording/recording-file.js';
import type { RecordedAction } from '../../../../../tui/screen/state/reducer.js';
import { until } from '../../../../support/until.js';

const SECRET_KEY = 'q3Vx-9LkTz_0bWn7HcYe2AuJr5MdPo8sGi1fKv4XyB6';
const SECRET = `ann@concord/${SECRET_KEY}`;
const SECRET_KEY_PREFIX = SECRET_KEY.slice(0, 12);

/** Returns the bytes of a recording that contains one command and its result. */
function recordCommand(line: string, result: unknown): Buffer {
  const told: RecordedAction[] = [
    { kind: 'output', change: { do: 'queued', id: 1, line } },
    { kind: 'output', change: { do: 'replied', id: 1, reply: successReply(line, { result }, 1) } },
    { kind: 'tick' },
  ];
  return encodeRecording(
    buildRecording(
      'test',
      told.map((event, i) => ({ action: event, at: i * 4000, wall: i * 4000 })),
    ),
  );
}

describe('secrets and local files', () => {
  let directory = '';
  const path = (name: string) => join(directory, name);
  const modeOf = (name: string) => statSync(path(name)).mode & 0o777;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-private-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it('redacts secrets, invitations and truncated secrets, but not ordinary paths', () => {
    expect(redactSecrets(`a ${SECRET}, h:1/${SECRET} ${SECRET.slice(0, 30)}…`)).to.equal(
      'a ann@concord/REDACTED, h:1/ann@concord/REDACTED ann@concord/REDACTED…',
    );
    expect(redactSecrets('deploy@host/release-notes-2026')).to.equal('deploy@host/release-notes-2026');
  });

  it('keeps secrets in typed lines, results and bytes out of a recording', () => {
    const file = recordCommand(`write k ${SECRET}`, { secret: SECRET, value: Buffer.from(`\0${SECRET}`) });
    expect(gunzipSync(file).toString()).to.not.contain(SECRET_KEY_PREFIX);
    const replay = decodeRecording(file, 'file');
    expect(replay.stateAt(replay.endTime).output[0]).to.have.deep.nested.property('reply.result', {
      secret: 'ann@concord/REDACTED',
      value: Buffer.from('\0ann@concord/REDACTED'),
    });
  });

  it('keeps a secret that is pasted as two lines out of a recording', () => {
    for (let splitAt = 1; splitAt < SECRET.length; splitAt++) {
      const typed = [SECRET.slice(0, splitAt), SECRET.slice(splitAt)].map((line, id) => {
        return { action: { kind: 'output', change: { do: 'queued', id, line } } as const, at: id * 6000, wall: 0 };
      });
      expect(gunzipSync(encodeRecording(buildRecording('test', typed))).toString(), `${splitAt}`).to.not.contain(
        SECRET_KEY.slice(12, 22),
      );
    }
  });

  for (const flag of ['--absent ada@example.com', '--absent=ada@example.com', '--absent "\\"ada@example.com']) {
    const line = `compact --purge --absent x ${flag} --yes`;

    it(`keeps the text of ${flag} out of a reply, and with the findings out of a recording`, () => {
      const found = [{ kind: 'key', name: 'user:ada@example.com', id: null, part: 'name or value' }];
      const file = recordCommand(line, [{ node: 'n1', error: null, found }]);
      const replies = [successReply(line, { result: [] }, 1), errorReply(line, new ConcordError('CONFIRM'), null)];
      expect(`${gunzipSync(file)}${JSON.stringify(replies)}`).to.not.contain('ada@');
      const replay = decodeRecording(file, 'file');
      expect(replay.stateAt(replay.endTime).output[0]).to.have.nested.property('reply.result[0].node', 'n1');
    });

    it(`keeps a line with ${flag} out of the history file`, async () => {
      writeFileSync(path('history'), '');
      const history = openHistory(path('history'));
      for (const typed of [line, 'nodes']) history.add(typed);
      await until('the last line is stored', () => readFileSync(path('history'), 'utf8').endsWith('nodes\n'));
      expect(readFileSync(path('history'), 'utf8')).to.equal('nodes\n');
    });
  }

  it('keeps a syntax error that quotes the text of --absent out of a recording', () => {
    const line = 'compact --purge --absent Ada Lovelace';
    const reply = errorReply(line, new ConcordError('USAGE', 'omit Lovelace'), null);
    const action: RecordedAction = { kind: 'output', change: { do: 'replied', id: 1, reply } };
    const file = encodeRecording(buildRecording('test', [{ action, at: 0, wall: 0 }]));
    expect(gunzipSync(file).toString()).to.contain('USAGE').and.not.contain('Lovelace');
  });

  it('keeps secrets out of errors', async () => {
    const error = new ConcordError('USAGE', `what is ${SECRET}`, { details: { names: [SECRET] } });
    expect(JSON.stringify(errorReply(SECRET, error, null))).to.not.contain(SECRET_KEY_PREFIX);
    expect(inspect(await connect({ nodes: [SECRET] }).catch((thrown) => thrown))).to.not.contain(SECRET_KEY_PREFIX);
  });

  it('keeps secrets out of the history file, removes stored secrets, and restricts the file mode to 0600', async () => {
    writeFileSync(path('history'), `size\n${SECRET}\n`, { mode: 0o644 });
    const history = openHistory(path('history'));
    expect(await history.load()).to.deep.equal(['size']);
    history.add(`write k ${SECRET}`);
    history.add(SECRET.slice(0, 26));
    history.add(SECRET.slice(26));
    history.add('nodes');
    await until('the history is rewritten', () => readFileSync(path('history'), 'utf8') === 'size\nnodes\n');
    expect(modeOf('history')).to.equal(0o600);
  });

  for (const kind of [BACKUP_FILE, RECORDING_FILE])
    describe(`saving a ${kind.name}`, () => {
      const bytes = () => (kind === BACKUP_FILE ? new BackupWriter().begin('concord', 1) : recordCommand('size', 0));
      const write = async (name: string, force = false, read = () => Readable.from([bytes()])) =>
        savePrivateFile(read, await resolveDestination(name, path(name)), { kind, force }).catch(
          (error: Error) => error.message,
        );

      it('sets mode 0600, even when replacing an older file with a wider mode', async () => {
        await write('file');
        expect(modeOf('file')).to.equal(0o600);
        chmodSync(path('file'), 0o664);
        expect([await write('file'), modeOf('file')]).to.deep.equal([undefined, 0o600]);
      });

      it('replaces an unrelated file, directly or through a symlink, only with --force', async () => {
        writeFileSync(path('notes'), 'text');
        symlinkSync('notes', path('link'));
        for (const name of ['notes', 'link']) expect(await write(name)).to.contain(`is not a ${kind.name}`);
        expect(readFileSync(path('notes'), 'utf8')).to.equal('text');
        expect([await write('link', true), modeOf('notes')]).to.deep.equal([undefined, 0o600]);
      });

      it('does not replace an unrelated file that appears during the write', async () => {
        const read = () => {
          expect(readdirSync(directory).map(modeOf)).to.deep.equal([0o600]);
          writeFileSync(path('file'), 'text');
          return Readable.from([bytes()]);
        };
        expect(await write('file', false, read)).to.contain(`is not a ${kind.name}`);
        expect(readdirSync(directory)).to.deep.equal(['file']);
      });
    });
});
