/** The key bindings: the action of each key in each scope, and its help text. */
import type { RootCollectionName } from '../browser/collection.js';
import type { SimpleEdit } from '../editor/editor.js';
import { BROWSER_KEY } from './browser-keys.js';
import type { PanelName } from './screen-state.js';

/** A key action that the screen handles, rather than the line editor. */
export type ScreenKeyAction =
  | 'run'
  | 'complete'
  | 'complete.accept'
  | 'help'
  | 'help.close'
  | 'open'
  | 'browse'
  | 'back'
  | 'output.up'
  | 'output.down'
  | 'stand'
  | 'step.tenth'
  | 'step.seconds'
  | 'step.event'
  | 'step.update'
  | 'step.end'
  | 'copy'
  | 'repaint'
  | 'cancel'
  | 'leave'
  | 'suspend'
  | 'question.decline'
  | 'question.cancel';

export type KeyAction = SimpleEdit | ScreenKeyAction;

/** The UI mode in which a key binding applies. The innermost active scope that binds a key wins. */
export type KeyScope = 'line' | 'past' | 'list' | 'search' | 'question' | 'help';

export interface KeyBinding {
  readonly keys: readonly string[];
  readonly action: KeyAction;
  readonly scope: KeyScope;
  /** The text on the help screen; '' omits the binding from it. */
  readonly help: string;
  /** The typed command that has the same effect, or ''. */
  readonly command: string;
}

const createBinding = (scope: KeyScope, action: KeyAction, keys: string, help: string, command = ''): KeyBinding => ({
  scope,
  action,
  keys: keys.split(' '),
  help,
  command,
});

export const KEY_BINDINGS: readonly KeyBinding[] = [
  createBinding('line', 'run', 'enter', 'run the command'),
  createBinding('line', 'complete', 'tab', 'complete; press again to select'),
  createBinding('line', 'history.back', 'up ctrl+p', 'previous command (queued first)'),
  createBinding('line', 'history.forward', 'down ctrl+n', 'next command in the history'),
  createBinding('line', 'search.start', 'ctrl+r', 'search the command history'),
  createBinding('line', 'cancel', 'ctrl+c', 'cancel the command or clear line'),
  createBinding('line', 'leave', 'ctrl+d', 'quit, or delete a character'),
  createBinding('line', 'output.up', 'pageup', 'scroll up'),
  createBinding('line', 'output.down', 'pagedown', 'scroll down'),
  createBinding('line', 'help', 'f1 ?', 'show help (? on an empty line)'),
  createBinding('line', 'browse', BROWSER_KEY, 'browse jobs, locks, keys, files', 'browse'),
  createBinding('line', 'open', 'f2', 'show Raft state and log', 'panel raft'),
  createBinding('line', 'open', 'f3', 'show queues', 'panel queues'),
  createBinding('line', 'open', 'f4', 'show locks', 'panel locks'),
  createBinding('line', 'open', 'f5', 'show cached keys', 'panel cache'),
  createBinding('line', 'open', 'f6', 'show files', 'panel files'),
  createBinding('line', 'open', 'f7', 'show events', 'panel events'),
  createBinding('line', 'open', 'f8', 'show the slowest commands', 'panel slowest'),
  createBinding('line', 'stand', 'f9', 'rewind, or return to live view', 'rewind'),
  createBinding('line', 'open', 'f10', ''),
  createBinding('past', 'step.event', 'up down', 'previous/next event'),
  createBinding('past', 'step.tenth', 'left right', '0.1 s or 1 Raft message'),
  createBinding('past', 'step.seconds', 'ctrl+left ctrl+right alt+left alt+right', 'back/forward 10 s'),
  createBinding('past', 'step.update', ', .', 'back/forward one update'),
  createBinding('past', 'step.end', 'home end', 'jump to start/end'),
  createBinding('line', 'copy', 'ctrl+o', 'copy the last result'),
  createBinding('line', 'repaint', 'ctrl+l', 'redraw the screen'),
  createBinding('line', 'suspend', 'ctrl+z', 'suspend; resume with `fg`'),
  createBinding('line', 'cursor.home', 'ctrl+a home', 'move to the start of the line'),
  createBinding('line', 'cursor.end', 'ctrl+e end', 'move to the end of the line'),
  createBinding('line', 'cursor.left', 'left ctrl+b', ''),
  createBinding('line', 'cursor.right', 'right ctrl+f', ''),
  createBinding('line', 'cursor.word-left', 'alt+b ctrl+left alt+left', 'move back one word'),
  createBinding('line', 'cursor.word-right', 'alt+f ctrl+right alt+right', 'move forward one word'),
  createBinding('line', 'delete.left', 'backspace shift+backspace', ''),
  createBinding('line', 'delete.right', 'delete', ''),
  createBinding('line', 'kill.to-end', 'ctrl+k', 'cut to the end of the line'),
  createBinding('line', 'kill.to-start', 'ctrl+u', 'cut to the start of the line'),
  createBinding('line', 'kill.chunk-left', 'ctrl+w', 'cut back to the previous space'),
  createBinding('line', 'kill.word-left', 'alt+backspace', 'cut the previous word'),
  createBinding('line', 'kill.word-left', 'ctrl+alt+h ctrl+backspace', ''),
  createBinding('line', 'kill.word-right', 'alt+d', 'cut the next word'),
  createBinding('line', 'kill.word-right', 'ctrl+delete', ''),
  createBinding('line', 'yank', 'ctrl+y', 'paste the last cut text'),
  createBinding('line', 'transpose', 'ctrl+t', 'swap two characters'),
  createBinding('line', 'undo', 'ctrl+_ ctrl+x', 'undo the last edit'),
  createBinding('line', 'back', 'escape', 'close panel, or scroll to end'),

  createBinding('list', 'complete.next', 'tab down', ''),
  createBinding('list', 'complete.previous', 'shift+tab up', ''),
  createBinding('list', 'complete.accept', 'enter', ''),
  createBinding('list', 'complete.close', 'escape ctrl+c ctrl+g', ''),

  createBinding('search', 'search.older', 'ctrl+r up', ''),
  createBinding('search', 'search.accept', 'escape tab right left end home ctrl+e ctrl+a', ''),
  createBinding('search', 'search.cancel', 'ctrl+c ctrl+g', ''),
  createBinding('search', 'search.shorten', 'backspace', ''),

  createBinding('question', 'question.decline', 'escape', ''),
  createBinding('question', 'question.cancel', 'ctrl+c', ''),

  createBinding('help', 'help.close', 'escape f1 ? q enter ctrl+c ctrl+d', ''),
  createBinding('help', 'output.up', 'pageup up', ''),
  createBinding('help', 'output.down', 'pagedown down', ''),
  createBinding('help', 'repaint', 'ctrl+l', ''),
];

/** The panel `logs` has no key: the command `tail` opens it. */
export const PANEL_KEYS: Readonly<Partial<Record<PanelName, string>>> = {
  raft: 'f2',
  queues: 'f3',
  locks: 'f4',
  cache: 'f5',
  files: 'f6',
  events: 'f7',
  slowest: 'f8',
  messages: 'f10',
};

/** The browser list that each panel leads to. */
export const PANEL_COLLECTIONS: Readonly<Partial<Record<PanelName, RootCollectionName>>> = {
  queues: 'queues',
  locks: 'locks',
  cache: 'keys',
  files: 'files',
};

const ACTION_BY_SCOPE_AND_KEY = new Map<string, KeyAction>(
  KEY_BINDINGS.flatMap((binding) => binding.keys.map((name) => [`${binding.scope} ${name}`, binding.action] as const)),
);

export const REWIND_BINDINGS: readonly KeyBinding[] = KEY_BINDINGS.filter(({ scope }) => scope === 'past');

export const REWIND_KEY = 'f9';

export function findKeyAction(name: string, scopes: readonly KeyScope[]): KeyAction | undefined {
  for (const scope of scopes) {
    const action = ACTION_BY_SCOPE_AND_KEY.get(`${scope} ${name}`);
    if (action !== undefined) return action;
  }
  return undefined;
}

/** Formats a key name for the help screen: `^R`, `Alt-B`, `PgUp`. */
export function formatKey(name: string): string {
  const parts = name.split('+');
  const last = parts.at(-1) ?? '';
  const label =
    LABEL_BY_KEY_NAME[last] ?? (last.length === 1 ? last.toUpperCase() : last[0]?.toUpperCase() + last.slice(1));
  const isCaret = parts[0] === 'ctrl' && parts.length === 2 && last.length === 1;
  if (isCaret) return `^${label}`;
  return [...parts.slice(0, -1).map((part) => part[0]?.toUpperCase() + part.slice(1)), label].join('-');
}

export function formatKeys({ keys }: KeyBinding): string {
  return keys.slice(0, 2).map(formatKey).join(' ');
}

const LABEL_BY_KEY_NAME: Readonly<Record<string, string>> = {
  pageup: 'PgUp',
  pagedown: 'PgDn',
  escape: 'Esc',
  backspace: 'Backspace',
};
