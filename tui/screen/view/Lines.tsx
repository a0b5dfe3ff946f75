/** The only component that writes text to the screen. */
import { Transform } from 'ink';
import { createContext, useCallback, useContext } from 'react';
import { fitRow, paintRow, type ScreenRow } from './row.js';
import { RowPlaceholders } from './row-placeholders.js';
import type { Theme } from './theme.js';

/** Holds the painted rows of a frame until Ink has laid the frame out. */
export const PlaceholdersContext = createContext(new RowPlaceholders());

/**
 * Draws rows in a block of exactly `width` cells. Ink measures only blanks of that size, because it permanently caches
 * every text that it measures, and changing counters would grow that cache without limit.
 */
export function Lines({ rows, width, theme }: { rows: readonly ScreenRow[]; width: number; theme: Theme }) {
  const placeholders = useContext(PlaceholdersContext);
  const write = useCallback(
    (_blank: string, line: number) =>
      placeholders.storeRow(paintRow(fitRow(rows[line] ?? [], width, theme), theme), width),
    [rows, width, theme, placeholders],
  );
  if (rows.length === 0) return null;
  const blank = ' '.repeat(width);
  return <Transform transform={write}>{rows.map(() => blank).join('\n')}</Transform>;
}
