/** The files panel: recently written files, and the nodes that have a copy. */

import { formatSize } from '../../format/format.js';
import { formatList } from '../../syntax/names.js';
import { type FilePanelRow, selectFiles } from '../state/file-rows.js';
import { figureColumn, fittedColumn, type LivePanel, listPanel } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, type ScreenRow, span } from './row.js';

export const FILE_PANEL: LivePanel = {
  name: 'files',
  example: 'put README.md readme',
  ...listPanel(
    selectFiles,
    (width) => [
      fittedColumn('FILE', width < 50 ? 14 : 32, ({ path }) => span(maskSessionIds(path))),
      { ...figureColumn('SIZE', 7, (file: FilePanelRow) => span(formatSize(file.size))), align: 'right' },
      { header: 'COPIES', width: 0, cell: (file) => [span(file.storedOn.join(' ')), ...missingCopiesRow(file)] },
    ],
    (file) => [
      span(` ${maskSessionIds(file.path)}`, { bold: true }),
      span(` ${formatSize(file.size)}`),
      ...missingCopiesRow(file),
      span(' '),
    ],
  ),
};

function missingCopiesRow({ missingOnOffline, pendingNodes }: FilePanelRow): ScreenRow {
  if (missingOnOffline.length > 0)
    return [
      span(`   ${formatList(missingOnOffline)} ${missingOnOffline.length === 1 ? 'is' : 'are'} offline`, {
        tone: 'warn',
      }),
    ];
  return pendingNodes.length > 0 ? [dim(`   copying to ${formatList(pendingNodes)}`)] : [];
}
