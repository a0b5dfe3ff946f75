/** Tests keyboard input in the TUI, from the first keystroke to the command's reply. */
import { expect } from 'chai';
import { QUIT_ANSWER_WAIT_MS } from '../../../../tui/screen/input-handler.js';
import { SCREEN_LIMITS } from '../../../../tui/screen/state/screen-state.js';
import { promptRow } from '../../../../tui/screen/view/prompt-row.js';
import { rowText } from '../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { leaderState, statusEvent, upEvent } from '../../../support/tui/fake-cluster.js';
import { bracketedPaste, TuiDriver } from '../../../support/tui/tui-driver.js';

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
const THEME = createTheme({ colour: false, ascii: false });

describe('TUI command entry', () => {
  it('runs a command and adds it to the history', async () => {
    const tui = await new TuiDriver().type('log', ENTER);
    expect([tui.executedLines, tui.savedHistory, tui.line]).to.deep.equal([['log'], ['log'], '']);
    expect(tui.output).to.deep.equal(['done log']);
    expect(tui.state.session.id).to.equal(12);
  });

  it('processes a burst of input in order without losing keys', async () => {
    const tui = await new TuiDriver().type(`hel`, `loabc${ENTER}second${BACKSPACE}${BACKSPACE}é👩‍💻${BACKSPACE}`);
    expect([tui.executedLines, tui.line]).to.deep.equal([['helloabc'], 'secoé']);
  });

  it('runs commands sequentially', async () => {
    const tui = await new TuiDriver().type(`wait${ENTER}log${ENTER}nodes${ENTER}`);
    expect(tui.output).to.deep.equal(['running wait', 'queued log', 'queued nodes']);
    await tui.finishCommand();
    expect(tui.output).to.deep.equal(['done wait', 'done log', 'done nodes']);
  });

  it('ignores a blank line', async () => {
    const tui = await new TuiDriver().type(ENTER, '   ', ENTER);
    expect([tui.executedLines, tui.output, tui.savedHistory]).to.deep.equal([[], [], []]);
  });

  it('ignores a comment line, as batch files and pipes do', async () => {
    const tui = await new TuiDriver().type(`# starts the three nodes${ENTER}`);
    expect([tui.executedLines, tui.output]).to.deep.equal([[], []]);
  });

  it('rejects further commands when the command queue is full', async () => {
    const tui = await new TuiDriver().type(`wait${ENTER}`, `log${ENTER}`.repeat(SCREEN_LIMITS.queued_lines_max + 5));
    expect(tui.output.at(-1 - SCREEN_LIMITS.queued_lines_max)).to.match(/^Too many commands/);
    await tui.type(CTRL_C);
    expect(tui.executedLines).to.deep.equal(['wait']);
  });
});

describe('queued TUI commands', () => {
  it('keeps unfinished commands on the screen, even beyond the limit on output entries', async () => {
    const lines = SCREEN_LIMITS.output_entries_max + 100;
    const tui = await new TuiDriver().type(`wait 1${ENTER}wait 2${ENTER}`, `log${ENTER}`.repeat(lines));
    await tui.finishCommand();
    expect([tui.output.length, ...tui.output.slice(0, 2)]).to.deep.equal([lines + 2, 'done wait 1', 'running wait 2']);
    await tui.finishCommand();
    expect(tui.output).to.deep.equal(Array(SCREEN_LIMITS.output_entries_max).fill('done log'));
  });

  it('moves the last queued command back to the input line on Up', async () => {
    const tui = await new TuiDriver(['older']).type(`wait${ENTER}log${ENTER}nodes${ENTER}`, UP, UP);
    expect([tui.line, tui.output], 'Up unqueues a command only if the input line is empty').to.deep.equal([
      'nodes',
      ['running wait', 'queued log'],
    ]);
    await tui.type(CTRL_U, UP, CTRL_U, UP);
    expect([tui.line, tui.output], 'with no queued commands, Up recalls the history').to.deep.equal([
      'nodes',
      ['running wait'],
    ]);
    await tui.finishCommand();
    expect(tui.executedLines).to.deep.equal(['wait']);
  });
});

describe('rewind with F9', () => {
  const [F9, LEFT, RIGHT, HOME, END] = ['\u001b[20~', '\u001b[D', '\u001b[C', '\u001b[H', '\u001b[F'];

  /** Returns a TUI with a half-typed line and ten seconds of recording, with events at seconds 4 and 6. */
  async function tuiWithRecording(): Promise<TuiDriver> {
    const tui = await new TuiDriver().type('half a line');
    const emitWarning = (text: string) =>
      tui.store.dispatch({ kind: 'event', event: { kind: 'warn', text, cause: '' } });
    for (let second = 1; second <= 10; second++) {
      tui.clock.advance(1000);
      if (second === 4 || second === 6) emitWarning(`second ${second}`);
      else tui.store.dispatch({ kind: 'tick' });
    }
    return tui;
  }

  it('freezes the screen, navigates the recording with arrow keys, and keeps the input line', async () => {
    const tui = await tuiWithRecording();
    const positions: (number | undefined)[] = [];
    for (const keys of [F9, LEFT, UP, UP, DOWN, LEFT + LEFT, RIGHT, HOME, DOWN]) {
      await tui.type(keys);
      positions.push(tui.state.past?.at);
    }
    expect(positions).to.deep.equal([11_000, 10_900, 7000, 5000, 7000, 6800, 6900, 2000, 5000]);
    expect(tui.line).to.equal('half a line');
    expect(tui.recording.opensAt, 'a saved recording opens at the current position').to.equal(5000);
  });

  it('returns to the live view on F9, Esc, End or moving past the latest frame', async () => {
    const tui = await tuiWithRecording();
    for (const keys of [F9, ESC, END, RIGHT]) {
      await tui.type(F9, UP);
      expect(tui.state.past?.at).to.equal(7000);
      await tui.type(keys === RIGHT ? RIGHT.repeat(50) : keys);
      expect(tui.state.past, JSON.stringify(keys)).to.equal(null);
    }
  });

  it('navigates with comma and period only if the input line is empty', async () => {
    const tui = await tuiWithRecording();
    await tui.type(F9, ',.', CTRL_U, ',');
    expect(tui.line).to.equal('');
    expect(tui.state.past?.at, 'jumps back to the last event').to.equal(7000);
    await tui.type('size', ENTER);
    expect([tui.executedLines, tui.state.past?.at], 'run now').to.deep.equal([['size'], 7000]);
  });
});

describe('copying with ^O', () => {
  it('copies the latest result, without quotes if it is a string', async () => {
    const tui = await new TuiDriver().type(`log${ENTER}`, CTRL_O, `dequeue${ENTER}`, CTRL_O);
    expect(tui.copiedTexts).to.deep.equal(['41', 'a b']);
    expect(tui.output.at(-1)).to.equal('sent 3 B to the clipboard (your terminal must allow OSC 52)');
  });
});

describe('^C in the TUI', () => {
  it('cancels the running command and reports the queued commands as dropped', async () => {
    const tui = await new TuiDriver().type(`wait${ENTER}log${ENTER}half a line`, CTRL_C);
    expect(tui.executedLines).to.deep.equal(['wait']);
    expect(tui.output).to.deep.equal(['done wait', 'dropped log']);
    expect(tui.line).to.equal('half a line');
  });

  it('summarizes hundreds of dropped commands, so that the last result stays visible', async () => {
    const tui = await new TuiDriver().type(`nodes${ENTER}wait${ENTER}`, `log${ENTER}`.repeat(600), CTRL_C);
    expect(tui.output).to.deep.equal([
      'done nodes',
      'done wait',
      'dropped log',
      'dropped log',
      'dropped log',
      'and 597 more lines were not run',
    ]);
  });

  it('clears the input line if no command is running', async () => {
    expect((await new TuiDriver().type('half', CTRL_C)).line).to.equal('');
  });

  it('explains how to quit on the second press on an empty line', async () => {
    const tui = await new TuiDriver().type(CTRL_C);
    expect(tui.output).to.deep.equal([]);
    await tui.type(CTRL_C);
    expect(tui.output).to.deep.equal(['To quit, press ^D or type exit.']);
    expect(tui.exitCount).to.equal(0);
  });
});

describe('quitting the TUI', () => {
  it('quits on ^D if the input line is empty, and otherwise deletes a character', async () => {
    const tui = await new TuiDriver().type('ab', '\u0001', CTRL_D);
    expect([tui.line, tui.exitCount]).to.deep.equal(['b', 0]);
    expect((await tui.type(BACKSPACE, '\u0005', BACKSPACE, CTRL_D)).exitCount).to.equal(1);
  });

  it('asks for confirmation if quitting stops nodes that other clients are connected to', async () => {
    const tui = new TuiDriver();
    tui.nodesToStop = ['n1', 'n2', 'n3'];
    const setClientCount = (clients: number) => {
      const news = [upEvent('n1'), statusEvent('n1', { s0: leaderState('n1') }, { clients })];
      for (const each of news) tui.store.dispatch({ kind: 'observation', news: each });
    };
    setClientCount(3);
    for (const leave of [CTRL_D, `exit${ENTER}`]) {
      await tui.type(leave);
      expect(tui.state.question?.text).to.match(/^Quitting stops n1 n2 n3, and 2 other clients are still connected/);
      await tui.type('n', ENTER);
      expect([tui.exitCount, tui.state.question]).to.deep.equal([0, null]);
    }
    expect(tui.output).to.deep.equal(['dropped exit']);
    await tui.type(CTRL_D, 'y');
    tui.clock.advance(QUIT_ANSWER_WAIT_MS);
    expect(tui.exitCount).to.equal(1);
    await tui.type(CTRL_D);
    for (const key of 'yes') (await tui.type(key)).clock.advance(QUIT_ANSWER_WAIT_MS - 1);
    expect(tui.exitCount, 'the shell must not get the rest of the answer').to.equal(1);
    expect((await tui.type(ENTER)).exitCount).to.equal(2);
    setClientCount(1);
    expect((await tui.type(CTRL_D)).exitCount, 'only this TUI is connected').to.equal(3);
    setClientCount(3);
    tui.nodesToStop = [];
    expect((await tui.type(CTRL_D)).exitCount, 'the nodes keep running').to.equal(4);
  });

  it('quits on the `exit` command', async () => {
    const tui = await new TuiDriver().type(`exit${ENTER}`);
    expect([tui.exitCount, tui.executedLines]).to.deep.equal([1, []]);
  });
});

describe('confirmation prompts', () => {
  it('prompts before a destructive command, and runs it on y', async () => {
    const tui = await new TuiDriver().type(`kill n1${ENTER}`);
    expect([tui.executedLines, tui.state.question?.text]).to.deep.equal([[], 'sure?']);
    await tui.type('y');
    expect([tui.executedLines, tui.state.question]).to.deep.equal([['kill n1 --yes'], null]);
    expect(tui.output).to.deep.equal(['done kill n1']);
  });

  it('drops the command on n and Enter, Esc or ^C', async () => {
    for (const declineKey of [`n${ENTER}`, ESC, CTRL_C]) {
      const tui = await new TuiDriver().type(`kill n1${ENTER}`, declineKey);
      expect([tui.executedLines, tui.output]).to.deep.equal([[], ['dropped kill n1']]);
    }
  });

  it('does not run the rest of a typed yes or no', async () => {
    for (const keys of [[...'yes'], [...'YES'], ['ye', 's'], ['y', 'es'], [...'ye'], [...'no'], ['no']]) {
      const tui = await new TuiDriver().type(`kill n1${ENTER}`, ...keys, ENTER);
      const executed = /^y/i.test(keys.join('')) ? ['kill n1 --yes'] : [];
      expect([tui.executedLines, tui.savedHistory, tui.line], keys.join()).to.deep.equal([executed, ['kill n1'], '']);
    }
  });

  it('runs a command that follows the answer, even if it starts like the rest of the word', async () => {
    for (const [answer, line] of [
      ['y', 'enqueue 5'],
      ['yes', 'size'],
    ] as const) {
      const tui = await new TuiDriver().type(`kill n1${ENTER}`, ...answer, ...line, ENTER);
      expect(tui.executedLines.at(-1)).to.equal(line);
    }
  });

  it('does not answer the next confirmation with the rest of yes', async () => {
    const tui = await new TuiDriver().type(bracketedPaste('kill n1\nkill n2'), ...'yes\ryes\ry\r');
    expect(tui.executedLines).to.deep.equal(['kill n1 --yes', 'kill n2 --yes']);
  });

  it('does not run the text in the prompt after a typed no', async () => {
    const tui = await new TuiDriver().type('en', bracketedPaste('queue(1)\nlog'), ...'no', ENTER);
    expect([tui.executedLines, tui.line]).to.deep.equal([[], 'en']);
  });

  it('shows multiple prompts one at a time', async () => {
    const tui = await new TuiDriver().type(`wait${ENTER}kill n1${ENTER}`, bracketedPaste('log\nnodes'));
    await tui.finishCommand();
    expect(tui.state.question?.text).to.equal('Run 2 pasted lines?');
    await tui.type('n', ENTER);
    expect(tui.state.question?.text).to.equal('sure?');
    expect((await tui.type('y', ENTER)).executedLines).to.deep.equal(['wait', 'kill n1 --yes']);
  });

  it('blocks queued commands until the prompt is answered', async () => {
    const tui = await new TuiDriver().type(`wait${ENTER}kill n1${ENTER}log${ENTER}`);
    await tui.finishCommand();
    expect(tui.output).to.deep.equal(['done wait', 'queued kill n1', 'queued log']);
    await tui.type('y', ENTER);
    expect(tui.executedLines).to.deep.equal(['wait', 'kill n1 --yes', 'log']);
  });
});

describe('pasting', () => {
  it('inserts a single pasted line into the input without running it', async () => {
    const tui = await new TuiDriver().type('enqueue(', bracketedPaste('a\tb\n'), ')');
    expect([tui.line, tui.executedLines]).to.deep.equal(['enqueue(a\tb)', []]);
  });

  it('asks for confirmation before running several pasted lines in order', async () => {
    const tui = await new TuiDriver().type('en', bracketedPaste('queue(1)\n\nlog\nnodes'));
    expect([tui.executedLines, tui.state.question?.text]).to.deep.equal([[], 'Run 3 pasted lines?']);
    await tui.type('y');
    expect([tui.executedLines, tui.line]).to.deep.equal([['enqueue(1)', 'log', 'nodes'], '']);
  });

  it('runs nothing and keeps the typed text if the user declines', async () => {
    const tui = await new TuiDriver().type('en', bracketedPaste('queue(1)\nlog'), ESC);
    expect([tui.executedLines, tui.line]).to.deep.equal([[], 'en']);
  });

  it('asks for separate confirmation of each destructive pasted command', async () => {
    const tui = await new TuiDriver().type(bracketedPaste('log\nkill n1\nnodes'), 'y');
    expect(tui.executedLines).to.deep.equal(['log']);
    expect((await tui.type('y', ENTER)).executedLines).to.deep.equal(['log', 'kill n1 --yes', 'nodes']);
  });

  const ORDER = '{\r\n\t"id": 7,\r\n\r\n\t"note": "a\t\tb"\r\n}';
  const ORDER_LINE = '{ "id": 7, "note": "a\t\tb" }';

  it('inserts JSON of several lines at the cursor, as one line', async () => {
    const tui = await new TuiDriver().type('write(k, )', '\u001b[D', bracketedPaste(`${ORDER}\r\n`), ENTER);
    expect([tui.executedLines, tui.savedHistory]).to.deep.equal(Array(2).fill([`write(k, ${ORDER_LINE})`]));
  });

  it('counts a command of several lines once among other pasted commands', async () => {
    const tui = await new TuiDriver().type(bracketedPaste(`log\nwrite k ${ORDER}\nnodes`), 'y');
    expect(tui.executedLines).to.deep.equal(['log', `write k ${ORDER_LINE}`, 'nodes']);
  });

  it('runs long pasted JSON without truncating it', async () => {
    const tui = await new TuiDriver().type(bracketedPaste(`enqueue [\n${'1,\n'.repeat(10_000)}1]`), ENTER);
    expect(tui.executedLines).to.deep.equal([`enqueue [ ${'1, '.repeat(10_000)}1]`]);
  });

  it('joins JSON and keeps tabs in strings without bracketed paste mode', async () => {
    const tui = await new TuiDriver().type(`write k ${ORDER}\r\nwrite t 'a\tb'\r\n`);
    expect(tui.executedLines).to.deep.equal([`write k ${ORDER_LINE}`, "write t 'a\tb'"]);
  });

  it('ends a continued command at the next command, or discards it on ^C', async () => {
    const tui = await new TuiDriver().type('enqueue [\rlog\renqueue {\r', CTRL_C, 'nodes\renqueue(5\r');
    expect(tui.executedLines).to.deep.equal(['enqueue [', 'log', 'nodes', 'enqueue(5']);
  });

  it('keeps pasted control characters, and shows them in the prompt with the cursor after them', async () => {
    const tui = await new TuiDriver().type(bracketedPaste('a\t\u001b[1m\u0007'));
    expect(tui.line).to.equal('a\t\u001b[1m\u0007');
    const { row, cursor } = promptRow(tui.state.editor, 'auto', '', 80, THEME);
    const shown = '› a⇥\\u001b[1m\\u0007';
    expect([rowText(row, THEME), cursor]).to.deep.equal([shown, shown.length]);
  });

  const LONG_WRITE = `write k ${'x'.repeat(1_000_000)} --expire 1h`;
  const inReads = (text: string) => text.match(/.{1,4096}/gs) ?? [];

  it('runs a long line whole, whether it is pasted, typed or recalled', async () => {
    const tui = await new TuiDriver().type(bracketedPaste(LONG_WRITE), ENTER, ...inReads(LONG_WRITE), ENTER);
    await tui.type(`${ESC}[A`, ENTER);
    expect(tui.executedLines.map((line) => line === LONG_WRITE)).to.deep.equal([true, true, true]);
  });

  for (const [kind, input] of Object.entries({
    'a paste': [bracketedPaste('x'.repeat(2 << 20))],
    'a paste of several lines': [bracketedPaste('1\nwrite k 2\n'.repeat(100_000))],
    'typed text': inReads('x'.repeat((1 << 20) + 5000)),
  }))
    it(`runs no part of a command with ${kind} beyond the limit, and names the limit and an alternative`, async () => {
      const tui = await new TuiDriver().type('write k ', ...input, ' --expire 1h', ENTER, 'log', ENTER);
      expect(tui.executedLines).to.deep.equal(['log']);
      expect(tui.output.at(-2)).to.match(/^The command was not run: .* at most 1 MiB.*--file/);
    });

  it('does not let a tab in an unbracketed paste complete a word', async () => {
    const tui = await new TuiDriver().type('enq\t5\r');
    expect(tui.executedLines).to.deep.equal(['enq\t5']);
  });

  it('does not let a control character in a long unbracketed paste edit the command', async () => {
    const tui = await new TuiDriver().type(`write k ${'x'.repeat(300)}\u0017y --expire 1h\r`);
    expect(tui.executedLines).to.deep.equal([]);
    expect(tui.output.at(-1)).to.contain('control character');
  });

  it('updates the screen once for the lines of a command that arrive together', async () => {
    const tui = new TuiDriver();
    let updates = 0;
    tui.store.subscribe(() => updates++);
    await tui.type(`enqueue [\r${'\t1,\r'.repeat(1000)}1]\r`);
    expect(tui.executedLines).to.deep.equal([`enqueue [ ${'1, '.repeat(1000)}1]`]);
    expect(updates).to.be.below(20);
  });

  it('keeps the text after the cursor behind a paste of several commands', async () => {
    const tui = await new TuiDriver().type(' --expire 1h', '\u0001', bracketedPaste('log\nwrite k 1'), 'y');
    expect(tui.executedLines).to.deep.equal(['log', 'write k 1 --expire 1h']);
  });
});

describe('tab completion', () => {
  it('opens the candidate list, and accepts the selected candidate without running it', async () => {
    const tui = await new TuiDriver().type('e', TAB);
    expect(tui.state.editor.completion?.candidates).to.have.lengthOf(2);
    await tui.type(TAB, TAB, ENTER);
    expect([tui.line, tui.executedLines, tui.state.editor.completion]).to.deep.equal(['exit', [], null]);
  });

  it('runs the input line on Enter if no candidate is selected', async () => {
    expect((await new TuiDriver().type('e', TAB, ENTER)).executedLines).to.deep.equal(['e']);
  });

  it('filters candidates as the user types, and closes on Esc', async () => {
    const tui = await new TuiDriver().type('e', TAB, 'x');
    expect(tui.state.editor.completion?.candidates.map((each) => each.text)).to.deep.equal(['exit']);
    expect((await tui.type(ESC)).state.editor.completion).to.equal(null);
  });

  it('closes when the input is cleared or shortened, or the cursor moves away', async () => {
    for (const key of [CTRL_U, BACKSPACE, CTRL_A]) {
      const tui = await new TuiDriver().type('e', TAB, key);
      expect(tui.state.editor.completion, JSON.stringify(key)).to.equal(null);
    }
  });
});

describe('command history navigation', () => {
  it('restores the typed text after browsing the history', async () => {
    const tui = await new TuiDriver(['log 5', 'nodes']).type('lo', UP);
    expect(tui.line).to.equal('log 5');
    expect((await tui.type(DOWN)).line).to.equal('lo');
  });

  it('runs the ^R search match on Enter, and restores the typed text on ^C', async () => {
    expect((await new TuiDriver(['log 5', 'nodes']).type(CTRL_R, 'lo', ENTER)).executedLines).to.deep.equal(['log 5']);
    expect((await new TuiDriver(['log 5']).type('x', CTRL_R, 'lo', CTRL_C)).line).to.equal('x');
  });
});

describe('help and scrolling keys', () => {
  it('opens help on ? only if the input line is empty, and closes it on q', async () => {
    const tui = await new TuiDriver().type('?');
    expect(tui.state.help).to.equal(true);
    expect((await tui.type('q')).state.help).to.equal(false);
    expect((await tui.type('a?')).line).to.equal('a?');
  });

  it('scrolls by pages within bounds, and returns to the bottom when a command is entered', async () => {
    const tui = await new TuiDriver().type('\u001b[5~', '\u001b[5~', '\u001b[5~');
    expect(tui.state.scroll).to.equal(25);
    expect((await tui.type('\u001b[6~')).state.scroll).to.equal(15);
    expect((await tui.type(`log${ENTER}`)).state.scroll).to.equal(0);
  });
});
