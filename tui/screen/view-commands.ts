/** Runs the typed commands that change what the TUI displays. Like keys, they print nothing unless they fail. */
import { PANEL_CHOICES } from '../commands/definitions/screen.js';
import type { TailResult } from '../commands/definitions/tail.js';
import { type CommandName, type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { errorReply } from '../commands/runtime/execute.js';
import type { Reply } from '../commands/runtime/reply.js';
import { followNodeLogs, type NodeWatcher } from '../health/node-logs.js';
import { findClosestName } from '../syntax/closest-name.js';
import { quoteTruncated, usageError } from '../syntax/usage-error.js';
import type { ScreenContext } from './screen-context.js';
import { BROWSER_KEY } from './state/browser-keys.js';
import { REWIND_KEY } from './state/key-bindings.js';
import type { ScreenAction } from './state/reducer.js';
import type { PanelName, ScreenState } from './state/screen-state.js';
import type { ReducerStore } from './state/store.js';

const VIEW_COMMANDS: readonly CommandName[] = ['panel', 'rewind', 'browse', 'clear', 'tail'];

export class ViewCommands {
  readonly #context: ScreenContext;
  readonly #store: ReducerStore<ScreenState, ScreenAction>;
  readonly #pressKey: (name: string) => void;

  /** Aborting it ends the latest `tail`. */
  #tailing = new AbortController();

  constructor(
    context: ScreenContext,
    store: ReducerStore<ScreenState, ScreenAction>,
    pressKey: (name: string) => void,
  ) {
    this.#context = context;
    this.#store = store;
    this.#pressKey = pressKey;
  }

  /** Returns null unless `line` is a valid view command. */
  parse(line: string): ParsedCommand | null {
    const command = tryParseCommand(line);
    return command !== null && VIEW_COMMANDS.includes(command.word) ? command : null;
  }

  /** Resolves with the reply if the command fails, and otherwise with null. */
  async run(command: ParsedCommand): Promise<Reply | null> {
    if (command.word === 'panel') return this.#openPanel(command.line, command.arguments.name);
    if (command.word === 'tail') return this.#tail(command.line);
    if (command.word === 'clear') this.#store.dispatch({ kind: 'clear' });
    else this.#pressKey(command.word === 'rewind' ? REWIND_KEY : BROWSER_KEY);
    return null;
  }

  close(): void {
    this.#tailing.abort();
  }

  /** The command itself resolves the node, and checks that its log is available. */
  async #tail(line: string): Promise<Reply | null> {
    const reply = await this.#context.execute(line, new AbortController().signal, () => {});
    if (!reply.ok) return reply;
    this.#tailing.abort();
    this.#tailing = new AbortController();
    void this.#showLogs((reply.result as TailResult).node, this.#tailing);
    return null;
  }

  /** Follows the logs for as long as their panel is open. */
  async #showLogs(node: string | null, tailing: AbortController): Promise<void> {
    this.#store.dispatch({ kind: 'tail', node });
    const unsubscribe = this.#store.subscribe(() => {
      if (this.#store.get().open !== 'logs') tailing.abort();
    });
    const watchNodes: NodeWatcher = (listener) => this.#context.watchProcesses?.(listener) ?? (() => {});
    for await (const lines of followNodeLogs(watchNodes, node, tailing.signal))
      this.#store.dispatch({ kind: 'log-lines', lines }, 'soon');
    unsubscribe();
  }

  #openPanel(line: string, name: string | undefined): Reply | null {
    const names = [...Object.keys(PANEL_CHOICES), ...(this.#store.get().messages.length > 0 ? ['messages'] : [])];
    if (name !== undefined && !names.includes(name)) {
      const message = `unknown panel ${quoteTruncated(name)}; the panels are ${names.join(', ')}`;
      const suggestion = findClosestName(name, names);
      return errorReply(line, usageError(message, line.lastIndexOf(name), { suggestion }), null);
    }
    this.#store.dispatch({ kind: 'open', panel: (name as PanelName | undefined) ?? null });
    return null;
  }
}

/** If a line that is only the name of a panel is no valid command, the hint names the command that opens the panel. */
export function addPanelHint(reply: Reply): Reply {
  const name = reply.command.trim().toLowerCase();
  if (reply.error === null || reply.parsed !== undefined || !Object.hasOwn(PANEL_CHOICES, name)) return reply;
  const hint = `To open the ${name} panel, type \`panel ${name}\`. ${reply.error.hint}`;
  return { ...reply, error: { ...reply.error, hint } };
}
