/** The panel of the slowest commands of the last hour, and what they waited for. */

import type { SlowCommand } from '../../../protocol/schema/node-state.js';
import { formatLatency } from '../../format/format.js';
import { describeWaits, takeSlowest } from '../../health/slowest.js';
import { isGroupAvailable } from '../state/group-summaries.js';
import type { ScreenState } from '../state/screen-state.js';
import { isLive } from '../state/selectors.js';
import { figureColumn, fittedColumn, type LivePanel, listPanel } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, span } from './row.js';

export const SLOWEST_PANEL: LivePanel = {
  name: 'slowest',
  title: 'slowest commands of the last hour',
  ...listPanel(
    selectSlowest,
    (width) => [
      { ...figureColumn('TIME', 6, ({ ms }: SlowCommand) => span(formatLatency(ms), { bold: true })), align: 'right' },
      fittedColumn('COMMAND', width < 80 ? 20 : 36, (slow) => span(maskSessionIds(slow.summary ?? slow.command))),
      { ...fittedColumn('CLIENT', 18, (slow: SlowCommand) => span(slow.client || '-')), panelWidthMin: 80 },
      { header: 'WAITED FOR', width: 0, cell: (slow) => span(describeWaits(slow)) },
    ],
    (slow) => [
      span(` ${maskSessionIds(slow.summary ?? slow.command)}`, { bold: true }),
      dim(` ${formatLatency(slow.ms)} `),
    ],
  ),
};

function selectSlowest(state: ScreenState): (SlowCommand & { readonly isLastKnown: boolean })[] {
  return takeSlowest(
    Object.values(state.nodes).flatMap((node) =>
      (node.told.slowest ?? []).map((slow) => ({
        ...slow,
        isLastKnown: !isLive(state, node) || !isGroupAvailable(state, slow.group),
      })),
    ),
  );
}
