/** Renders what the node cards and the node table say about Raft groups. */
import { AUTO_SELECTION } from '../../connection/selection.js';
import { formatCount } from '../../format/format.js';
import { truncateEnd } from '../../terminal/cells.js';
import type { ScreenState } from '../state/screen-state.js';
import { groupTitle } from '../state/selectors.js';
import type { NodeDisplay } from './node-display.js';
import { dim, justify, rowWidth, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

/** Names the displayed Raft group, and whether it is pinned or follows the commands. */
export function groupRow(state: ScreenState, width: number, theme: Theme): ScreenRow {
  const title = span(groupTitle(state)).text;
  if (title === '') return [];
  const isPinned = state.view.focus !== AUTO_SELECTION;
  const label = dim(' Raft group ');
  const mode = isPinned ? span('  pinned', { tone: 'warn' }) : dim('  follows your commands');
  const hint = isPinned
    ? [span('focus auto', { tone: 'command' }), dim(' unpins ')]
    : [span('focus GROUP', { tone: 'command' }), dim(' pins ')];
  const name = span(truncateEnd(title, width - rowWidth([label, mode]), theme.glyphs.more), { bold: true });
  return justify([label, name, mode], hint, width);
}

/** Lists the groups that a node leads, and counts those that do not fit `width`. Empty if not even a count fits. */
export function ledGroupsRow({ ledGroups, isStale, condition }: NodeDisplay, width: number): ScreenRow {
  if (isStale && ledGroups.length === 0) return [];
  // An isolated node does not know whether another node has replaced it.
  const verb = dim(isStale ? 'led ' : condition === 'cut-off' && ledGroups.length > 0 ? 'claims ' : 'leads ');
  if (ledGroups.length === 0) return [verb, dim('no group')];
  for (let shown = ledGroups.length; shown > 0; shown--) {
    const rest = shown === ledGroups.length ? '' : ` +${ledGroups.length - shown}`;
    const row = [verb, span(`${ledGroups.slice(0, shown).join(' ')}${rest}`, { dim: isStale })];
    if (rowWidth(row) <= width) return row;
  }
  return [];
}

export const OLDER_REPORT_TEXT = 'older report';

export function syncStatusSpan(node: NodeDisplay): TextSpan {
  const { missingEntries, laggingGroups, uncommitted, isCutFromGroup, olderPart } = node;
  if (olderPart === 'role') return span(OLDER_REPORT_TEXT, { tone: 'warn' });
  if (uncommitted > 0) return span(`${formatCount(uncommitted)} uncommitted`, { tone: 'warn' });
  if (missingEntries > 0) return span(`${formatCount(missingEntries)} behind`, { tone: 'warn' });
  if (isCutFromGroup) return dim('');
  const [first, ...others] = laggingGroups;
  if (first === undefined) return dim('in sync');
  return span(`lags in ${first}${others.length === 0 ? '' : ` +${others.length}`}`, { tone: 'warn' });
}
