/** Runs the typed commands that change what the TUI displays. Like keys, they print nothing unless they fail. */

import { findClosestName } from '../../protocol/util/closest-name.js';
import { ownValue } from '../../protocol/util/records.js';
import { PANEL_CHOICES } from '../commands/definitions/screen.js';
import { type CommandName, type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { isNodeWord, type NodeWord } from '../commands/parser/node-words.js';
import { errorReply } from '../commands/runtime/execute.js';
import type { Reply } from '../commands/runtime/reply.js';
import { requireNode } from '../connection/command-call.js';
import { followNodeLogs, type NodeWatcher } from '../health/node-logs.js';
import { quoteTruncated, usageError } from '../syntax/usage-error.js';
import type { ScreenContext } from './screen-context.js';
import { BROWSER_KEY } from './state/browser-keys.js';
import { selectCacheKeys } from './state/cache-keys.js';
import { REWIND_KEY } from './state/key-bindings.js';
import type { ScreenAction } from './state/reducer.js';
import type { PanelName, ScreenState, TailOptions } from './state/screen-state.js';
import { focusedGroup, isLive, sortedNodes } from './state/selectors.js';
import type { ReducerStore } from './state/store.js';

const VIEW_COMMANDS: readonly CommandName[] = ['panel', 'rewind', 'browse', 'clear', 'tail'];

/** `owner` refers to the first key of the cache panel, which was used last. */
function findDisplayedNode(word: NodeWord, state: ScreenState): string | undefined {
  const group = focusedGroup(state);
  if (word === 'leader') return ownValue(state.leaders, group);
  if (word === 'follower')
    return sortedNodes(state).find((node) => isLive(state, node) && node.groups[group]?.role === 'follower')?.id;
  return [...(selectCacheKeys(state)[0]?.copies ?? [])].find(([, copy]) => ['M', 'E'].includes(copy.state))?.[0];
}

export class ViewCommands {
  readonly #context: ScreenContext;
  readonly #store: ReducerStore<ScreenState, ScreenAction>;
  readonly #getDisplayed: () => ScreenState;
  readonly #pressKey: (name: string) => void;

  /** Aborting it ends the latest `tail`. */
  #tailing = new AbortController();

  constructor(
    context: ScreenContext,
    store: ReducerStore<ScreenState, ScreenAction>,
    getDisplayed: () => ScreenState,
    pressKey: (name: string) => void,
  ) {
    this.#context = context;
    this.#store = store;
    this.#getDisplayed = getDisplayed;
    this.#pressKey = pressKey;
    // The view of a drill inherits the open panes.
    if (store.get().open === 'logs') this.showPanes(store.get().logs);
  }

  /** Returns null unless `line` is a valid view command. */
  parse(line: string): ParsedCommand | null {
    const command = tryParseCommand(line);
    // `tail --json` returns the latest lines, instead of opening the panes.
    return command !== null && VIEW_COMMANDS.includes(command.word) && !command.flags.json ? command : null;
  }

  /** Resolves with the reply if the command fails, and otherwise with null. */
  async run(command: ParsedCommand): Promise<Reply | null> {
    if (command.word === 'panel') return this.#openPanel(command.line, command.arguments.name);
    if (command.word === 'tail') return this.#tail(command);
    if (command.word === 'clear') this.#store.dispatch({ kind: 'clear' });
    else this.#pressKey(command.word === 'rewind' ? REWIND_KEY : BROWSER_KEY);
    return null;
  }

  close(): void {
    this.#tailing.abort();
  }

  async #tail({ line, arguments: { node }, flags }: ParsedCommand & { word: 'tail' }): Promise<Reply | null> {
    // Without log files, the command itself says where they are.
    if (flags.raw && this.#context.watchProcesses === undefined)
      return this.#context.execute(line, new AbortController().signal, () => {});
    try {
      const content = flags.raw ? 'raw' : flags.all ? 'all' : 'group';
      this.showPanes({ node: node === undefined ? null : this.#resolveNode(node), content });
      return null;
    } catch (error) {
      return errorReply(line, error, null);
    }
  }

  /** Uses only what the screen displays, so that it never waits, and works in a rewind. @throws ConcordError */
  #resolveNode(name: string): string | null {
    const state = this.#getDisplayed();
    if (state.appLines.some((line) => line.name === name || line.app === name)) return name;
    const isWord = isNodeWord(name) && ownValue(state.nodes, name) === undefined;
    if (isWord && name === 'all') return null;
    const id = (isWord ? findDisplayedNode(name, state) : undefined) ?? name;
    requireNode(id, sortedNodes(state));
    return id;
  }

  /** Opens the node panes, and follows the log files of local nodes for as long as the panes are open. */
  showPanes(options: TailOptions): void {
    this.#tailing.abort();
    const tailing = new AbortController();
    this.#tailing = tailing;
    this.#store.dispatch({ kind: 'tail', options });
    const { watchProcesses } = this.#context;
    if (watchProcesses !== undefined) void this.#followLogs(watchProcesses, options.node, tailing);
  }

  async #followLogs(watchNodes: NodeWatcher, node: string | null, tailing: AbortController): Promise<void> {
    const unsubscribe = this.#store.subscribe(() => {
      if (this.#store.get().open !== 'logs') tailing.abort();
    });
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
