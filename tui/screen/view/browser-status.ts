/** Renders the browser's status line and its key hints. */
import { formatCount, pluralize } from '../../format/format.js';
import { compareNames } from '../../syntax/names.js';
import { truncateStart, wrapText } from '../../terminal/cells.js';
import { collectionAt, describeItem } from '../browser/collection-registry.js';
import { ACTION_KEYS } from '../state/browser-keys.js';
import { actionTarget, type BrowserState, selectedItem } from '../state/browser-state.js';
import type { ScreenState } from '../state/screen-state.js';
import { dim, joinSegments, justify, type ScreenRow, span } from './row.js';
import type { GlyphName, Theme, Tone } from './theme.js';

const UNAVAILABLE_SHARDS_NAMED_MAX = 4;

/** Renders the most urgent message in up to `rowsMax` rows, or else the filter. The filter's editor is the last row. */
export function statusRows(browser: BrowserState, width: number, rowsMax: number, theme: Theme): ScreenRow[] {
  const message = findMessage(browser);
  if (message === null) return [browser.opened === null ? filterRow(browser, width, theme) : []];
  const editor = browser.isEditingFilter ? [filterRow(browser, width, theme)] : [];
  const [glyph, tone, text] = message;
  const lines = wrapText(span(`${theme.glyphs[glyph]} ${text}`).text, width, rowsMax - editor.length);
  return [...lines.map((line) => [span(line, { tone, bold: true })]), ...editor].slice(-rowsMax);
}

function findMessage({ requested, notice, problem, opened, list }: BrowserState): [GlyphName, Tone, string] | null {
  if (requested !== null) {
    const request = `${requested.action} ${describeItem(requested.address, requested.id)}`;
    return requested.isConfirmed
      ? ['waiting', 'plain', `${request}: waiting for the cluster`]
      : [
          'flag',
          'warn',
          [`${request}?`, requested.removal?.warning, 'This cannot be undone.'].filter(Boolean).join(' '),
        ];
  }
  if (notice !== null) return notice.isGood ? ['ok', 'good', notice.text] : ['fail', 'bad', notice.text];
  if (problem !== '') return ['fail', 'bad', problem];
  if (opened !== null)
    return opened.isGone ? ['flag', 'warn', `${describeItem(list.address, opened.id)} no longer exists`] : null;
  if (list.departedId !== null && list.window.items.length > 0) {
    const { noun } = collectionAt(list.address);
    return ['flag', 'warn', `${noun} ${list.departedId} left this list. Press Down to select the marked ${noun}.`];
  }
  const shards = [...list.window.unavailable].sort(compareNames);
  if (shards.length === 0) return null;
  const names = shards.length > UNAVAILABLE_SHARDS_NAMED_MAX ? `${shards.length} shards` : shards.join(', ');
  return ['flag', 'warn', `Incomplete list: no leader responded for ${names}. Run \`health\` to check the cluster.`];
}

/** Returns the filter as far as it is displayed. The cursor follows it while the user edits the filter. */
export function filterText({ list }: BrowserState, width: number, theme: Theme): string {
  return `/${truncateStart(span(list.filter).text, width >> 1, theme.glyphs.more)}`;
}

function filterRow(browser: BrowserState, width: number, theme: Theme): ScreenRow {
  const { filter, phase, window, address } = browser.list;
  const isScanning = phase === 'seeking' || (phase !== 'current' && filter !== '');
  const progress = isScanning ? [dim(`${pluralize(window.scanned, collectionAt(address).noun)} read so far`)] : [];
  const isShown = browser.isEditingFilter || filter !== '';
  return justify(isShown ? [span(filterText(browser, width, theme), { tone: 'command' })] : [], progress, width);
}

/** Returns the selection's position, as in `3 of 68+`. A plus sign means that more items follow. */
export function positionText({ list: { window, selected, phase } }: BrowserState): string {
  const { starts, items, hasMore } = window;
  const offset = starts.at(-1)?.offset ?? 0;
  const total = `${formatCount(offset + items.length)}${hasMore || phase === 'loading' ? '+' : ''}`;
  return items.length === 0 ? '' : `${formatCount(offset + selected + 1)} of ${total}`;
}

/** A key, its effect, and its rank when hints are dropped from a narrow footer: highest first, and 0 never. */
type KeyHint = readonly [key: string, label: string, dropPriority: number];

export function browserFooter(state: ScreenState, width: number): ScreenRow {
  const segments = keyHints(state).map(([key, label, dropPriority]) => ({
    variants: [[span(key, { tone: 'command' }), dim(` ${label}`)]],
    dropPriority,
  }));
  return joinSegments(segments, width, '  ');
}

function keyHints({ browser, readonly }: ScreenState): KeyHint[] {
  const { requested, isEditingFilter, opened, parent, list } = browser;
  if (requested?.isConfirmed === false)
    return [
      ['y', requested.action, 0],
      ['Esc', 'cancel', 0],
    ];
  if (isEditingFilter)
    return [
      ['Up Down', 'select', 1],
      ['Enter', 'apply', 0],
      ['Esc', 'clear', 0],
    ];
  const actions = readonly ? [] : (actionTarget(browser)?.actions ?? []);
  const selection: KeyHint[] = [
    ['Up Down', 'select', 6],
    ['Enter', 'open', 2],
  ];
  const navigation: KeyHint[] =
    opened === null
      ? [
          ...(selectedItem(list) === undefined ? [] : selection),
          ['Tab', parent === null ? 'next list' : 'state', 3],
          ['/', 'filter', 4],
        ]
      : [['Up Down PgUp PgDn', 'scroll', 2]];
  const isAtRoot = opened === null && parent === null;
  const escapeEffect = opened === null && list.filter !== '' ? 'clear' : isAtRoot ? 'close' : 'back';
  return [
    ...navigation,
    ...actions.map((action): KeyHint => [ACTION_KEYS[action], action, 1]),
    ['Esc', escapeEffect, 0],
    ...(escapeEffect === 'close' ? [] : [['q', 'close', 5] as const]),
    ['?', 'help', 0],
  ];
}
