/** Runs the typed commands that change what the TUI displays. Like keys, they print nothing unless they fail. */
import { PANEL_CHOICES } from '../commands/definitions/screen.js';
import { type CommandName, type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { errorReply } from '../commands/runtime/execute.js';
import type { Reply } from '../commands/runtime/reply.js';
import { findClosestName } from '../syntax/closest-name.js';
import { quoteTruncated, usageError } from '../syntax/usage-error.js';
import { BROWSER_KEY } from './state/browser-keys.js';
import { REWIND_KEY } from './state/key-bindings.js';
import type { ScreenAction } from './state/reducer.js';
import type { PanelName, ScreenState } from './state/screen-state.js';
import type { ReducerStore } from './state/store.js';

const VIEW_COMMANDS: readonly CommandName[] = ['panel', 'rewind', 'browse', 'clear'];

export class ViewCommands {
  readonly #store: ReducerStore<ScreenState, ScreenAction>;
  readonly #pressKey: (name: string) => void;

  constructor(store: ReducerStore<ScreenState, ScreenAction>, pressKey: (name: string) => void) {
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
    if (command.word === 'clear') this.#store.dispatch({ kind: 'clear' });
    else this.#pressKey(command.word === 'rewind' ? REWIND_KEY : BROWSER_KEY);
    return null;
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
