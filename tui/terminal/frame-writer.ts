/**
 * The stdout that Ink writes whole frames to, in its debug mode. Only changed rows reach the terminal, at absolute
 * positions, at most 30 times per second and as synchronized output. This avoids flicker, allows the full height to be
 * used, and keeps the cursor at the prompt.
 */
import { EventEmitter } from 'node:events';
import type { Timer } from '../../protocol/platform/env.js';

export interface TerminalOutput {
  /** The width in cells; 0 or absent while it is unknown. */
  readonly columns?: number;
  readonly rows?: number;
  /** Returns false if the caller must wait for `drain`. */
  write(text: string): boolean;
  once(event: 'drain', listener: () => void): unknown;
  on(event: 'resize', listener: () => void): unknown;
  off(event: 'resize' | 'drain', listener: () => void): unknown;
}

export interface FrameClock {
  now(): number;
  after(delay_ms: number, task: () => void): Timer;
}

export interface CursorPosition {
  readonly row: number;
  readonly column: number;
}

/** The part of a stdout that Ink needs to write whole frames, plus cursor control. */
export interface FrameSink {
  readonly columns: number;
  readonly rows: number;
  write(frame: string): boolean;
  setCursor(position: CursorPosition | null): void;
  on(event: 'resize', listener: () => void): unknown;
  off(event: 'resize', listener: () => void): unknown;
}

const PAINT_INTERVAL_MS_MIN = 33;
const DEFAULT_SIZE = { columns: 80, rows: 24 };

const CSI = '\u001b[';
const SYNCHRONIZED_OUTPUT_BEGIN = `${CSI}?2026h`;
const SYNCHRONIZED_OUTPUT_END = `${CSI}?2026l`;
const HIDE_CURSOR = `${CSI}?25l`;
const SHOW_CURSOR = `${CSI}?25h`;
const CLEAR_SCREEN = `${CSI}0m${CSI}2J`;

/** Paints only the differences between frames. Emits `resize` as Ink expects. */
export class TtyFrameWriter extends EventEmitter implements FrameSink {
  readonly #terminal: TerminalOutput;
  readonly #clock: FrameClock;
  #frame = '';
  #cursor: CursorPosition | null = null;
  #paintedRows: readonly string[] = [];
  #paintedCursor: CursorPosition | null | undefined;
  #needsClear = true;
  #timer: Timer | null = null;
  #paintedAt = Number.NEGATIVE_INFINITY;
  #isAwaitingDrain = false;
  #isOpen = true;

  constructor(terminal: TerminalOutput, clock: FrameClock) {
    super();
    this.#terminal = terminal;
    this.#clock = clock;
    terminal.on('resize', this.#onResize);
  }

  get columns(): number {
    return this.#terminal.columns || DEFAULT_SIZE.columns;
  }

  get rows(): number {
    return this.#terminal.rows || DEFAULT_SIZE.rows;
  }

  /** Accepts the next whole frame, replacing any frame that has not been painted yet. */
  write(frame: string): boolean {
    this.#frame = frame;
    this.#schedulePaint();
    return true;
  }

  /** Sets the cursor position for the next paint. null hides the cursor. */
  setCursor(position: CursorPosition | null): void {
    this.#cursor = position;
    this.#schedulePaint();
  }

  /** Repaints the whole screen, as is needed after a resize or after other output has overwritten it. */
  repaint(): void {
    this.#needsClear = true;
    this.#schedulePaint();
  }

  close(): void {
    this.#isOpen = false;
    this.#timer?.cancel();
    this.#timer = null;
    this.#terminal.off('resize', this.#onResize);
    this.#terminal.off('drain', this.#onDrain);
  }

  readonly #onResize = (): void => {
    this.repaint();
    this.emit('resize');
  };

  readonly #onDrain = (): void => {
    this.#isAwaitingDrain = false;
    this.#schedulePaint();
  };

  #schedulePaint(): void {
    if (!this.#isOpen || this.#timer !== null || this.#isAwaitingDrain) return;
    const delay = Math.max(0, this.#paintedAt + PAINT_INTERVAL_MS_MIN - this.#clock.now());
    this.#timer = this.#clock.after(delay, () => this.#paint());
  }

  #paint(): void {
    this.#timer = null;
    if (!this.#isOpen) return;
    const rows = this.#frame.split('\n').slice(0, this.rows);
    const changes = this.#needsClear ? CLEAR_SCREEN + diffRows([], rows) : diffRows(this.#paintedRows, rows);
    if (changes === '' && isSamePosition(this.#cursor, this.#paintedCursor)) return;
    this.#needsClear = false;
    this.#paintedRows = rows;
    this.#paintedCursor = this.#cursor;
    this.#paintedAt = this.#clock.now();
    const text =
      SYNCHRONIZED_OUTPUT_BEGIN + HIDE_CURSOR + changes + showCursorAt(this.#cursor) + SYNCHRONIZED_OUTPUT_END;
    if (!this.#terminal.write(text)) {
      this.#isAwaitingDrain = true;
      this.#terminal.once('drain', this.#onDrain);
    }
  }
}

/** Returns the codes that redraw changed rows. Erasing comes first, or it could remove a full row's last cell. */
function diffRows(painted: readonly string[], next: readonly string[]): string {
  let text = '';
  for (let row = 0; row < Math.max(painted.length, next.length); row++) {
    const content = next[row] ?? '';
    if (content === (painted[row] ?? '')) continue;
    text += `${CSI}${row + 1};1H${CSI}0m${CSI}2K${content}`;
  }
  return text;
}

function showCursorAt(position: CursorPosition | null): string {
  return position === null ? '' : `${CSI}${position.row + 1};${position.column + 1}H${CSI}0m${SHOW_CURSOR}`;
}

function isSamePosition(a: CursorPosition | null, b: CursorPosition | null | undefined): boolean {
  if (a === null || b === null || b === undefined) return a === b;
  return a.row === b.row && a.column === b.column;
}
