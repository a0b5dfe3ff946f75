/** The lines typed before: a bounded list, walking through it, searching it. Pure functions; the caller keeps the file. */

/** Lines remembered. */
export const HISTORY_LINES_MAX = 1000;

/** Oldest first. */
export type CommandHistory = readonly string[];

/** The list with a line added at its end. Blank lines and repeats of the newest are not added. */
export function addToHistory(history: CommandHistory, line: string): CommandHistory {
  if (line.trim() === '' || line === history.at(-1)) return history;
  return [...history, line].slice(-HISTORY_LINES_MAX);
}

/** A list as loaded from a file, made to keep the rules of `addToHistory`. */
export function cleanHistory(lines: readonly string[]): CommandHistory {
  return lines.slice(-HISTORY_LINES_MAX).reduce<CommandHistory>((list, line) => addToHistory(list, line), []);
}

/** A walk through the history. The draft is what was typed before it began. */
export interface HistoryPosition {
  /** Index of the line shown. */
  readonly at: number;
  readonly draft: string;
}

/** One step to an older line that begins as the draft does, or null when there is none. */
export function stepBack(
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

/** One step to a newer line; null is the draft again. */
export function stepForward(history: CommandHistory, position: HistoryPosition): HistoryPosition | null {
  for (let at = position.at + 1; at < history.length; at++) {
    if (differsFromDisplayed(history, at, position) && history[at]?.startsWith(position.draft))
      return { at, draft: position.draft };
  }
  return null;
}

/** Repeats of the line that is shown are passed over. */
function differsFromDisplayed(history: CommandHistory, at: number, position: HistoryPosition | null): boolean {
  return position === null || history[at] !== history[position.at];
}

/** The index of the newest line before `before` that holds `query`, or -1. Letters match whatever their case. */
export function searchBack(history: CommandHistory, query: string, before: number): number {
  const needle = query.toLowerCase();
  for (let at = Math.min(before, history.length) - 1; at >= 0; at--) {
    if (history[at]?.toLowerCase().includes(needle)) return at;
  }
  return -1;
}
