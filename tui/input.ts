/** What keys do: from events of the keyboard to changes of the state, by the table of keys. */
import type { EditorCommand } from './editor/editor.js';
import { LINE_LENGTH_MAX } from './editor/line.js';
import { write } from './grammar/write.js';
import { actionOf, type KeyAction, type KeyPlace, PANEL_KEYS, type ScreenDeed } from './keys.js';
import type { Runner, ScreenStore } from './runner.js';
import { keysOf } from './session/cache-keys.js';
import type { ScreenContext } from './session/context.js';
import { filesOf } from './session/files.js';
import { receiptsIn } from './session/receipts.js';
import { type Step, stepped } from './session/shown.js';
import type { OpenQuestion, PanelName, ScreenState } from './session/state.js';
import { size } from './spelling.js';
import type { KeyEvent } from './terminal/key-event.js';

/** What the keys can reach besides the state. */
export interface InputPorts {
  readonly context: ScreenContext;
  readonly store: ScreenStore;
  readonly runner: Runner;
  leave(): void;
  repaint(): void;
  suspend(): void;
  /** Puts a text into the clipboard; false when it is too long for that. */
  copy(text: string): boolean;
  /** A page of what is on the screen, and how far it can be scrolled. */
  scrollRange(state: ScreenState): { readonly page: number; readonly most: number };
}

/** Applies keys to the screen. */
export class Input {
  readonly #ports: InputPorts;
  /** ^C on an empty line, times in a row. */
  #interrupts = 0;

  constructor(ports: InputPorts) {
    this.#ports = ports;
  }

  /** Applies events in order. */
  readonly keys = (events: readonly KeyEvent[]): void => {
    for (const event of events) this.#key(event);
  };

  #key(event: KeyEvent): void {
    if (!(event.kind === 'key' && event.name === 'ctrl+c')) this.#interrupts = 0;
    if (event.kind === 'paste') this.#paste(event.text, event.cut);
    else if (event.kind === 'text') this.#text(event.text);
    else this.#act(actionOf(event.name, placesOf(this.#state)), event.name);
  }

  get #state(): ScreenState {
    return this.#ports.store.get();
  }

  #text(text: string): void {
    const { question, help, editor } = this.#state;
    if (question) {
      this.#typeAnswer(text);
    } else if (help) {
      this.#act(actionOf(text, ['help']), text);
    } else if (text === '?' && editor.line.text === '' && !editor.search) {
      this.#help(true);
    } else if (this.#state.past !== null && editor.line.text === '' && actionOf(text, ['past']) !== undefined) {
      this.#act(actionOf(text, ['past']), text);
    } else {
      this.#edit({ do: 'type', text });
      this.#refreshList();
    }
  }

  #act(action: KeyAction | undefined, name: string): void {
    if (action === undefined) return;
    if (action === 'history.back' && this.#takeBack()) return;
    if (isDeed(this.#deeds, action)) {
      this.#deeds[action](name);
    } else {
      const wasListed = this.#state.editor.completion !== null;
      this.#edit({ do: action });
      if (wasListed && action === 'delete.left' && this.#state.editor.line.text !== '') this.#complete(true);
    }
  }

  /** Up on an empty line takes back what waits, before it goes through what was run. */
  #takeBack(): boolean {
    const line = this.#state.editor.line.text === '' ? this.#ports.runner.takeBack() : null;
    if (line !== null) this.#edit({ do: 'type', text: line });
    return line !== null;
  }

  readonly #deeds: Readonly<Record<ScreenDeed, (name: string) => void>> = {
    run: () => this.#run(),
    complete: () => this.#complete(false),
    'complete.accept': () => this.#acceptCandidate(),
    help: () => this.#help(true),
    'help.close': () => this.#help(false),
    'output.up': (name) => this.#scroll(1, name),
    'output.down': (name) => this.#scroll(-1, name),
    stand: () => this.#stand(this.#state.past === null ? this.#state.now : null),
    'step.tenth': (name) => this.#step(100, name),
    'step.seconds': (name) => this.#step(10_000, name),
    'step.event': (name) => this.#step('event', name),
    'step.news': (name) => this.#step('news', name),
    'step.end': (name) => this.#step('end', name),
    open: (name) => this.#open(name),
    back: () => this.#back(),
    copy: () => this.#copy(),
    repaint: () => this.#ports.repaint(),
    cancel: () => this.#cancel(),
    leave: () => this.#leave(),
    suspend: () => this.#ports.suspend(),
    'question.cancel': () => this.#settle(false),
  };

  #edit(command: EditorCommand): void {
    this.#ports.store.dispatch({ kind: 'edit', command });
  }

  #run(): void {
    const line = this.#state.editor.line.text;
    if (line.trim() !== '') this.#ports.context.history.add(line);
    this.#edit({ do: 'submitted' });
    this.#ports.runner.submit([line]);
  }

  /** ^C: the command that runs, else the line; on an empty line the second one says how to leave. */
  #cancel(): void {
    const { runner } = this.#ports;
    if (runner.busy) {
      runner.giveUp();
    } else if (this.#state.editor.line.text !== '') {
      this.#edit({ do: 'clear' });
    } else {
      this.#interrupts += 1;
      if (this.#interrupts >= 2) this.#note('To quit, press ^D or type exit.', 'plain');
    }
  }

  #leave(): void {
    if (this.#state.editor.line.text === '') this.#ports.runner.askToLeave();
    else this.#edit({ do: 'delete.right' });
  }

  /** While nothing was chosen from the list the key means what it means without one. */
  #acceptCandidate(): void {
    if (this.#state.editor.completion?.selected === -1) this.#run();
    else this.#edit({ do: 'complete.close' });
  }

  #complete(refresh: boolean): void {
    const { context } = this.#ports;
    const { text, cursor } = this.#state.editor.line;
    const names = {
      ...context.names(),
      queues: Object.keys(this.#state.queues).sort(),
      keys: keysOf(this.#state).map(({ key }) => key),
      files: filesOf(this.#state).map(({ path }) => path),
      receipts: receiptsIn(this.#state.output),
    };
    this.#edit({ do: 'complete', completion: context.grammar.complete(text, cursor, names), refresh });
  }

  #refreshList(): void {
    if (this.#state.editor.completion) this.#complete(true);
  }

  #help(open: boolean): void {
    this.#ports.store.dispatch({ kind: 'help', open });
  }

  /** The key that opened a panel closes it, too. */
  #open(key: string): void {
    const panel = PANELS_OF_KEYS.get(key) ?? null;
    this.#ports.store.dispatch({ kind: 'open', panel: panel === this.#state.open ? null : panel });
  }

  /** The newest answer, as it can be pasted. */
  #copy(): void {
    const answered = this.#state.output.findLast((entry) => entry.form === 'done');
    if (answered?.form !== 'done') return;
    const { result, error } = answered.reply;
    const text = error?.message ?? (typeof result === 'string' ? result : write(result));
    const copied = this.#ports.copy(text);
    const note = copied
      ? `sent ${size(Buffer.byteLength(text))} to the clipboard (your terminal must allow OSC 52)`
      : 'not copied: the result is too large for the terminal clipboard';
    this.#note(note, copied ? 'plain' : 'warn');
  }

  #back(): void {
    const { open, past, scroll } = this.#state;
    if (open !== null) this.#ports.store.dispatch({ kind: 'open', panel: null });
    else if (past !== null && scroll === 0) this.#stand(null);
    else this.#ports.store.dispatch({ kind: 'scroll', to: 0 });
  }

  /** Shows a moment, or with null goes on; in a recording to its end. */
  #stand(at: number | null): void {
    const { over, recording } = this.#ports.context;
    const moment = at ?? (over ? recording.to : null);
    recording.opens = moment;
    this.#ports.store.dispatch({ kind: 'stand', at: moment });
  }

  /** Up, left, home and what stands left on the keyboard go back. Whoever comes to the present stays in it. */
  #step(step: Step, name: string): void {
    const { past, now } = this.#state;
    if (past === null) return;
    const way = BACK.test(name) ? -1 : 1;
    const at = stepped(this.#state, this.#ports.context.recording, past.at, step, way);
    this.#stand(way === 1 && at >= now ? null : at);
  }

  /** Help and panels begin at their top, output at its end: up and down turn round. */
  #scroll(pages: 1 | -1, name: string): void {
    const { page, most } = this.#ports.scrollRange(this.#state);
    const rows = name.startsWith('page') ? page : 1;
    const direction = this.#state.help || this.#state.open !== null ? -pages : pages;
    const to = Math.min(most, Math.max(0, Math.min(most, this.#state.scroll) + direction * rows));
    this.#ports.store.dispatch({ kind: 'scroll', to });
  }

  /** One line goes into the line; several are asked about and then run one after the other. */
  #paste(text: string, cut: boolean): void {
    const { question, help, editor } = this.#state;
    if (question || help) return;
    const lines = text.split('\n').map((line) => line.replace(/\p{Cc}+/gu, ' '));
    while (lines.length > 1 && lines.at(-1)?.trim() === '') lines.pop();
    if (cut) this.#note('The pasted text was too long and has been truncated.', 'warn');
    if (lines.length === 1 || editor.search) this.#pasteLine(lines[0] ?? '');
    else this.#askPaste([editor.line.text + lines[0], ...lines.slice(1)].filter((line) => line.trim() !== ''));
  }

  #pasteLine(line: string): void {
    const isTooLong = this.#state.editor.line.text.length + line.length > LINE_LENGTH_MAX;
    if (isTooLong) this.#note(`Input truncated: a line can have at most ${LINE_LENGTH_MAX} characters.`, 'warn');
    this.#edit({ do: 'type', text: line });
    this.#refreshList();
  }

  #askPaste(lines: readonly string[]): void {
    const text = `Run ${lines.length} pasted lines?`;
    const question: OpenQuestion = { purpose: 'paste', text, line: '', lines };
    this.#ports.store.dispatch({ kind: 'question', question });
  }

  /** A question is answered with a single key. */
  #typeAnswer(text: string): void {
    if (text.toLowerCase() === 'y') this.#settle(true);
    else if (text.toLowerCase() === 'n') this.#settle(false);
  }

  #settle(yes: boolean): void {
    const { question } = this.#state;
    const { runner } = this.#ports;
    if (!question) return;
    if (yes && question.purpose === 'leave') {
      this.#ports.store.dispatch({ kind: 'question', question: null });
      this.#ports.leave();
      return;
    }
    runner.answer(yes && question.purpose === 'run' ? question.line : null);
    if (!yes || question.purpose !== 'paste') return;
    this.#edit({ do: 'clear' });
    for (const line of question.lines) this.#ports.context.history.add(line);
    runner.submit(question.lines);
  }

  #note(text: string, tone: 'plain' | 'warn'): void {
    this.#ports.store.dispatch({ kind: 'output', change: { do: 'note', text, tone } });
  }
}

const BACK = /up|left|home|,/;

const PANELS_OF_KEYS = new Map(Object.entries(PANEL_KEYS).map(([panel, key]) => [key, panel as PanelName]));

function isDeed(deeds: object, action: KeyAction): action is ScreenDeed {
  return Object.hasOwn(deeds, action);
}

/** Where keys have their meaning at the moment, innermost first. */
function placesOf(state: ScreenState): readonly KeyPlace[] {
  if (state.question) return ['question'];
  if (state.help) return ['help'];
  if (state.editor.search) return ['search', 'line'];
  if (state.editor.completion) return ['list', 'line'];
  return state.past === null ? ['line'] : ['past', 'line'];
}
