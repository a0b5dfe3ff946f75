/** Renders the popups above the prompt: the completion list and confirmation prompts. */

import { displayWidth, fitToWidth, wrapText } from '../../terminal/cells.js';
import type { CompletionList } from '../editor/editor.js';
import type { PendingConfirmation } from '../state/screen-state.js';
import { showControls } from './prompt-row.js';
import { dim, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

const COMPLETION_ROWS_MAX = 8;
const NAME_WIDTH_MAX = 32;

export function completionRows(completion: CompletionList, rows: number, theme: Theme): ScreenRow[] {
  const { candidates, selected } = completion;
  const height = Math.max(1, Math.min(COMPLETION_ROWS_MAX, rows));
  const first = Math.max(0, Math.min(selected - Math.floor(height / 2), candidates.length - height));
  const visible = candidates.slice(first, first + height);
  const names = visible.map((candidate) => span(candidate.label ?? candidate.text.trim()).text);
  const width = Math.min(NAME_WIDTH_MAX, Math.max(...names.map(displayWidth)));
  return visible.map((candidate, index): ScreenRow => {
    const isSelected = first + index === selected;
    const name = fitToWidth(names[index] ?? '', width, 'left', theme.glyphs.more);
    return [
      span(isSelected ? `${theme.glyphs.pick} ` : '  ', { tone: 'command', bold: true }),
      span(name, isSelected ? { inverse: true } : { tone: 'command' }),
      dim(`  ${candidate.help}`),
    ];
  });
}

const PASTE_LINES_SHOWN_MAX = 4;
const CONFIRMATION_ROWS_MAX = 3;

export function confirmationRows(confirmation: PendingConfirmation, width: number, theme: Theme): ScreenRow[] {
  const text = wrapText(span(`${theme.glyphs.flag} ${confirmation.text}`).text, width, CONFIRMATION_ROWS_MAX);
  const lines = confirmation.lines
    .slice(0, PASTE_LINES_SHOWN_MAX)
    .map((line): ScreenRow => [dim('    '), span(showControls(line, theme))]);
  const hiddenCount = confirmation.lines.length - lines.length;
  const more: ScreenRow[] = hiddenCount > 0 ? [[dim(`    and ${hiddenCount} more`)]] : [];
  return [...text.map((line): ScreenRow => [span(line, { tone: 'warn', bold: true })]), ...lines, ...more];
}
