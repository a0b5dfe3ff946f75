/** One table of keys: what each does where, and the words of the help that is made from it. */
import type { PlainEdit } from './editor/editor.js';
import type { PanelName } from './session/state.js';

/** What a key can ask of the screen. */
export type ScreenDeed =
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
  | 'step.news'
  | 'step.end'
  | 'copy'
  | 'repaint'
  | 'cancel'
  | 'leave'
  | 'suspend'
  | 'question.cancel';

/** What a key can ask for. */
export type KeyAction = PlainEdit | ScreenDeed;

/** Where a key has a meaning: the innermost that knows it wins. */
export type KeyPlace = 'line' | 'past' | 'list' | 'search' | 'question' | 'help';

/** One row of the table. */
export interface KeyRow {
  readonly keys: readonly string[];
  readonly action: KeyAction;
  readonly place: KeyPlace;
  /** Words for the help; '' for second names that need none. */
  readonly help: string;
}

const row = (place: KeyPlace, action: KeyAction, keys: string, help: string): KeyRow => ({
  place,
  action,
  keys: keys.split(' '),
  help,
});

/** All keys. */
export const KEYS: readonly KeyRow[] = [
  row('line', 'run', 'enter', 'run the command'),
  row('line', 'complete', 'tab', 'complete; press again to select'),
  row('line', 'history.back', 'up ctrl+p', 'previous command (queued first)'),
  row('line', 'history.forward', 'down ctrl+n', 'next command in the history'),
  row('line', 'search.start', 'ctrl+r', 'search the command history'),
  row('line', 'cancel', 'ctrl+c', 'cancel the command or clear line'),
  row('line', 'leave', 'ctrl+d', 'quit, or delete a character'),
  row('line', 'output.up', 'pageup', 'scroll up'),
  row('line', 'output.down', 'pagedown', 'scroll down'),
  row('line', 'help', 'f1 ?', 'show help (? on an empty line)'),
  row('line', 'open', 'f2', 'show Raft state and log'),
  row('line', 'open', 'f3', 'show queues'),
  row('line', 'open', 'f4', 'show locks'),
  row('line', 'open', 'f5', 'show cached keys'),
  row('line', 'open', 'f6', 'show files'),
  row('line', 'open', 'f7', 'show events'),
  row('line', 'open', 'f8', 'show the slowest commands'),
  row('line', 'stand', 'f9', 'rewind, or return to live view'),
  row('line', 'open', 'f10', ''),
  row('past', 'step.event', 'up down', 'previous/next event'),
  row('past', 'step.tenth', 'left right', 'back/forward 0.1 s'),
  row('past', 'step.seconds', 'ctrl+left ctrl+right alt+left alt+right', 'back/forward 10 s'),
  row('past', 'step.news', ', .', 'back/forward one update'),
  row('past', 'step.end', 'home end', 'jump to start/end'),
  row('line', 'copy', 'ctrl+o', 'copy the last result'),
  row('line', 'repaint', 'ctrl+l', 'redraw the screen'),
  row('line', 'suspend', 'ctrl+z', 'suspend; resume with `fg`'),
  row('line', 'cursor.home', 'ctrl+a home', 'move to the start of the line'),
  row('line', 'cursor.end', 'ctrl+e end', 'move to the end of the line'),
  row('line', 'cursor.left', 'left ctrl+b', ''),
  row('line', 'cursor.right', 'right ctrl+f', ''),
  row('line', 'cursor.word-left', 'alt+b ctrl+left alt+left', 'move back one word'),
  row('line', 'cursor.word-right', 'alt+f ctrl+right alt+right', 'move forward one word'),
  row('line', 'delete.left', 'backspace shift+backspace', ''),
  row('line', 'delete.right', 'delete', ''),
  row('line', 'kill.to-end', 'ctrl+k', 'cut to the end of the line'),
  row('line', 'kill.to-start', 'ctrl+u', 'cut to the start of the line'),
  row('line', 'kill.chunk-left', 'ctrl+w', 'cut back to the previous space'),
  row('line', 'kill.word-left', 'alt+backspace', 'cut the previous word'),
  row('line', 'kill.word-left', 'ctrl+alt+h ctrl+backspace', ''),
  row('line', 'kill.word-right', 'alt+d', 'cut the next word'),
  row('line', 'kill.word-right', 'ctrl+delete', ''),
  row('line', 'yank', 'ctrl+y', 'paste the last cut text'),
  row('line', 'transpose', 'ctrl+t', 'swap two characters'),
  row('line', 'undo', 'ctrl+_ ctrl+x', 'undo the last edit'),
  row('line', 'back', 'escape', 'close panel, or scroll to end'),

  row('list', 'complete.next', 'tab down', ''),
  row('list', 'complete.previous', 'shift+tab up', ''),
  row('list', 'complete.accept', 'enter', ''),
  row('list', 'complete.close', 'escape ctrl+c ctrl+g', ''),

  row('search', 'search.older', 'ctrl+r up', ''),
  row('search', 'search.accept', 'escape tab right left end home ctrl+e ctrl+a', ''),
  row('search', 'search.cancel', 'ctrl+c ctrl+g', ''),
  row('search', 'search.shorten', 'backspace', ''),

  row('question', 'question.cancel', 'enter escape ctrl+c ctrl+g ctrl+d', ''),

  row('help', 'help.close', 'escape f1 ? q enter ctrl+c ctrl+d', ''),
  row('help', 'output.up', 'pageup up', ''),
  row('help', 'output.down', 'pagedown down', ''),
  row('help', 'repaint', 'ctrl+l', ''),
];

/** The panel that each of the keys for `open` opens, and closes again. */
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

const BY_PLACE = new Map<string, KeyAction>(
  KEYS.flatMap((entry) => entry.keys.map((name) => [`${entry.place} ${name}`, entry.action] as const)),
);

/** The keys that have a meaning while time stands still, and what they lead to. */
export const STEPS: readonly KeyRow[] = KEYS.filter(({ place }) => place === 'past');

/** The key that stops time. */
export const STAND_KEY = 'f9';

/** What a key asks for in the innermost of these places that knows it, or undefined. */
export function actionOf(name: string, places: readonly KeyPlace[]): KeyAction | undefined {
  for (const place of places) {
    const action = BY_PLACE.get(`${place} ${name}`);
    if (action !== undefined) return action;
  }
  return undefined;
}

/** A key as help shows it: `^R`, `Alt-B`, `PgUp`. */
export function keyLabel(name: string): string {
  const parts = name.split('+');
  const last = parts.at(-1) ?? '';
  const label = LABELS[last] ?? (last.length === 1 ? last.toUpperCase() : last[0]?.toUpperCase() + last.slice(1));
  const isCaret = parts[0] === 'ctrl' && parts.length === 2 && last.length === 1;
  if (isCaret) return `^${label}`;
  return [...parts.slice(0, -1).map((part) => part[0]?.toUpperCase() + part.slice(1)), label].join('-');
}

/** The first keys of a row. */
export function keysLabel({ keys }: KeyRow): string {
  return keys.slice(0, 2).map(keyLabel).join(' ');
}

const LABELS: Readonly<Record<string, string>> = {
  pageup: 'PgUp',
  pagedown: 'PgDn',
  escape: 'Esc',
  backspace: 'Backspace',
};
