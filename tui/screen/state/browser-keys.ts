/** The key bindings of the browser, and their help texts. */
import type { ItemAction, LinkName } from '../browser/collection.js';

type BrowserCommand =
  | 'line'
  | 'page'
  | 'end'
  | 'tab'
  | 'enter'
  | 'filter.edit'
  | 'back'
  | 'close'
  | 'sort'
  | 'mark'
  | 'mark.all'
  | ItemAction
  | LinkName;

interface BrowserBinding {
  readonly command: BrowserCommand;
  readonly keys: readonly string[];
  /** The keys that run the command in the opposite direction. */
  readonly backwardKeys?: readonly string[];
  /** The keys as the help screen shows them. Unlike the keys of the prompt, letters are case-sensitive. */
  readonly label: string;
  readonly help: string;
}

export const BROWSER_KEY = 'ctrl+g';

export const ACTION_KEYS: Readonly<Record<ItemAction, string>> = {
  retry: 'r',
  promote: 'p',
  remove: 'x',
  pause: 'P',
  resume: 'P',
};
export const LINK_KEYS: Readonly<Record<LinkName, string>> = { blocker: 'b', parent: 'u', children: 'c' };

const actionBinding = (command: ItemAction | LinkName, help: string): BrowserBinding => {
  const key = { ...ACTION_KEYS, ...LINK_KEYS }[command];
  return { command, keys: [key], label: key, help };
};

export const BROWSER_BINDINGS: readonly BrowserBinding[] = [
  { command: 'line', keys: ['down', 'j'], backwardKeys: ['up', 'k'], label: 'Up Down k j', help: 'select, or scroll' },
  { command: 'page', keys: ['pagedown', ' '], backwardKeys: ['pageup'], label: 'PgUp PgDn', help: 'move by one page' },
  { command: 'end', keys: ['end', 'G'], backwardKeys: ['home', 'g'], label: 'Home End g G', help: 'jump to start/end' },
  {
    command: 'tab',
    keys: ['tab', 'right'],
    backwardKeys: ['shift+tab', 'left'],
    label: 'Tab Left Right',
    help: 'switch the list or job state',
  },
  { command: 'enter', keys: ['enter'], label: 'Enter', help: 'open the selected item' },
  { command: 'filter.edit', keys: ['/'], label: '/', help: 'filter the list by text' },
  { command: 'sort', keys: ['s'], label: 's', help: 'switch the sort order' },
  actionBinding('blocker', 'open the blocking job'),
  actionBinding('parent', "open the job's parent"),
  actionBinding('children', "list the job's children"),
  { command: 'mark', keys: ['m'], label: 'm', help: 'mark or unmark a job' },
  { command: 'mark.all', keys: ['M'], label: 'M', help: 'mark or unmark all loaded jobs' },
  actionBinding('retry', 'retry a dead letter'),
  actionBinding('promote', 'promote a delayed job to ready'),
  actionBinding('remove', 'remove a job'),
  actionBinding('pause', 'pause or resume a queue'),
  { command: 'back', keys: ['escape'], label: 'Esc', help: 'clear marks or filter, or go back' },
  { command: 'close', keys: [BROWSER_KEY, 'q', 'ctrl+c'], label: '^G q', help: 'return to the prompt' },
];

export function findBrowserCommand(key: string): { command: BrowserCommand; direction: 1 | -1 } | undefined {
  const binding = BROWSER_BINDINGS.find(({ keys, backwardKeys }) => keys.includes(key) || backwardKeys?.includes(key));
  return binding && { command: binding.command, direction: binding.keys.includes(key) ? 1 : -1 };
}
