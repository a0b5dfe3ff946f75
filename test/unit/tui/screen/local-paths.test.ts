/** Tests that the local paths of commands expand `~`, and complete with Tab. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { listCommands } from '../../../../tui/commands/parser/command-lookup.js';
import { complete, NO_COMPLETION_NAMES, parseCommand } from '../../../../tui/commands/parser/index.js';
import { listDirectory } from '../../../../tui/platform/directory-listing.js';
import { ClusterView } from '../../../../tui/screen/cluster-view.js';
import { emptyEditor, reduceEditor } from '../../../../tui/screen/editor/editor.js';
import { createReplayContext } from '../../../../tui/screen/replay-context.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { healthyScreen } from '../../../support/tui/headless-screen.js';

describe('local paths', () => {
  const realHome = process.env['HOME'];
  let home: string;

  before(() => {
    home = mkdtempSync(join(tmpdir(), 'concord-home-'));
    process.env['HOME'] = home;
    for (const name of ['logs', 'my docs', 'many']) mkdirSync(join(home, name));
    const many = Array.from({ length: 210 }, (_, i) => `many/job-a${i}`);
    for (const name of ['smoke.txt', '.hidden', 'my docs/a b.yaml', 'logs/esc\u001b[2J', ...many, 'many/job-b'])
      writeFileSync(join(home, name), '');
    symlinkSync(join(home, 'logs'), join(home, 'symlink'));
  });

  after(() => {
    if (realHome === undefined) delete process.env['HOME'];
    else process.env['HOME'] = realHome;
    rmSync(home, { recursive: true, force: true });
  });

  describe('`~`', () => {
    it('is the home directory in arguments and flags, with or without quotes', () => {
      expect(parseCommand('save ~').arguments).to.deep.equal({ file: home });
      expect(parseCommand('run "~/a b"').arguments).to.deep.equal({ file: `${home}/a b` });
      expect(parseCommand('produce jobs --file=~/a').flags).to.deep.equal({ file: `${home}/a` });
      expect(parseCommand('trace size --otlp ~/a').ahead?.flags).to.deep.equal({ otlp: `${home}/a` });
    });

    it('stays in a path of the cluster, and anywhere but before the first slash', () => {
      expect(parseCommand('put ~/a ~/a').arguments).to.deep.equal({ local: `${home}/a`, path: '~/a' });
      for (const file of ['./~/a', '~a', 'a/~']) expect(parseCommand(`run ${file}`).arguments).to.deep.equal({ file });
    });
  });

  describe('Tab', () => {
    /** Returns the editor after typing `keys`, in which a tab is the Tab key. */
    const typeKeys = (keys: string) => {
      const ignore = () => {};
      const theme = createTheme({ ascii: false, colour: false });
      const host = { theme, quit: ignore, repaint: ignore, suspend: ignore, copy: () => true, show: ignore };
      const view = new ClusterView(createReplayContext(healthyScreen().recording, false), host);
      view.input.onKeys(
        [...keys].map((text) => (text === '\t' ? { kind: 'key', name: 'tab' } : { kind: 'text', text })),
      );
      return view.store.get().editor;
    };

    for (const [keys, expected] of [
      ['run ~\t', 'run ~/'],
      ['run ~/sm\t', 'run ~/smoke.txt '],
      ['save ~/lo\t', 'save ~/logs/'],
      ['save ~/sy\t', 'save ~/symlink/'],
      ['run ~/.h\t', 'run ~/.hidden '],
      ['run ~/my\t\t', 'run "~/my docs/a b.yaml" '],
      ["run '~/my d\t", 'run "~/my docs/'],
      ['run ~/logs/\t', 'run "~/logs/esc\\u001b[2J" '],
      ['run ~/many/\t', 'run ~/many/job-'],
      ['run ~/missing/\t', 'run ~/missing/'],
      ['run(~/sm\t', 'run(~/smoke.txt'],
      ['get --version=1 a ~/sm\t', 'get --version=1 a ~/smoke.txt '],
      ['produce jobs --file=~/sm\t', 'produce jobs --file=~/smoke.txt '],
      ['produce jobs --file="~/my d\t', 'produce jobs --file="~/my docs/'],
      ['trace --otlp out put ~/sm\t', 'trace --otlp out put ~/smoke.txt '],
      ['get ~/sm\t', 'get ~/sm'],
      ['enqueue "~/sm\t', 'enqueue "~/sm\t'],
      ['drill leader-k\t', 'drill leader-killed '],
      ['save --fo\t', 'save --force '],
    ] as const)
      it(`turns ${JSON.stringify(keys)} into ${JSON.stringify(expected)}`, () => {
        expect(typeKeys(keys).line.text).to.equal(expected);
      });

    it('completes every argument and flag that is declared as a local path', () => {
      const lines = listCommands().flatMap(([name, spec]) => [
        ...spec.arguments.flatMap(({ kind }, i) => (kind === 'path' ? [`${name} ${'a '.repeat(i)}~/sm`] : [])),
        ...spec.flags.flatMap((flag) => (flag.kind === 'path' ? [`${name} --${flag.name} ~/sm`] : [])),
      ]);
      expect(lines).to.have.length.above(10);
      for (const line of lines) expect(typeKeys(`${line}\t`).line.text).to.equal(`${line}oke.txt `);
    });

    it('lists a directory by base names, without hidden files', () => {
      const labels = typeKeys('run ~/\t').completion?.candidates.map(({ label }) => label);
      expect(labels).to.deep.equal(['logs/', 'many/', 'my docs/', 'smoke.txt', 'symlink/']);
    });

    it('stops reading a directory at its limits, and then inserts nothing', () => {
      expect(listDirectory('~/many/', '', { matches_max: 9, ms_max: 0 })).to.deep.equal({
        entries: [],
        isPartial: true,
      });
      const text = 'run ~/many/';
      const completion = complete(text, text.length, {
        ...NO_COMPLETION_NAMES,
        listDirectory: (directory, prefix) => listDirectory(directory, prefix, { matches_max: 1, ms_max: 60_000 }),
      });
      const editor = reduceEditor(reduceEditor(emptyEditor(), { do: 'type', text }), { do: 'complete', completion });
      expect([editor.line.text, editor.completion?.candidates.length]).to.deep.equal([text, 1]);
    });
  });
});
