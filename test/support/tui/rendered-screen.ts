/** Renders the real TUI components without a terminal, captures Ink's frames, and compares them with golden files. */
import { EventEmitter } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import type { NodeEvent, SessionInfo } from '../../../protocol/client/types.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import type { ScreenStore } from '../../../tui/screen/command-runner.js';
import type { EditorCommand } from '../../../tui/screen/editor/editor.js';
import { mountScreen } from '../../../tui/screen/mount.js';
import { Recording } from '../../../tui/screen/recording/recording.js';
import { memoizeDisplayedState } from '../../../tui/screen/rewind.js';
import type { OutputAction } from '../../../tui/screen/state/output-reducer.js';
import { reduceScreen } from '../../../tui/screen/state/reducer.js';
import {
  initialScreenState,
  type PendingConfirmation,
  type ScreenState,
} from '../../../tui/screen/state/screen-state.js';
import { ReducerStore } from '../../../tui/screen/state/store.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import type { LocalNode } from '../../../tui/supervisor/types.js';
import { displayWidth } from '../../../tui/terminal/cells.js';
import type { CursorPosition, FrameSink } from '../../../tui/terminal/frame-writer.js';
import { FakeClock } from './fake-clock.js';
import { fakeGrammar } from './fake-cluster.js';

/** A fake stdout for Ink that keeps the last frame. */
class FrameCapture extends EventEmitter implements FrameSink {
  frame = '';
  frameCount = 0;
  cursor: CursorPosition | null = null;
  readonly columns: number;
  readonly rows: number;

  constructor(columns: number, rows: number) {
    super();
    this.columns = columns;
    this.rows = rows;
  }

  write(frame: string): boolean {
    this.frame = frame;
    this.frameCount += 1;
    return true;
  }

  setCursor(position: CursorPosition | null): void {
    this.cursor = position;
  }
}

/** The size and display options of a rendered screen. */
export interface RenderedScreenOptions {
  readonly columns: number;
  readonly rows: number;
  readonly ascii?: boolean;
  readonly colour?: boolean;
  readonly readonly?: boolean;
  readonly title?: string;
}

/** A TUI of fixed size that tests feed with events and then inspect. Call `close` to unmount it. */
export class RenderedScreen {
  readonly clock = new FakeClock();
  readonly recording = new Recording();
  readonly store: ScreenStore;
  readonly #capture: FrameCapture;
  readonly #unmount: () => void;
  #renderError: unknown = null;

  constructor(options: RenderedScreenOptions) {
    const { columns, rows, ascii = false, colour = true, readonly = false, title = 'demo' } = options;
    const empty = initialScreenState(title, readonly, this.clock.now());
    this.store = new ReducerStore(empty, reduceScreen, this.clock, this.recording.onAction);
    this.store.dispatch({ kind: 'resize', columns, rows });
    this.#capture = new FrameCapture(columns, rows);
    const theme = createTheme({ ascii, colour });
    const source = { get: memoizeDisplayedState(this.store.get, this.recording), subscribe: this.store.subscribe };
    this.#unmount = mountScreen({ source, out: this.#capture, theme, grammar: fakeGrammar }, (error) => {
      this.#renderError = error;
    });
  }

  observe(...events: readonly NodeEvent[]): this {
    for (const event of events) this.store.dispatch({ kind: 'observation', news: event });
    return this;
  }

  setProcesses(...nodes: readonly LocalNode[]): this {
    this.store.dispatch({ kind: 'processes', nodes });
    return this;
  }

  edit(...commands: readonly EditorCommand[]): this {
    for (const command of commands) this.store.dispatch({ kind: 'edit', command });
    return this;
  }

  output(change: OutputAction): this {
    this.store.dispatch({ kind: 'output', change });
    return this;
  }

  /** Shows a command line and its reply. Without a reply, the command is shown as still running. */
  addCommand(line: string, reply?: Reply): this {
    const id = this.store.get().nextId;
    this.output({ do: 'queued', id, line }).output({ do: 'started', id });
    return reply ? this.output({ do: 'replied', id, reply }) : this;
  }

  setSession(session: SessionInfo, heldLocks: readonly string[] = []): this {
    this.store.dispatch({ kind: 'session', session, heldLocks });
    return this;
  }

  showConfirmation(question: PendingConfirmation): this {
    this.store.dispatch({ kind: 'question', question });
    return this;
  }

  /** Advances the clock, with one tick per second. */
  advance(ms: number): this {
    for (let remaining_ms = ms; remaining_ms > 0; remaining_ms -= 1000) {
      this.clock.advance(Math.min(1000, remaining_ms));
      this.store.dispatch({ kind: 'tick' });
    }
    return this;
  }

  /** Returns the current frame with its colour codes, after checking its size and that it has no control characters. */
  async colouredFrame(): Promise<string> {
    await new Promise(setImmediate);
    if (this.#renderError) throw this.#renderError;
    const { columns, rows } = this.store.get().size;
    const lines = this.#capture.frame.split('\n');
    expect(lines.length, 'rows of the frame').to.be.at.most(rows);
    for (const line of lines) {
      const text = stripColours(line);
      expect(text, 'control characters').not.to.match(/\p{Cc}/u);
      expect(displayWidth(text), `width of "${text}"`).to.be.at.most(columns);
    }
    return this.#capture.frame;
  }

  /** Returns the current frame without colour codes. */
  async text(): Promise<string> {
    return stripColours(await this.colouredFrame());
  }

  get cursor(): CursorPosition | null {
    return this.#capture.cursor;
  }

  close(): void {
    this.#unmount();
    this.store.close();
  }
}

/** Returns the frame of a state that another store has produced, without colour codes. */
export function renderState(state: ScreenState): Promise<string> {
  const out = new FrameCapture(state.size.columns, state.size.rows);
  const source = { get: () => state, subscribe: () => () => {} };
  const theme = createTheme({ ascii: false, colour: false });
  return new Promise((resolve, reject) => {
    const unmount = mountScreen({ source, out, theme, grammar: fakeGrammar }, reject);
    setImmediate(() => {
      resolve(stripColours(out.frame));
      unmount();
    });
  });
}

const ESC = '\u001b';
const COLOUR_CODE = new RegExp(`${ESC}\\[[\\d;]*m`, 'g');

function stripColours(text: string): string {
  return text.replaceAll(COLOUR_CODE, '');
}

/** Compares a frame with `test/golden/<name>.txt`. If the environment has `UPDATE=1`, writes that file instead. */
export function expectGolden(name: string, frame: string): void {
  const file = join(process.cwd(), 'test', 'golden', `${name}.txt`);
  const text = `${frame}\n`;
  if (process.env['UPDATE'] === '1') {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
    return;
  }
  expect(text, `differs from ${file}; run with UPDATE=1 to accept the change`).to.equal(readFileSync(file, 'utf8'));
}
