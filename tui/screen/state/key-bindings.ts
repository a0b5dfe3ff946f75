/** The key bindings: the action of each key in each scope, and its help text. */
import type { SimpleEdit } from '../editor/editor.js';
import type { PanelName } from './screen-state.js';

/** A key action that the screen handles, rather than the line editor. */
export type ScreenKeyAction =
  | 'run'
  | 'complete'
  | 'complete.accept'
  | 'help'
  | 'help.close'
  | 'open'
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
}

const bind = (scope: KeyScope, action: KeyAction, keys: string, help: string): KeyBinding => ({
  scope,
  action,
  keys: keys.split(' '),
  help,
});

export const KEY_BINDINGS: readonly KeyBinding[] = [
  bind('line', 'run', 'enter', 'run the command'),
  bind('line', 'complete', 'tab', 'complete; press again to select'),
  bind('line', 'history.back', 'up ctrl+p', 'previous command (queued first)'),
  bind('line', 'history.forward', 'down ctrl+n', 'next command in the history'),
  bind('line', 'search.start', 'ctrl+r', 'search the command history'),
  bind('line', 'cancel', 'ctrl+c', 'cancel the command or clear line'),
  bind('line', 'leave', 'ctrl+d', 'quit, or delete a character'),
  bind('line', 'output.up', 'pageup', 'scroll up'),
  bind('line', 'output.down', 'pagedown', 'scroll down'),
  bind('line', 'help', 'f1 ?', 'show help (? on an empty line)'),
  bind('line', 'open', 'f2', 'show Raft state and log'),
  bind('line', 'open', 'f3', 'show queues'),
  bind('line', 'open', 'f4', 'show locks'),
  bind('line', 'open', 'f5', 'show cached keys'),
  bind('line', 'open', 'f6', 'show files'),
  bind('line', 'open', 'f7', 'show events'),
  bind('line', 'open', 'f8', 'show the slowest commands'),
  bind('line', 'stand', 'f9', 'rewind, or return to live view'),
  bind('line', 'open', 'f10', ''),
  bind('past', 'step.event', 'up down', 'previous/next event'),
  bind('past', 'step.tenth', 'left right', 'back/forward 0.1 s'),
  bind('past', 'step.seconds', 'ctrl+left ctrl+right alt+left alt+right', 'back/forward 10 s'),
  bind('past', 'step.update', ', .', 'back/forward one update'),
  bind('past', 'step.end', 'home end', 'jump to start/end'),
  bind('line', 'copy', 'ctrl+o', 'copy the last result'),
  bind('line', 'repaint', 'ctrl+l', 'redraw the screen'),
  bind('line', 'suspend', 'ctrl+z', 'suspend; resume with `fg`'),
  bind('line', 'cursor.home', 'ctrl+a home', 'move to the start of the line'),
  bind('line', 'cursor.end', 'ctrl+e end', 'move to the end of the line'),
  bind('line', 'cursor.left', 'left ctrl+b', ''),
  bind('line', 'cursor.right', 'right ctrl+f', ''),
  bind('line', 'cursor.word-left', 'alt+b ctrl+left alt+left', 'move back one word'),
  bind('line', 'cursor.word-right', 'alt+f ctrl+right alt+right', 'move forward one word'),
  bind('line', 'delete.left', 'backspace shift+backspace', ''),
  bind('line', 'delete.right', 'delete', ''),
  bind('line', 'kill.to-end', 'ctrl+k', 'cut to the end of the line'),
  bind('line', 'kill.to-start', 'ctrl+u', 'cut to the start of the line'),
  bind('line', 'kill.chunk-left', 'ctrl+w', 'cut back to the previous space'),
  bind('line', 'kill.word-left', 'alt+backspace', 'cut the previous word'),
  bind('line', 'kill.word-left', 'ctrl+alt+h ctrl+backspace', ''),
  bind('line', 'kill.word-right', 'alt+d', 'cut the next word'),
  bind('line', 'kill.word-right', 'ctrl+delete', ''),
  bind('line', 'yank', 'ctrl+y', 'paste the last cut text'),
  bind('line', 'transpose', 'ctrl+t', 'swap two characters'),
  bind('line', 'undo', 'ctrl+_ ctrl+x', 'undo the last edit'),
  bind('line', 'back', 'escape', 'close panel, or scroll to end'),

  bind('list', 'complete.next', 'tab down', ''),
  bind('list', 'complete.previous', 'shift+tab up', ''),
  bind('list', 'complete.accept', 'enter', ''),
  bind('list', 'complete.close', 'escape ctrl+c ctrl+g', ''),

  bind('search', 'search.older', 'ctrl+r up', ''),
  bind('search', 'search.accept', 'escape tab right left end home ctrl+e ctrl+a', ''),
  bind('search', 'search.cancel', 'ctrl+c ctrl+g', ''),
  bind('search', 'search.shorten', 'backspace', ''),

  bind('question', 'question.cancel', 'enter escape ctrl+c ctrl+g ctrl+d', ''),

  bind('help', 'help.close', 'escape f1 ? q enter ctrl+c ctrl+d', ''),
  bind('help', 'output.up', 'pageup up', ''),
  bind('help', 'output.down', 'pagedown down', ''),
  bind('help', 'repaint', 'ctrl+l', ''),
];

export const PANEL_KEYS: Readonly<Record<PanelName, string>> = {
  raft: 'f2',
  queues: 'f3',
  locks: 'f4',
  cache: 'f5',
  files: 'f6',
  events: 'f7',
  slowest: 'f8',
  messages: 'f10',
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
