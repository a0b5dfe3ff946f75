/** Hands a terminal to the screen: everything the screen may ask of it. */

import type { Observation } from '../../protocol/client/types.js';
import { addYesFlag, needsConfirmation } from '../grammar/confirm.js';
import { complete, type ParsedCommand, tryParseCommand, usageForLine } from '../grammar/index.js';
import { compareNames } from '../names.js';
import type { HistoryFile, ScreenContext } from './context.js';
import { execute } from './execute.js';
import { newsText } from './own-locks.js';
import { Recording } from './recording.js';
import { fileOf } from './recording-file.js';
import type { Question } from './state.js';
import type { Terminal } from './terminal.js';

/** What the screen is besides its terminal. */
export interface ScreenOptions {
  readonly title: string;
  readonly history: HistoryFile;
  readonly ascii: boolean;
  readonly readonly: boolean;
}

/** The context of a screen on `terminal`. */
export function screenContext(terminal: Terminal, options: ScreenOptions): ScreenContext {
  const { context } = terminal;
  const { keeper } = terminal;
  const recording = new Recording();
  const recorded = () => {
    recording.focus = context.view.focus;
    return fileOf(recording);
  };
  return {
    title: options.title,
    grammar: { complete, hint: usageForLine },
    history: options.history,
    view: context.view,
    options: { ascii: options.ascii, readonly: options.readonly },
    recording,
    observe(listener) {
      return observeWhenOpen(terminal, listener);
    },
    ...(keeper === undefined
      ? {}
      : {
          watchProcesses(listener) {
            listener(keeper.nodes);
            return keeper.watch(listener);
          },
        }),
    names() {
      const members = terminal.cluster?.members ?? keeper?.nodes ?? [];
      const nodes = members
        .map((member) => member.id)
        .filter((id) => id !== '')
        .sort(compareNames);
      return { nodes, groups: terminal.cluster?.groups ?? [], heldLocks: context.locks.names };
    },
    session: () => terminal.cluster?.session ?? { id: 0, state: 'none' },
    heldLocks: () => context.locks.names,
    onNotice: (listener) => context.locks.onNews((news) => listener(newsText(news))),
    confirm: (line) => questionAbout(tryParseCommand(line)),
    leaves: (line) => tryParseCommand(line)?.word === 'exit',
    execute: (line, signal, progress) => execute(line, { ...context, progress, meter: progress, recorded }, signal),
    stops: () => terminal.stops,
    leave: () => terminal.leave(),
  };
}

/** Observes the cluster from the moment it is open. If it does not open, it is tried again whenever a local node changes. */
function observeWhenOpen(terminal: Terminal, listener: (news: Observation) => void): () => void {
  let stopped = false;
  let stop = () => {};
  const open = () => {
    stop();
    stop = () => {};
    terminal.context.cluster().then(
      (cluster) => {
        if (!stopped) stop = cluster.observe(listener);
      },
      () => {
        // Commands say why there is no cluster.
        if (!stopped) stop = terminal.keeper?.watch(open) ?? stop;
      },
    );
  };
  open();
  return () => {
    stopped = true;
    stop();
  };
}

function questionAbout(command: ParsedCommand | null): Question | null {
  if (command === null || !needsConfirmation(command)) return null;
  return { text: `${command.line.trim()}: this cannot be undone`, line: addYesFlag(command) };
}
