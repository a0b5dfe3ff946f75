/** The files that were put last, and which nodes have them. */
import { listOf } from '../names.js';
import { type FileRow, filesOf } from '../session/files.js';
import { size } from '../spelling.js';
import type { LivePanel } from './live-panel.js';
import { columnRows, nameWidth } from './live-panel.js';
import { dim, type ScreenRow, span } from './row.js';

export const FILES: LivePanel = {
  name: 'files',
  example: 'put README.md readme',
  count: (state) => filesOf(state).length,
  table(state, { width, from, rows }) {
    const shown = filesOf(state).slice(from, from + rows - 1);
    const name = nameWidth(
      shown.map(({ path }) => path),
      4,
      width < 50 ? 14 : 32,
    );
    return columnRows(
      shown,
      [
        { head: 'FILE', width: name, cell: ({ path }) => span(path) },
        { head: 'SIZE', width: 7, align: 'right', cell: (file) => span(size(file.size)) },
        { head: 'COPIES', width: 0, cell: (file) => [span(file.on.join(' ')), ...lackOf(file)] },
      ],
      width,
    );
  },
  line: (state) =>
    filesOf(state).flatMap(
      (file): ScreenRow => [
        span(` ${file.path}`, { bold: true }),
        span(` ${size(file.size)}`),
        ...lackOf(file),
        span(' '),
      ],
    ),
};

/** Who does not have it, and why. */
function lackOf({ away, coming }: FileRow): ScreenRow {
  if (away.length > 0)
    return [span(`   ${listOf(away)} ${away.length === 1 ? 'is' : 'are'} offline`, { tone: 'warn' })];
  return coming.length > 0 ? [dim(`   copying to ${listOf(coming)}`)] : [];
}
