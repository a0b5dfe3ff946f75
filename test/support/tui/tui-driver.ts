/** Drives the TUI's input handling in process, with fake commands. */
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import { CommandRunner, type ScreenStore } from '../../../tui/screen/command-runner.js';
import { InputHandler } from '../../../tui/screen/input-handler.js';
import { Recording } from '../../../tui/screen/recording/recording.js';
import type { ScreenContext } from '../../../tui/screen/screen-context.js';
import { reduceScreen } from '../../../tui/screen/state/reducer.js';
import { initialScreenState, type ScreenState } from '../../../tui/screen/state/screen-state.js';
import { ReducerStore } from '../../../tui/screen/state/store.js';
import { TtyKeyReader } from '../../../tui/terminal/key-reader.js';
import { FakeClock } from './fake-clock.js';
import { errorReply, fakeGrammar, okReply } from './fake-cluster.js';

export const bracketedPaste = (text: string) => `\u001b[200~${text}\u001b[201~`;

/** Simulates a user at the keyboard. Commands that start with `wait` run until they are cancelled or finished. */
export class TuiDriver {
  readonly executedLines: string[] = [];
  readonly savedHistory: string[] = [];
  readonly copiedTexts: string[] = [];
  exitCount = 0;
  /** The nodes that stop when the TUI exits. */
  nodesToStop: readonly string[] = [];
  readonly #finishCallbacks: (() => void)[] = [];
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
      history: { load: async () => [], add: (line) => this.savedHistory.push(line) },
      view: { use: 'auto', focus: 'auto', onChange: () => () => {} },
      options: { ascii: false, readonly: false },
      recording: this.recording,
      observe: () => () => {},
      names: () => ({ nodes: ['n1', 'n2'], groups: ['s0'], heldLocks: [] }),
      heldLocks: () => [],
      onNotice: () => () => {},
      session: () => ({ id: 12, state: 'open' }),
      confirmationFor: (line) => confirmationFor(line),
      isQuitCommand: (line) => line === 'exit',
      execute: (line, signal) => this.#execute(line, signal),
      nodesStoppedOnExit: () => this.nodesToStop,
      close: async () => {},
    };
    const quit = () => {
      this.exitCount += 1;
    };
    const runner = new CommandRunner(context, this.store, quit, () => {}, undefined, this.clock);
    const scrollRange = () => ({ page: 10, max: 25 });
    this.#input = new InputHandler(
      {
        context,
        store: this.store,
        runner,
        quit,
        repaint() {},
        suspend() {},
        copy: (text) => this.copiedTexts.push(text) > 0,
        scrollRange,
      },
      this.clock,
    );
    this.store.dispatch({ kind: 'edit', command: { do: 'load', history } });
  }

  /** Types each text and waits for the resulting asynchronous work. */
  async type(...texts: string[]): Promise<this> {
    for (const text of texts) {
      const reader = new TtyKeyReader();
      this.#input.onKeys([...reader.push(Buffer.from(text)), ...reader.flush()]);
      await new Promise(setImmediate);
    }
    return this;
  }

  /** Completes the oldest pending `wait` command. */
  async finishCommand(): Promise<this> {
    this.#finishCallbacks.shift()?.();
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
    this.executedLines.push(line);
    if (line === 'user ann forget')
      return Promise.resolve(errorReply(line, 'CONFIRM', undefined, { loss: 'it locks out app' }));
    if (!line.startsWith('wait')) return Promise.resolve(okReply(line, line === 'dequeue' ? 'a b' : 41));
    return new Promise((resolve) => {
      this.#finishCallbacks.push(() => resolve(okReply(line, 41)));
      signal.addEventListener('abort', () => resolve(errorReply(line, 'CANCELLED')), { once: true });
    });
  }
}

function confirmationFor(line: string) {
  return line.startsWith('kill') ? { text: 'sure?', line: `${line} --yes` } : null;
}
