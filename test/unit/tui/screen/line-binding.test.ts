/** Tests which cluster a typed line goes to while drills, batches and replays switch the TUI between views. */
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { ClusterView } from '../../../../tui/screen/cluster-view.js';
import { createReplayContext } from '../../../../tui/screen/replay-context.js';
import type { BatchConsole, ScreenContext } from '../../../../tui/screen/screen-context.js';
import { exitOutputLines, outputRows } from '../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { okReply } from '../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../support/tui/headless-screen.js';

const theme = createTheme({ ascii: false, colour: false });
const settle = () => new Promise(setImmediate);
const PHASES = ['shown', 'ready', 'ended', 'cleaned'] as const;

/**
 * A TUI on the cluster `mine`, in which `dequeue` runs until `endDequeue`. A drill runs on the cluster `temp`, and waits
 * for `advanceTo` before each phase. `drill typo` fails before it has a cluster. `run` asks, and then runs on `mine`.
 */
class Tui {
  /** The executed lines, as in `temp: read j`. */
  readonly executed: string[] = [];
  readonly own: ClusterView;
  shown: ClusterView;
  drillConsole: BatchConsole | undefined;
  quitCount = 0;
  readonly #gates = PHASES.map(() => Promise.withResolvers<void>());
  readonly #dequeued = Promise.withResolvers<void>();

  constructor() {
    const ignore = () => {};
    const context = this.#createContext('mine');
    context.runBatch = (command, console) =>
      command.word === 'run' ? this.#runBatch(console) : this.#runDrill(command.arguments.file, console);
    this.own = new ClusterView(context, {
      ...{ theme, repaint: ignore, suspend: ignore, copy: () => true },
      quit: () => this.quitCount++,
      show: (view) => {
        this.shown = view;
      },
    });
    this.shown = this.own;
  }

  get state() {
    return this.shown.store.get();
  }

  get rows(): string[] {
    return outputRows(this.state.output, 80, theme, this.state.now).map((row) => rowText(row, theme).trimEnd());
  }

  async type(text: string): Promise<void> {
    this.shown.input.onKeys([{ kind: 'text', text }]);
    await settle();
  }

  async press(name: string): Promise<void> {
    this.shown.input.onKeys([{ kind: 'key', name }]);
    await settle();
  }

  async enter(...lines: string[]): Promise<void> {
    for (const line of lines) {
      await this.type(line);
      await this.press('enter');
    }
  }

  async paste(...lines: string[]): Promise<void> {
    this.shown.input.onKeys([{ kind: 'paste', text: lines.join('\n'), isTruncated: false }]);
    await this.type('y');
  }

  async advanceTo(phase: (typeof PHASES)[number]): Promise<void> {
    for (const gate of this.#gates.slice(0, PHASES.indexOf(phase) + 1)) {
      gate.resolve();
      await settle();
    }
  }

  async endDequeue(): Promise<void> {
    this.#dequeued.resolve();
    await settle();
  }

  #createContext(title: string): ScreenContext {
    const { isReplay: _, ...replay } = createReplayContext(healthyScreen().recording, false);
    return {
      ...replay,
      title,
      execute: async (line, signal, onProgress, selection) => {
        if (/^(focus|help)/.test(line)) return replay.execute(line, signal, onProgress);
        const focus = selection?.focus ?? replay.view.focus;
        this.executed.push(`${title}: ${line}${focus === 'auto' ? '' : ` in ${focus}`}`);
        if (line === 'dequeue') await this.#dequeued.promise;
        return okReply('read k', 1);
      },
    };
  }

  async #runBatch(console: BatchConsole) {
    if (!(await console.confirm('Run it on mine?'))) throw new ConcordError('CANCELLED');
    console.acceptLines();
    this.executed.push('mine: batch');
    return { result: { text: 'passed' } };
  }

  async #runDrill(file: string, own: BatchConsole) {
    const [shown, ready, ended, cleaned] = this.#gates.map(({ promise }) => promise);
    await shown;
    if (file === 'typo') throw new ConcordError('USAGE', 'cannot read typo');
    try {
      return await own.showCluster(this.#createContext('temp'), async (console) => {
        this.drillConsole = console;
        await ready;
        if (file === 'broken') throw new ConcordError('START_FAILED');
        console.acceptLines();
        await ended;
        console.keepRecording(healthyScreen().recording);
        return { result: { text: 'passed' } };
      });
    } finally {
      await cleaned;
    }
  }
}

describe('the prompt during drills and batches', () => {
  let tui: Tui;
  const expectQuestion = (task: string, ...lines: string[]) => {
    expect(tui.state.question?.text).to.include('on mine?').and.include(`the cluster of \`${task}\``);
    expect(tui.state.question?.lines).to.deep.equal(lines);
    expect(tui.executed.filter((line) => line.startsWith('mine'))).to.deep.equal([]);
  };
  beforeEach(() => {
    tui = new Tui();
  });
  afterEach(async () => {
    await tui.advanceTo('cleaned');
    await tui.own.close();
  });

  describe('the cluster of a line', () => {
    it("is the drill's if the line is typed while the drill starts, and the line waits visibly until it is ready", async () => {
      await tui.enter('drill x', 'kill leader');
      await tui.advanceTo('shown');
      await tui.enter('read j');
      expect(tui.rows.slice(-2)).to.deep.equal(['› kill leader   queued', '› read j   queued, Up to edit']);
      await tui.advanceTo('cleaned');
      expect(tui.executed).to.deep.equal(['temp: kill leader', 'temp: read j']);
    });

    it('needs one confirmation for all lines that are pasted after a drill, which stay visible meanwhile', async () => {
      await tui.paste('drill x', 'panel raft', 'kill leader', 'read j');
      await tui.advanceTo('ready');
      await tui.enter('read k');
      expect(tui.state.open).to.equal('raft');
      expect(tui.rows.at(-2)).to.equal('› kill leader   queued for mine');
      await tui.advanceTo('cleaned');
      expectQuestion('drill x', 'kill leader', 'read j');
      await tui.enter('y');
      expect(tui.executed).to.deep.equal(['temp: read k', 'mine: kill leader', 'mine: read j']);
    });

    it('drops the lines if the user declines, and does not ask about the next line', async () => {
      await tui.paste('drill x', 'kill leader');
      await tui.advanceTo('cleaned');
      await tui.press('escape');
      await tui.enter('read j');
      expect(tui.rows).to.include('› kill leader   not run');
      expect(tui.executed).to.deep.equal(['mine: read j']);
    });

    it('needs no confirmation for a further drill or `exit`', async () => {
      await tui.enter('drill x', 'drill y', 'exit');
      await tui.advanceTo('cleaned');
      expect([tui.rows.filter((row) => row.includes('passed')).length, tui.quitCount]).to.deep.equal([2, 1]);
    });

    for (const file of ['typo', 'broken'])
      it(`needs confirmation if the drill fails to start (${file})`, async () => {
        await tui.enter(`drill ${file}`, 'kill leader');
        await tui.advanceTo('cleaned');
        expectQuestion(`drill ${file}`, 'kill leader');
      });

    it("needs confirmation if the line still waits for the drill's cluster when the drill ends", async () => {
      await tui.enter('drill x');
      await tui.advanceTo('ready');
      await tui.enter('dequeue', 'kill leader');
      await tui.advanceTo('cleaned');
      expectQuestion('drill x', 'kill leader');
      expect(tui.rows).to.include('`dequeue` was cancelled, because its view has closed.');
    });

    it("needs confirmation if the line is typed while the drill's cluster is cleaned up", async () => {
      await tui.enter('drill x');
      await tui.advanceTo('ended');
      await tui.enter('kill leader');
      await tui.advanceTo('cleaned');
      expectQuestion('drill x', 'kill leader');
    });

    it('needs confirmation if the line is half typed when the drill ends', async () => {
      await tui.enter('drill x');
      await tui.type('ki');
      await tui.advanceTo('ready');
      await tui.type('ll lea');
      await tui.advanceTo('cleaned');
      await tui.enter('der');
      expectQuestion('drill x', 'kill leader');
    });

    it('needs no confirmation after a half-typed line has been erased', async () => {
      await tui.enter('drill x');
      await tui.type('kill');
      await tui.advanceTo('cleaned');
      await tui.press('ctrl+u');
      await tui.enter('read j');
      expect(tui.executed).to.deep.equal(['mine: read j']);
    });

    it("is the TUI's own after a batch that has run there", async () => {
      await tui.paste('run a.yaml', 'read j');
      await tui.enter('y');
      expect(tui.executed).to.deep.equal(['mine: batch', 'mine: read j']);
    });

    it('drops the lines after a batch whose question is declined', async () => {
      await tui.paste('run a.yaml', 'read j');
      await tui.enter('n');
      expect([tui.executed, tui.state.question, tui.rows.at(-1)]).to.deep.equal([[], null, '› read j   not run']);
    });
  });

  describe('a command that changes only the view', () => {
    it('does not wait, and its output does not displace the queued lines', async () => {
      await tui.enter('dequeue', 'read j', 'help');
      expect(tui.state.output.map(({ form }) => form)).to.deep.equal(['running', 'done', 'queued']);
    });

    it('does not change the Raft group of a line that was entered earlier', async () => {
      await tui.enter('dequeue', 'kill leader', 'focus c', 'start leader', 'focus s0');
      await tui.endDequeue();
      expect(tui.executed.slice(1)).to.deep.equal(['mine: kill leader', 'mine: start leader in c']);
    });

    it('keeps its place among pasted lines', async () => {
      await tui.paste('dequeue', 'focus c', 'read j');
      expect(tui.state.output.map(({ form }) => form)).to.deep.equal(['running', 'queued', 'queued']);
      await tui.endDequeue();
      expect(tui.executed).to.deep.equal(['mine: dequeue', 'mine: read j in c']);
    });
  });

  describe("a drill's output", () => {
    it('appears below its command line, which is repeated after another command', async () => {
      await tui.enter('drill x');
      await tui.advanceTo('ready');
      tui.drillConsole?.print('one', 'good');
      await tui.enter('read j');
      tui.drillConsole?.print('two', 'good');
      const withoutReplies = tui.rows.filter((row) => !/✓|cancel/.test(row));
      expect(withoutReplies).to.deep.equal(['› drill x', '  one', '› read j', '› drill x', '  two']);
      await tui.advanceTo('cleaned');
      expect(tui.rows).to.deep.equal(['› drill x', '  one', '  two', '  ✓ passed']);
      expect(exitOutputLines(tui.state.output, 80, theme, 0)).to.deep.equal(tui.rows);
    });
  });

  describe('`replay` at the prompt', () => {
    for (const [how, leave] of [
      ['Esc', () => tui.press('escape')],
      ['`exit`', () => tui.enter('exit')],
    ] as const)
      it(`opens the last drill even while a command runs, and returns on ${how}`, async () => {
        await tui.enter('drill x');
        await tui.advanceTo('cleaned');
        await tui.enter('dequeue', 'replay');
        expect(tui.state.past).to.not.equal(null);
        expect(tui.state.outputTitle).to.include('Esc returns to mine');
        await leave();
        expect([tui.shown === tui.own, tui.quitCount]).to.deep.equal([true, 0]);
      });

    it('does not spare the lines after a drill their confirmation', async () => {
      await tui.paste('drill x', 'replay', 'kill leader');
      await tui.advanceTo('cleaned');
      await tui.press('escape');
      expectQuestion('drill x', 'kill leader');
    });

    it('quits the TUI on ^D', async () => {
      await tui.enter('drill x', 'replay');
      await tui.advanceTo('cleaned');
      expect(tui.shown).to.not.equal(tui.own);
      await tui.press('ctrl+d');
      expect(tui.quitCount).to.equal(1);
    });

    it('explains that no drill has run, and rejects a device', async () => {
      await tui.enter('replay', 'replay /dev/null');
      expect(tui.rows.join('\n')).to.include('no drill has ended').and.include('it is not a regular file');
    });
  });
});
