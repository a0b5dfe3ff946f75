/** Gives each MESI state the same style wherever the TUI displays it. */
import type { CacheState } from '../../../protocol/schema/node-state.js';
import type { LineState } from '../../../protocol/schema/services/cache.js';
import { NO_LEASE_TEXT } from '../state/cache-keys.js';
import { type ScreenRow, type SpanStyle, span } from './row.js';

/** Without colours, M is still bold and I is still dim. */
export function cacheStateStyle(state: LineState): SpanStyle {
  return { tone: state, bold: state === 'M', dim: state === 'I' };
}

/** Styles the matches of `pattern`, whose only group must capture the whole match and begin with a state's letter. */
export function styleCacheStates(row: ScreenRow, pattern: RegExp | undefined): ScreenRow {
  if (pattern === undefined) return row;
  return row.flatMap((piece) =>
    piece.text
      .split(pattern)
      .map((text, i) => (i % 2 === 0 ? { ...piece, text } : { text, ...cacheStateStyle(text[0] as LineState) }))
      .filter(({ text }) => text !== ''),
  );
}

/** Renders the number of cache lines in each state, as in `M1 E0 S2 I0`. */
export function cacheCountsRow({ modified, exclusive, shared, invalid, has_lease }: CacheState): ScreenRow {
  if (has_lease === false) return [span(NO_LEASE_TEXT, { tone: 'warn' })];
  return styleCacheStates([span(`M${modified} E${exclusive} S${shared} I${invalid}`)], /(\S+)/);
}
