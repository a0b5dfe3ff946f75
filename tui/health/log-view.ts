/** Merges the latest log lines of all nodes, and filters them by level and node. It performs no I/O. */
import { formatTime } from '../format/format.js';
import type { LogLine } from './log-tail.js';

/** More lines are kept than fit on the screen, so that a changed filter has lines to show. */
const LINES_MAX = 2000;
const LEVEL_FILTERS = [
  { label: 'all levels', minLevel: 0 },
  { label: 'warnings and errors', minLevel: 40 },
  { label: 'errors only', minLevel: 50 },
] as const;

export class MergedLogView {
  #lines: LogLine[] = [];
  #filterIndex = 0;
  #nodeFilter = '';

  /** Inserts a line in timestamp order, so that a cause on one node precedes its effect on another. */
  add(line: LogLine): void {
    const before = this.#lines.findLastIndex(({ time }) => time <= line.time);
    this.#lines.splice(before + 1, 0, line);
    if (this.#lines.length > 2 * LINES_MAX) this.#lines = this.#lines.slice(-LINES_MAX);
  }

  cycleLevel(): void {
    this.#filterIndex = (this.#filterIndex + 1) % LEVEL_FILTERS.length;
  }

  /** Switches the filter to the next node, and after the last node back to all nodes. */
  cycleNode(nodes: readonly string[]): void {
    this.#nodeFilter = nodes[nodes.indexOf(this.#nodeFilter) + 1] ?? '';
  }

  get label(): string {
    return `logs of ${this.#nodeFilter || 'all nodes'}, ${LEVEL_FILTERS[this.#filterIndex]?.label}`;
  }

  /** Returns the formatted lines that pass the filters, newest last. */
  lines(): string[] {
    const minLevel = LEVEL_FILTERS[this.#filterIndex]?.minLevel ?? 0;
    return this.#lines
      .filter((line) => line.level >= minLevel && (this.#nodeFilter === '' || line.node === this.#nodeFilter))
      .map(formatLogLine);
  }

  /** Removes and returns all lines, newest last. */
  takeLines(): LogLine[] {
    return this.#lines.splice(0);
  }
}

export function formatLogLine(line: LogLine): string {
  return `${formatTime(Date.parse(line.time))} ${line.node} ${formatLogMessage(line)}`;
}

export function formatLogMessage({ level, text }: LogLine): string {
  return `${level >= 50 ? 'ERROR ' : level >= 40 ? 'warning ' : ''}${text}`;
}
