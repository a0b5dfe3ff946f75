/** Translates keyboard events into screen actions, according to the key bindings. */

import { findTypedPath } from '../commands/parser/complete.js';
import { type JoinedCommand, joinLines, LineJoiner } from '../commands/parser/line-joiner.js';
import { formatSize } from '../format/format.js';
import { listDirectory } from '../platform/directory-listing.js';
import { formatValue } from '../syntax/format-value.js';
import { findUnclosed } from '../syntax/lexer.js';
import { LINE_BYTES_MAX, LONG_LINE_ADVICE } from '../syntax/limits.js';
import { systemClock } from '../terminal/environment.js';
import type { FrameClock } from '../terminal/frame-writer.js';
import type { KeyEvent } from '../terminal/key-event.js';
import type { CommandRunner, ScreenStore } from './command-runner.js';
import type { EditorCommand } from './editor/editor.js';
import { LINE_LENGTH_MAX } from './editor/input-line.js';
import { type BurstText, KeyBurst } from './key-burst.js';
import { displayedState, type RewindStep, SHORT_STEP_MS, timeAfterStep } from './rewind.js';
import type { ScreenContext } from './screen-context.js';
import { isPromptEmpty, readAnswer } from './state/answers.js';
import { type ScrollRange, toBrowserAction } from './state/browser-input.js';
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
import type { PanelName, ScreenState } from './state/screen-state.js';
import { showsRaftMessages } from './state/selectors.js';
import { TypedAnswer } from './typed-answer.js';

/** How long the TUI waits for the next key of `yes` before it quits. The shell would run any key that comes later. */
export const QUIT_ANSWER_WAIT_MS = 1000;

const TOO_LONG = `a line or paste can have at most ${LINE_BYTES_MAX / 2 ** 20} MiB; ${LONG_LINE_ADVICE}`;
const PASTED_CONTROL =
  'the paste contains a control character; in a quoted string, write it as an escape such as \\u001b';

export interface InputDependencies {
  readonly context: ScreenContext;
  readonly store: ScreenStore;
  readonly runner: CommandRunner;
  quit(): void;
  /** Present in a replay that was opened at the prompt: returns to the previous view. */
  readonly leave?: (() => void) | undefined;
  repaint(): void;
  suspend(): void;
  copy(text: string): boolean;
  /** Returns the page size and the maximum scroll offset of the displayed content, in rows. */
  scrollRange(state: ScreenState): ScrollRange;
}

export class InputHandler {
  readonly #deps: InputDependencies;
  readonly #clock: FrameClock;
  readonly #joiner = new LineJoiner({ isTyped: true });
  /** The joiner's unfinished command as the prompt shows it. */
  #pendingText = '';
  #ctrlCCount = 0;
  /** Why input was last rejected. */
  #rejection = TOO_LONG;
  /** True if the open confirmation was displayed before the keys that are being handled arrived. */
  #wasQuestionShown = false;
  /** The answer to the last confirmation, while the next key can still belong to it. */
  #answer: TypedAnswer | null = null;
  /** The number of letters of the answer that the prompt shows, because they can also start a command. */
  #echoedLength = 0;
  #quitTimer: { cancel(): void } | null = null;

  constructor(deps: InputDependencies, clock: FrameClock = systemClock) {
    this.#deps = deps;
    this.#clock = clock;
  }

  readonly onKeys = (events: readonly KeyEvent[]): void => {
    const { question, help, browser } = this.#state;
    this.#wasQuestionShown = question !== null && !help && !browser.isOpen;
    const burst = new KeyBurst(events);
    for (let at = 0; at < events.length;) {
      const hadQuestion = this.#state.question !== null;
      const next = this.#onPastedKeys(burst, at);
      if (next === null) this.#onKey(events[at] as KeyEvent);
      at = next ?? at + 1;
      if (!hadQuestion && at === events.length) this.#acceptAnswerBy('key');
      this.#deps.runner.onInput();
    }
  };

  /** Performs a key's action for a typed command, such as `rewind`. It is not input, so it affects no confirmation. */
  pressKey(name: string): void {
    if (this.#isBrowsing) this.#onScreenKeyInBrowser(name);
    else this.#performKeyAction(findKeyAction(name, ['line']), name);
  }

  /** Handles the keys from `at` that belong to an unbracketed paste. Returns the index after them, or null if none do. */
  #onPastedKeys(burst: KeyBurst, at: number): number | null {
    if (this.#state.browser.isOpen || this.#state.editor.search) return null;
    if (burst.isPastedControl(at)) {
      this.#rejectInput(PASTED_CONTROL);
      return at + 1;
    }
    const { text, cursor, isIncomplete } = this.#state.editor.line;
    const line = burst.readLine(at);
    if (line !== null && !isIncomplete && cursor === text.length && text === this.#continuedText)
      return this.#continueCommand(burst, line);
    if (!burst.isPastedTab(at)) return null;
    const pasted = burst.readText(at);
    this.#onKey({ kind: 'text', text: pasted.text });
    return pasted.next;
  }

  /** Adds lines to the unfinished command, and returns the index after them. Showing each would take quadratic time. */
  #continueCommand(burst: KeyBurst, first: BurstText): number {
    let line = first;
    for (;;) {
      const commands = this.#joiner.push(line.text);
      const following = commands.length === 0 ? burst.readLine(line.next) : null;
      if (following === null) {
        this.#submitCommands(commands);
        return line.next;
      }
      line = following;
    }
  }

  #onKey(event: KeyEvent): void {
    if (!(event.kind === 'key' && event.name === 'ctrl+c')) this.#ctrlCCount = 0;
    const acceptsKey = this.#state.question?.answerBy === 'key';
    if (this.#wasQuestionShown) this.#acceptAnswerBy('line');
    if (this.#quitTimer !== null) this.#onKeyBeforeQuit(event);
    else if (this.#continueAnswer(event) || (acceptsKey && this.#confirmByKey(event))) return;
    else if (this.#isBrowsing) this.#onBrowserEvent(event);
    else if (event.kind === 'paste') this.#onPaste(event.text, event.isTruncated);
    else if (event.kind === 'text') this.#onText(event.text);
    else this.#performKeyAction(findKeyAction(event.name, activeKeyScopes(this.#state)), event.name);
  }

  get #state(): ScreenState {
    return this.#deps.store.get();
  }

  get #isBrowsing(): boolean {
    const { browser, help } = this.#state;
    return browser.isOpen && !help;
  }

  #onBrowserEvent(event: KeyEvent): void {
    const characters = event.kind === 'text' ? [...event.text] : [];
    if (characters.length > 1) {
      // Characters that arrive together are still separate keys, and one of them can close the browser.
      for (const text of characters) this.#onKey({ kind: 'text', text });
      return;
    }
    const action = toBrowserAction(this.#state.browser, event, () => this.#deps.scrollRange(this.#state));
    if (action?.do === 'confirm' && event.kind === 'text') this.#answer = TypedAnswer.start(event.text);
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
      this.#showNote('The browser cannot show the past. Press F9 or type `rewind` to return to the live view.', 'warn');
    } else {
      this.#deps.store.dispatch({ kind: 'open', panel: null });
      this.#browse(collection === undefined ? { do: 'open' } : { do: 'open', collection });
    }
  }

  #onText(text: string): void {
    const { help, editor } = this.#state;
    if (help) {
      this.#showHelp(false);
      if (findKeyAction(text, ['help']) === undefined && !this.#isBrowsing) this.#onText(text);
    } else if (text === '?' && editor.line.text === '' && !editor.search) {
      this.#showHelp(true);
    } else if (this.#state.past !== null && editor.line.text === '' && findKeyAction(text, ['past']) !== undefined) {
      this.#performKeyAction(findKeyAction(text, ['past']), text);
    } else {
      this.#insert(text);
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
    complete: () => this.#onTab(),
    'complete.accept': () => this.#acceptCandidate(),
    help: () => this.#showHelp(true),
    'help.close': () => this.#showHelp(false),
    'output.up': (name) => this.#scroll(1, name),
    'output.down': (name) => this.#scroll(-1, name),
    stand: () => this.#rewindTo(this.#state.past === null ? this.#state.now : null),
    'step.tenth': (name) => this.#stepRewind(this.#shortStep, name),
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
    'question.decline': () => this.#resolveConfirmation(false),
    'question.cancel': () => {
      this.#wasQuestionShown = false;
      this.#deps.runner.cancelConfirmation();
    },
  };

  #edit(command: EditorCommand): void {
    this.#deps.store.dispatch({ kind: 'edit', command });
  }

  /** Runs the input line. If it continues, as in a paste without bracketed paste mode, it stays in the prompt. */
  #submitLine(): void {
    const answer = readAnswer(this.#state);
    if (answer !== null) {
      this.#edit({ do: 'clear' });
      this.#resolveConfirmation(answer === 'yes');
      return;
    }
    const { text, isIncomplete } = this.#state.editor.line;
    if (isIncomplete) {
      this.#discardLine(this.#rejection);
      return;
    }
    const continued = this.#continuedText;
    if (continued === null) this.#joiner.flush();
    this.#submitCommands(this.#joiner.push(text.slice(continued?.length ?? 0)));
    if (continued === null && this.#joiner.pending !== null)
      this.#showNote('The command continues until its brackets close. ^C discards it.', 'plain');
  }

  /** Runs the finished commands, and leaves the unfinished one in the prompt. */
  #submitCommands(commands: readonly JoinedCommand[]): void {
    for (const { line } of commands) {
      this.#setLine(line);
      if (line.trim() !== '') this.#deps.context.history.add(line);
      this.#edit({ do: 'submitted' });
      this.#deps.runner.submit(line);
    }
    const { pending } = this.#joiner;
    if (pending === null) return;
    this.#pendingText = `${pending.trimEnd()} `;
    if (pending.length < LINE_LENGTH_MAX) this.#setLine(this.#pendingText);
    else this.#discardLine(TOO_LONG);
  }

  #discardLine(reason: string): void {
    this.#joiner.flush();
    this.#edit({ do: 'clear' });
    this.#showNote(`The command was not run: ${reason}.`, 'warn');
  }

  /** The start of the input line that earlier lines of the same command have left there, or null. */
  get #continuedText(): string | null {
    if (this.#joiner.pending === null) return null;
    // This runs for each read of a paste, and `startsWith` is far slower than `===` on a long line.
    const start = this.#state.editor.line.text.slice(0, this.#pendingText.length);
    return start === this.#pendingText ? start : null;
  }

  #setLine(text: string): void {
    if (text === this.#state.editor.line.text) return;
    this.#edit({ do: 'clear' });
    this.#edit({ do: 'type', text });
  }

  /**
   * Inside a continued command or a string other than a path, a tab is text: without bracketed paste mode, it can be a
   * pasted one.
   */
  #onTab(): void {
    const { text, cursor } = this.#state.editor.line;
    const isInString = findUnclosed(`${text.slice(0, cursor)}\t`) === 'quote' && findTypedPath(text, cursor) === null;
    if (this.#continuedText === null && !isInString) this.#complete(false);
    else this.#edit({ do: 'type', text: '\t' });
  }

  /** Ctrl-C cancels the prompt's own command, clears the line, or cancels a client's command. Otherwise a repeat shows how to quit. */
  #onCtrlC(): void {
    const { runner } = this.#deps;
    if (runner.isBusy) {
      runner.cancel();
    } else if (this.#state.editor.line.text !== '') {
      this.#edit({ do: 'clear' });
    } else if (!runner.cancelClient()) {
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
      listDirectory,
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
    else if (this.#deps.leave && scroll === 0) this.#deps.leave();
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

  get #shortStep(): RewindStep {
    return showsRaftMessages(displayedState(this.#state, this.#deps.context.recording)) ? 'message' : SHORT_STEP_MS;
  }

  /** Moves the rewind time by one step, in the direction of the key `name`. Reaching the present ends the rewind. */
  #stepRewind(step: RewindStep, name: string): void {
    const { past, now } = this.#state;
    if (past === null) return;
    const direction = BACKWARD_KEYS.test(name) ? -1 : 1;
    const at = timeAfterStep(this.#state, this.#deps.context.recording, past.at, step, direction);
    this.#rewindTo(direction === 1 && at >= now ? null : at);
  }

  /** Scrolls the view. Offsets count from the top of help and panels, but from the end of the output and of `tail`. */
  #scroll(pages: 1 | -1, name: string): void {
    const { page, max } = this.#deps.scrollRange(this.#state);
    const rows = name.startsWith('page') ? page : 1;
    const { help, open } = this.#state;
    const direction = help || (open !== null && open !== 'logs') ? -pages : pages;
    const to = Math.min(max, Math.max(0, Math.min(max, this.#state.scroll) + direction * rows));
    this.#deps.store.dispatch({ kind: 'scroll', to });
  }

  /** Inserts a single pasted command into the prompt. Several commands need confirmation, and then run in order. */
  #onPaste(text: string, isTruncated: boolean): void {
    if (this.#state.help) this.#showHelp(false);
    if (this.#isBrowsing) return;
    const lines = text.split('\n');
    while (lines.length > 1 && lines.at(-1)?.trim() === '') lines.pop();
    if (isTruncated) this.#rejectInput(TOO_LONG);
    else if (lines.length === 1 || this.#state.editor.line.isIncomplete) this.#insert(lines[0] ?? '');
    else this.#pasteLines(lines);
  }

  #pasteLines(lines: readonly string[]): void {
    if (this.#state.editor.search) this.#edit({ do: 'search.cancel' });
    const { text, cursor } = this.#state.editor.line;
    const [before, after] = [text.slice(0, cursor), text.slice(cursor)];
    const joinBefore = (end: string) =>
      joinLines(`${before}${lines.join('\n')}${end}`.split('\n')).flatMap(({ line }) =>
        line.trim() === '' ? [] : line,
      );
    const [only = '', ...others] = joinBefore('');
    if (others.length === 0) {
      this.#insert(only.startsWith(before) ? only.slice(cursor) : only);
    } else {
      this.#edit({ do: 'clear' });
      this.#deps.runner.submitPaste({ lines: joinBefore(after), draft: text });
    }
  }

  #insert(text: string): void {
    const { line, search } = this.#state.editor;
    if (!search && line.text.length + text.length > LINE_LENGTH_MAX) {
      this.#rejectInput(TOO_LONG);
      return;
    }
    this.#edit({ do: 'type', text });
    this.#refreshCompletions();
  }

  /** The rest of the line would be a different command, so Enter then discards it. */
  #rejectInput(reason: string): void {
    this.#rejection = reason;
    if (!this.#state.editor.line.isIncomplete) this.#showNote(`Input rejected: ${reason}.`, 'warn');
    this.#edit({ do: 'input.reject' });
  }

  /** An answer can begin only on an empty prompt. */
  #acceptAnswerBy(answerBy: 'key' | 'line'): void {
    const { question } = this.#state;
    if (question !== null && question.answerBy !== answerBy && isPromptEmpty(this.#state))
      this.#deps.store.dispatch({ kind: 'question', question: { ...question, answerBy } });
  }

  /** Returns true if the event has confirmed. No command starts with `y`, whereas `n` can be the start of `nodes`. */
  #confirmByKey(event: KeyEvent): boolean {
    const answer = event.kind === 'text' && this.#wasQuestionShown ? TypedAnswer.start(event.text) : null;
    if (!answer?.isYes) return false;
    this.#answer = answer;
    if (this.#state.question?.purpose === 'leave') this.#quitAfterAnswer();
    else this.#resolveConfirmation(true);
    return true;
  }

  /** Returns true if the event is the rest of the last answer, or the Enter after it, and so has been handled. */
  #continueAnswer(event: KeyEvent): boolean {
    const answer = this.#answer;
    if (answer === null) return false;
    if (event.kind === 'text' && answer.accept(event)) {
      // `y` can be followed by `enqueue`, but no command starts with `es`.
      if (answer.isYes && answer.isComplete) this.#eraseEcho();
      else if (!this.#state.browser.isOpen) {
        this.#edit({ do: 'type', text: event.text });
        this.#echoedLength += event.text.length;
      }
      return true;
    }
    // In the browser, Enter after a plain `y` or `n` opens the selected item.
    const isEnd = event.kind === 'key' && event.name === 'enter' && !(this.#isBrowsing && answer.isFirstLetter);
    if (isEnd) this.#eraseEcho();
    this.#answer = null;
    this.#echoedLength = 0;
    return isEnd;
  }

  #eraseEcho(): void {
    for (; this.#echoedLength > 0; this.#echoedLength--) this.#edit({ do: 'delete.left' });
  }

  #quitAfterAnswer(): void {
    this.#quitTimer = this.#clock.after(QUIT_ANSWER_WAIT_MS, () => this.#quit());
  }

  #onKeyBeforeQuit(event: KeyEvent): void {
    this.#quitTimer?.cancel();
    if (this.#answer?.accept(event)) this.#quitAfterAnswer();
    else this.#quit();
  }

  #quit(): void {
    this.#quitTimer = null;
    this.#answer = null;
    this.#deps.store.dispatch({ kind: 'question', question: null });
    this.#deps.quit();
  }

  #resolveConfirmation(isConfirmed: boolean): void {
    this.#wasQuestionShown = false;
    if (isConfirmed && this.#state.question?.purpose === 'leave') this.#quit();
    else this.#deps.runner.resolveConfirmation(isConfirmed);
  }

  #showNote(text: string, tone: 'plain' | 'warn'): void {
    this.#deps.store.dispatch({ kind: 'output', change: { do: 'note', text, tone } });
    // The note responds to a key, so it must be visible.
    if (this.#state.open === null) this.#deps.store.dispatch({ kind: 'scroll', to: 0 });
  }
}

const BACKWARD_KEYS = /up|left|home|,/;

const PANEL_BY_KEY = new Map(Object.entries(PANEL_KEYS).map(([panel, key]) => [key, panel as PanelName]));

function isScreenKeyAction(handlers: object, action: KeyAction): action is ScreenKeyAction {
  return Object.hasOwn(handlers, action);
}

function activeKeyScopes(state: ScreenState): readonly KeyScope[] {
  if (state.help) return ['help'];
  if (state.editor.search) return ['search', 'line'];
  if (state.editor.completion) return ['list', 'line'];
  if (state.question) return ['question', 'line'];
  return state.past === null ? ['line'] : ['past', 'line'];
}
