/** Assembles the TUI from its TTY, store, key handling and view. Has no JSX, so that `NODE_ENV` is set first. */
import './env.js';
import { NO_COMPLETION_NAMES } from '../commands/parser/complete.js';
import { createDeferred, withTimeout } from '../platform/control-flow.js';
import { formatNames } from '../syntax/names.js';
import { supportsColour, supportsUnicode, systemClock } from '../terminal/environment.js';
import { TtyFrameWriter } from '../terminal/frame-writer.js';
import { signalExitCode, type TerminationSignal, TtyMode } from '../terminal/tty-mode.js';
import { BrowserLoader } from './browser/browser-loader.js';
import { CommandRunner, type ScreenStore } from './command-runner.js';
import { InputHandler } from './input-handler.js';
import { mountScreen } from './mount.js';
import { pollRaftLog } from './raft-log-poller.js';
import { memoizeDisplayedState } from './rewind.js';
import type { ScreenContext } from './screen-context.js';
import { reduceScreen } from './state/reducer.js';
import { initialScreenState } from './state/screen-state.js';
import { ReducerStore } from './state/store.js';
import { browserScrollRange } from './view/browser-rows.js';
import { scrollRange, textScrollOffset } from './view/console-rows.js';
import { helpScrollMax } from './view/Help.js';
import { exitOutputLines } from './view/output-rows.js';
import { createTheme } from './view/theme.js';
import { ViewCommands } from './view-commands.js';

/** Interval at which the TUI updates displayed ages. `FAST_TICK_MS` applies while a command runs. */
const TICK_MS = 1000;
const FAST_TICK_MS = 100;
const SHUTDOWN_TIMEOUT_MS = 10_000;

/** Runs the TUI until the user quits or a signal ends it, cleans up and resolves with the exit code. Needs a TTY. */
export async function runScreen(context: ScreenContext): Promise<number> {
  const theme = createTheme({
    ascii: context.options.ascii || !supportsUnicode(process.env),
    colour: supportsColour(process.env),
  });
  const { recording, isReplay = false } = context;
  const initialState = isReplay
    ? recording.stateAt(recording.endTime)
    : initialScreenState(context.title, context.options.readonly, systemClock.now());
  const onAction = isReplay ? undefined : recording.onAction;
  const store: ScreenStore = new ReducerStore(initialState, reduceScreen, systemClock, onAction);
  if (isReplay) store.dispatch({ kind: 'stand', at: recording.opensAt ?? recording.endTime });
  const getDisplayed = memoizeDisplayedState(store.get, recording, isReplay);
  const out = new TtyFrameWriter(process.stdout, systemClock);
  const exit = createDeferred<number>();
  const onReply = (id: number) => {
    if (textScrollOffset(store.get(), id, theme) === 0) return;
    // Close the open panel, so that a long text such as `help` gets all available rows.
    if (store.get().open !== null) store.dispatch({ kind: 'open', panel: null });
    store.dispatch({ kind: 'scroll', to: textScrollOffset(store.get(), id, theme) });
  };
  const viewCommands = new ViewCommands(context, store, (name) => input.onKeys([{ kind: 'key', name }]));
  const runner = new CommandRunner(context, store, () => exit.resolve(0), onReply, viewCommands);
  const input: InputHandler = new InputHandler({
    context,
    store,
    runner,
    quit: () => exit.resolve(0),
    repaint: () => out.repaint(),
    suspend: () => tty.suspend(),
    copy: (text) => tty.copy(text),
    scrollRange: (state) => {
      if (!state.help) return (state.browser.isOpen ? browserScrollRange : scrollRange)(getDisplayed(), theme);
      const commands = context.grammar.complete('', 0, NO_COMPLETION_NAMES).candidates;
      return { page: Math.max(1, state.size.rows - 3), max: helpScrollMax(commands, state, theme) };
    },
  });
  const tty = new TtyMode(
    {
      onKeys: input.onKeys,
      onTerminate: (signal: TerminationSignal) => exit.resolve(signalExitCode(signal)),
      repaint: () => out.repaint(),
      // A replay does not print the recorded output on exit.
      exitLines: () => exitOutputLines(isReplay ? [] : store.get().output, out.columns, theme, systemClock.now()),
    },
    systemClock,
  );

  store.dispatch({ kind: 'edit', command: { do: 'load', history: await context.history.load() } });
  const onResize = () => store.dispatch({ kind: 'resize', columns: out.columns, rows: out.rows });
  onResize();
  tty.open();
  out.on('resize', onResize);
  const cleanups = [watchContext(context, store)];
  if (!isReplay) cleanups.push(startTicker(store, context), pollRaftLog(context, store, systemClock, getDisplayed));
  const browserLoader = context.cluster && new BrowserLoader(context.cluster, store, systemClock);
  const source = { get: getDisplayed, subscribe: store.subscribe };
  const unmount = mountScreen({ source, out, theme, grammar: context.grammar }, exit.reject);
  try {
    return await exit.promise;
  } finally {
    runner.cancel();
    viewCommands.close();
    browserLoader?.close();
    for (const stop of cleanups) stop();
    store.close();
    out.close();
    tty.close();
    unmount();
    const stoppedNodes = context.nodesStoppedOnExit();
    const closing = context.close().then(() => {
      if (stoppedNodes.length > 0) process.stdout.write(`stopped ${formatNames(stoppedNodes)}\n`);
    });
    await withTimeout(closing, SHUTDOWN_TIMEOUT_MS, () => {});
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
