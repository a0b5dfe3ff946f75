/** The TUI's view of one cluster: its state, its commands and keys, and the updates that keep it current. */
import { statSync } from 'node:fs';
import { ConcordError } from '../../protocol/errors.js';
import { NO_COMPLETION_NAMES } from '../commands/parser/complete.js';
import { type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { errorReply, successReply } from '../commands/runtime/execute.js';
import type { Reply } from '../commands/runtime/reply.js';
import type { CommandOutcome } from '../connection/command-call.js';
import { AUTO_SELECTION } from '../connection/selection.js';
import { tryOr } from '../platform/control-flow.js';
import { systemClock } from '../terminal/environment.js';
import { BrowserLoader } from './browser-loader.js';
import { CommandRunner, type RunnerTask, type ScreenStore } from './command-runner.js';
import { InputHandler } from './input-handler.js';
import { pollQueues } from './queue-poller.js';
import { pollRaftLog } from './raft-log-poller.js';
import { pollRaftMessages } from './raft-message-poller.js';
import type { Recording } from './recording/recording.js';
import { readRecording } from './recording/recording-file.js';
import { createReplayContext } from './replay-context.js';
import { memoizeDisplayedState } from './rewind.js';
import type { BatchConsole, BatchJob, ScreenContext, TaskControls } from './screen-context.js';
import type { MessageBatch } from './state/raft-messages.js';
import { reduceScreen } from './state/reducer.js';
import { initialScreenState, type ScreenState } from './state/screen-state.js';
import { clusterTitle, focusedGroup } from './state/selectors.js';
import { ReducerStore } from './state/store.js';
import { browserScrollRange } from './view/browser-rows.js';
import { scrollRange, textScrollOffset } from './view/console-rows.js';
import { helpScrollMax } from './view/Help.js';
import { computeLayout } from './view/layout.js';
import { STEP_INDENT } from './view/output-rows.js';
import type { Theme } from './view/theme.js';
import { ViewCommands } from './view-commands.js';

/** Interval at which the TUI updates displayed ages. `FAST_TICK_MS` applies while a command runs. */
const TICK_MS = 1000;
const FAST_TICK_MS = 100;

/** What a view needs from the terminal that displays it. */
export interface ViewHost {
  readonly theme: Theme;
  quit(): void;
  /** Present for a replay that was opened at the prompt: returns to the previous view. */
  readonly leave?: (() => void) | undefined;
  repaint(): void;
  suspend(): void;
  copy(text: string): boolean;
  /** Displays `view`, and sends the keys to it. */
  show(view: ClusterView): void;
}

export class ClusterView {
  readonly store: ScreenStore;
  readonly input: InputHandler;
  readonly getDisplayed: () => ScreenState;
  readonly #context: ScreenContext;
  readonly #host: ViewHost;
  readonly #runner: CommandRunner;
  readonly #viewCommands: ViewCommands;
  readonly #cleanups: (() => void)[];
  readonly #raftMessageListeners = new Set<(batch: MessageBatch) => void>();
  #lastDrill: Recording | null = null;
  #isClosed = false;

  /** `inherited` overrides fields of the initial state. */
  constructor(context: ScreenContext, host: ViewHost, inherited: Partial<ScreenState> = {}) {
    const { recording, isReplay = false } = context;
    const { theme } = host;
    const initialState = isReplay
      ? recording.stateAt(recording.endTime)
      : initialScreenState(context.title, context.options.readonly, systemClock.now());
    const onAction = isReplay ? undefined : recording.onAction;
    const state = { ...initialState, outputTitle: context.outputTitle ?? initialState.outputTitle, ...inherited };
    const store: ScreenStore = new ReducerStore(state, reduceScreen, systemClock, onAction);
    if (isReplay) store.dispatch({ kind: 'stand', at: recording.opensAt ?? recording.endTime });
    this.#context = context;
    this.#host = host;
    this.store = store;
    this.getDisplayed = memoizeDisplayedState(store.get, recording, isReplay);
    context.view.display = {
      // A line that was entered before `focus` pinned a group still refers to the followed group.
      group: () => focusedGroup({ ...this.getDisplayed(), view: { use: AUTO_SELECTION, focus: AUTO_SELECTION } }),
      follow: (followed) => store.dispatch({ kind: 'follow', followed }),
    };
    const viewCommands = new ViewCommands(context, store, this.getDisplayed, (name) => this.input.pressKey(name));
    this.#viewCommands = viewCommands;
    this.#runner = new CommandRunner(context, store, host.quit, (id) => this.#showFromStart(id), {
      viewCommands,
      taskFor: (line) => this.#taskFor(line),
      leave: host.leave,
    });
    this.input = new InputHandler({
      ...host,
      context,
      store,
      runner: this.#runner,
      scrollRange: (state) => {
        if (!state.help) return (state.browser.isOpen ? browserScrollRange : scrollRange)(this.getDisplayed(), theme);
        const commands = context.grammar.complete('', 0, NO_COMPLETION_NAMES).candidates;
        return { page: Math.max(1, state.size.rows - 3), max: helpScrollMax(commands, state, theme) };
      },
    });
    this.#cleanups = [() => viewCommands.close()];
  }

  /** Starts to follow the cluster. */
  start(): void {
    const [context, store] = [this.#context, this.store];
    this.#cleanups.push(watchContext(context, store));
    if (!context.isReplay)
      this.#cleanups.push(startTicker(store, context), pollRaftLog(context, store, systemClock, this.getDisplayed));
    const browserLoader = context.cluster && new BrowserLoader(context.cluster, store, systemClock);
    this.#cleanups.push(() => browserLoader?.close());
    if (!context.cluster) return;
    this.#cleanups.push(
      pollQueues(context.cluster, store, systemClock),
      pollRaftMessages(context.cluster, store, systemClock, (batch) => {
        for (const listener of this.#raftMessageListeners) listener(batch);
      }),
    );
  }

  /** Runs `job` under the title `line`, while the prompt accepts other commands. */
  runBeside(line: string, job: BatchJob): Promise<Reply> {
    return this.#runner.runBeside(line, (controls) => toReply(line, () => job(this.#createConsole(line, controls))));
  }

  /** Cancels all commands. Resolves with the reply of a cancelled drill or batch, once it has cleaned up. */
  close(): Promise<readonly Reply[]> {
    this.#isClosed = true;
    const stopped = this.#runner.stop();
    for (const stop of this.#cleanups) stop();
    this.store.close();
    return stopped;
  }

  /** Scrolls a text reply, such as `help`, to its start, unless the user has scrolled since entering the command. */
  #showFromStart(id: number): void {
    const { store } = this;
    const { theme } = this.#host;
    const { scroll, past } = store.get();
    // A rewind does not display the reply of a command that was entered before it.
    if (scroll > 0 || id < (past?.since ?? 0) || textScrollOffset(store.get(), id, theme) === 0) return;
    // Close the open panel, so that a long text gets all available rows.
    if (store.get().open !== null) store.dispatch({ kind: 'open', panel: null });
    store.dispatch({ kind: 'scroll', to: textScrollOffset(store.get(), id, theme) });
  }

  #taskFor(line: string): RunnerTask | null {
    const command = tryParseCommand(line);
    if (command?.word === 'replay')
      return (controls) => toReply(line, () => this.#showReplay(command.arguments.file, controls));
    if (command?.word !== 'drill' && command?.word !== 'run') return null;
    return (controls) =>
      toReply(line, () => {
        const { runBatch } = this.#context;
        this.#requireNoTaskBeside();
        if (runBatch === undefined)
          throw new ConcordError('USAGE', `\`${command.word}\` does not work in a replay or in the view of a drill`);
        if (this.#context.options.readonly && isChange(command))
          throw new ConcordError('NOT_ALLOWED', `${command.word} is not allowed in read-only mode`);
        return runBatch(command, this.#createConsole(line, controls));
      });
  }

  #requireNoTaskBeside(): void {
    if (this.#runner.hasTaskBeside)
      throw new ConcordError('USAGE', 'a drill or batch is running: wait for its end, or cancel it with Ctrl-C');
  }

  #createConsole(line: string, controls: TaskControls): BatchConsole {
    const { store } = this;
    const console: BatchConsole = {
      ...controls,
      isAscii: this.#host.theme.ascii,
      clusterName: () => clusterTitle(store.get()),
      columns: () => computeLayout(store.get()).outputWidth - STEP_INDENT,
      print: (text, tone) =>
        store.dispatch({ kind: 'output', change: { do: 'note', text, tone, isStep: true } }, 'soon'),
      addEvent: (event) => store.dispatch({ kind: 'event', event }, 'soon'),
      showAppOutput: (lines) => store.dispatch({ kind: 'app-lines', lines }, 'soon'),
      watchRaftMessages: (listener) => {
        this.#raftMessageListeners.add(listener);
        return () => this.#raftMessageListeners.delete(listener);
      },
      keepRecording: (recording) => {
        this.#lastDrill = recording;
      },
      showCluster: (context, job) => this.#showCluster(context, line, job, console),
    };
    return console;
  }

  /** Displays another cluster while `job` runs. This view keeps following its own cluster, and gets the job's output. */
  async #showCluster(context: ScreenContext, line: string, job: BatchJob, own: BatchConsole): Promise<CommandOutcome> {
    const other = this.#createView(context);
    const outcome = Promise.withResolvers<CommandOutcome>();
    const replied = other.runBeside(line, (console) => {
      const running = job({
        ...console,
        signal: AbortSignal.any([own.signal, console.signal]),
        forceStop: AbortSignal.any([own.forceStop, console.forceStop]),
        print: (text, tone) => {
          console.print(text, tone);
          own.print(text, tone);
        },
        keepRecording: (recording) => {
          console.keepRecording(recording);
          own.keepRecording(recording);
        },
      });
      running.then(outcome.resolve, outcome.reject);
      return running;
    });
    await this.#visit(other, async () => {
      // The caller gets a rejection only after the user has left the other view.
      await outcome.promise.catch(() => {});
      if (own.signal.aborted || !isInUse(other.store.get())) return;
      await replied;
      const text = 'Your own cluster returns when you go back to the live view.';
      other.store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'plain' } });
      await other.store.until((state) => !isInUse(state), own.signal);
    });
    this.#adoptPanel(other.store.get());
    return outcome.promise;
  }

  #adoptPanel({ open, logs: { lines: _, ...options } }: ScreenState): void {
    if (this.#isClosed || open === this.store.get().open) return;
    // The nodes and apps of the other cluster do not exist here.
    if (open === 'logs') this.#viewCommands.showPanes({ ...options, node: null });
    else this.store.dispatch({ kind: 'open', panel: open });
  }

  /** Displays a recording until the user leaves it. Without `file`, displays the recording of the last drill. */
  async #showReplay(file: string | undefined, { signal, acceptLines }: TaskControls): Promise<CommandOutcome> {
    acceptLines();
    this.#requireNoTaskBeside();
    const recording = file === undefined ? this.#lastDrill : readRegularRecording(file);
    if (recording === null)
      throw new ConcordError('USAGE', 'no drill has ended at this prompt: name a recording, as in `replay FILE`');
    const replay = createReplayContext(recording, this.#context.options.ascii);
    const context = {
      ...replay,
      history: this.#context.history,
      outputTitle: `replay of ${replay.title}: Esc returns to ${clusterTitle(this.store.get())}`,
    };
    const left = Promise.withResolvers<void>();
    const leave = () => left.resolve();
    signal.addEventListener('abort', leave, { once: true });
    await this.#visit(this.#createView(context, leave), () => left.promise);
    return { result: { text: `closed the recording of ${context.title}` } };
  }

  /** Returns a view of `context` that continues with this view's prompt, open panel and confirmation to quit. */
  #createView(context: ScreenContext, leave?: () => void): ClusterView {
    const { size, editor, open, logs, question } = this.store.get();
    const quit = () => {
      this.#runner.cancel();
      this.#runner.requestQuit();
    };
    const inherited = {
      size,
      editor,
      question: question?.purpose === 'leave' ? question : null,
      open,
      logs: { ...logs, node: null },
    };
    return new ClusterView(context, { ...this.#host, quit, leave }, inherited);
  }

  /** Displays `other` until `stay` resolves, and then closes it. The prompt and the waiting lines move along. */
  async #visit(other: ClusterView, stay: () => Promise<void>): Promise<void> {
    this.store.dispatch({ kind: 'question', question: null });
    other.start();
    this.#host.show(other);
    this.#runner.handOver(other.#runner);
    try {
      await stay();
    } finally {
      if (!this.#isClosed) {
        this.#runner.takeBack(other.#runner);
        this.store.dispatch({ kind: 'edit', command: { do: 'replace', editor: other.store.get().editor } });
        this.#host.show(this);
      }
      void other.close();
    }
  }
}

/** True in a rewind, a scrolled view, the browser, the help or a confirmation, which must not vanish under the user. */
function isInUse({ past, scroll, browser, help, question }: ScreenState): boolean {
  return past !== null || scroll > 0 || browser.isOpen || help || question !== null;
}

/** Rejects a pipe or device, because reading one could block the TUI forever. @throws ConcordError */
function readRegularRecording(file: string): Recording {
  if (tryOr(() => !statSync(file).isFile(), false))
    throw new ConcordError('LOCAL_FILE', `cannot read ${file}: it is not a regular file`);
  return readRecording(file);
}

function isChange({ effect }: ParsedCommand): boolean {
  return effect === 'changes' || effect === 'destroys';
}

async function toReply(line: string, run: () => Promise<CommandOutcome>): Promise<Reply> {
  try {
    return successReply(line, await run(), null);
  } catch (error) {
    return errorReply(line, error, null);
  }
}

function watchContext(context: ScreenContext, store: ScreenStore): () => void {
  const dispatchView = () => store.dispatch({ kind: 'view', use: context.view.use, focus: context.view.focus });
  dispatchView();
  const cleanups = [
    context.view.onChange(dispatchView),
    context.observe((news) => store.dispatch({ kind: 'observation', news }, 'soon')),
    context.onNotice((text) => {
      store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'warn' } });
      syncSession(context, store, 'now');
    }),
    context.watchProcesses?.((nodes) => store.dispatch({ kind: 'processes', nodes }, 'soon')),
  ];
  return () => {
    for (const stop of cleanups) stop?.();
  };
}

function syncSession(context: ScreenContext, store: ScreenStore, when: 'now' | 'soon'): void {
  const [session, heldLocks] = [context.session(), context.heldLocks()];
  const state = store.get();
  const isSame =
    session.id === state.session.id &&
    session.state === state.session.state &&
    heldLocks.join(' ') === state.heldLocks.join(' ');
  if (!isSame) store.dispatch({ kind: 'session', session, heldLocks }, when);
}

function startTicker(store: ScreenStore, context: ScreenContext): () => void {
  const isRunning = () => store.get().output.some((entry) => entry.form === 'running');
  let timer = systemClock.after(TICK_MS, onTick);
  let isFast = false;
  function onTick(): void {
    isFast = isRunning();
    store.dispatch({ kind: 'tick' }, 'soon');
    syncSession(context, store, 'soon');
    timer = systemClock.after(isFast ? FAST_TICK_MS : TICK_MS, onTick);
  }
  const unsubscribe = store.subscribe(() => {
    if (isFast || !isRunning()) return;
    isFast = true;
    timer.cancel();
    timer = systemClock.after(FAST_TICK_MS, onTick);
  });
  return () => {
    timer.cancel();
    unsubscribe();
  };
}
