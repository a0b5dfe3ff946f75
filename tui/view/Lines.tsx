/** Rows on the screen: the one component that writes text. */
import { Transform } from 'ink';
import { createContext, useCallback, useContext } from 'react';
import type { Theme } from './look.js';
import { fitRow, paintRow, type ScreenRow } from './row.js';
import { RowPlaceholders } from './slots.js';

/** Where the rows of a frame wait until it is whole. */
export const PlaceholdersContext = createContext(new RowPlaceholders());

/**
 * Draws rows in a block of exactly `width` cells and as many lines as there are rows. Ink measures only blanks of that size: it remembers
 * for ever every text that it has measured, and a screen of counters has no end of them.
 */
export function Lines({ rows, width, theme }: { rows: readonly ScreenRow[]; width: number; theme: Theme }) {
  const placeholders = useContext(PlaceholdersContext);
  const write = useCallback(
    (_blank: string, line: number) => placeholders.put(paintRow(fitRow(rows[line] ?? [], width, theme), theme), width),
    [rows, width, theme, placeholders],
  );
  if (rows.length === 0) return null;
  const blank = ' '.repeat(width);
  return <Transform transform={write}>{rows.map(() => blank).join('\n')}</Transform>;
}
