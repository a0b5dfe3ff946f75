/** Tests that keys which are meant for a command line neither answer a confirmation nor get lost. */
import { expect } from 'chai';
import { listCommands } from '../../../../tui/commands/parser/command-lookup.js';
import { RandomChoices } from '../../../differential/random-choices.js';
import { bracketedPaste, TuiDriver } from '../../../support/tui/tui-driver.js';

const [ESC, CTRL_C, F1] = ['\u001b', '\u0003', '\u001bOP'];
const SEEDS = 150;
const LINES = ['wait', 'wait', 'kill n1', 'kill y', 'write city y', 'nodes', 'no way', 'enqueue yes', 'yes sir', 'y n'];

/** What the user expects. Only `answer` affects a confirmation. */
class PromptModel {
  readonly executed: string[] = [];
  isWaiting = false;
  /** `lines` are dropped if the user declines. */
  question: { readonly lines: readonly object[]; confirm(): void } | null = null;
  #queue: { line: string; paste: object | null }[] = [];

  enter(lines: readonly string[], isPaste = false): void {
    for (const line of lines) this.#queue.push({ line, paste: isPaste ? lines : null });
    this.#advance();
  }

  finish(): void {
    this.isWaiting = false;
    this.#advance();
  }

  answer(isYes: boolean): void {
    if (isYes) this.question?.confirm();
    else this.#queue = this.#queue.filter((queued) => !this.question?.lines.includes(queued));
    this.question = null;
    this.#advance();
  }

  #advance(): void {
    while (this.question === null) {
      const [next] = this.isWaiting || this.#queue[0]?.paste ? [] : this.#queue;
      if (next !== undefined && /^kill \w+$/.test(next.line)) {
        this.question = { lines: [...this.#queue], confirm: () => Object.assign(next, { line: `${next.line} --yes` }) };
        return;
      }
      if (next !== undefined) {
        this.#queue.shift();
        this.executed.push(next.line);
        this.isWaiting = next.line === 'wait';
      }
      const paste = this.#queue.find((queued) => queued.paste)?.paste;
      const lines = this.#queue.filter((queued) => queued.paste === paste);
      if (paste) this.question = { lines, confirm: () => lines.map((line) => Object.assign(line, { paste: null })) };
      if (next === undefined) return;
    }
  }
}

/** Types lines in random pieces, between which the running command can end. Returns the number of answers. */
async function compareWithModel(seed: number): Promise<number> {
  const random = new RandomChoices(seed);
  const [tui, model] = [new TuiDriver(), new PromptModel()];
  const pickLine = () => random.pick(LINES);
  let [typed, untyped, answers, isOwnQuestion] = ['', '', 0, false];
  for (let step = 0; step < 80; step++) {
    const [roll, hadQuestion] = [random.below(10), model.question !== null];
    if (roll === 0) {
      await tui.finishCommand();
      model.finish();
    } else if (untyped === '' && hadQuestion && roll < 6) {
      const answer = random.pick(['y\r', 'yes\r', 'Y\r', 'n\r', ESC]);
      await tui.type(...(random.below(2) ? answer : [answer]));
      model.answer(/^y/i.test(answer));
      answers++;
    } else if (untyped === '' && roll === 9) {
      const lines = [pickLine(), pickLine()];
      await tui.type(bracketedPaste(lines.join('\n')));
      model.enter(lines, true);
    } else {
      untyped ||= `${pickLine()}\r`;
      const piece = untyped.slice(0, random.pick([1, 1, 3, 20]));
      // Right after a key has opened its own confirmation, `y` is the answer.
      if (isOwnQuestion && /^y(es)?$/.test(piece)) continue;
      await tui.type(random.below(5) === 0 && !piece.endsWith('\r') ? bracketedPaste(piece) : piece);
      [typed, untyped] = [typed + piece, untyped.slice(piece.length)];
      if (untyped === '') {
        model.enter([typed.trimEnd()]);
        typed = '';
      }
    }
    if (roll !== 0) isOwnQuestion = !hadQuestion && model.question !== null;
    expect([tui.executedLines, tui.line, tui.state.question !== null], `seed ${seed}, step ${step}`).to.deep.equal([
      model.executed,
      typed,
      model.question !== null,
    ]);
  }
  return answers;
}

describe('typing ahead of a confirmation', () => {
  const queueKill = (...keys: string[]) => new TuiDriver().type('wait\rkill n1\r', ...keys);

  it('runs exactly the lines that a model runs, for random keys, pastes, answers and command durations', async () => {
    let answers = 0;
    for (let seed = 1; seed <= SEEDS; seed++) answers += await compareWithModel(seed);
    expect(answers).to.be.above(SEEDS);
  });

  it('has no command that starts with `y`, or that is named `n` or `no`', () => {
    const names = listCommands().flatMap(([name, { aliases = [] }]) => [name, ...aliases]);
    expect(names.filter((name) => /^(y|no?$)/i.test(name))).to.deep.equal([]);
  });

  it('does not accept a `yes` that was begun before the confirmation appeared', async () => {
    for (const split of [1, 3, 4]) {
      const tui = await (await queueKill('yes\r'.slice(0, split))).finishCommand();
      expect((await tui.type(...'yes\r'.slice(split))).output).to.deep.equal([
        'done wait',
        'queued kill n1',
        'queued yes',
      ]);
    }
  });

  it('queues all lines of an unbracketed paste behind its destructive command, and drops them on ^C', async () => {
    const tui = await new TuiDriver().type('kill n1\ry\rnodes\r');
    expect(tui.output).to.deep.equal(['queued kill n1', 'queued y', 'queued nodes']);
    expect((await tui.type(CTRL_C)).output).to.have.members(['dropped kill n1', 'dropped y', 'dropped nodes']);
  });

  it('answers only one of two confirmations if both answers arrive together', async () => {
    const tui = await new TuiDriver().type('kill n1\r', bracketedPaste('log\nnodes'), 'y\ry\r');
    expect([tui.executedLines, tui.state.question?.purpose]).to.deep.equal([['kill n1 --yes'], 'paste']);
  });

  it('keeps `use` behind the command that awaits confirmation', async () => {
    const tui = await new TuiDriver().type('kill n1\r', 'log\r', 'use n2\r', 'y\r');
    expect(tui.executedLines).to.deep.equal(['kill n1 --yes', 'log', 'use n2']);
  });

  it('does not answer a confirmation that the help covers', async () => {
    const tui = await (await queueKill(F1)).finishCommand();
    expect((await tui.type('y', '\r')).output).to.deep.equal(['done wait', 'queued kill n1', 'queued y']);
  });

  it('leaves the keys to the open browser', async () => {
    const tui = await queueKill();
    tui.store.dispatch({ kind: 'browser', action: { do: 'open' } });
    await (await tui.finishCommand()).type(...'/y\r');
    expect([tui.executedLines, tui.state.browser.list.filter]).to.deep.equal([['wait'], 'y']);
    expect((await tui.type('q', 'y\r')).executedLines).to.deep.equal(['wait', 'kill n1 --yes']);
  });

  it('holds a queued `browse` until the half-typed line is entered', async () => {
    const tui = await new TuiDriver().type(bracketedPaste('wait\nbrowse'), 'y', 'read pro');
    expect((await tui.finishCommand()).executedLines).to.deep.equal(['wait']);
    expect((await tui.type('xy\r')).executedLines).to.deep.equal(['wait', 'browse', 'read proxy']);
  });
});
