/** Renders the rows below the header that show the sides of a partition, and the Raft groups that each side serves. */
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import {
  describeInnerCuts,
  describeLimitedShards,
  listSides,
  type PartitionSide,
} from '../../health/partition-text.js';
import { formatNames } from '../../syntax/names.js';
import { selectGroups, selectModel } from '../state/group-summaries.js';
import type { ScreenState } from '../state/screen-state.js';
import { dim, type ScreenRow, span } from './row.js';

/** The nodes of a side are listed in full up to this width. */
const SIDE_WIDTH_MAX = 26;

/** Returns at most `rowsMax` rows, and none if no link is cut. */
export function partitionRows(state: ScreenState, rowsMax: number): ScreenRow[] {
  const model = selectModel(state);
  if (!model.network.hasCuts || rowsMax < 1) return [];
  const sides = listSides(model);
  const nameWidth = Math.max(...sides.map(({ nodes }) => formatSide(nodes).length));
  const cuts = describeInnerCuts(model.network);
  const limits = describeLimitedShards(sides);
  const limitRows = limits === '' ? [] : [[span(` ${limits}`, { tone: 'warn' })]];
  const outcomeRows = [outcomeRow(state, sides.length > 0, limits !== ''), ...limitRows].slice(0, rowsMax);
  const freeRows = rowsMax - outcomeRows.length;
  // If not all rows fit, the sides that serve the most groups remain.
  const ordered = sides.length <= freeRows ? sides : sides.toSorted((a, b) => b.groups.length - a.groups.length);
  const rows = [
    ...ordered.map((side) => sideRow(side, nameWidth, model.groups.size)),
    ...(cuts === '' ? [] : [[span(` ${cuts}`, { tone: 'warn' })]]),
  ];
  return [...rows.slice(0, freeRows), ...outcomeRows];
}

function formatSide(nodes: readonly string[]): string {
  const all = nodes.join(' ');
  return all.length <= SIDE_WIDTH_MAX ? all : formatNames(nodes);
}

function sideRow({ nodes, groups }: PartitionSide, nameWidth: number, total: number): ScreenRow {
  const name = [dim(' side '), span(formatSide(nodes).padEnd(nameWidth), { tone: 'warn', bold: true })];
  if (groups.length === 0) return [...name, dim('  serves no group')];
  return [...name, dim(`  serves ${groups.length} of ${total} groups: `), span(formatGroups(groups))];
}

function outcomeRow(state: ScreenState, isSplit: boolean, isLimited: boolean): ScreenRow {
  const lost = selectGroups(state).flatMap(({ id, level }) => (level === 'lost' ? id : []));
  if (lost.length > 0)
    return [span(' commands fail without a majority in ', { tone: 'bad' }), span(formatGroups(lost))];
  const leaderless = selectGroups(state).flatMap(({ id, leader }) => (leader === '' ? id : []));
  if (leaderless.length > 0)
    return [span(' commands wait for a leader in ', { tone: 'warn' }), span(formatGroups(leaderless))];
  const reason = isSplit
    ? "each goes to the side that has its group's majority"
    : 'in each group, one replica still reaches a majority';
  return [dim(` ${isLimited ? 'most ' : ''}commands work: ${reason}`)];
}

function formatGroups(groups: readonly string[]): string {
  return groups.map((id) => (id === COORDINATION_GROUP ? `${id} (locks)` : id)).join(' ');
}
