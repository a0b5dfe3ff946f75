/**
 * Switches the terminal to full-screen mode, and restores it however the process ends: by signal, error or exit. The
 * mouse is never captured, so that the terminal's own selection and copying still work.
 */

import { constants } from 'node:os';
import { debounceSignal } from '../../protocol/platform/signal-debounce.js';
import { recordInterrupt, STALL_TIMEOUT_MS } from '../platform/interrupts.js';
import { writeFromChild } from './child-writer.js';
import { suspendProcessGroup } from './environment.js';
import type { FrameClock } from './frame-writer.js';
import type { KeyEvent } from './key-event.js';
import { TtyKeyReader } from './key-reader.js';
import { flushTerminalOutputSync, unblockTerminalOutput } from './output-queue.js';

const CSI = '\u001b[';
/** Switches to the alternate screen, disables line wrapping and enables bracketed paste. */
const ENTER_FULL_SCREEN = `${CSI}?1049h${CSI}?7l${CSI}?2004h${CSI}0m${CSI}2J`;
const LEAVE_FULL_SCREEN = `${CSI}?2004l${CSI}?7h${CSI}?25h${CSI}0m${CSI}?1049l`;
/** Cancels an unfinished escape sequence and ends synchronized output, after a frame was written only in part. */
const ABANDON_FRAME = `\u0018${CSI}?2026l`;

const ESCAPE_TIMEOUT_MS = 50;
/** A bracketed paste is treated as complete if no more input arrives for this long. */
const PASTE_TIMEOUT_MS = 2000;
/** Terminals drop control sequences over 100,000 bytes. This much clipboard text fits into one as base64. */
const CLIPBOARD_BYTES_MAX = 74_994;
const BUFFERED_STDERR_WRITES_MAX = 200;

/** Signals that terminate a process but can be handled first. */
const TERMINATION_SIGNALS = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR2', 'SIGALRM', 'SIGXCPU'] as const;
export type TerminationSignal = (typeof TERMINATION_SIGNALS)[number];

export function signalExitCode(signal: NodeJS.Signals | null): number {
  return 128 + (signal === null ? 0 : constants.signals[signal]);
}

export interface TtyHandlers {
  onKeys(events: readonly KeyEvent[]): void;
  /** Called after a signal has restored the terminal. The handler must shut the process down. */
  onTerminate(signal: TerminationSignal): void;
  /** Called if the whole screen must be repainted, as after a resume or a resize. */
  repaint(): void;
  /** Returns the lines to print on the main screen after the terminal is restored. */
  exitLines(): readonly string[];
}

export class TtyMode {
  readonly #reader = new TtyKeyReader();
  readonly #handlers: TtyHandlers;
  readonly #clock: FrameClock;
  #inputFlushTimer: { cancel(): void } | null = null;
  #state: 'new' | 'open' | 'suspended' | 'closed' = 'new';
  #bufferedStderr: string[] = [];
  readonly #originalStdoutWrite: typeof process.stdout.write;
  readonly #originalStderrWrite: typeof process.stderr.write;
  /** The last switch to the main screen while the terminal has not read it; otherwise null. */
  #pendingRestore: symbol | null = null;

  constructor(handlers: TtyHandlers, clock: FrameClock) {
    this.#handlers = handlers;
    this.#clock = clock;
    unblockTerminalOutput();
    this.#originalStdoutWrite = process.stdout.write;
    this.#originalStderrWrite = process.stderr.write;
  }

  open(): void {
    this.#state = 'open';
    this.#enterFullScreen();
    process.stdin.on('data', this.#onData);
    process.stdin.on('end', this.#onHangup);
    process.stdin.on('error', this.#onHangup);
    process.stdout.on('error', ignoreStdoutError);
    process.on('exit', this.#onExit);
    process.on('uncaughtExceptionMonitor', this.#onCrash);
    process.on('SIGTSTP', this.#onSigtstp);
    process.on('SIGCONT', this.#onResume);
    process.on('SIGWINCH', this.#onResize);
    for (const [signal, handler] of this.#signalHandlers) process.on(signal, handler);
  }

  /** Restores the terminal and prints the exit lines. Idempotent. */
  close(): void {
    if (this.#state === 'new' || this.#state === 'closed') return;
    process.stdout.write = this.#originalStdoutWrite;
    if (this.#state === 'open') this.#restoreTerminal();
    this.#state = 'closed';
    this.#inputFlushTimer?.cancel();
    process.stdin.off('data', this.#onData);
    process.stdin.off('end', this.#onHangup);
    process.off('uncaughtExceptionMonitor', this.#onCrash);
    process.off('SIGTSTP', this.#onSigtstp);
    process.off('SIGCONT', this.#onResume);
    process.off('SIGWINCH', this.#onResize);
    for (const line of this.#handlers.exitLines()) process.stdout.write(`${line}\n`);
    for (const text of this.#bufferedStderr) process.stderr.write(text);
  }

  /** Copies text to the terminal's clipboard with OSC 52, even over SSH. Returns false if it is too long. */
  copy(text: string): boolean {
    const bytes = Buffer.from(text);
    if (bytes.length > CLIPBOARD_BYTES_MAX) return false;
    process.stdout.write(`\u001b]52;c;${bytes.toString('base64')}\u0007`);
    return true;
  }

  /** Suspends the process as ^Z normally does, and restores the terminal until `fg`. */
  readonly suspend = (): void =>
    this.#suspendWith(() => {
      process.off('SIGTSTP', this.#onSigtstp);
      suspendProcessGroup();
      process.on('SIGTSTP', this.#onSigtstp);
      this.#onResume();
    });

  /** Handles a SIGTSTP from another process. */
  readonly #onSigtstp = (): void => this.#suspendWith(() => process.kill(process.pid, 'SIGSTOP'));

  /** Calls `stop` when the terminal is restored. Until a stalled terminal reads again, the process keeps running. */
  #suspendWith(stop: () => void): void {
    if (this.#state !== 'open') return;
    this.#state = 'suspended';
    this.#restoreTerminal(() => {
      if (this.#state === 'suspended') stop();
    });
    // Discard frames, which would be painted on the main screen.
    if (this.#state === 'suspended') process.stdout.write = () => true;
  }

  readonly #onResume = (): void => {
    if (this.#state === 'closed') return;
    this.#state = 'open';
    this.#pendingRestore = null;
    process.stdout.write = this.#originalStdoutWrite;
    this.#enterFullScreen();
    this.#handlers.repaint();
    // If the terminal was resized meanwhile, only the shell got the signal.
    process.kill(process.pid, 'SIGWINCH');
  };

  // Node.js emits no `resize` if the size changes and changes back, although the terminal loses rows.
  readonly #onResize = (): void => {
    if (this.#state === 'open') this.#handlers.repaint();
  };

  /**
   * The first signal closes the TUI, and a second exits the process. These handlers are never removed: if Ink's handler
   * were the only one left, it would exit before the cluster connection is closed.
   */
  readonly #signalHandlers = TERMINATION_SIGNALS.map((signal) => {
    const handler = debounceSignal(() => {
      recordInterrupt();
      // A closing terminal is reported twice: by the end of stdin, and by SIGHUP.
      if (this.#state === 'closed' && signal === 'SIGHUP') return;
      if (this.#state === 'closed') process.exit(signalExitCode(signal));
      this.close();
      this.#handlers.onTerminate(signal);
    });
    return [signal, handler] as const;
  });

  /** Node.js prints the error next, and it must appear on the main screen. */
  readonly #onCrash = (): void => {
    this.close();
    flushTerminalOutputSync(STALL_TIMEOUT_MS);
  };

  /** If the terminal is still stalled, leaves a process behind that restores it when it reads again. */
  readonly #onExit = (): void => {
    this.close();
    if (this.#pendingRestore === null || flushTerminalOutputSync(0)) return;
    void writeFromChild(1, ABANDON_FRAME + LEAVE_FULL_SCREEN);
  };

  /** Handles the loss of the terminal like SIGHUP, which usually accompanies it. */
  readonly #onHangup = (): void => {
    this.close();
    this.#handlers.onTerminate('SIGHUP');
  };

  readonly #onData = (chunk: Buffer): void => {
    this.#inputFlushTimer?.cancel();
    this.#inputFlushTimer = null;
    this.#emitKeys(this.#reader.push(chunk));
    const { pending } = this.#reader;
    if (pending === null || this.#state === 'closed') return;
    this.#inputFlushTimer = this.#clock.after(pending === 'paste' ? PASTE_TIMEOUT_MS : ESCAPE_TIMEOUT_MS, () =>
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
    // Buffer stderr until exit, because a warning would garble the screen.
    process.stderr.write = (text: string | Uint8Array): boolean => {
      this.#bufferedStderr.push(text.toString());
      if (this.#bufferedStderr.length > BUFFERED_STDERR_WRITES_MAX) this.#bufferedStderr.shift();
      return true;
    };
  }

  #restoreTerminal(onRestored = () => {}): void {
    process.stderr.write = this.#originalStderrWrite;
    process.stdin.pause();
    const restore = Symbol('restore');
    // Changing the mode can block until the terminal has read all output, so it comes last. Node.js resets it at exit.
    const finish = () => {
      if (this.#pendingRestore !== restore) return;
      this.#pendingRestore = null;
      setRawMode(false);
      onRestored();
    };
    this.#pendingRestore = restore;
    if (process.stdout.write(LEAVE_FULL_SCREEN, finish)) finish();
  }
}

function setRawMode(isEnabled: boolean): void {
  try {
    if (process.stdin.isTTY) process.stdin.setRawMode(isEnabled);
  } catch {
    // The terminal is already gone, so there is no mode to set.
  }
}

function ignoreStdoutError(): void {}
