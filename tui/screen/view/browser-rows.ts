/** Builds the rows of the browser, which takes the whole screen below the header. */
import { COORDINATION_GROUP, routeQueue } from '../../../protocol/schema/routing.js';
import { formatCompactCount, formatCount } from '../../format/format.js';
import { displayWidth, wrapText } from '../../terminal/cells.js';
import type { CursorPosition } from '../../terminal/frame-writer.js';
import type { ListAddress } from '../browser/collection.js';
import { collectionAt, tabsAt } from '../browser/collection-registry.js';
import type { ScrollRange } from '../state/browser-input.js';
import type { BrowserState, ListState } from '../state/browser-state.js';
import { isGroupAvailable, selectGroups } from '../state/group-summaries.js';
import type { ScreenState } from '../state/screen-state.js';
import { canSuggestWrites, shardCount } from '../state/selectors.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { detailRows } from './browser-details.js';
import { adviceRows, browserFooter, filterText, positionText, statusRows } from './browser-status.js';
import { browserTableRows } from './browser-table.js';
import { CAPTION_MARGIN } from './node-panes.js';
import { dim, fadeRow, fitRow, joinSegments, LAST_KNOWN_MARK, rowWidth, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

/** The screen's header and the two borders. */
const FRAME_ROWS = 3;
const STATUS_ROWS_MAX = 3;
/** The tabs and the column headers. */
const LIST_HEADER_ROWS = 2;

export function isBrowserVisible({ browser, help }: ScreenState): boolean {
  return browser.isOpen && !help;
}

export function browserRows(state: ScreenState, theme: Theme): ScreenRow[] {
  const { browser, size } = state;
  const { width, height, status } = measure(state, theme);
  const { rows, corner } =
    browser.opened === null
      ? { rows: listRows(state, width, height, theme), corner: positionText(browser) }
      : visibleDetails(browser, width, height);
  const content = Array.from({ length: height }, (_, index) => rows[index] ?? []);
  const title = titleRow(browser, theme);
  const mark = isLastKnown(state) ? [LAST_KNOWN_MARK] : [];
  const titleWidthMax = size.columns - 2 * CAPTION_MARGIN - corner.length - rowWidth(mark);
  return drawBox([...content, ...status], size.columns, theme, {
    title: [...(rowWidth(title) > titleWidthMax ? fitRow(title, titleWidthMax, theme) : title), ...mark],
    topRightText: corner === '' ? [] : [dim(corner)],
    footer: browserFooter(state, size.columns - CAPTION_MARGIN),
    borderStyle: { tone: 'command' },
  });
}

/** A refresh fails only after its timeout, so the displayed data is also outdated while its group is unavailable. */
function isLastKnown(state: ScreenState): boolean {
  const { list, opened, problem } = state.browser;
  if (opened === null ? list.window.items.length === 0 : opened.details === null) return false;
  const isMissed = (id: string) => !isGroupAvailable(state, id) && !list.window.unavailable.includes(id);
  return problem !== '' || groupsOf(state, list.address).some(isMissed);
}

const COORDINATED_COLLECTIONS: ReadonlySet<ListAddress['collection']> = new Set([
  'locks',
  'files',
  'elections',
] as const);

/** Returns the Raft groups that store a list's items. */
function groupsOf(state: ScreenState, address: ListAddress): string[] {
  const shards = shardCount(state);
  if (shards === 0) return [];
  if ('queue' in address) return [routeQueue(address.queue, shards).group];
  if (COORDINATED_COLLECTIONS.has(address.collection)) return [COORDINATION_GROUP];
  return selectGroups(state).flatMap(({ id }) => (id === COORDINATION_GROUP ? [] : id));
}

export function browserScrollRange(state: ScreenState, theme: Theme): ScrollRange {
  const { opened } = state.browser;
  const { width, height } = measure(state, theme);
  if (opened === null) return { page: Math.max(1, height - LIST_HEADER_ROWS), max: 0 };
  const rowCount = opened.details === null ? 0 : detailRows(opened.details, width).length;
  return { page: Math.max(1, height - 1), max: Math.max(0, rowCount - height) };
}

/** Returns the position of the cursor in the filter, or null unless the user is editing the filter. */
export function browserCursor({ browser, size }: ScreenState, theme: Theme): CursorPosition | null {
  if (!browser.isEditingFilter) return null;
  const text = filterText(browser, size.columns - BOX_FRAME_WIDTH, theme);
  return { row: size.rows - 2, column: BOX_FRAME_WIDTH / 2 + displayWidth(text) };
}

/** Returns the status rows, and the size that they leave for the content. */
function measure({ browser, size }: ScreenState, theme: Theme) {
  const width = size.columns - BOX_FRAME_WIDTH;
  const available = size.rows - FRAME_ROWS;
  const message = statusRows(browser, width, Math.min(STATUS_ROWS_MAX, available - LIST_HEADER_ROWS - 1), theme);
  const status = [...adviceRows(browser, width, (available - message.length - LIST_HEADER_ROWS) >> 1), ...message];
  return { width, height: available - status.length, status };
}

function titleRow({ list: { address, summary }, opened }: BrowserState, theme: Theme): ScreenRow {
  const { status = '' } = summary;
  const path = 'queue' in address ? ['queues', address.queue] : [address.collection];
  if (address.collection === 'children') path.push(`job ${address.parentId}`);
  if (opened !== null) path.push(...(address.collection === 'jobs' ? [`job ${opened.id}`] : opened.id.split('\t')));
  return [
    dim('browse'),
    ...path.flatMap((name) => [dim(` ${theme.glyphs.prompt} `), span(name, { bold: true })]),
    ...(status === '' || opened !== null ? [] : [span(`  ${status}`, { tone: 'warn', bold: true })]),
  ];
}

function listRows(state: ScreenState, width: number, height: number, theme: Theme): ScreenRow[] {
  const { list, problem } = state.browser;
  const { columns, noun, emptyText, example } = collectionAt(list.address);
  const tabs = tabRow(list, width);
  if (list.window.items.length > 0) {
    const table = browserTableRows(list, columns, width, height - LIST_HEADER_ROWS, theme);
    return [tabs, ...(problem === '' ? table : table.map(fadeRow))];
  }
  if (problem !== '' || list.window.unavailable.length > 0) return [tabs];
  const suggestion = example === undefined || !canSuggestWrites(state) ? '' : ` Try \`${example}\` at the prompt.`;
  const noItemText = list.filter === '' ? emptyText + suggestion : `No ${noun} matches the filter.`;
  const text = list.phase === 'current' ? noItemText : 'Loading...';
  return [tabs, [], ...wrapText(span(text).text, width - 2, height).map((line) => [dim(`  ${line}`)])];
}

/** The current tab is in brackets, so that it is recognizable without colour. Other tabs shrink if space is short. */
function tabRow({ address, counts }: ListState, width: number): ScreenRow {
  const { tabs, current } = tabsAt(address);
  const segments = tabs.map(({ label }, index) => {
    const count = counts[index] ?? null;
    const text = count === null ? label : `${label} ${formatCompactCount(count)}`;
    if (index === current) return { variants: [[span(`[${text}]`, { tone: 'command', bold: true })]], dropPriority: 0 };
    // The first tab gives up its count first, and the last ones keep theirs longest.
    const variants = [text, label].map((variant) => [span(variant, { dim: count === 0 })]);
    return { variants, dropPriority: tabs.length - index };
  });
  return joinSegments(segments, width, '  ');
}

function visibleDetails({ opened, problem }: BrowserState, width: number, height: number) {
  const isStale = problem !== '' || opened?.isGone === true;
  if (opened?.details == null) return { rows: isStale ? [] : [[dim('Loading...')]], corner: '' };
  const all = detailRows(opened.details, width);
  const first = Math.max(0, Math.min(opened.scroll, all.length - height));
  const rows = all.slice(first, first + height);
  const range = [first + 1, first + rows.length].map(formatCount).join('-');
  const corner = all.length > height ? `lines ${range} of ${formatCount(all.length)}` : '';
  return { rows: isStale ? rows.map(fadeRow) : rows, corner };
}
