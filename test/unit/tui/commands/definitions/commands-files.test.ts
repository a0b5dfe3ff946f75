/** Tests how the file commands of the CLI use local files, standard input and standard output. */
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  createReadStream,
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
import { buffer, text } from 'node:stream/consumers';
import { expect } from 'chai';
import type {
  FileInfo,
  FileSource,
  FileState,
  Files,
  FileVersion,
  PutOptions,
} from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { ProgressMeter } from '../../../../../tui/commands/definitions/progress-meter.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import type { CommandContext, RawStreams } from '../../../../../tui/connection/command-call.js';
import { stub } from '../../../../support/stub.js';
import { createCommandContext, FakeCluster } from '../../../../support/tui/command-fakes.js';

const NEVER_ABORTED = new AbortController().signal;

const FILE_STATE: Omit<FileState, 'path' | 'size'> = {
  version: 3,
  sha256: 'ab'.repeat(32),
  on: ['n1', 'n2'],
  missing: ['n3'],
  age_ms: 0,
  modified_at: 1_800_000_000_000,
  expires_at: null,
};

describe('CLI file commands', () => {
  let directory = '';
  const localPath = (name: string) => join(directory, name);

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'files-words-'));
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  /**
   * Creates a CLI on a fake cluster in which every file has `content`. If `content` throws, the download fails midway.
   */
  function createCli(content: () => Iterable<string>, streams?: RawStreams, versions: readonly FileVersion[] = []) {
    const puts: { path: string; bytes: string; ifVersion: number | undefined; copies: string | undefined }[] = [];
    const attributes = new Map<string, Pick<FileInfo, 'contentType' | 'metadata'>>();
    const files: Partial<Files> = {
      stat: async (path) => ({ path, size: 3, ...FILE_STATE, contentType: '', metadata: {}, ...attributes.get(path) }),
      async put(
        path: string,
        source: FileSource,
        { ifVersion, copies, contentType = '', metadata = {} }: PutOptions = {},
      ) {
        attributes.set(path, { contentType, metadata });
        const bytes = 'file' in source ? readFileSync(source.file) : await buffer(source as Readable);
        puts.push({ path, bytes: bytes.toString(), ifVersion, copies });
        return { path, size: bytes.length, ...FILE_STATE };
      },
      get(path: string) {
        const size = path === 'large' ? 2e6 : 5;
        return Object.assign(Readable.from(bytesOf(content), { objectMode: false }), {
          file: Promise.resolve({ path, size, ...FILE_STATE, contentType: '', metadata: {} }),
          node: 'n2',
        });
      },
    };
    files.versions = async () => versions;
    const context: CommandContext = {
      ...createCommandContext(Object.assign(new FakeCluster(), { files: files as Files })),
      ...(streams && { streams }),
    };
    return { puts, attributes, run: (line: string, signal = NEVER_ABORTED) => executeLine(line, context, signal) };
  }

  function* bytesOf(content: () => Iterable<string>): Generator<Buffer> {
    for (const text of content()) yield Buffer.from(text);
  }

  const helloContent = () => ['hel', 'lo'];
  function* failingContent(): Generator<string> {
    yield 'hel';
    throw new Error('connection lost');
  }

  it('uploads a local file with `put`, or standard input at most once', async () => {
    writeFileSync(localPath('a'), 'from a file');
    let input: Readable | null = Readable.from([Buffer.from('from a pipe')]);
    const take = () => {
      const taken = input;
      input = null;
      return taken;
    };
    const { puts, run } = createCli(helloContent, { input: take, output: null });
    expect(await run(`put ${localPath('a')} docs/a --create --w all`)).to.include({ ok: true });
    expect(await run('put - docs/b --if-version 3')).to.include({ ok: true });
    expect((await run('put - docs/c')).error).to.include({ code: 'USAGE' });
    expect(puts).to.deep.equal([
      { path: 'docs/a', bytes: 'from a file', ifVersion: 0, copies: 'all' },
      { path: 'docs/b', bytes: 'from a pipe', ifVersion: 3, copies: undefined },
    ]);
    expect((await run('put a b --create --if-version 1')).error).to.include({ code: 'USAGE' });
    expect((await run('put a /b')).error?.message).to.include('begins with /');
  });

  it('suggests `read` if `get` finds no file and was given neither a destination nor a version', async () => {
    const { run } = createCli(() => {
      throw new ConcordError('NO_SUCH_FILE', 'no such file');
    });
    const cwd = process.cwd();
    process.chdir(directory);
    try {
      const { error } = await run('get city');
      expect(error?.code).to.equal('NO_SUCH_FILE');
      expect(error?.message).to.contain('`read city`');
      for (const line of ['get city copy', 'get city --version 2'])
        expect((await run(line)).error?.message, line).to.equal('no such file');
    } finally {
      process.chdir(cwd);
    }
  });

  it('suggests `write` if the local file of `put` does not exist and has no extension', async () => {
    const put = () => Promise.reject(new ConcordError('LOCAL_FILE', 'unreadable'));
    const context = createCommandContext(Object.assign(new FakeCluster(), { files: stub<Files>({ put }) }));
    const errorOf = async (line: string) => (await executeLine(line, context, NEVER_ABORTED)).error;
    const error = await errorOf('put city Oslo');
    expect(error?.code).to.equal('LOCAL_FILE');
    expect(error?.message).to.contain('`write city <value>`');
    expect((await errorOf('put logo.png img/logo.png'))?.message).to.equal('unreadable');
    expect((await errorOf(`put ${directory} docs`))?.message).to.equal(
      `unreadable. To upload its files, use \`put ${directory} docs --recursive\``,
    );
  });

  it('stores the content type and metadata with `put`, and shows them with `stat`', async () => {
    writeFileSync(localPath('a'), 'png');
    const { attributes, run } = createCli(helloContent);
    await run(`put ${localPath('a')} img/a --content-type image/png --metadata {owner: "ada"}`);
    expect(attributes.get('img/a')).to.deep.equal({ contentType: 'image/png', metadata: { owner: 'ada' } });
    expect((await run('stat img/a')).result).to.deep.include({ contentType: 'image/png', metadata: { owner: 'ada' } });
  });

  it('clears the content type and metadata if `put` is given empty values for them', async () => {
    writeFileSync(localPath('a'), 'png');
    const { attributes, run } = createCli(helloContent);
    await run(`put ${localPath('a')} img/a --content-type "" --metadata {}`);
    expect(attributes.get('img/a')).to.deep.equal({ contentType: '', metadata: {} });
  });

  it('downloads a whole file with `get`, and replaces an existing file while keeping its mode', async () => {
    writeFileSync(localPath('old'), 'old');
    chmodSync(localPath('old'), 0o600);
    symlinkSync('old', localPath('link'));
    const { run } = createCli(helloContent);
    expect((await run(`get docs/a ${localPath('new')}`)).result).to.include({
      version: 3,
      from: 'n2',
      to: localPath('new'),
    });
    await run(`get docs/a ${localPath('link')}`);
    await run(`get docs/a ${directory}`);
    expect(readdirSync(directory).sort()).to.deep.equal(['a', 'link', 'new', 'old']);
    for (const name of ['a', 'link', 'new', 'old']) expect(readFileSync(localPath(name), 'utf8')).to.equal('hello');
    expect(statSync(localPath('old')).mode & 0o777).to.equal(0o600);
  });

  it('warns if `put` replaces a file with an empty file, and suggests the `revert` command', async () => {
    writeFileSync(localPath('empty'), '');
    const version = (version: number, size: number, sha256: string | null = 'ab') => ({
      version,
      size,
      sha256,
      age_ms: 0,
    });
    const notes = async (...before: FileVersion[]) =>
      (
        await createCli(helloContent, undefined, [version(3, 0), ...before]).run(
          `put ${localPath('empty')} "shop backup"`,
        )
      ).notes;
    expect(await notes(version(2, 1200))).to.deep.equal([
      'version 2 of "shop backup", 1.2 kB, was replaced by an empty file: `revert "shop backup" 2` restores it',
    ]);
    expect((await notes(version(2, 0), version(1, 5)))?.[0], 'a second empty upload').to.include(
      'revert "shop backup" 1',
    );
    expect(await notes()).to.equal(undefined);
    expect(await notes(version(2, 0, null), version(1, 5)), 'the file had been deleted').to.equal(undefined);
  });

  it('passes the expiry of `mv --expire` to the library', async () => {
    const expiries: unknown[] = [];
    const move: Files['move'] = async (_from, _to, options) => expiries.push(options?.expire_ms);
    const context = createCommandContext(Object.assign(new FakeCluster(), { files: stub<Files>({ move }) }));
    await executeLine('mv a b --expire 1h', context, NEVER_ABORTED);
    expect(expiries).to.deep.equal([3_600_000]);
  });

  it('follows a dangling symlink as the destination of `get`', async () => {
    symlinkSync('later', localPath('link'));
    const { run } = createCli(helloContent);
    expect(await run(`get docs/a ${localPath('link')}`)).to.include({ ok: true });
    expect(readdirSync(directory).sort()).to.deep.equal(['later', 'link']);
    expect(readFileSync(localPath('later'), 'utf8')).to.equal('hello');
  });

  it("gives the temporary file of `get` the replaced file's mode before writing any data", async () => {
    writeFileSync(localPath('secret'), 'old');
    chmodSync(localPath('secret'), 0o640);
    const modes: number[] = [];
    const { run } = createCli(function* () {
      yield 'hel';
      for (const name of readdirSync(directory)) modes.push(statSync(localPath(name)).mode & 0o777);
      yield 'lo';
    });
    expect(await run(`get docs/a ${localPath('secret')}`)).to.include({ ok: true });
    expect(modes).to.deep.equal([0o640, 0o640]);
  });

  it('writes `get` output to a FIFO once it has a reader, and can be cancelled until then', async () => {
    execFileSync('mkfifo', [localPath('pipe')]);
    const { run } = createCli(helloContent);
    const controller = new AbortController();
    const waiting = run(`get docs/a ${localPath('pipe')}`, controller.signal);
    setTimeout(() => controller.abort(), 50);
    expect((await waiting).error).to.include({ code: 'CANCELLED', definite: true });
    const [reply, read] = await Promise.all([
      run(`get docs/a ${localPath('pipe')}`),
      text(createReadStream(localPath('pipe'))),
    ]);
    expect([reply.ok, read]).to.deep.equal([true, 'hello']);
    expect(readdirSync(directory)).to.deep.equal(['pipe']);
  });

  it('leaves no temporary file and keeps the old file if `get` fails midway', async () => {
    writeFileSync(localPath('old'), 'old');
    const { run } = createCli(failingContent);
    for (const name of ['old', 'new']) {
      const { error } = await run(`get docs/a ${localPath(name)}`);
      expect(error).to.include({ code: 'LOCAL_FILE' });
      expect(error?.message).to.include('connection lost');
    }
    expect(readdirSync(directory)).to.deep.equal(['old']);
    expect(readFileSync(localPath('old'), 'utf8')).to.equal('old');
  });

  it('does not let `get` overwrite a file in the working directory without an explicit destination', async () => {
    const { run } = createCli(helloContent);
    expect((await run('get docs/package.json')).error?.message).to.include('name the destination');
  });

  it('writes raw bytes with `cat` to an output stream, and otherwise returns the text in the reply', async () => {
    const out: Uint8Array[] = [];
    const output = { closed: false, write: async (bytes: Uint8Array) => void out.push(bytes) };
    const piped = createCli(helloContent, { input: () => null, output });
    const silent = await piped.run('cat docs/a');
    expect(silent.result).to.equal(null);
    expect(renderText(silent, 'cat')).to.equal('');
    expect(Buffer.concat(out).toString()).to.equal('hello');
    expect((await piped.run('cat docs/a --json')).result).to.include({ text: 'hello', from: 'n2' });
    expect((await createCli(helloContent).run('cat large')).error).to.include({ code: 'TOO_BIG' });
  });

  it('escapes terminal control sequences in the output of `cat`', async () => {
    const reply = await createCli(() => ['a\tb\r\n\u001b[2Jc\n']).run('cat docs/a');
    expect(renderText(reply, 'cat')).to.equal('a\tb\r\n\\u001b[2Jc');
  });

  it('formats transfer progress with size, rate and remaining time', () => {
    const meter = new ProgressMeter(0);
    const total = 100e6;
    expect(meter.update(500, { bytes: 5e6, total })).to.equal('5.0 MB of 100 MB  10.0 MB/s');
    expect(meter.update(550, { bytes: 6e6, total })).to.equal(null);
    expect(meter.update(2000, { bytes: 20e6, total })).to.equal('20.0 MB of 100 MB  10.0 MB/s  8.0s left');
    expect(meter.update(5950, { bytes: 99e6, total })).to.match(/^99\.0 MB of 100 MB/);
    expect(meter.update(6000, { bytes: 100e6, total })).to.equal('100 MB of 100 MB  20.0 MB/s  0.0s left');
    expect(new ProgressMeter(0).update(1000, { bytes: 3e6, total: null })).to.equal('3.0 MB  3.0 MB/s');
  });
});
