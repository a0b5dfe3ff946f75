/** Assembles the TUI from its TTY, store, key handling and view. Has no JSX, so that `NODE_ENV` is set first. */
import './env.js';
import { withTimeout } from '../platform/control-flow.js';
import { formatNames } from '../syntax/names.js';
import { systemClock, terminalStyle } from '../terminal/environment.js';
import { TtyFrameWriter } from '../terminal/frame-writer.js';
import { sanitize } from '../terminal/sanitize.js';
import { signalExitCode, type TerminationSignal, TtyMode } from '../terminal/tty-mode.js';
import { ClusterView } from './cluster-view.js';
import { mountScreen } from './mount.js';
import type { BatchJob, ScreenContext } from './screen-context.js';
import { exitOutputLines } from './view/output-rows.js';
import { createTheme } from './view/theme.js';

const SHUTDOWN_TIMEOUT_MS = 10_000;
/** How long quitting waits for the `finally` steps of a drill or batch. */
const BATCH_CLEANUP_TIMEOUT_MS = 60_000;

/**
 * Runs the TUI until the user quits or a signal ends it, cleans up and resolves with the exit code. Needs a TTY.
 * `first` is a drill that starts immediately.
 */
export async function runScreen(
  context: ScreenContext,
  first?: { readonly line: string; readonly job: BatchJob },
): Promise<number> {
  const theme = createTheme(terminalStyle(context.options.ascii, process.env));
  const { isReplay = false } = context;
  const out = new TtyFrameWriter(process.stdout, systemClock);
  const exit = Promise.withResolvers<number>();
  const listeners = new Set<() => void>();
  const notify = () => {
    for (const listener of listeners) listener();
  };
  const own = new ClusterView(context, {
    theme,
    quit: () => exit.resolve(0),
    repaint: () => out.repaint(),
    suspend: () => tty.suspend(),
    copy: (text) => tty.copy(text),
    show(view) {
      unsubscribe();
      shown = view;
      unsubscribe = view.store.subscribe(notify);
      onResize();
    },
  });
  const { store } = own;
  /** The view of `context`, of the temporary cluster of a drill or batch, or of a replay. */
  let shown = own;
  let unsubscribe = store.subscribe(notify);
  const tty: TtyMode = new TtyMode(
    {
      onKeys: (events) => shown.input.onKeys(events),
      onTerminate: (signal: TerminationSignal) => exit.resolve(signalExitCode(signal)),
      repaint: () => out.repaint(),
      // A replay does not print the recorded output on exit.
      exitLines: () => exitOutputLines(isReplay ? [] : store.get().output, out.columns, theme, systemClock.now()),
    },
    systemClock,
  );

  store.dispatch({ kind: 'edit', command: { do: 'load', history: await context.history.load() } });
  const onResize = () => shown.store.dispatch({ kind: 'resize', columns: out.columns, rows: out.rows });
  onResize();
  tty.open();
  out.on('resize', onResize);
  own.start();
  if (first !== undefined) void own.runBeside(first.line, first.job);
  const subscribe = (listener: () => void) => {
    listeners.add(listener);
    return () => listeners.delete(listener);
  };
  const source = { get: () => shown.getDisplayed(), subscribe };
  const unmount = mountScreen({ source, out, theme, grammar: context.grammar }, exit.reject);
  try {
    return await exit.promise;
  } finally {
    const cleanedUp = own.close();
    listeners.clear();
    out.close();
    tty.close();
    unmount();
    // The screen is gone, but the user must learn whether a cancelled drill has left a fault behind.
    for (const { error } of await withTimeout(cleanedUp, BATCH_CLEANUP_TIMEOUT_MS, () => []))
      if (error !== null) process.stdout.write(`${sanitize(error.message)}\n`);
    const stoppedNodes = context.nodesStoppedOnExit();
    const closing = context.close().then(() => {
      if (stoppedNodes.length > 0) process.stdout.write(`stopped ${formatNames(stoppedNodes)}\n`);
    });
    await withTimeout(closing, SHUTDOWN_TIMEOUT_MS, () => {});
  }
}
