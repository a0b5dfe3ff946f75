/**
 * The hold on the terminal: alternate screen, raw mode, bracketed paste, no wrapping. Whatever ends the process (a signal, an
 * error, exit) gives the terminal back as it was. The mouse is never captured: selecting and copying stay the terminal's.
 */

import { constants } from 'node:os';
import { debounceSignal } from '../../protocol/signal-echoes.js';
import { stopForeground } from './environment.js';
import type { FrameClock } from './frame-out.js';
import type { KeyEvent } from './key-event.js';
import { KeyReader } from './keys.js';

const CSI = '\u001b[';
/** Alternate screen, no wrapping, bracketed paste. */
const ENTER_FULL_SCREEN = `${CSI}?1049h${CSI}?7l${CSI}?2004h${CSI}0m${CSI}2J`;
const LEAVE_FULL_SCREEN = `${CSI}?2004l${CSI}?7h${CSI}?25h${CSI}0m${CSI}?1049l`;

/** How long an escape may wait for the rest of its sequence, ms. */
const ESCAPE_TIMEOUT_MS = 50;
/** How long a paste may pause before it counts as ended, ms. */
const PASTE_TIMEOUT_MS = 2000;
/** Terminals drop a longer sequence than 100,000 bytes: so much text fits into one as base64. */
const COPY_BYTES_MAX = 74_994;
/** Lines kept that something wrote to stderr while the screen was up. */
const STDERR_WRITES_MAX = 200;

/** Signals that end the session: all that end a process and let it say something first. */
const TERMINATION_SIGNALS = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR2', 'SIGALRM', 'SIGXCPU'] as const;
export type TerminationSignal = (typeof TERMINATION_SIGNALS)[number];

/** What a shell calls such an exit. */
export function signalExitCode(signal: TerminationSignal): number {
  return 128 + constants.signals[signal];
}

/** What the owner of the screen is told. */
export interface TtyHandlers {
  /** What was typed, in order; all events of one chunk at once. */
  onKeys(events: readonly KeyEvent[]): void;
  /** The screen was given back because of this signal; what is left is to end. */
  onTerminate(signal: TerminationSignal): void;
  /** The screen was taken again, or something else may have changed it: paint all of it. */
  repaint(): void;
  /** Lines for the main screen, asked for when the terminal is given back. */
  exitLines(): readonly string[];
}

/** The hold on the terminal of this process. */
export class TtyMode {
  readonly #reader = new KeyReader();
  readonly #handlers: TtyHandlers;
  readonly #clock: FrameClock;
  #timer: { cancel(): void } | null = null;
  #state: 'new' | 'open' | 'stopped' | 'closed' = 'new';
  #bufferedStderr: string[] = [];
  readonly #originalStderrWrite = process.stderr.write;

  constructor(handlers: TtyHandlers, clock: FrameClock) {
    this.#handlers = handlers;
    this.#clock = clock;
  }

  /** Takes the terminal. */
  open(): void {
    this.#state = 'open';
    this.#enterFullScreen();
    process.stdin.on('data', this.#onData);
    process.stdin.on('end', this.#onHangup);
    process.stdin.on('error', this.#onHangup);
    process.stdout.on('error', ignore);
    process.on('exit', this.#onExit);
    process.on('uncaughtExceptionMonitor', this.#onExit);
    process.on('SIGTSTP', this.#onStop);
    process.on('SIGCONT', this.#onResume);
    process.on('SIGWINCH', this.#onResize);
    for (const [signal, handler] of this.#signalHandlers) process.on(signal, handler);
  }

  /** Gives the terminal back and prints the farewell. Safe to call again. */
  close(): void {
    if (this.#state === 'new' || this.#state === 'closed') return;
    if (this.#state === 'open') this.#restore();
    this.#state = 'closed';
    this.#timer?.cancel();
    process.stdin.off('data', this.#onData);
    process.stdin.off('end', this.#onHangup);
    process.off('exit', this.#onExit);
    process.off('uncaughtExceptionMonitor', this.#onExit);
    process.off('SIGTSTP', this.#onStop);
    process.off('SIGCONT', this.#onResume);
    process.off('SIGWINCH', this.#onResize);
    for (const line of this.#handlers.exitLines()) process.stdout.write(`${line}\n`);
    for (const text of this.#bufferedStderr) process.stderr.write(text);
  }

  /** Puts a text into the clipboard of the terminal, be it on another machine (OSC 52). False when terminals would not take all of it. */
  copy(text: string): boolean {
    const bytes = Buffer.from(text);
    if (bytes.length > COPY_BYTES_MAX) return false;
    process.stdout.write(`\u001b]52;c;${bytes.toString('base64')}\u0007`);
    return true;
  }

  /** Does what ^Z does everywhere; the shell gets its terminal until `fg`. */
  readonly suspend = (): void => {
    if (this.#state !== 'open') return;
    this.#restore();
    process.off('SIGTSTP', this.#onStop);
    stopForeground();
    process.on('SIGTSTP', this.#onStop);
    this.#onResume();
  };

  /** Somebody else stops this process. */
  readonly #onStop = (): void => {
    if (this.#state !== 'open') return;
    this.#restore();
    this.#state = 'stopped';
    process.kill(process.pid, 'SIGSTOP');
  };

  readonly #onResume = (): void => {
    if (this.#state === 'closed') return;
    this.#state = 'open';
    this.#enterFullScreen();
    this.#handlers.repaint();
  };

  // Node tells a resize only when the size differs from the last one it saw: there and back again is none, and yet rows are lost.
  readonly #onResize = (): void => {
    if (this.#state === 'open') this.#handlers.repaint();
  };

  /**
   * The first signal ends the session, a further one the process. These handlers stay: Ink's own would otherwise find itself
   * alone and end the process before the cluster was let go of.
   */
  readonly #signalHandlers = TERMINATION_SIGNALS.map((signal) => {
    const handler = debounceSignal(() => {
      // A terminal that goes away says so twice: its input ends, and the signal comes.
      if (this.#state === 'closed' && signal === 'SIGHUP') return;
      if (this.#state === 'closed') process.exit(signalExitCode(signal));
      this.close();
      this.#handlers.onTerminate(signal);
    });
    return [signal, handler] as const;
  });

  readonly #onExit = (): void => this.close();

  /** The terminal went away: what the system says with SIGHUP, mostly. */
  readonly #onHangup = (): void => {
    this.close();
    this.#handlers.onTerminate('SIGHUP');
  };

  readonly #onData = (chunk: Buffer): void => {
    this.#timer?.cancel();
    this.#timer = null;
    this.#emitKeys(this.#reader.push(chunk));
    const { pending } = this.#reader;
    if (pending === null || this.#state === 'closed') return;
    this.#timer = this.#clock.after(pending === 'paste' ? PASTE_TIMEOUT_MS : ESCAPE_TIMEOUT_MS, () =>
      this.#emitKeys(this.#reader.flush()),
    );
  };

  #emitKeys(events: readonly KeyEvent[]): void {
    if (events.length > 0) this.#handlers.onKeys(events);
  }

  #enterFullScreen(): void {
    setRawMode(true);
    process.stdin.resume();
    process.stdout.write(ENTER_FULL_SCREEN);
    // A warning printed in the middle of the screen would break it: it is kept for later.
    process.stderr.write = (text: string | Uint8Array): boolean => {
      this.#bufferedStderr.push(text.toString());
      if (this.#bufferedStderr.length > STDERR_WRITES_MAX) this.#bufferedStderr.shift();
      return true;
    };
  }

  #restore(): void {
    process.stderr.write = this.#originalStderrWrite;
    process.stdout.write(LEAVE_FULL_SCREEN);
    setRawMode(false);
    process.stdin.pause();
  }
}

/** The terminal may be gone already; then there is nothing to set. */
function setRawMode(isEnabled: boolean): void {
  try {
    if (process.stdin.isTTY) process.stdin.setRawMode(isEnabled);
  } catch {
    // Gone.
  }
}

function ignore(): void {}
