/** Tests `put`, `get` and `rm` with `--recursive`, on real directories and a cluster in memory. */
import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import {
  CONCURRENT_FILES_MAX,
  LISTED_PROBLEMS_MAX,
} from '../../../../../tui/commands/definitions/files/folders/folder-run.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { exitCodeOf } from '../../../../../tui/line-mode/exit-code.js';
import { createTempName } from '../../../../../tui/platform/temp-files.js';
import { createLiveContext } from '../../../../../tui/screen/live-context.js';
import { stub } from '../../../../support/stub.js';
import { createCommandContext, FakeCluster } from '../../../../support/tui/command-fakes.js';
import { MemoryFiles } from '../../../../support/tui/memory-files.js';

describe('CLI folder commands', function () {
  this.timeout(30_000);
  let directory = '';
  let memory: MemoryFiles;
  let meterTexts: string[];
  const local = (path: string) => join(directory, path);
  const manyNames = (folder: string) => Array.from({ length: 4 * CONCURRENT_FILES_MAX }, (_, i) => `${folder}/${i}`);
  const listLocal = (path: string) => fs.readdirSync(local(path), { recursive: true }).sort();
  const listStored = () => [...memory.stored.keys()].sort();
  const store = (...paths: string[]) => paths.map((path) => memory.set(path, path));

  function write(...paths: string[]): void {
    for (const path of paths) {
      fs.mkdirSync(dirname(local(path)), { recursive: true });
      fs.writeFileSync(local(path), path);
    }
  }

  /** `$` stands for the test's directory. */
  function run(line: string, signal = new AbortController().signal) {
    const context = createCommandContext(Object.assign(new FakeCluster(), { files: memory.files }));
    return executeLine(
      line.replaceAll('$', directory),
      { ...context, onMeter: (text) => meterTexts.push(text) },
      signal,
    );
  }

  beforeEach(() => {
    directory = fs.mkdtempSync(join(tmpdir(), 'folders-'));
    memory = new MemoryFiles();
    meterTexts = [];
  });
  afterEach(() => fs.rmSync(directory, { recursive: true }));

  describe('put', () => {
    it('advises against --recursive if the source is a file', async () => {
      write('a.css');
      expect(JSON.stringify(await run('put $/a.css site --recursive'))).to.include('omit --recursive');
    });

    it('stores only the files that differ in size or hash', async () => {
      write('site/a', 'site/b', 'site/css/c', 'site/new');
      store('site/a');
      memory.set('site/b', 'SITE/B');
      memory.set('site/css/c', '');
      const reply = await run('put $/site/ site/ --recursive');
      expect(memory.calls).to.have.members(['put site/b', 'put site/css/c', 'put site/new']);
      expect(renderText(reply, 'put')).to.equal(
        `path site  local ${directory}/site/  files 3  size 24  unchanged 1  omitted 0  failed 0`,
      );
      expect(reply.result).to.deep.include({ omissions: [], failures: [] });
      expect([meterTexts[0]?.endsWith(' of 4 files'), meterTexts.at(-1)]).to.deep.equal([true, '']);
    });

    for (const [flags, fields, isStored] of [
      ['', { on: [] }, true],
      ['', { missing: ['n3'], contentType: 'text/css' }, false],
      ['--w all', { missing: ['n3'] }, true],
      ['', { expires_at: 5 }, true],
      ['--expire 1h', {}, true],
      ['--expire 1h --create', { expires_at: 5 }, false],
      ['--content-type text/css', {}, true],
      ['--content-type text/css', { contentType: 'text/css' }, false],
      ['--metadata {a: "b"}', { metadata: { a: 'c' } }, true],
      ['--metadata {a: "b"}', { metadata: { a: 'b' } }, false],
    ] as const)
      it(`${isStored ? 'stores' : 'skips'} an equal file that has ${JSON.stringify(fields)}, with ${flags || 'no flag'}`, async () => {
        write('site/a');
        memory.set('site/a', 'site/a', fields);
        expect((await run(`put $/site site --recursive ${flags}`)).result).to.include({ files: Number(isStored) });
      });

    it('succeeds and reports empty directories and modes', async () => {
      write('site/run');
      fs.chmodSync(local('site/run'), 0o755);
      fs.mkdirSync(local('site/empty'));
      const reply = await run('put $/site / --recursive');
      expect([exitCodeOf(reply), listStored()]).to.deep.equal([0, ['run']]);
      expect(reply.notes).to.have.members([
        'file modes are not stored, so 1 file will not be executable after `get`',
        'omitted empty/: an empty directory',
      ]);
    });

    it('stores links to its own files, and fails for other links and special files after the rest', async () => {
      write('site/dir/a', 'site-old/secret');
      execFileSync('mkfifo', [local('site/pipe')]);
      const stored = { link: 'dir/a', chain: 'link', 'dir/up': '../link', absolute: local('site/dir/a') };
      const failed = {
        out: '../site-old/secret',
        via: 'out',
        folder: 'dir',
        self: '.',
        dangling: 'none',
        loop: 'loop',
        fifo: 'pipe',
        device: '/dev/null',
      };
      for (const [name, target] of Object.entries({ ...stored, ...failed }))
        fs.symlinkSync(target, local(`site/${name}`));
      fs.symlinkSync('site', local('current'));
      const reply = await run('put $/current / --recursive');
      expect([exitCodeOf(reply), listStored()]).to.deep.equal([1, [...Object.keys(stored), 'dir/a'].sort()]);
      expect(reply.notes?.map((note) => /^failed (\w+)/.exec(note)?.[1])).to.have.members([
        ...Object.keys(failed),
        'pipe',
      ]);
    });

    it('continues after failed files, names each, and fails', async () => {
      write('site/a', 'site/b', 'site/c');
      memory.set('site/a', 'other');
      memory.onCall = (_, path) => {
        if (path === 'site/b') throw new ConcordError('LOCAL_FILE', 'unreadable');
      };
      const reply = await run('put $/site site --recursive --create');
      expect([exitCodeOf(reply), reply.error?.message]).to.deep.equal([1, 'stored 1 file (6 B), 2 failed']);
      expect(reply.notes).to.have.members(['failed a: file site/a already exists', 'failed b: unreadable']);
      expect(reply.error?.details).to.include({ files: 1, failed: 2 });
    });

    it('only counts the omissions beyond its limit', async () => {
      write('site/a');
      for (let i = 0; i < LISTED_PROBLEMS_MAX + 2; i++) fs.mkdirSync(local(`site/${i}`));
      const { notes = [] } = await run('put $/site site --recursive');
      expect([notes.length, notes.at(-1)]).to.deep.equal([LISTED_PROBLEMS_MAX + 1, 'omitted: 2 more']);
    });

    it('starts no further file once the cluster is unavailable', async () => {
      write(...manyNames('site'));
      memory.onCall = async () => {
        while (memory.calls.length < CONCURRENT_FILES_MAX) await setTimeout(1);
        throw new ConcordError('UNREACHABLE', 'no node responds', { definite: true });
      };
      const reply = await run('put $/site site --recursive');
      expect([exitCodeOf(reply), memory.calls.length]).to.deep.equal([3, CONCURRENT_FILES_MAX]);
    });

    it('stops if it is cancelled, and reports that it had an effect', async () => {
      write(...manyNames('site'));
      const interrupt = new AbortController();
      memory.onCall = () => interrupt.abort();
      const { error } = await run('put $/site site --recursive', interrupt.signal);
      expect(error).to.include({ code: 'CANCELLED', definite: false, hint: 'Repeat the command to resume.' });
      expect(error?.details).to.include({ files: memory.stored.size });
      expect(memory.calls).to.have.length.at.most(CONCURRENT_FILES_MAX);
    });

    it('reports that its count may be too low if a file has an unknown outcome', async () => {
      write('site/a');
      memory.onCall = (method) => {
        if (method === 'put') throw new ConcordError('TIMEOUT', 'no response', { definite: false });
      };
      expect((await run('put $/site site --recursive')).error?.message).to.include('0 files (0 B), and possibly');
    });
  });

  describe('get', () => {
    it('downloads only the files of the folder that differ', async () => {
      store('site/a', 'site/css/b', 'site/c', 'site-old/d');
      write('site/a', 'site/kept');
      fs.writeFileSync(local('site/c'), 'SITE/C');
      expect((await run('get site/ $/site --recursive')).result).to.include({ files: 2, unchanged: 1 });
      expect(memory.calls).to.have.members(['get site/css/b', 'get site/c']);
      expect(listLocal('site')).to.deep.equal(['a', 'c', 'css', 'css/b', 'kept']);
      expect(fs.readFileSync(local('site/c'), 'utf8')).to.equal('site/c');
    });

    it('replaces no file if it has no destination', async () => {
      memory.set('www/site/a', 'new');
      write('site/a');
      const previous = process.cwd();
      process.chdir(directory);
      const { notes } = await run('get www/site --recursive').finally(() => process.chdir(previous));
      expect(notes).to.deep.equal(['failed a: local file site/a differs: to overwrite it, name the destination']);
    });

    it('writes nothing outside its target, through links or parent segments', async () => {
      store('site/dir/a', 'site/dir/sub/b', 'site/file', 'site/dangling', 'site/../escaped', 'site/ok');
      write('outside/file', 'copy/kept');
      fs.symlinkSync(local('outside'), local('copy/dir'));
      fs.symlinkSync(local('outside/file'), local('copy/file'));
      fs.symlinkSync(local('outside/new'), local('copy/dangling'));
      expect((await run('get site $/copy --recursive')).error?.details).to.include({ files: 1, failed: 5 });
      expect([fs.readdirSync(directory), listLocal('outside')]).to.deep.equal([['copy', 'outside'], ['file']]);
      expect(fs.readFileSync(local('outside/file'), 'utf8')).to.equal('outside/file');
    });

    it('reports a file that has the name of a folder', async () => {
      store('site/a', 'site/a/b/c');
      const { notes } = await run('get site $/new/copy --recursive');
      expect(notes).to.deep.equal(['failed a: a folder has the same name: download this file separately']);
      expect(listLocal('new/copy')).to.deep.equal(['a', 'a/b', 'a/b/c']);
    });

    it('reports two names that are one local file', async () => {
      store('site/README', 'site/readme');
      write('site/README');
      // A hard link stands for a file system that ignores case.
      if (!fs.existsSync(local('site/readme'))) fs.linkSync(local('site/README'), local('site/readme'));
      const { notes } = await run('get site $/site --recursive');
      expect(notes).to.deep.equal(['failed readme: on this file system, it is the same file as README']);
    });

    it('follows changes since the listing, and leaves no partial file', async () => {
      store('site/replaced', 'site/removed', 'site/lost');
      memory.onCall = (_, path) => {
        if (path === 'site/lost') throw new ConcordError('NO_COPY');
        if (path === 'site/removed') memory.stored.delete(path);
        else memory.set(path, 'new');
      };
      expect((await run('get site $ --recursive')).error?.details).to.include({ size: 3, omitted: 1, failed: 1 });
      expect(listLocal('.')).to.deep.equal(['replaced']);
    });

    it('finds a folder by either Unicode form of its name', async () => {
      store('cafe\u0301/a');
      expect((await run('get caf\u00e9 $ --recursive')).result).to.include({ files: 1 });
    });
  });

  describe('Unicode forms', () => {
    const [NFC, NFD] = ['\u00e9', 'e\u0301'];
    const spell = (paths: readonly string[]) => paths.map((path) => path.replace(/C/g, NFC).replace(/D/g, NFD)).sort();

    // C and D stand for the composed and the decomposed letter.
    for (const [sources, existing, written] of [
      [['D'], ['C'], ['C']],
      [['C'], ['D'], ['D']],
      [['D'], ['C', 'D'], ['D']],
      [['C', 'D'], ['C'], ['C', 'D']],
      [['C', 'D'], [], ['C', 'D']],
      [['C/a', 'C/b'], ['D/a'], ['D/a', 'D/b']],
      [['C/D'], ['D/C'], ['D/C']],
    ] as const) {
      it(`puts ${sources} as ${written} into a folder that has ${existing.join() || 'nothing'}`, async function () {
        write(...spell(sources).map((path) => `site/${path}`));
        if (fs.readdirSync(local('site')).length < new Set(sources.map(([first]) => first)).size) this.skip();
        for (const path of spell(existing)) memory.set(path, 'old');
        await run('put $/site / --recursive');
        expect(memory.calls.sort()).to.deep.equal(spell(written).map((path) => `put ${path}`));
      });

      it(`gets ${sources} as ${written} into a directory that has ${existing.join() || 'nothing'}`, async function () {
        write(NFC, ...spell(existing).map((path) => `site/${path}`));
        if (fs.existsSync(local(NFD))) this.skip();
        for (const path of spell(sources)) memory.set(path, 'new');
        await run('get / $/site --recursive');
        const isNew = (file: string) => fs.statSync(file).isFile() && fs.readFileSync(file, 'utf8') === 'new';
        expect(listLocal('site').filter((path) => isNew(local(`site/${path}`)))).to.deep.equal(spell(written));
      });
    }

    it('composes a new name, unless its folder is decomposed', async () => {
      write(`site/${NFD}`);
      store(`${NFD}/a`);
      for (const folder of ['new', NFC]) await run(`put $/site ${folder} --recursive`);
      expect(listStored()).to.deep.equal(spell(['D/a', 'D/D', 'new/C']));
    });

    it('deletes only the folder with the typed form if both exist', async () => {
      store(`${NFC}/a`, `${NFD}/a`);
      await run(`rm ${NFD} --recursive --yes`);
      expect(listStored()).to.deep.equal([`${NFC}/a`]);
    });
  });

  describe('temporary files', () => {
    const similar = ['.concord-0123456789ab.part', createTempName().replace(/-\d+-/, '-0-')];

    it('are omitted and reported by put, unlike files with similar names', async () => {
      const own = createTempName();
      write(...[own, ...similar].map((name) => `site/${name}`));
      const { notes } = await run('put $/site / --recursive');
      expect(listStored()).to.have.members(similar);
      expect(notes).to.deep.equal([`omitted ${own}: a temporary file of an unfinished \`get\``]);
    });

    it('are removed by a folder download only if their own download has ended', async () => {
      const { pid: exited } = spawnSync('true');
      const idle = createTempName(exited, 'another host');
      const kept = [createTempName(), createTempName(exited, 'another host'), ...similar];
      write(...[createTempName(exited), idle, ...kept].map((name) => `copy/sub/${name}`));
      for (const name of [idle, ...similar]) fs.utimesSync(local(`copy/sub/${name}`), 0, 0);
      store('site/sub/a');
      await run('get site $/copy --recursive');
      expect(listLocal('copy/sub')).to.have.members([...kept, 'a']);
    });
  });

  describe('files that vanish during the command', () => {
    it('are reported and skipped by put, before and during their upload', async () => {
      const names = manyNames('site');
      write(...names);
      memory.onCall = (_, path) => {
        fs.rmSync(local('site'), { recursive: true, force: true });
        throw new ConcordError('LOCAL_FILE', `cannot read local file ${path}`);
      };
      const reply = await run('put $/site site --recursive');
      expect(reply.result).to.include({ files: 0, omitted: names.length, failed: 0 });
      expect(reply.notes).to.include('omitted 0: removed during the command');
    });

    it('are reported and skipped by rm', async () => {
      store('site/a');
      memory.onCall = (_, path) => void memory.stored.delete(path);
      expect((await run('rm site --recursive --yes')).notes).to.deep.equal(['omitted a: removed during the command']);
    });
  });

  describe('rm', () => {
    it('asks with the count, and then deletes only the files in the folder', async () => {
      store('site', 'site/a', 'site/b/c', 'site-old/a');
      expect((await run('rm site --recursive')).error?.message).to.include('it deletes 2 files (14 B)');
      expect(memory.calls).to.deep.equal([]);
      expect((await run('rm site/ --recursive --yes')).result).to.include({ files: 2 });
      expect(listStored()).to.deep.equal(['site', 'site-old/a']);
    });

    it('shows the count at the prompt of the TUI, and calls only a purge final', async () => {
      store('site/a');
      const context = createCommandContext(Object.assign(new FakeCluster(), { files: memory.files }));
      const screen = createLiveContext(stub({ context, supervisor: undefined, clients: stub() }), {} as never);
      expect(await screen.readCountedConfirmation?.('rm site --recursive')).to.match(/1 file .*`revert` can restore/);
      expect(await screen.readCountedConfirmation?.('rm site --recursive --purge')).to.match(/cannot be undone$/);
    });

    it('counts the old path of a moved file as purged if the purge of its new path has deleted it', async () => {
      store('site/new', 'site/old');
      memory.onCall = () => void memory.stored.delete('site/old');
      expect((await run('rm site --recursive --purge --yes')).result).to.include({ files: 2, omitted: 0 });
    });

    it('also purges the files that were already removed', async () => {
      store('site/a', 'site/b', 'other');
      for (const path of ['site/a', 'other']) await run(`rm ${path}`);
      expect((await run('ls site/ --removed')).result).to.have.nested.property('[0].path', 'site/a');
      expect((await run('rm site --recursive --purge')).error?.message).to.include('it erases 2 files');
      await run('rm site --recursive --purge --yes');
      expect([listStored(), [...memory.removed.keys()]]).to.deep.equal([[], ['other']]);
    });
  });

  for (const [line, code, text] of [
    ['put - site --recursive', 'USAGE', 'standard input'],
    ['put $ site --recursive --if-version 1', 'USAGE', '--if-version'],
    ['put $/missing site --recursive', 'LOCAL_FILE', 'cannot read local directory'],
    ['get site - --recursive', 'USAGE', 'standard output'],
    ['get site $ --recursive --version 1', 'USAGE', '--version'],
    ['get site $/file --recursive', 'LOCAL_FILE', 'is not a directory'],
    ['get site/a $ --recursive', 'NO_SUCH_FILE', 'omit --recursive'],
    ['get site $', 'NO_SUCH_FILE', 'add --recursive'],
    ['get site/ $', 'USAGE', 'add --recursive'],
    ['rm site', 'NO_SUCH_FILE', 'add --recursive'],
    ['rm site/a --purge', 'CONFIRM', 'all its versions'],
    ['rm site --recursive --if-version 1 --yes', 'USAGE', '--if-version'],
    ['rm sit --recursive --yes', 'NO_SUCH_FILE', 'has no files'],
    ['rm / --recursive --yes', 'USAGE', 'root folder'],
  ] as const)
    it(`rejects \`${line}\` with ${code}`, async () => {
      store('site/a');
      write('file');
      expect(renderText(await run(line), null))
        .to.include(`error ${code}`)
        .and.include(text);
      expect(listStored()).to.deep.equal(['site/a']);
    });
});
