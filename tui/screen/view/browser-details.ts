/** Renders the details of the browser's opened item: its fields, and then its text blocks. */
import { escapeHidden } from '../../syntax/format-value.js';
import { fitToWidth, wrapWholeText } from '../../terminal/cells.js';
import { sanitize } from '../../terminal/sanitize.js';
import type { ItemDetails, TextBlock } from '../browser/collection.js';
import { styledSpan } from './browser-table.js';
import { dim, type ScreenRow, span } from './row.js';

const LABEL_GAP = '  ';
/** Long lines are sanitized in pieces, because `sanitize` truncates its input and escaping lengthens a text. */
const LINE_PIECES = /.{1,10000}/gsu;

export function detailRows({ fields, blocks }: ItemDetails, width: number): ScreenRow[] {
  const longestLabel = Math.max(0, ...fields.map(([label, value]) => (value === '' ? 0 : label.length)));
  const labelWidth = Math.min(longestLabel, width >> 1);
  const fieldRows = fields.flatMap(([label, value]) => {
    const styled = styledSpan(value);
    return wrapWholeText(styled.text, width - labelWidth - LABEL_GAP.length).map(
      (text, index): ScreenRow => [
        dim(fitToWidth(index === 0 ? sanitize(label) : '', labelWidth) + LABEL_GAP),
        { ...styled, text },
      ],
    );
  });
  return fieldRows.concat(...blocks.map((block) => blockRows(block, width)));
}

const blockRowCache = new WeakMap<TextBlock, { readonly width: number; readonly rows: readonly ScreenRow[] }>();

/** Control characters appear as escapes such as \u001b, because they can be the reason why a job failed. */
function blockRows(block: TextBlock, width: number): readonly ScreenRow[] {
  const cached = blockRowCache.get(block);
  if (cached?.width === width) return cached.rows;
  const { title, text, tone = 'plain' } = block;
  const lines = text.split(/\r?\n/).flatMap((line) => {
    const visible = line.replaceAll('\t', '  ').replace(LINE_PIECES, (piece) => sanitize(escapeHidden(piece)));
    return visible === '' ? [''] : wrapWholeText(visible, width);
  });
  const rows = [[], [span(title, { bold: true })], ...lines.map((line) => [{ text: line, tone }])];
  blockRowCache.set(block, { width, rows });
  return rows;
}
