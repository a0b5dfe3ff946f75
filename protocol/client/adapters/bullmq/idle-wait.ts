/**
 * The command with which an idle worker waits in the cluster. BullMQ ends its own wait every `drainDelay` and starts
 * another one. The command outlasts those waits, so an idle worker sends nothing.
 */
import { onAbort } from '../../session/abort.js';

// An application's tests may replace the globals with fakes.
const { setImmediate, setTimeout, clearTimeout } = globalThis;

export interface WaitingCommand {
  readonly controller: AbortController;
  /** `settling`: the command also ends attempts or fetches jobs, which a cancellation must not undo. */
  stage: 'settling' | 'sent' | 'pending';
  /** True if a fetch has followed the command's early wakeup, so that its end needs no further fetch. */
  isReplaced?: boolean;
  hasEnded?: boolean;
}

export class IdleWait {
  #command: WaitingCommand | undefined;
  #deferral: object | undefined;
  /** True if the cluster has notified the worker since its last fetch. It notifies another one only after 250 ms. */
  #isNotified = false;
  /** Each ends one of BullMQ's waits. */
  readonly #listeners = new Set<(error?: unknown) => void>();

  get isNotified(): boolean {
    return this.#isNotified;
  }

  get hasListeners(): boolean {
    return this.#listeners.size > 0;
  }

  get hasCommand(): boolean {
    return this.#command !== undefined;
  }

  /** True if a fetch can become the wait. After an early wakeup, the current command is about to end. */
  get canFetchAndWait(): boolean {
    return this.#command === undefined || (this.#isNotified && this.#command.stage === 'pending');
  }

  /** True if the cluster has no job for the worker, and will report the next one. */
  get isQuiet(): boolean {
    return this.#command?.stage === 'pending' && !this.#isNotified;
  }

  /** Calls `start` after `delay_ms`, unless a command has begun by then. Even with 0, a job can end first. */
  ensure(start: () => void, delay_ms: number): void {
    if (this.#command !== undefined || this.#deferral !== undefined) return;
    const startIfDue = () => this.#deferral === deferral && start();
    const deferral = delay_ms === 0 ? setImmediate(startIfDue) : setTimeout(startIfDue, delay_ms);
    this.#deferral = deferral;
  }

  begin(stage: WaitingCommand['stage']): WaitingCommand {
    if (this.#command !== undefined)
      throw new Error('internal error of the Concord client: a worker that is waiting cannot begin another wait');
    this.#deferral = undefined;
    this.#command = { controller: new AbortController(), stage };
    return this.#command;
  }

  /** Makes room for a fetch that can become the wait. The caller must abort the returned command after that fetch. */
  replace(): WaitingCommand | undefined {
    const command = this.#command;
    if (command !== undefined) command.isReplaced = true;
    this.#command = undefined;
    this.#isNotified = false;
    return command;
  }

  onPending(command: WaitingCommand): void {
    if (command.stage === 'settling') setImmediate(this.#cancelIfUnused);
    command.stage = 'pending';
  }

  /** `error` is the command's failure, if it has one. */
  end(command: WaitingCommand, error?: unknown): void {
    command.hasEnded = true;
    if (this.#command !== command) return;
    this.#command = undefined;
    if (error !== undefined) for (const end of this.#listeners) end(error);
  }

  /** Resolves after `wake()`, after `timeout_ms`, or when `signal` is aborted. */
  listen(timeout_ms: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (error?: unknown) => {
        this.#listeners.delete(end);
        clearTimeout(timer);
        forget();
        if (this.#command !== undefined) setImmediate(this.#cancelIfUnused);
        if (error === undefined) resolve();
        else reject(error);
      };
      const timer = setTimeout(end, timeout_ms);
      const forget = onAbort(signal, end);
      this.#listeners.add(end);
    });
  }

  wake(): void {
    for (const end of this.#listeners) end();
  }

  notify(): void {
    this.#isNotified = true;
    this.wake();
  }

  onFetched(): void {
    if (this.#isNotified && this.#command !== undefined) setImmediate(this.#cancelIfUnused);
    this.#isNotified = false;
  }

  cancel(): void {
    this.#deferral = undefined;
    const command = this.#command;
    if (command === undefined || command.stage === 'settling') return;
    this.#command = undefined;
    command.controller.abort();
  }

  /** A worker that is paused, full or rate limited has not listened again, and must not keep a job from the others. */
  readonly #cancelIfUnused = (): void => {
    if (!this.hasListeners && !this.#isNotified) this.cancel();
  };
}
