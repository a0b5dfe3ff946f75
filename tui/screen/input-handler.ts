/** Translates keyboard events into screen actions, according to the key bindings. */

import { formatSize } from '../format/format.js';
import { formatValue } from '../syntax/format-value.js';
import type { KeyEvent } from '../terminal/key-event.js';
import { type ScrollRange, toBrowserAction } from './browser/browser-input.js';
import type { CommandRunner, ScreenStore } from './command-runner.js';
import type { EditorCommand } from './editor/editor.js';
import { LINE_LENGTH_MAX } from './editor/input-line.js';
import { type RewindStep, timeAfterStep } from './rewind.js';
import type { ScreenContext } from './screen-context.js';
import type { BrowserAction } from './state/browser-reducer.js';
import { selectCacheKeys } from './state/cache-keys.js';
import { selectFiles } from './state/file-rows.js';
import {
  findKeyAction,
  type KeyAction,
  type KeyScope,
  PANEL_COLLECTIONS,
  PANEL_KEYS,
  type ScreenKeyAction,
} from './state/key-bindings.js';
import { findUnsettledReceipts } from './state/receipts.js';
import type { PanelName, PendingConfirmation, ScreenState } from './state/screen-state.js';

export interface InputDependencies {
  readonly context: ScreenContext;
  readonly store: ScreenStore;
  readonly runner: CommandRunner;
  quit(): void;
  repaint(): void;
  suspend(): void;
  copy(text: string): boolean;
  /** Returns the page size and the maximum scroll offset of the displayed content, in rows. */
  scrollRange(state: ScreenState): ScrollRange;
}

export class InputHandler {
  readonly #deps: InputDependencies;
  #ctrlCCount = 0;

  constructor(deps: InputDependencies) {
    this.#deps = deps;
  }

  readonly onKeys = (events: readonly KeyEvent[]): void => {
    for (const event of events) this.#onKey(event);
  };

  #onKey(event: KeyEvent): void {
    if (!(event.kind === 'key' && event.name === 'ctrl+c')) this.#ctrlCCount = 0;
    if (this.#isBrowsing) this.#onBrowserEvent(event);
    else if (event.kind === 'paste') this.#onPaste(event.text, event.isTruncated);
    else if (event.kind === 'text') this.#onText(event.text);
    else this.#performKeyAction(findKeyAction(event.name, activeKeyScopes(this.#state)), event.name);
  }

  get #state(): ScreenState {
    return this.#deps.store.get();
  }

  get #isBrowsing(): boolean {
    const { browser, question, help } = this.#state;
    return browser.isOpen && question === null && !help;
  }

  #onBrowserEvent(event: KeyEvent): void {
    const characters = event.kind === 'text' ? [...event.text] : [];
    if (characters.length > 1) {
      // Characters that arrive together are still separate keys, and one of them can close the browser.
      for (const text of characters) this.#onKey({ kind: 'text', text });
      return;
    }
    const action = toBrowserAction(this.#state.browser, event, () => this.#deps.scrollRange(this.#state));
    if (action !== null) this.#browse(action);
    else if (event.kind !== 'paste') this.#onScreenKeyInBrowser(event.kind === 'key' ? event.name : event.text);
  }

  /** Handles the keys that work everywhere. Keys that edit or run the hidden command line do nothing. */
  #onScreenKeyInBrowser(name: string): void {
    const action = findKeyAction(name, ['line']);
    if (action === 'open' || action === 'stand' || action === 'leave') this.#browse({ do: 'close' });
    else if (action !== 'help' && action !== 'repaint' && action !== 'suspend') return;
    if (action === 'leave') this.#deps.runner.requestQuit();
    else this.#performKeyAction(action, name);
  }

  #browse(action: BrowserAction): void {
    this.#deps.store.dispatch({ kind: 'browser', action });
  }

  /** Opens the browser at the list of the open panel, if that panel has one. */
  #openBrowser(): void {
    const { open, past } = this.#state;
    const collection = open === null ? undefined : PANEL_COLLECTIONS[open];
    if (this.#deps.context.cluster === undefined) {
      this.#showNote('The browser needs a live cluster: a recording does not contain jobs or values.', 'warn');
    } else if (past !== null) {
      this.#showNote('The browser cannot show the past. Press F9 to return to the live view first.', 'warn');
    } else {
      this.#deps.store.dispatch({ kind: 'open', panel: null });
      this.#browse(collection === undefined ? { do: 'open' } : { do: 'open', collection });
    }
  }

  #onText(text: string): void {
    const { question, help, editor } = this.#state;
    if (question) {
      this.#onConfirmationKey(text);
    } else if (help) {
      this.#performKeyAction(findKeyAction(text, ['help']), text);
    } else if (text === '?' && editor.line.text === '' && !editor.search) {
      this.#showHelp(true);
    } else if (this.#state.past !== null && editor.line.text === '' && findKeyAction(text, ['past']) !== undefined) {
      this.#performKeyAction(findKeyAction(text, ['past']), text);
    } else {
      this.#edit({ do: 'type', text });
      this.#refreshCompletions();
    }
  }

  #performKeyAction(action: KeyAction | undefined, name: string): void {
    if (action === undefined) return;
    if (action === 'history.back' && this.#unqueueLine()) return;
    if (isScreenKeyAction(this.#handlerByAction, action)) {
      this.#handlerByAction[action](name);
    } else {
      const wasCompleting = this.#state.editor.completion !== null;
      this.#edit({ do: action });
      if (wasCompleting && action === 'delete.left' && this.#state.editor.line.text !== '') this.#complete(true);
    }
  }

  /** If the prompt is empty, moves the last queued command back into it. Returns true if a command was moved. */
  #unqueueLine(): boolean {
    const line = this.#state.editor.line.text === '' ? this.#deps.runner.unqueueLast() : null;
    if (line !== null) this.#edit({ do: 'type', text: line });
    return line !== null;
  }

  readonly #handlerByAction: Readonly<Record<ScreenKeyAction, (name: string) => void>> = {
    run: () => this.#submitLine(),
    complete: () => this.#complete(false),
    'complete.accept': () => this.#acceptCandidate(),
    help: () => this.#showHelp(true),
    'help.close': () => this.#showHelp(false),
    'output.up': (name) => this.#scroll(1, name),
    'output.down': (name) => this.#scroll(-1, name),
    stand: () => this.#rewindTo(this.#state.past === null ? this.#state.now : null),
    'step.tenth': (name) => this.#stepRewind(100, name),
    'step.seconds': (name) => this.#stepRewind(10_000, name),
    'step.event': (name) => this.#stepRewind('event', name),
    'step.update': (name) => this.#stepRewind('update', name),
    'step.end': (name) => this.#stepRewind('end', name),
    open: (name) => this.#togglePanel(name),
    browse: () => this.#openBrowser(),
    back: () => this.#onEscape(),
    copy: () => this.#copyLastResult(),
    repaint: () => this.#deps.repaint(),
    cancel: () => this.#onCtrlC(),
    leave: () => this.#quitOrDelete(),
    suspend: () => this.#deps.suspend(),
    'question.cancel': () => this.#resolveConfirmation(false),
  };

  #edit(command: EditorCommand): void {
    this.#deps.store.dispatch({ kind: 'edit', command });
  }

  #submitLine(): void {
    const line = this.#state.editor.line.text;
    if (line.trim() !== '') this.#deps.context.history.add(line);
    this.#edit({ do: 'submitted' });
    this.#deps.runner.submit([line]);
  }

  /** Ctrl-C cancels the running command, or else clears the line. A repeat on an empty line shows how to quit. */
  #onCtrlC(): void {
    const { runner } = this.#deps;
    if (runner.isBusy) {
      runner.cancel();
    } else if (this.#state.editor.line.text !== '') {
      this.#edit({ do: 'clear' });
    } else {
      this.#ctrlCCount += 1;
      if (this.#ctrlCCount >= 2) this.#showNote('To quit, press ^D or type exit.', 'plain');
    }
  }

  #quitOrDelete(): void {
    if (this.#state.editor.line.text === '') this.#deps.runner.requestQuit();
    else this.#edit({ do: 'delete.right' });
  }

  /** If no completion candidate is selected, Enter runs the line as usual. */
  #acceptCandidate(): void {
    if (this.#state.editor.completion?.selected === -1) this.#submitLine();
    else this.#edit({ do: 'complete.close' });
  }

  #complete(refresh: boolean): void {
    const { context } = this.#deps;
    const { text, cursor } = this.#state.editor.line;
    const names = {
      ...context.names(),
      activeQueues: Object.keys(this.#state.queues).sort(),
      recentKeys: selectCacheKeys(this.#state).map(({ key }) => key),
      recentFiles: selectFiles(this.#state).map(({ path }) => path),
      pendingReceipts: findUnsettledReceipts(this.#state.output),
    };
    this.#edit({ do: 'complete', completion: context.grammar.complete(text, cursor, names), refresh });
  }

  #refreshCompletions(): void {
    if (this.#state.editor.completion) this.#complete(true);
  }

  #showHelp(open: boolean): void {
    this.#deps.store.dispatch({ kind: 'help', open });
  }

  #togglePanel(key: string): void {
    const panel = PANEL_BY_KEY.get(key) ?? null;
    this.#deps.store.dispatch({ kind: 'open', panel: panel === this.#state.open ? null : panel });
  }

  #copyLastResult(): void {
    const lastDone = this.#state.output.findLast((entry) => entry.form === 'done');
    if (lastDone?.form !== 'done') return;
    const { result, error } = lastDone.reply;
    const text = error?.message ?? (typeof result === 'string' ? result : formatValue(result));
    const copied = this.#deps.copy(text);
    const note = copied
      ? `sent ${formatSize(Buffer.byteLength(text))} to the clipboard (your terminal must allow OSC 52)`
      : 'not copied: the result is too large for the terminal clipboard';
    this.#showNote(note, copied ? 'plain' : 'warn');
  }

  #onEscape(): void {
    const { open, past, scroll } = this.#state;
    if (open !== null) this.#deps.store.dispatch({ kind: 'open', panel: null });
    else if (past !== null && scroll === 0) this.#rewindTo(null);
    else this.#deps.store.dispatch({ kind: 'scroll', to: 0 });
  }

  /** Rewinds the display to time `at`. null returns to the live view, or to the end of a replay. */
  #rewindTo(at: number | null): void {
    const { isReplay, recording } = this.#deps.context;
    const time = at ?? (isReplay ? recording.endTime : null);
    recording.opensAt = time;
    this.#deps.store.dispatch({ kind: 'stand', at: time });
  }

  /** Moves the rewind time by one step, in the direction of the key `name`. Reaching the present ends the rewind. */
  #stepRewind(step: RewindStep, name: string): void {
    const { past, now } = this.#state;
    if (past === null) return;
    const direction = BACKWARD_KEYS.test(name) ? -1 : 1;
    const at = timeAfterStep(this.#state, this.#deps.context.recording, past.at, step, direction);
    this.#rewindTo(direction === 1 && at >= now ? null : at);
  }

  /** Scrolls the view. Offsets count from the top of help and panels, but from the end of the output. */
  #scroll(pages: 1 | -1, name: string): void {
    const { page, max } = this.#deps.scrollRange(this.#state);
    const rows = name.startsWith('page') ? page : 1;
    const direction = this.#state.help || this.#state.open !== null ? -pages : pages;
    const to = Math.min(max, Math.max(0, Math.min(max, this.#state.scroll) + direction * rows));
    this.#deps.store.dispatch({ kind: 'scroll', to });
  }

  /** Inserts a single pasted line into the prompt. Several lines need confirmation, and then run in order. */
  #onPaste(text: string, isTruncated: boolean): void {
    const { question, help, editor } = this.#state;
    if (question || help) return;
    const lines = text.split('\n').map((line) => line.replace(/\p{Cc}+/gu, ' '));
    while (lines.length > 1 && lines.at(-1)?.trim() === '') lines.pop();
    if (isTruncated) this.#showNote('The pasted text was too long and has been truncated.', 'warn');
    if (lines.length === 1 || editor.search) this.#pasteLine(lines[0] ?? '');
    else this.#confirmPaste([editor.line.text + lines[0], ...lines.slice(1)].filter((line) => line.trim() !== ''));
  }

  #pasteLine(line: string): void {
    const isTooLong = this.#state.editor.line.text.length + line.length > LINE_LENGTH_MAX;
    if (isTooLong) this.#showNote(`Input truncated: a line can have at most ${LINE_LENGTH_MAX} characters.`, 'warn');
    this.#edit({ do: 'type', text: line });
    this.#refreshCompletions();
  }

  #confirmPaste(lines: readonly string[]): void {
    const text = `Run ${lines.length} pasted lines?`;
    const question: PendingConfirmation = { purpose: 'paste', text, line: '', lines };
    this.#deps.store.dispatch({ kind: 'question', question });
  }

  #onConfirmationKey(text: string): void {
    // Any other text declines, so that a `y` within the next command does not confirm this one.
    this.#resolveConfirmation(/^y(es)?$/i.test(text));
  }

  #resolveConfirmation(isConfirmed: boolean): void {
    const { question } = this.#state;
    const { runner } = this.#deps;
    if (!question) return;
    if (isConfirmed && question.purpose === 'leave') {
      this.#deps.store.dispatch({ kind: 'question', question: null });
      this.#deps.quit();
      return;
    }
    runner.resolveConfirmation(isConfirmed && question.purpose === 'run' ? question.line : null);
    if (!isConfirmed || question.purpose !== 'paste') return;
    this.#edit({ do: 'clear' });
    for (const line of question.lines) this.#deps.context.history.add(line);
    runner.submit(question.lines);
  }

  #showNote(text: string, tone: 'plain' | 'warn'): void {
    this.#deps.store.dispatch({ kind: 'output', change: { do: 'note', text, tone } });
  }
}

const BACKWARD_KEYS = /up|left|home|,/;

const PANEL_BY_KEY = new Map(Object.entries(PANEL_KEYS).map(([panel, key]) => [key, panel as PanelName]));

function isScreenKeyAction(handlers: object, action: KeyAction): action is ScreenKeyAction {
  return Object.hasOwn(handlers, action);
}

function activeKeyScopes(state: ScreenState): readonly KeyScope[] {
  if (state.question) return ['question'];
  if (state.help) return ['help'];
  if (state.editor.search) return ['search', 'line'];
  if (state.editor.completion) return ['list', 'line'];
  return state.past === null ? ['line'] : ['past', 'line'];
}
