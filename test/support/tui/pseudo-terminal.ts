/** Runs a program in a pseudo-terminal, sends it keys, and reads the screen as a user would see it. */
import { execFileSync } from 'node:child_process';
import pty from '@lydell/node-pty';
import xterm from '@xterm/headless';
import { kernelState } from '../processes/process-table.js';

export interface PseudoTerminalOptions {
  readonly columns?: number;
  readonly rows?: number;
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** The working directory. Default: the current one. */
  readonly cwd?: string;
  /** The executable to run. Default: Node.js. */
  readonly program?: string;
}

const SCREEN_TIMEOUT_MS = 45_000;
const FRAME_BEGIN = '\u001b[?2026h';
const FRAME_END = '\u001b[?2026l';

/**
 * A process in a pseudo-terminal, with a terminal emulator that interprets its output. Like a real terminal, it shows
 * a frame of synchronized output atomically, although a large frame takes several reads.
 */
export class PseudoTerminal {
  /** Everything that the process has written, including escape sequences. */
  rawOutput = '';
  /** Resolves with the exit code, after the screen shows the process's last output. */
  readonly exited: Promise<number>;
  readonly #process: pty.IPty;
  readonly #terminal: xterm.Terminal;
  #forwardedLength = 0;
  #shownOutput = '';

  /** Starts `node file ...args`, or `options.program` with the same arguments. */
  constructor(file: string, args: readonly string[], options: PseudoTerminalOptions = {}) {
    const { columns = 100, rows = 30, env = {}, cwd = process.cwd(), program = process.execPath } = options;
    this.#terminal = new xterm.Terminal({ cols: columns, rows, scrollback: 1000, allowProposedApi: true });
    const fullEnv: Record<string, string | undefined> = { ...process.env, LANG: 'C.UTF-8', CI: 'false', ...env };
    for (const name of ['NO_COLOR', 'FORCE_COLOR', 'LC_ALL', 'LC_CTYPE', 'NODE_V8_COVERAGE'])
      if (!(name in env)) delete fullEnv[name];
    const name = env['TERM'] ?? 'xterm-256color';
    this.#process = pty.spawn(program, [file, ...args], { name, cols: columns, rows, cwd, env: fullEnv });
    this.#process.onData((data) => {
      this.rawOutput += data;
      this.#forwardWholeFrames();
    });
    this.exited = new Promise((resolve) => {
      this.#process.onExit(({ exitCode }) => this.#terminal.write('', () => resolve(exitCode)));
    });
  }

  #forwardWholeFrames(): void {
    const lastBegin = this.rawOutput.lastIndexOf(FRAME_BEGIN);
    const end = lastBegin > this.rawOutput.lastIndexOf(FRAME_END) ? lastBegin : this.rawOutput.length;
    if (end <= this.#forwardedLength) return;
    const output = this.rawOutput.slice(this.#forwardedLength, end);
    this.#forwardedLength = end;
    this.#terminal.write(output, () => {
      this.#shownOutput += output;
    });
  }

  get pid(): number {
    return this.#process.pid;
  }

  /** Sends text as keyboard input, in a single write. */
  sendKeys(text: string): void {
    this.#process.write(text);
  }

  /** Makes the terminal accept no output until `resumeOutput`. It uses Ctrl-S, which it enables even in raw mode. */
  stallOutput(): void {
    const { ptsName } = this.#process as pty.IPty & { ptsName: string };
    execFileSync('stty', [process.platform === 'linux' ? '-F' : '-f', ptsName, 'ixon', '-ixany']);
    this.sendKeys('\u0013');
  }

  resumeOutput(): void {
    this.sendKeys('\u0011');
  }

  signal(name: NodeJS.Signals): void {
    process.kill(this.#process.pid, name);
  }

  resize(columns: number, rows: number): void {
    this.#process.resize(columns, rows);
    this.#terminal.resize(columns, rows);
  }

  /** The length of the part of `rawOutput` that the screen shows. */
  get shownLength(): number {
    return this.#shownOutput.length;
  }

  /** The number of frames shown so far. */
  get frameCount(): number {
    return this.#shownOutput.split(FRAME_END).length - 1;
  }

  /** Returns the visible rows without trailing spaces. */
  rows(): string[] {
    const { active } = this.#terminal.buffer;
    const rows = Array.from({ length: this.#terminal.rows }, (_, row) => active.getLine(active.viewportY + row));
    return rows.map((row) => row?.translateToString(true).trimEnd() ?? '');
  }

  text(): string {
    return this.rows().join('\n');
  }

  /** The palette numbers of all text colours used on the default background. Null is the default foreground colour. */
  get foregroundColours(): ReadonlySet<number | null> {
    const { active } = this.#terminal.buffer;
    const cells = this.rows().flatMap((text, row) =>
      Array.from(text, (_, column) => active.getLine(active.viewportY + row)?.getCell(column)),
    );
    const written = cells.filter((cell) => cell?.isBgDefault() && /\S/.test(cell.getChars()));
    return new Set(written.map((cell) => (cell?.isFgDefault() ? null : (cell?.getFgColor() ?? null))));
  }

  /** True while the alternate screen is shown. */
  get isAlternateScreen(): boolean {
    return this.#terminal.buffer.active.type === 'alternate';
  }

  /** The zero-based cursor position. */
  get cursor(): { readonly row: number; readonly column: number } {
    const { cursorX, cursorY } = this.#terminal.buffer.active;
    return { row: cursorY, column: cursorX };
  }

  /**
   * Waits until the condition is true.
   *  @throws Error with the screen's contents if the wait times out
   */
  async until(description: string, condition: (terminal: PseudoTerminal) => boolean): Promise<void> {
    const deadline = performance.now() + SCREEN_TIMEOUT_MS;
    while (!condition(this)) {
      if (performance.now() > deadline) throw new Error(`timed out waiting for ${description}:\n${this.text()}`);
      await new Promise((resolve) => setTimeout(resolve, 15));
    }
  }

  /** Waits until the screen contains `text`. */
  waitForText(text: string): Promise<void> {
    return this.until(`"${text}"`, () => this.text().includes(text));
  }

  /** True once a signal has suspended the process. A test must not send SIGCONT earlier. */
  get isStopped(): boolean {
    return kernelState(this.pid) === 'T';
  }

  /** Kills the process and disposes of the emulator. */
  async close(): Promise<void> {
    try {
      this.#process.kill('SIGKILL');
    } catch {
      // The process has already exited.
    }
    await this.exited;
    this.#terminal.dispose();
  }
}
