/** Derives the event of lost `memory` writes from two consecutive screen states. Pure. */
import { summarizeLatestLoss } from '../../../protocol/schema/cache-losses.js';
import { ownValue } from '../../../protocol/util/records.js';
import { describeLoss } from '../../format/cache-text.js';
import { createEvent, type NewEvent, type ScreenState } from './screen-state.js';
import { sortedNodes } from './selectors.js';

/** A node's first report yields an event only for a loss of at most this age, as when a local cluster has crashed. */
const FIRST_REPORT_AGE_MS_MAX = 60_000;

/** Ignores losses from before a node's start, because the node reports them again once it has replayed its log. */
export function cacheLossEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  if (before.nodes === after.nodes) return [];
  const lossesOf = (state: ScreenState) => sortedNodes(state).flatMap(({ told }) => told.cache_losses ?? []);
  const known = lossesOf(before);
  const hasNewLoss = sortedNodes(after).some(({ id, told }) => {
    const isFirstReport = ownValue(before.nodes, id)?.told.cache_losses === undefined;
    return told.cache_losses?.some(
      ({ group, at, count, since_start }) =>
        since_start &&
        !(isFirstReport && after.wall - at > FIRST_REPORT_AGE_MS_MAX) &&
        !known.some((other) => other.group === group && other.at === at && other.count >= count),
    );
  });
  const loss = hasNewLoss ? summarizeLatestLoss(lossesOf(after)) : undefined;
  if (loss === undefined) return [];
  const text = `${describeLoss(loss)}: nodes failed before a flush. To prevent this, omit --durability memory`;
  return [{ ...createEvent('warn', text), cause: 'cache loss' }];
}
