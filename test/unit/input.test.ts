/** What keys do to the screen, from the first letter to the reply. */
import { expect } from 'chai';
import { InputHandler } from '../../tui/input.js';
import { CommandRunner, type ScreenStore } from '../../tui/runner.js';
import type { ScreenContext } from '../../tui/session/context.js';
import { Recording } from '../../tui/session/recording.js';
import { reduceScreen } from '../../tui/session/reducer.js';
import type { Reply } from '../../tui/session/reply.js';
import { initialScreenState, SCREEN_LIMITS, type ScreenState } from '../../tui/session/state.js';
import { ReducerStore } from '../../tui/session/store.js';
import { KeyReader } from '../../tui/terminal/keys.js';
import { FakeClock } from '../terminal/fake-clock.js';
import { errorReply, fakeGrammar, leaderState, okReply, statusEvent, upEvent } from '../terminal/screen-world.js';

const [ENTER, TAB, UP, DOWN, ESC] = ['\r', '\t', '\u001b[A', '\u001b[B', '\u001b'];
const [CTRL_A, CTRL_C, CTRL_D, CTRL_O, CTRL_R, CTRL_U, BACKSPACE] = [
  '\u0001',
  '\u0003',
  '\u0004',
  '\u000f',
  '\u0012',
  '\u0015',
  '\u007f',
];
const paste = (text: string) => `\u001b[200~${text}\u001b[201~`;

/** A person at the keyboard. Lines that begin with `wait` run until they are given up or finished. */
class Typist {
  readonly ran: string[] = [];
  readonly remembered: string[] = [];
  readonly copied: string[] = [];
  left = 0;
  /** The nodes that stop when the terminal leaves. */
  stops: readonly string[] = [];
  readonly #finish: (() => void)[] = [];
  readonly recording = new Recording();
  readonly clock = new FakeClock();
  readonly store: ScreenStore = new ReducerStore(
    initialScreenState('demo', false, 0),
    reduceScreen,
    this.clock,
    this.recording.onAction,
  );
  readonly #input: InputHandler;

  constructor(history: readonly string[] = []) {
    const context: ScreenContext = {
      title: 'demo',
      grammar: fakeGrammar,
      history: { load: async () => [], add: (line) => this.remembered.push(line) },
      view: { use: 'auto', focus: 'auto', onChange: () => () => {} },
      options: { ascii: false, readonly: false },
      recording: this.recording,
      observe: () => () => {},
      names: () => ({ nodes: ['n1', 'n2'], groups: ['s0'], heldLocks: [] }),
      heldLocks: () => [],
      onNotice: () => () => {},
      session: () => ({ id: 12, state: 'open' }),
      confirmationFor: (line) => questionAbout(line),
      isQuitCommand: (line) => line === 'exit',
      execute: (line, signal) => this.#execute(line, signal),
      nodesStoppedOnExit: () => this.stops,
      close: async () => {},
    };
    const quit = () => {
      this.left += 1;
    };
    const runner = new CommandRunner(context, this.store, quit, () => {});
    const scrollRange = () => ({ page: 10, max: 25 });
    this.#input = new InputHandler({
      context,
      store: this.store,
      runner,
      quit,
      repaint() {},
      suspend() {},
      copy: (text) => this.copied.push(text) > 0,
      scrollRange,
    });
    this.store.dispatch({ kind: 'edit', command: { do: 'load', history } });
  }

  /** Types, and lets everything happen that follows by itself. */
  async type(...texts: string[]): Promise<this> {
    for (const text of texts) {
      const reader = new KeyReader();
      this.#input.onKeys([...reader.push(Buffer.from(text)), ...reader.flush()]);
      await new Promise(setImmediate);
    }
    return this;
  }

  /** Ends the oldest command that waits. */
  async done(): Promise<this> {
    this.#finish.shift()?.();
    await new Promise(setImmediate);
    return this;
  }

  get state(): ScreenState {
    return this.store.get();
  }

  get line(): string {
    return this.state.editor.line.text;
  }

  get output(): string[] {
    return this.state.output.map((entry) => (entry.form === 'note' ? entry.text : `${entry.form} ${entry.line}`));
  }

  #execute(line: string, signal: AbortSignal): Promise<Reply> {
    this.ran.push(line);
    if (!line.startsWith('wait')) return Promise.resolve(okReply(line, line === 'dequeue' ? 'a b' : 41));
    return new Promise((resolve) => {
      this.#finish.push(() => resolve(okReply(line, 41)));
      signal.addEventListener('abort', () => resolve(errorReply(line, 'CANCELLED')), { once: true });
    });
  }
}

function questionAbout(line: string) {
  return line.startsWith('kill') ? { text: 'sure?', line: `${line} --yes` } : null;
}

describe('TUI command entry', () => {
  it('runs a command and adds it to the history', async () => {
    const typist = await new Typist().type('log', ENTER);
    expect([typist.ran, typist.remembered, typist.line]).to.deep.equal([['log'], ['log'], '']);
    expect(typist.output).to.deep.equal(['done log']);
    expect(typist.state.session.id).to.equal(12);
  });

  it('processes a burst of input in order without losing keys', async () => {
    const typist = await new Typist().type(`hel`, `loabc${ENTER}second${BACKSPACE}${BACKSPACE}é👩‍💻${BACKSPACE}`);
    expect([typist.ran, typist.line]).to.deep.equal([['helloabc'], 'secoé']);
  });

  it('runs commands sequentially', async () => {
    const typist = await new Typist().type(`wait${ENTER}log${ENTER}nodes${ENTER}`);
    expect(typist.output).to.deep.equal(['running wait', 'queued log', 'queued nodes']);
    await typist.done();
    expect(typist.output).to.deep.equal(['done wait', 'done log', 'done nodes']);
  });

  it('ignores a blank line', async () => {
    const typist = await new Typist().type(ENTER, '   ', ENTER);
    expect([typist.ran, typist.output, typist.remembered]).to.deep.equal([[], [], []]);
  });

  it('ignores a comment line, as batch files and pipes do', async () => {
    const typist = await new Typist().type(`# starts the three nodes${ENTER}`);
    expect([typist.ran, typist.output]).to.deep.equal([[], []]);
  });

  it('rejects further commands when the command queue is full', async () => {
    const typist = await new Typist().type(`wait${ENTER}`, `log${ENTER}`.repeat(SCREEN_LIMITS.queued_lines_max + 5));
    await typist.type(CTRL_C);
    expect(typist.ran).to.deep.equal(['wait']);
    expect(typist.output.at(-1)).to.match(/^Too many commands/);
  });
});

describe('queued TUI commands', () => {
  it('keeps commands in the output until they complete, even beyond the output limit', async () => {
    const lines = SCREEN_LIMITS.output_entries_max + 100;
    const typist = await new Typist().type(`wait 1${ENTER}wait 2${ENTER}`, `log${ENTER}`.repeat(lines));
    await typist.done();
    expect([typist.output.length, ...typist.output.slice(0, 2)]).to.deep.equal([
      lines + 2,
      'done wait 1',
      'running wait 2',
    ]);
    await typist.done();
    expect(typist.output).to.deep.equal(Array(SCREEN_LIMITS.output_entries_max).fill('done log'));
  });

  it('moves the last queued command back to the input line on Up', async () => {
    const typist = await new Typist(['older']).type(`wait${ENTER}log${ENTER}nodes${ENTER}`, UP, UP);
    expect([typist.line, typist.output], 'Up unqueues a command only if the input line is empty').to.deep.equal([
      'nodes',
      ['running wait', 'queued log'],
    ]);
    await typist.type(CTRL_U, UP, CTRL_U, UP);
    expect([typist.line, typist.output], 'with no queued commands, Up recalls the history').to.deep.equal([
      'nodes',
      ['running wait'],
    ]);
    await typist.done();
    expect(typist.ran).to.deep.equal(['wait']);
  });
});

describe('rewind with F9', () => {
  const [F9, LEFT, RIGHT, HOME, END] = ['\u001b[20~', '\u001b[D', '\u001b[C', '\u001b[H', '\u001b[F'];

  /** Ten seconds in which n1 comes and goes. */
  async function later(): Promise<Typist> {
    const typist = await new Typist().type('half a line');
    const tell = (text: string) => typist.store.dispatch({ kind: 'event', event: { kind: 'warn', text, cause: '' } });
    for (let second = 1; second <= 10; second++) {
      typist.clock.advance(1000);
      if (second === 4 || second === 6) tell(`second ${second}`);
      else typist.store.dispatch({ kind: 'tick' });
    }
    return typist;
  }

  it('freezes the screen, navigates the recording with arrow keys, and keeps the input line', async () => {
    const typist = await later();
    const moments: (number | undefined)[] = [];
    for (const keys of [F9, LEFT, UP, UP, DOWN, LEFT + LEFT, RIGHT, HOME, DOWN]) {
      await typist.type(keys);
      moments.push(typist.state.past?.at);
    }
    expect(moments).to.deep.equal([11_000, 10_900, 7000, 5000, 7000, 6800, 6900, 2000, 5000]);
    expect(typist.line).to.equal('half a line');
    expect(typist.recording.opensAt, 'a saved recording opens at the current position').to.equal(5000);
  });

  it('returns to the live view on F9, Esc, End or moving past the latest frame', async () => {
    const typist = await later();
    for (const keys of [F9, ESC, END, RIGHT]) {
      await typist.type(F9, UP);
      expect(typist.state.past?.at).to.equal(7000);
      await typist.type(keys === RIGHT ? RIGHT.repeat(50) : keys);
      expect(typist.state.past, JSON.stringify(keys)).to.equal(null);
    }
  });

  it('navigates with comma and period only if the input line is empty', async () => {
    const typist = await later();
    await typist.type(F9, ',.', CTRL_U, ',');
    expect(typist.line).to.equal('');
    expect(typist.state.past?.at, 'jumps back to the last event').to.equal(7000);
    await typist.type('size', ENTER);
    expect([typist.ran, typist.state.past?.at], 'run now').to.deep.equal([['size'], 7000]);
  });
});

describe('copying with ^O', () => {
  it('copies the latest result, without quotes if it is a string', async () => {
    const typist = await new Typist().type(`log${ENTER}`, CTRL_O, `dequeue${ENTER}`, CTRL_O);
    expect(typist.copied).to.deep.equal(['41', 'a b']);
    expect(typist.output.at(-1)).to.equal('sent 3 B to the clipboard (your terminal must allow OSC 52)');
  });
});

describe('^C in the TUI', () => {
  it('cancels the running command and reports the queued commands as dropped', async () => {
    const typist = await new Typist().type(`wait${ENTER}log${ENTER}half a line`, CTRL_C);
    expect(typist.ran).to.deep.equal(['wait']);
    expect(typist.output).to.deep.equal(['done wait', 'dropped log']);
    expect(typist.line).to.equal('half a line');
  });

  it('summarizes hundreds of dropped commands, so that the last result stays visible', async () => {
    const typist = await new Typist().type(`nodes${ENTER}wait${ENTER}`, `log${ENTER}`.repeat(600), CTRL_C);
    expect(typist.output).to.deep.equal([
      'done nodes',
      'done wait',
      'dropped log',
      'dropped log',
      'dropped log',
      'and 597 more lines were not run',
    ]);
  });

  it('clears the input line if no command is running', async () => {
    expect((await new Typist().type('half', CTRL_C)).line).to.equal('');
  });

  it('explains how to quit on the second press on an empty line', async () => {
    const typist = await new Typist().type(CTRL_C);
    expect(typist.output).to.deep.equal([]);
    await typist.type(CTRL_C);
    expect(typist.output).to.deep.equal(['To quit, press ^D or type exit.']);
    expect(typist.left).to.equal(0);
  });
});

describe('quitting the TUI', () => {
  it('quits on ^D if the input line is empty, and otherwise deletes a character', async () => {
    const typist = await new Typist().type('ab', '\u0001', CTRL_D);
    expect([typist.line, typist.left]).to.deep.equal(['b', 0]);
    expect((await typist.type(BACKSPACE, '\u0005', BACKSPACE, CTRL_D)).left).to.equal(1);
  });

  it('asks for confirmation if quitting stops nodes that other clients are connected to', async () => {
    const typist = new Typist();
    typist.stops = ['n1', 'n2', 'n3'];
    const connected = (clients: number) => {
      const news = [upEvent('n1'), statusEvent('n1', { s0: leaderState('n1') }, { clients })];
      for (const each of news) typist.store.dispatch({ kind: 'observation', news: each });
    };
    connected(3);
    for (const leave of [CTRL_D, `exit${ENTER}`]) {
      await typist.type(leave);
      expect(typist.state.question?.text).to.match(/^Quitting stops n1 n2 n3, and 2 other clients are still connected/);
      await typist.type('n');
      expect([typist.left, typist.state.question]).to.deep.equal([0, null]);
    }
    expect(typist.output).to.deep.equal(['dropped exit']);
    expect((await typist.type(CTRL_D, 'y')).left).to.equal(1);
    connected(1);
    expect((await typist.type(CTRL_D)).left, 'only this TUI is connected').to.equal(2);
    connected(3);
    typist.stops = [];
    expect((await typist.type(CTRL_D)).left, 'the nodes keep running').to.equal(3);
  });

  it('quits on the `exit` command', async () => {
    const typist = await new Typist().type(`exit${ENTER}`);
    expect([typist.left, typist.ran]).to.deep.equal([1, []]);
  });
});

describe('confirmation prompts', () => {
  it('prompts before a destructive command, and runs it on y', async () => {
    const typist = await new Typist().type(`kill n1${ENTER}`);
    expect([typist.ran, typist.state.question?.text]).to.deep.equal([[], 'sure?']);
    await typist.type('y');
    expect([typist.ran, typist.state.question]).to.deep.equal([['kill n1 --yes'], null]);
    expect(typist.output).to.deep.equal(['done kill n1']);
  });

  it('drops the command on n, Esc or ^C', async () => {
    for (const no of ['n', ESC, CTRL_C]) {
      const typist = await new Typist().type(`kill n1${ENTER}`, no);
      expect([typist.ran, typist.output]).to.deep.equal([[], ['dropped kill n1']]);
    }
  });

  it('shows multiple prompts one at a time', async () => {
    const typist = await new Typist().type(`wait${ENTER}kill n1${ENTER}`, paste('log\nnodes'));
    await typist.done();
    expect(typist.state.question?.text).to.equal('Run 2 pasted lines?');
    await typist.type('n');
    expect(typist.state.question?.text).to.equal('sure?');
    expect((await typist.type('y')).ran).to.deep.equal(['wait', 'kill n1 --yes']);
  });

  it('blocks queued commands until the prompt is answered', async () => {
    const typist = await new Typist().type(`wait${ENTER}kill n1${ENTER}log${ENTER}`);
    await typist.done();
    expect(typist.output).to.deep.equal(['done wait', 'queued kill n1', 'queued log']);
    await typist.type('y');
    expect(typist.ran).to.deep.equal(['wait', 'kill n1 --yes', 'log']);
  });
});

describe('pasting', () => {
  it('inserts a single pasted line into the input without running it', async () => {
    const typist = await new Typist().type('enqueue(', paste('a\tb\n'), ')');
    expect([typist.line, typist.ran]).to.deep.equal(['enqueue(a b)', []]);
  });

  it('asks for confirmation before running several pasted lines in order', async () => {
    const typist = await new Typist().type('en', paste('queue(1)\n\nlog\nnodes'));
    expect([typist.ran, typist.state.question?.text]).to.deep.equal([[], 'Run 3 pasted lines?']);
    await typist.type('y');
    expect([typist.ran, typist.line]).to.deep.equal([['enqueue(1)', 'log', 'nodes'], '']);
  });

  it('runs nothing and keeps the typed text if the user declines', async () => {
    const typist = await new Typist().type('en', paste('queue(1)\nlog'), 'n');
    expect([typist.ran, typist.line]).to.deep.equal([[], 'en']);
  });

  it('asks for separate confirmation of each destructive pasted command', async () => {
    const typist = await new Typist().type(paste('log\nkill n1\nnodes'), 'y');
    expect(typist.ran).to.deep.equal(['log']);
    expect((await typist.type('y')).ran).to.deep.equal(['log', 'kill n1 --yes', 'nodes']);
  });

  it('truncates a paste of one megabyte', async () => {
    const typist = await new Typist().type(paste('x'.repeat(1_000_000)));
    expect(typist.line).to.have.lengthOf(16_384);
    expect(typist.output.at(-1)).to.match(/^Input truncated/);
  });
});

describe('tab completion', () => {
  it('opens the candidate list, and accepts the selected candidate without running it', async () => {
    const typist = await new Typist().type('e', TAB);
    expect(typist.state.editor.completion?.candidates).to.have.lengthOf(2);
    await typist.type(TAB, TAB, ENTER);
    expect([typist.line, typist.ran, typist.state.editor.completion]).to.deep.equal(['exit', [], null]);
  });

  it('runs the input line on Enter if no candidate is selected', async () => {
    expect((await new Typist().type('e', TAB, ENTER)).ran).to.deep.equal(['e']);
  });

  it('filters candidates as the user types, and closes on Esc', async () => {
    const typist = await new Typist().type('e', TAB, 'x');
    expect(typist.state.editor.completion?.candidates.map((each) => each.text)).to.deep.equal(['exit']);
    expect((await typist.type(ESC)).state.editor.completion).to.equal(null);
  });

  it('closes when the input is cleared or shortened, or the cursor moves away', async () => {
    for (const key of [CTRL_U, BACKSPACE, CTRL_A]) {
      const typist = await new Typist().type('e', TAB, key);
      expect(typist.state.editor.completion, JSON.stringify(key)).to.equal(null);
    }
  });
});

describe('command history navigation', () => {
  it('restores the draft after browsing the history', async () => {
    const typist = await new Typist(['log 5', 'nodes']).type('lo', UP);
    expect(typist.line).to.equal('log 5');
    expect((await typist.type(DOWN)).line).to.equal('lo');
  });

  it('runs the ^R search match on Enter, and restores the draft on ^C', async () => {
    expect((await new Typist(['log 5', 'nodes']).type(CTRL_R, 'lo', ENTER)).ran).to.deep.equal(['log 5']);
    expect((await new Typist(['log 5']).type('x', CTRL_R, 'lo', CTRL_C)).line).to.equal('x');
  });
});

describe('help and scrolling keys', () => {
  it('opens help on ? only if the input line is empty, and closes it on q', async () => {
    const typist = await new Typist().type('?');
    expect(typist.state.help).to.equal(true);
    expect((await typist.type('x', 'q')).state.help).to.equal(false);
    expect((await typist.type('a?')).line).to.equal('a?');
  });

  it('scrolls by pages within bounds, and returns to the bottom when a command is entered', async () => {
    const typist = await new Typist().type('\u001b[5~', '\u001b[5~', '\u001b[5~');
    expect(typist.state.scroll).to.equal(25);
    expect((await typist.type('\u001b[6~')).state.scroll).to.equal(15);
    expect((await typist.type(`log${ENTER}`)).state.scroll).to.equal(0);
  });
});
