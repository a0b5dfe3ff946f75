/** The logs of all nodes as one: the newest lines, filtered by level and node. Pure. */
import { formatTime } from '../spelling.js';
import type { LogLine } from './log-tail.js';

/** Lines kept, so that another filter has something to show. */
const LINES_MAX = 2000;
/** Levels of pino, by the names that are shown. */
const LEVEL_FILTERS = [
  { label: 'all levels', minLevel: 0 },
  { label: 'warnings and errors', minLevel: 40 },
  { label: 'errors only', minLevel: 50 },
] as const;

export class LogView {
  #lines: LogLine[] = [];
  #filterIndex = 0;
  /** '' for all. */
  #nodeFilter = '';

  /** Files are read one after the other: a line stands by its own time, so that a cause comes before what it led to on another node. */
  add(line: LogLine): void {
    const before = this.#lines.findLastIndex(({ time }) => time <= line.time);
    this.#lines.splice(before + 1, 0, line);
    if (this.#lines.length > 2 * LINES_MAX) this.#lines = this.#lines.slice(-LINES_MAX);
  }

  /** Shows the next kind of lines. */
  cycleLevel(): void {
    this.#filterIndex = (this.#filterIndex + 1) % LEVEL_FILTERS.length;
  }

  /** Shows the next node alone, and after the last of them all again. */
  cycleNode(nodes: readonly string[]): void {
    this.#nodeFilter = nodes[nodes.indexOf(this.#nodeFilter) + 1] ?? '';
  }

  /** What is shown. */
  get label(): string {
    return `logs of ${this.#nodeFilter || 'all nodes'}, ${LEVEL_FILTERS[this.#filterIndex]?.label}`;
  }

  /** Lines as they are shown, the newest last. */
  lines(): string[] {
    const minLevel = LEVEL_FILTERS[this.#filterIndex]?.minLevel ?? 0;
    return this.#lines
      .filter((line) => line.level >= minLevel && (this.#nodeFilter === '' || line.node === this.#nodeFilter))
      .map(
        ({ time, node, level, text }) =>
          `${formatTime(Date.parse(time))} ${node} ${level >= 50 ? 'ERROR ' : level >= 40 ? 'warning ' : ''}${text}`,
      );
  }
}
