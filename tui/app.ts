/** The screen of `concord`, put together: terminal, store, keys, picture. No JSX here, so that the environment is set first. */
import './env.js';
import { deferred, withTimeout } from './control-flow.js';
import { NO_NAMES } from './grammar/complete.js';
import { Input } from './input.js';
import { watchLog } from './log-watch.js';
import { someOf } from './names.js';
import { Runner, type ScreenStore } from './runner.js';
import type { ScreenContext } from './session/context.js';
import { reduceScreen } from './session/reducer.js';
import { shownFrom } from './session/shown.js';
import { emptyScreen } from './session/state.js';
import { Store } from './session/store.js';
import { clock, hasColour, hasUnicode } from './terminal/environment.js';
import { FrameOut } from './terminal/frame-out.js';
import { codeOfSignal, type EndSignal, TerminalSession } from './terminal/session.js';
import { scrollRange, scrollToText } from './view/console-rows.js';
import { helpScrollMax } from './view/Help.js';
import { lookOf } from './view/look.js';
import { mountScreen } from './view/mount.js';
import { outputLines } from './view/output-rows.js';

/** Ages move once a second, and ten times while a command runs. */
const TICK_MS = 1000;
const TICK_RUNNING_MS = 100;
/** How long leaving may take before the program ends all the same, ms. */
const LEAVE_MS_MAX = 10_000;

/**
 * Shows the screen until the person leaves or a signal ends it. Resolves with the exit code, the terminal given back and
 * `context.leave` done. Needs a terminal on stdin and stdout.
 */
export async function runScreen(context: ScreenContext): Promise<number> {
  const look = lookOf({ ascii: context.options.ascii || !hasUnicode(process.env), colour: hasColour(process.env) });
  const { recording, over = false } = context;
  const begin = over
    ? recording.stateAt(recording.to)
    : emptyScreen(context.title, context.options.readonly, clock.now());
  const store: ScreenStore = new Store(begin, reduceScreen, clock, over ? undefined : recording.hear);
  if (over) store.dispatch({ kind: 'stand', at: recording.opens ?? recording.to });
  const shown = shownFrom(store.get, recording, over);
  const out = new FrameOut(process.stdout, clock);
  const end = deferred<number>();
  const answered = (id: number) => {
    if (scrollToText(store.get(), id, look) === 0) return;
    // A text to be read gets all the room there is.
    if (store.get().open !== null) store.dispatch({ kind: 'open', panel: null });
    store.dispatch({ kind: 'scroll', to: scrollToText(store.get(), id, look) });
  };
  const runner = new Runner(context, store, () => end.resolve(0), answered);
  const input = new Input({
    context,
    store,
    runner,
    leave: () => end.resolve(0),
    repaint: () => out.repaint(),
    suspend: () => session.suspend(),
    copy: (text) => session.copy(text),
    scrollRange: (state) => {
      if (!state.help) return scrollRange(shown(), look);
      const { columns, rows } = state.size;
      const words = context.grammar.complete('', 0, NO_NAMES).candidates;
      return { page: Math.max(1, rows - 3), most: helpScrollMax(words, columns, rows, look) };
    },
  });
  const session = new TerminalSession(
    {
      keys: input.keys,
      ended: (signal: EndSignal) => end.resolve(codeOfSignal(signal)),
      repaint: () => out.repaint(),
      // What a recording says is for the screen that shows it.
      farewell: () => outputLines(over ? [] : store.get().output, out.columns, look, clock.now()),
    },
    clock,
  );

  store.dispatch({ kind: 'edit', command: { do: 'load', history: await context.history.load() } });
  const resized = () => store.dispatch({ kind: 'resize', columns: out.columns, rows: out.rows });
  resized();
  session.open();
  out.on('resize', resized);
  const stops = [watch(context, store)];
  if (!over) stops.push(tick(store, context), watchLog(context, store, clock, shown));
  const source = { get: shown, subscribe: store.subscribe };
  const unmount = mountScreen({ source, out, look, grammar: context.grammar }, end.reject);
  try {
    return await end.promise;
  } finally {
    runner.giveUp();
    for (const stop of stops) stop();
    store.close();
    out.close();
    session.close();
    unmount();
    const stopped = context.stops();
    const left = context.leave().then(() => {
      if (stopped.length > 0) process.stdout.write(`stopped ${someOf(stopped)}\n`);
    });
    await withTimeout(left, LEAVE_MS_MAX, () => {});
  }
}

/** Everything that the context tells by itself goes into the store. Returns the way to stop. */
function watch(context: ScreenContext, store: ScreenStore): () => void {
  const view = () => store.dispatch({ kind: 'view', use: context.view.use, focus: context.view.focus });
  view();
  const stops = [
    context.view.onChange(view),
    context.observe((news) => store.dispatch({ kind: 'observation', news }, 'soon')),
    context.onNotice((text) => {
      store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'warn' } });
      lookAtSession(context, store, 'now');
    }),
    context.watchProcesses?.((nodes) => store.dispatch({ kind: 'processes', nodes }, 'soon')),
  ];
  return () => {
    for (const stop of stops) stop?.();
  };
}

/** The session and the locks of this terminal, if they have changed. */
function lookAtSession(context: ScreenContext, store: ScreenStore, when: 'now' | 'soon'): void {
  const [session, heldLocks] = [context.session(), context.heldLocks()];
  const known = store.get();
  const isSame =
    session.id === known.session.id &&
    session.state === known.session.state &&
    heldLocks.join(' ') === known.heldLocks.join(' ');
  if (!isSame) store.dispatch({ kind: 'session', session, heldLocks }, when);
}

/** Moves the ages on. Returns the way to stop. */
function tick(store: ScreenStore, context: ScreenContext): () => void {
  const isRunning = () => store.get().output.some((entry) => entry.form === 'running');
  let timer = clock.after(TICK_MS, beat);
  let fast = false;
  function beat(): void {
    fast = isRunning();
    store.dispatch({ kind: 'tick' }, 'soon');
    lookAtSession(context, store, 'soon');
    timer = clock.after(fast ? TICK_RUNNING_MS : TICK_MS, beat);
  }
  const unsubscribe = store.subscribe(() => {
    if (fast || !isRunning()) return;
    fast = true;
    timer.cancel();
    timer = clock.after(TICK_RUNNING_MS, beat);
  });
  return () => {
    timer.cancel();
    unsubscribe();
  };
}
