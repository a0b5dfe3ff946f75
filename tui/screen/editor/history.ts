/** Pure functions to add to, browse and search the command history. The caller persists it. */

export const HISTORY_LINES_MAX = 1000;

/** The total length of the lines in the history, and of those in the undo stack, in UTF-16 units. */
export const KEPT_LENGTH_MAX = 8 << 20;

/** Returns the last items that fit both `count_max` and `KEPT_LENGTH_MAX`. */
export function keepNewest<T>(items: readonly T[], count_max: number, lengthOf: (item: T) => number): T[] {
  let length = 0;
  const overflowIndex = items.findLastIndex((item) => {
    length += lengthOf(item);
    return length > KEPT_LENGTH_MAX;
  });
  return items.slice(overflowIndex + 1).slice(-count_max);
}

export type CommandHistory = readonly string[];

/** Appends a line to the history, unless it is blank or repeats the newest line. */
export function addToHistory(history: CommandHistory, line: string): CommandHistory {
  if (line.trim() === '' || line === history.at(-1)) return history;
  return keepNewest([...history, line], HISTORY_LINES_MAX, ({ length }) => length);
}

/** Removes blank lines and consecutive duplicates from loaded history lines, and keeps the newest 1,000. */
export function cleanHistory(lines: readonly string[]): CommandHistory {
  return lines.slice(-HISTORY_LINES_MAX).reduce<CommandHistory>((list, line) => addToHistory(list, line), []);
}

/** A position while browsing the history. `draft` is the text that was typed before browsing began. */
export interface HistoryPosition {
  readonly at: number;
  readonly draft: string;
}

/** Moves to the next older history line that starts with the typed text (`draft`); null if there is none. */
export function stepHistoryBack(
  history: CommandHistory,
  position: HistoryPosition | null,
  draft: string,
): HistoryPosition | null {
  const prefix = position ? position.draft : draft;
  for (let at = (position ? position.at : history.length) - 1; at >= 0; at--) {
    if (differsFromDisplayed(history, at, position) && history[at]?.startsWith(prefix)) return { at, draft: prefix };
  }
  return null;
}

/** Moves to the next newer history line that starts with the typed text; null if there is none. */
export function stepHistoryForward(history: CommandHistory, position: HistoryPosition): HistoryPosition | null {
  for (let at = position.at + 1; at < history.length; at++) {
    if (differsFromDisplayed(history, at, position) && history[at]?.startsWith(position.draft))
      return { at, draft: position.draft };
  }
  return null;
}

function differsFromDisplayed(history: CommandHistory, at: number, position: HistoryPosition | null): boolean {
  return position === null || history[at] !== history[position.at];
}

/** Returns the index of the newest line before `before` that contains `query`, ignoring case, or -1. */
export function searchBack(history: CommandHistory, query: string, before: number): number {
  const needle = query.toLowerCase();
  for (let at = Math.min(before, history.length) - 1; at >= 0; at--) {
    if (history[at]?.toLowerCase().includes(needle)) return at;
  }
  return -1;
}
