/** Renders the browser's status line and its key hints. */

import { formatCount, pluralize } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { compareNames } from '../../syntax/names.js';
import { truncateStart, wrapText, wrapWholeText } from '../../terminal/cells.js';
import type { LinkName } from '../browser/collection.js';
import { collectionAt, describeItem, describeItems } from '../browser/collection-registry.js';
import { SORTED_ITEMS_MAX } from '../browser/window-reader.js';
import { ACTION_KEYS, LINK_KEYS } from '../state/browser-keys.js';
import {
  actionTargets,
  type BrowserState,
  displayedLinks,
  queueTarget,
  type RequestedAction,
  selectedItem,
} from '../state/browser-state.js';
import type { ScreenState } from '../state/screen-state.js';
import { dim, joinSegments, justify, type ScreenRow, span } from './row.js';
import type { GlyphName, Theme } from './theme.js';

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

/** Renders the list's advice. A truncated command could do something else, so it appears whole or not at all. */
export function adviceRows({ opened, list, problem }: BrowserState, width: number, rowsMax: number): ScreenRow[] {
  const { advice } = list.summary;
  if (advice === undefined || opened !== null || problem !== '' || rowsMax < 1) return [];
  const lines = wrapText(span(advice.text).text, width, rowsMax);
  const command = advice.command === null ? [] : wrapWholeText(span(`command: ${advice.command}`).text, width);
  return [
    ...lines.map((line) => [span(line, { tone: 'warn' })]),
    ...(lines.length + command.length > rowsMax ? [] : command.map((line) => [span(line, { tone: 'command' })])),
  ];
}

function confirmationText({ action, address, targets }: RequestedAction): string {
  const question = `${action} ${describeItems(address, targets)}?`;
  if (action === 'pause') return `${question} No worker receives its jobs until it is resumed.`;
  if (action === 'resume') return `${question} This also ends the pauses of its message groups.`;
  const affected = action === 'remove' ? targets.filter(({ removal }) => removal?.warning) : [];
  const [first] = affected;
  const count = first && targets.length > 1 && `${affected.length} with side effects, such as job ${first.id}:`;
  return [question, count, first?.removal?.warning, 'This cannot be undone.'].filter(Boolean).join(' ');
}

function findMessage(browser: BrowserState): [GlyphName, Tone, string] | null {
  const { requested, notice, problem, opened, list } = browser;
  if (requested?.phase === 'asking') return ['flag', 'warn', confirmationText(requested)];
  if (requested !== null)
    return [
      'waiting',
      'plain',
      `${requested.action} ${describeItems(requested.address, requested.targets)}: in progress`,
    ];
  if (notice !== null) return notice.isGood ? ['ok', 'good', notice.text] : ['fail', 'bad', notice.text];
  if (browser.isIgnoringText)
    return ['flag', 'warn', 'Typed text is ignored. Press Esc to use the keys, or ^G for the prompt.'];
  if (problem !== '') return ['fail', 'bad', problem];
  if (opened !== null)
    return opened.isGone ? ['flag', 'warn', `${describeItem(list.address, opened.id)} no longer exists`] : null;
  if (list.departedId !== null && list.marked.length === 0 && list.window.items.length > 0) {
    const { noun } = collectionAt(list.address);
    return ['flag', 'warn', `${noun} ${list.departedId} left this list. Press Down to select the highlighted ${noun}.`];
  }
  const shards = [...list.window.unavailable].sort(compareNames);
  if (shards.length === 0)
    return list.window.isPartlySorted
      ? [
          'flag',
          'warn',
          `Incomplete list: only the first ${formatCount(SORTED_ITEMS_MAX)} items are sorted. Press / to filter.`,
        ]
      : null;
  const names = shards.length > UNAVAILABLE_SHARDS_NAMED_MAX ? `${shards.length} shards` : shards.join(', ');
  return ['flag', 'warn', `Incomplete list: no leader responded for ${names}. Run \`health\` to check the cluster.`];
}

/** Returns the filter as far as it is displayed. The cursor follows it while the user edits the filter. */
export function filterText({ list }: BrowserState, width: number, theme: Theme): string {
  return `/${truncateStart(span(list.filter).text, width >> 1, theme.glyphs.more)}`;
}

function filterRow(browser: BrowserState, width: number, theme: Theme): ScreenRow {
  const { filter, phase, window, address, order, marked } = browser.list;
  const { noun, orders } = collectionAt(address);
  const isScanning = phase === 'seeking' || (phase !== 'current' && (filter !== '' || order >= 0));
  const notes = [
    isScanning && `${pluralize(window.scanned, noun)} read so far`,
    marked.length > 0 && `${marked.length} marked`,
    orders?.[order]?.label,
  ];
  const isShown = browser.isEditingFilter || filter !== '';
  return justify(
    isShown ? [span(filterText(browser, width, theme), { tone: 'command' })] : [],
    [dim(notes.filter(Boolean).join('  '))],
    width,
  );
}

/** Returns the selection's position, as in `3 of 68+`. A plus sign means that more items follow. */
export function positionText({ list: { window, selected, phase } }: BrowserState): string {
  const { starts, items, hasMore } = window;
  const offset = starts.at(-1)?.offset ?? 0;
  const total = `${formatCount(offset + items.length)}${hasMore || window.isPartlySorted || phase === 'loading' ? '+' : ''}`;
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

function keyHints({ browser, readonly, question }: ScreenState): KeyHint[] {
  const { requested, isEditingFilter, opened, trail, list } = browser;
  if (requested?.phase === 'asking')
    return [
      ['y', `${requested.action} ${pluralize(requested.targets.length, collectionAt(requested.address).noun)}`, 0],
      ['Esc', 'cancel', 0],
    ];
  if (isEditingFilter)
    return [
      ['Up Down', 'select', 1],
      ['Enter', 'apply', 0],
      ['Esc', 'clear', 0],
    ];
  if (browser.isIgnoringText)
    return [
      ['Esc', 'continue', 0],
      ['^G', 'close', 0],
    ];
  const { orders, describe, tabs } = collectionAt(list.address);
  const item = selectedItem(list);
  const canChangeJobs = !readonly && list.address.collection === 'jobs';
  const jobActions = new Set(canChangeJobs ? actionTargets(browser).flatMap(({ actions = [] }) => actions) : []);
  const queueActions = readonly ? [] : (queueTarget(browser)?.actions ?? []);
  const links = Object.entries(displayedLinks(browser)).flatMap(([name, link]) => (link ? [name as LinkName] : []));
  const hintIf = (isShown: unknown, ...hint: KeyHint) => (isShown ? [hint] : []);
  const navigation: KeyHint[] =
    opened === null
      ? [
          ...hintIf(item, 'Up Down', 'select', 9),
          ...hintIf(item && (item.link ?? describe), 'Enter', 'open', 4),
          ...hintIf(tabs?.length !== 1, 'Tab', trail.length === 0 ? 'next list' : 'state', 3),
          ['/', 'filter', 5],
          ...hintIf(orders, 's', 'sort', 6),
          ...hintIf(item && canChangeJobs, 'm', 'mark', 2),
        ]
      : [['Up Down PgUp PgDn', 'scroll', 2]];
  const isAtRoot = opened === null && trail.length === 0;
  const canClear = opened === null && (list.filter !== '' || list.marked.length > 0);
  const escapeEffect = canClear ? 'clear' : isAtRoot ? 'close' : 'back';
  return [
    ...hintIf(question, '^G', 'answer a confirmation', 0),
    ...navigation,
    ...links.map((name): KeyHint => [LINK_KEYS[name], name, 1]),
    ...[...jobActions].map((action): KeyHint => [ACTION_KEYS[action], action, 1]),
    ...queueActions.map((action): KeyHint => [ACTION_KEYS[action], action, action === 'resume' ? 1 : 7]),
    ['Esc', escapeEffect, 0],
    ...hintIf(escapeEffect !== 'close', 'q', 'close', 8),
    ['?', 'help', 0],
  ];
}
