/** Translates a key press in the open browser into a browser action. Pure. */
import type { KeyEvent } from '../../terminal/key-event.js';
import { findBrowserCommand } from './browser-keys.js';
import type { BrowserAction } from './browser-reducer.js';
import type { BrowserState } from './browser-state.js';

/** The page size and the maximum scroll offset of the displayed content, in rows. */
export interface ScrollRange {
  readonly page: number;
  readonly max: number;
}

const HELP_KEY = '?';

const FILTER_ACTIONS: ReadonlyMap<string, BrowserAction> = new Map([
  ['enter', { do: 'filter.accept' }],
  ['escape', { do: 'filter.clear' }],
  ['ctrl+c', { do: 'filter.clear' }],
  ['backspace', { do: 'filter.shorten', extent: 'character' }],
  ['ctrl+u', { do: 'filter.shorten', extent: 'all' }],
]);

/** A text event must hold one character. Returns null if the browser has no use for the event. */
export function toBrowserAction(
  browser: BrowserState,
  event: KeyEvent,
  getRange: () => ScrollRange,
): BrowserAction | null {
  if (browser.isEditingFilter && event.kind !== 'key') return { do: 'filter.type', text: event.text };
  // Pasted text must never run as keys, some of which change jobs.
  if (event.kind === 'paste') return null;
  const key = event.kind === 'key' ? event.name : event.text;
  const isText = event.kind === 'text';
  if (browser.isIgnoringText && isText && key !== HELP_KEY) return { do: 'text.ignore' };
  if (browser.isIgnoringText && (key === 'enter' || key === 'escape')) return { do: 'text.end' };
  if (browser.requested?.phase === 'asking')
    return isText && !/^[yn]$/i.test(key)
      ? { do: 'text.ignore' }
      : { do: 'confirm', isConfirmed: key.toLowerCase() === 'y' };
  const filterAction = browser.isEditingFilter ? FILTER_ACTIONS.get(key) : undefined;
  if (filterAction !== undefined) return filterAction;
  const { command, direction } = findBrowserCommand(key) ?? { direction: 1 };
  switch (command) {
    case undefined:
      return isText && key !== HELP_KEY ? { do: 'text.ignore' } : null;
    case 'line':
    case 'page':
    case 'end': {
      const { page, max } = getRange();
      const rows = { line: 1, page, end: Number.POSITIVE_INFINITY }[command];
      return { do: 'move', rows: direction * rows, scrollMax: max };
    }
    case 'tab':
      return { do: 'tab', direction };
    case 'blocker':
    case 'parent':
    case 'children':
      return { do: 'follow', link: command };
    case 'pause':
    case 'resume':
    case 'retry':
    case 'promote':
    case 'remove':
      return { do: 'request', action: command };
    default:
      return { do: command };
  }
}
