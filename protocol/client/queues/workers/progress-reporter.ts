/** Sends the progress reports of one job in order, with bounded memory however often the handler reports. */
import type { CallOptions } from '../../session/types.js';
import type { RetentionCheck } from './retention-check.js';

/** If more progress reports than this are waiting to be sent, only the latest is sent. */
const PENDING_REPORTS_MAX = 8;

/** Sends a progress report. It must submit the command synchronously, so that the job's ack cannot overtake it. */
export type SendProgress = (value: Buffer, options: CallOptions | undefined) => Promise<void>;

interface PendingReport {
  value: Buffer;
  options: CallOptions | undefined;
  readonly sent: Promise<void>;
  readonly resolve: (sent: Promise<void> | undefined) => void;
}

export class ProgressReporter {
  readonly #retention: RetentionCheck;
  readonly #send: SendProgress;
  /** Progress reports that are waiting for the queue's retention setting, or for responses to earlier reports. */
  readonly #pending: PendingReport[] = [];
  #hasOverflowed = false;
  #isRunning = false;

  constructor(retention: RetentionCheck, send: SendProgress) {
    this.#retention = retention;
    this.#send = send;
  }

  /** Resolves when the cluster has this report or a later one, or if the queue retains no events. */
  report(value: Buffer, options: CallOptions | undefined): Promise<void> {
    const last = this.#pending[PENDING_REPORTS_MAX - 1];
    if (last !== undefined) {
      last.value = value;
      last.options = options;
      this.#hasOverflowed = true;
      return last.sent;
    }
    let resolve: PendingReport['resolve'] = () => {};
    const sent = new Promise<void>((settle) => {
      resolve = settle;
    });
    this.#pending.push({ value, options, sent, resolve });
    if (!this.#isRunning) void this.#drain();
    return sent;
  }

  /** Submits the waiting reports now, even if the queue's settings are not known yet. Never rejects. */
  async flush(): Promise<void> {
    const latest = this.#hasOverflowed ? this.#pending.at(-1) : undefined;
    const reports = this.#takePending();
    const shared = latest && this.#send(latest.value, latest.options);
    for (const { value, options, resolve } of reports) resolve(shared ?? this.#send(value, options));
    await Promise.allSettled(reports.map(({ sent }) => sent));
  }

  async #drain(): Promise<void> {
    this.#isRunning = true;
    while (this.#pending.length > 0) {
      if (await this.#retention.isEnabled()) await this.flush();
      else for (const { resolve } of this.#takePending()) resolve(undefined);
    }
    this.#isRunning = false;
  }

  #takePending(): PendingReport[] {
    this.#hasOverflowed = false;
    return this.#pending.splice(0);
  }
}
