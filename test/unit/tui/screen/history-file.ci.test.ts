/** Tests the command history file: order, size limit and owner-only permissions. */
import { mkdtemp, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { HISTORY_LINES_MAX } from '../../../../tui/screen/editor/history.js';
import { openHistory } from '../../../../tui/screen/history-file.js';

describe('command history file', () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'concord-history-'));
  });
  afterEach(() => rm(directory, { recursive: true }));

  /** Polls the file until its final line is `last`, and returns all its lines. */
  async function waitForLastLine(file: string, last: string): Promise<string[]> {
    for (;;) {
      const lines = (await readFile(file, 'utf8').catch(() => '')).trimEnd().split('\n');
      if (lines.at(-1) === last) return lines;
      await new Promise(setImmediate);
    }
  }

  it('saves commands in input order for the next session', async () => {
    const file = join(directory, 'data', '.history');
    const history = openHistory(file);
    expect(await history.load()).to.deep.equal([]);
    for (const line of ['enqueue(5)', 'size', 'dequeue']) history.add(line);
    await waitForLastLine(file, 'dequeue');
    expect(await openHistory(file).load()).to.deep.equal(['enqueue(5)', 'size', 'dequeue']);
    expect((await stat(file)).mode & 0o777).to.equal(0o600);
  });

  it('truncates the file to the newest commands at the size limit', async () => {
    const file = join(directory, '.history');
    const history = openHistory(file);
    const count = 2 * HISTORY_LINES_MAX + 1;
    for (let i = 1; i <= count; i++) history.add(`size ${i}`);
    const lines = await waitForLastLine(file, `size ${count}`);
    expect(lines).to.have.length(HISTORY_LINES_MAX + 1);
    expect(lines[0]).to.equal(`size ${count - HISTORY_LINES_MAX}`);
    expect((await stat(file)).mode & 0o777).to.equal(0o600);
    expect(await openHistory(file).load()).to.have.length(HISTORY_LINES_MAX);
  });

  it('loads an empty history without failing if the path is unusable or null', async () => {
    const unwritable = openHistory(join(directory, 'x'.repeat(300)));
    unwritable.add('size');
    expect(await unwritable.load()).to.deep.equal([]);
    const withoutFile = openHistory(null);
    withoutFile.add('size');
    expect(await withoutFile.load()).to.deep.equal([]);
  });
});
