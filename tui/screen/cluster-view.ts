/** The TUI's view of one cluster: its state, its commands and keys, and the updates that keep it current. */
import { ConcordError } from '../../protocol/errors.js';
import { NO_COMPLETION_NAMES } from '../commands/parser/complete.js';
import { type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { errorReply, successReply } from '../commands/runtime/execute.js';
import type { Reply } from '../commands/runtime/reply.js';
import type { CommandOutcome } from '../connection/command-call.js';
import { createDeferred } from '../platform/control-flow.js';
import { systemClock } from '../terminal/environment.js';
import { BrowserLoader } from './browser-loader.js';
import { CommandRunner, type RunnerTask, type ScreenStore } from './command-runner.js';
import { InputHandler } from './input-handler.js';
import { pollRaftLog } from './raft-log-poller.js';
import { memoizeDisplayedState } from './rewind.js';
import type { BatchConsole, BatchJob, ScreenContext, TaskControls } from './screen-context.js';
import { reduceScreen } from './state/reducer.js';
import { initialScreenState, type ScreenState } from './state/screen-state.js';
import { focusedGroup } from './state/selectors.js';
import { ReducerStore } from './state/store.js';
import { browserScrollRange } from './view/browser-rows.js';
import { scrollRange, textScrollOffset } from './view/console-rows.js';
import { helpScrollMax } from './view/Help.js';
import { computeLayout } from './view/layout.js';
import type { Theme } from './view/theme.js';
import { ViewCommands } from './view-commands.js';

/** Interval at which the TUI updates displayed ages. `FAST_TICK_MS` applies while a command runs. */
const TICK_MS = 1000;
const FAST_TICK_MS = 100;

/** What a view needs from the terminal that displays it. */
export interface ViewHost {
  readonly theme: Theme;
  quit(): void;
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
  readonly #cleanups: (() => void)[];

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
      group: () => focusedGroup(this.getDisplayed()),
      follow: (followed) => store.dispatch({ kind: 'follow', followed }),
    };
    const viewCommands = new ViewCommands(context, store, this.getDisplayed, (name) =>
      this.input.onKeys([{ kind: 'key', name }]),
    );
    this.#runner = new CommandRunner(context, store, host.quit, (id) => this.#showFromStart(id), {
      viewCommands,
      taskFor: (line) => this.#taskFor(line),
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
  }

  /** Runs `job` under the title `line`, while the prompt accepts other commands. */
  runBeside(line: string, job: BatchJob): Promise<Reply> {
    return this.#runner.runBeside(line, (controls) => toReply(line, () => job(this.#createConsole(line, controls))));
  }

  /** Cancels all commands. Resolves when a cancelled drill or batch has cleaned up. */
  close(): Promise<void> {
    const stopped = this.#runner.stop();
    for (const stop of this.#cleanups) stop();
    this.store.close();
    return stopped;
  }

  /** Scrolls a text reply, such as `help`, to its start, unless the user has scrolled since entering the command. */
  #showFromStart(id: number): void {
    const { store } = this;
    const { theme } = this.#host;
    if (store.get().scroll > 0 || textScrollOffset(store.get(), id, theme) === 0) return;
    // Close the open panel, so that a long text gets all available rows.
    if (store.get().open !== null) store.dispatch({ kind: 'open', panel: null });
    store.dispatch({ kind: 'scroll', to: textScrollOffset(store.get(), id, theme) });
  }

  #taskFor(line: string): RunnerTask | null {
    const command = tryParseCommand(line);
    if (command?.word !== 'drill' && command?.word !== 'run') return null;
    return (controls) =>
      toReply(line, () => {
        const { runBatch } = this.#context;
        if (this.#runner.hasTaskBeside)
          throw new ConcordError('USAGE', 'a drill or batch is running: wait for its end, or cancel it with Ctrl-C');
        if (runBatch === undefined)
          throw new ConcordError('USAGE', `\`${command.word}\` does not work in a replay or in the view of a drill`);
        if (this.#context.options.readonly && isChange(command))
          throw new ConcordError('NOT_ALLOWED', `${command.word} is not allowed in read-only mode`);
        return runBatch(command, this.#createConsole(line, controls));
      });
  }

  #createConsole(line: string, controls: TaskControls): BatchConsole {
    const { store } = this;
    const console: BatchConsole = {
      ...controls,
      isAscii: this.#host.theme.ascii,
      columns: () => computeLayout(store.get()).outputWidth,
      print: (text, tone) =>
        store.dispatch({ kind: 'output', change: { do: 'note', text, tone, isStep: true } }, 'soon'),
      addEvent: (event) => store.dispatch({ kind: 'event', event }, 'soon'),
      showCluster: (context, job) => this.#showCluster(context, line, job, console),
    };
    return console;
  }

  /** Displays another cluster while `job` runs. This view keeps following its own cluster, and gets the job's output. */
  async #showCluster(context: ScreenContext, line: string, job: BatchJob, own: BatchConsole): Promise<CommandOutcome> {
    const { size, editor, open, logs } = this.store.get();
    const quit = () => {
      this.#runner.cancel();
      this.#runner.requestQuit();
    };
    const inherited = { size, editor, open, logs: { ...logs, node: null } };
    const other = new ClusterView(context, { ...this.#host, quit }, inherited);
    const outcome = createDeferred<CommandOutcome>();
    // The caller gets a rejection only after the user has left the other view.
    outcome.promise.catch(() => {});
    other.start();
    this.#host.show(other);
    try {
      await other.runBeside(line, (console) => {
        const running = job({
          ...console,
          signal: AbortSignal.any([own.signal, console.signal]),
          forceStop: AbortSignal.any([own.forceStop, console.forceStop]),
          print: (text, tone) => {
            console.print(text, tone);
            own.print(text, tone);
          },
        });
        running.then(outcome.resolve, outcome.reject);
        return running;
      });
      await other.#waitForLiveView(own.signal);
    } finally {
      void other.close();
      this.#host.show(this);
    }
    return outcome.promise;
  }

  /** Waits while the user is in a rewind, the browser, the help or a confirmation, which must not vanish under them. */
  async #waitForLiveView(signal: AbortSignal): Promise<void> {
    const isInUse = ({ past, browser, help, question }: ScreenState) =>
      !signal.aborted && (past !== null || browser.isOpen || help || question !== null);
    if (!isInUse(this.store.get())) return;
    const text = 'Your own cluster returns when you go back to the live view.';
    this.store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'plain' } });
    const left = createDeferred();
    const check = () => {
      if (!isInUse(this.store.get())) left.resolve();
    };
    this.store.subscribe(check);
    signal.addEventListener('abort', check, { once: true });
    await left.promise;
  }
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
