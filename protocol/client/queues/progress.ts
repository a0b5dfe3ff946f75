/** Sends the progress reports of one job in order, with bounded memory however often the handler reports. */
import type { CallOptions } from '../session/types.js';
import type { Keeping } from './keeping.js';

/** If more reports than this wait to be sent, only the latest is sent. */
const WAITING_MAX = 8;

/** Must submit the command before it returns, so that a later acknowledgement cannot overtake the report. */
export type SendProgress = (value: Buffer, options: CallOptions | undefined) => Promise<void>;

interface Report {
  value: Buffer;
  options: CallOptions | undefined;
  readonly sent: Promise<void>;
  readonly resolve: (sent: Promise<void> | undefined) => void;
}

export class ProgressReporter {
  readonly #keeping: Keeping;
  readonly #send: SendProgress;
  /** Reports that wait for the queue's settings, or for the responses to earlier reports. */
  readonly #waiting: Report[] = [];
  #hasOverflowed = false;
  #isRunning = false;

  constructor(keeping: Keeping, send: SendProgress) {
    this.#keeping = keeping;
    this.#send = send;
  }

  /** Resolves when the cluster has this report or a later one, or if the queue keeps no events. */
  report(value: Buffer, options: CallOptions | undefined): Promise<void> {
    const last = this.#waiting[WAITING_MAX - 1];
    if (last !== undefined) {
      last.value = value;
      last.options = options;
      this.#hasOverflowed = true;
      return last.sent;
    }
    let resolve: Report['resolve'] = () => {};
    const sent = new Promise<void>((settle) => {
      resolve = settle;
    });
    this.#waiting.push({ value, options, sent, resolve });
    if (!this.#isRunning) void this.#run();
    return sent;
  }

  /** Submits the waiting reports now, even if the queue's settings are not known yet. Never rejects. */
  async flush(): Promise<void> {
    const latest = this.#hasOverflowed ? this.#waiting.at(-1) : undefined;
    const reports = this.#takeWaiting();
    const shared = latest && this.#send(latest.value, latest.options);
    for (const { value, options, resolve } of reports) resolve(shared ?? this.#send(value, options));
    await Promise.allSettled(reports.map(({ sent }) => sent));
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      if (await this.#keeping.isOn()) await this.flush();
      else for (const { resolve } of this.#takeWaiting()) resolve(undefined);
    }
    this.#isRunning = false;
  }

  #takeWaiting(): Report[] {
    this.#hasOverflowed = false;
    return this.#waiting.splice(0);
  }
}
