/** The key bindings of the browser, and their help texts. */
import type { ItemAction } from '../browser/collection.js';

type BrowserCommand = 'line' | 'page' | 'end' | 'tab' | 'enter' | 'filter.edit' | 'back' | 'close' | ItemAction;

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

export const ACTION_KEYS: Readonly<Record<ItemAction, string>> = { retry: 'r', promote: 'p', remove: 'x' };

const actionBinding = (command: ItemAction, help: string): BrowserBinding => {
  const key = ACTION_KEYS[command];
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
  actionBinding('retry', 'retry a dead letter'),
  actionBinding('promote', 'promote a delayed job: run it now'),
  actionBinding('remove', 'remove a job, after confirmation'),
  { command: 'back', keys: ['escape'], label: 'Esc', help: 'clear the filter, or go back' },
  { command: 'close', keys: [BROWSER_KEY, 'q', 'ctrl+c'], label: '^G q', help: 'return to the prompt' },
];

export function findBrowserCommand(key: string): { command: BrowserCommand; direction: 1 | -1 } | undefined {
  const binding = BROWSER_BINDINGS.find(({ keys, backwardKeys }) => keys.includes(key) || backwardKeys?.includes(key));
  return binding && { command: binding.command, direction: binding.keys.includes(key) ? 1 : -1 };
}
