/** Follows the manual's partition experiment on real nodes, and reads the Raft panel as a user would. */
import { mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../mutations/project-files.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const [UP, CONTROL_D] = ['\u001b[A', '\u0004'];
const CONFLICT = /(n\d) will discard its uncommitted entr(?:y|ies) (\d+)\S* when leader (n\d) reaches it/;
/** The old leader can step down before the command reaches it, or the votes can split. The user then tries again. */
const ATTEMPTS_MAX = 3;

function readExperiment(): string {
  const page = readFileSync(join(projectRoot(), 'tui/README.md'), 'utf8');
  return /## The Raft panel.*?```text\n(.*?)```/s.exec(page)?.[1] ?? '';
}

/** Returns the cell of a node's log that is below the header of `index`, such as `2` or `[1]`. */
function cellAt(terminal: PseudoTerminal, id: string, index: string): string {
  const rows = terminal.rows();
  const top = rows.findIndex((row) => row.includes('log index'));
  const end = (rows[top] ?? '').indexOf(` ${index} `) + index.length + 2;
  const row = rows.slice(top).find((text) => text.startsWith(`│ ${id} `)) ?? '';
  return row.slice(end - 3, end).trim();
}

describe('the Raft panel on a real cluster', function () {
  this.timeout(240_000);
  let home = '';
  let terminal: PseudoTerminal;

  beforeEach(() => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'concord-raft-')));
    terminal = new PseudoTerminal(CLI_PROGRAM, ['--temp'], { columns: 80, rows: 24, env: { TMPDIR: home } });
  });

  afterEach(async () => {
    await terminal.close();
    rmSync(home, { recursive: true, force: true });
  });

  async function divergeLogs(): Promise<RegExpExecArray> {
    for (let attempt = 1; ; attempt++) {
      await terminal.waitForText('any one node can fail');
      terminal.sendKeys(`\u001b[200~${readExperiment()}\u001b[201~`);
      await terminal.waitForText('pasted lines?');
      terminal.sendKeys('y');
      await terminal.until('the last reply', () => /› enqueue 3 .*\n.*✓ added/.test(terminal.text()));
      await terminal.until('the new leader', () => /n\d won: .* did not answer/.test(terminal.text()));
      await terminal.until('the isolated node', () => /will discard|stepped down/.test(terminal.text()));
      const conflict = CONFLICT.exec(terminal.text());
      if (conflict !== null && !terminal.text().includes('previous campaign elected no leader')) return conflict;
      expect(attempt, terminal.text()).to.be.below(ATTEMPTS_MAX);
      terminal.sendKeys('heal\rclear\r');
    }
  }

  it("shows a cut-off leader's divergent entry, its replacement, and the entry again in a rewind", async () => {
    const [, old = '', index = '', next = ''] = await divergeLogs();
    await terminal.until('both entries', () =>
      /^\[\d+],\d+$/.test([old, next].map((id) => cellAt(terminal, id, index)).join()),
    );
    const [lost, kept] = [cellAt(terminal, old, index), cellAt(terminal, next, index)];
    expect(Number(kept)).to.be.above(Number(lost.slice(1, -1)));
    await terminal.waitForText(`campaigned because the heartbeats of leader ${old} stopped`);

    terminal.resize(120, 40);
    await terminal.until('the command of the divergent entry', () =>
      new RegExp(`enqueue\\(2\\).* ${old} +│`).test(terminal.text()),
    );
    terminal.sendKeys('heal\r');
    await terminal.until('the replacement', () => cellAt(terminal, old, index) === kept);
    expect(terminal.text()).not.to.match(CONFLICT);

    terminal.sendKeys('rewind\r');
    await terminal.waitForText('rewound to');
    for (let step = 0; step < 20 && !CONFLICT.test(terminal.text()); step++) {
      const frames = terminal.frameCount;
      terminal.sendKeys(UP);
      await terminal.until('the previous event', () => terminal.frameCount > frames);
    }
    expect(cellAt(terminal, old, index), terminal.text()).to.equal(lost);
    terminal.sendKeys(CONTROL_D);
    expect(await terminal.exited).to.equal(0);
  });
});
