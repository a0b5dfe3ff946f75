/** Applies one action to every file of a folder, in parallel, and reports the result. */
import { onAbort } from '../../../../../protocol/client/session/abort.js';
import type { CallOptions, FileProgress } from '../../../../../protocol/client/types.js';
import { ConcordError, type ErrorCode } from '../../../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../../../connection/command-call.js';
import { formatCount, formatSize, pluralize } from '../../../../format/format.js';
import { AdviceError } from '../../../../syntax/advice.js';
import { formatPath } from '../../../../syntax/path-text.js';
import { ProgressMeter } from '../../progress-meter.js';

export const CONCURRENT_FILES_MAX = 32;
/** A report lists this many omissions and this many failures, and only counts any further ones. */
export const LISTED_PROBLEMS_MAX = 1000;

/** The errors that concern one file. Any other error would repeat for every file, so it ends the run. */
const FILE_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  'LOCAL_FILE',
  'BAD_PATH',
  'TOO_BIG',
  'CONFLICT',
  'FORBIDDEN',
  'NO_COPY',
]);

export interface FolderReport {
  /** The folder in the cluster, without a trailing slash. */
  readonly path: string;
  /** The local directory, or null for `rm`. */
  readonly local: string | null;
  /** The number of files that were transferred or deleted. */
  files: number;
  /** The total size of `files`, in bytes. */
  size: number;
  unchanged: number;
  omitted: number;
  failed: number;
  readonly omissions: { readonly path: string; readonly reason: string }[];
  readonly failures: { readonly path: string; readonly code: ErrorCode; readonly reason: string }[];
}

export const isFolderReport = (result: object): result is FolderReport => 'omissions' in result;

type Verb = 'stored' | 'downloaded' | 'deleted' | 'purged';

export class FolderRun {
  readonly #call: CommandCall;
  readonly #verb: Verb;
  readonly #report: FolderReport;
  readonly #stop = new AbortController();
  readonly #meter = new ProgressMeter(performance.now());
  readonly #notes: string[] = [];
  #progress = { handled: 0, total: 0, bytes: 0 };
  #isOutcomeKnown = true;
  /** The options of every library call. Their signal is also aborted if the run ends early. */
  readonly options: CallOptions & { readonly signal: AbortSignal };

  constructor(call: CommandCall, verb: Verb, path: string, local: string | null) {
    this.#call = call;
    this.#verb = verb;
    const counts = { files: 0, size: 0, unchanged: 0, omitted: 0, failed: 0 };
    this.#report = { path, local, ...counts, omissions: [], failures: [] };
    this.options = { ...call.callOptions(call.node), signal: this.#stop.signal };
  }

  /** Runs `work`, and returns the report. @throws ConcordError with the report as its details if any file has failed */
  async complete(work: () => Promise<void>): Promise<CommandOutcome<FolderReport>> {
    const { signal } = this.#call.callOptions(undefined);
    const cancel = () =>
      this.#stop.abort(new ConcordError('CANCELLED', 'the command was cancelled', { definite: true }));
    const unlisten = onAbort(signal, cancel);
    if (signal?.aborted) cancel();
    try {
      await work();
    } catch (error) {
      this.#stop.abort(error);
    } finally {
      unlisten();
      this.#call.updateMeter('');
    }
    if (this.#stop.signal.aborted) throw this.#toStopError(this.#stop.signal.reason);
    const [failure] = this.#report.failures;
    if (failure === undefined) return { result: this.#report, summary: this.#summarize(), notes: this.#listNotes() };
    const hint = 'Fix the cause for each failed file, and repeat the command.';
    throw this.#createError(failure.code, this.#summarize(), { definite: true, hint });
  }

  /** Calls `handle` for each file. Rejects only after the last call has ended, so that nothing is left half written. */
  async forEach<F extends { readonly path: string }>(
    files: readonly F[],
    handle: (file: F) => Promise<void>,
    concurrency = CONCURRENT_FILES_MAX,
  ): Promise<void> {
    this.#progress.total += files.length;
    const remaining = files.values();
    const work = async () => {
      for (const file of remaining) {
        if (this.#stop.signal.aborted) return;
        await handle(file).catch((error: unknown) => this.#onError(file.path, error));
        this.#progress.handled++;
        this.#showProgress();
      }
    };
    await Promise.all(Array.from({ length: concurrency }, work));
    this.#stop.signal.throwIfAborted();
  }

  /** Returns the `onProgress` option for one transfer. */
  trackTransfer(): (progress: FileProgress) => void {
    let counted = 0;
    return ({ bytes }) => {
      this.#progress.bytes += bytes - counted;
      counted = bytes;
      this.#showProgress();
    };
  }

  countDone(size: number): void {
    this.#report.files++;
    this.#report.size += size;
  }

  countUnchanged(): void {
    this.#report.unchanged++;
  }

  /** Records an entry that the command leaves out by design, which is not an error. */
  omit(path: string, reason: string): void {
    if (this.#report.omitted++ < LISTED_PROBLEMS_MAX) this.#report.omissions.push({ path, reason });
  }

  fail(path: string, code: ErrorCode, reason: string): void {
    if (this.#report.failed++ < LISTED_PROBLEMS_MAX) this.#report.failures.push({ path, code, reason });
  }

  addNote(text: string): void {
    this.#notes.push(text);
  }

  #onError(path: string, error: unknown): void {
    const isDefinite = error instanceof ConcordError && error.definite;
    this.#isOutcomeKnown &&= isDefinite;
    if (this.#stop.signal.aborted) return;
    if (isDefinite && FILE_ERROR_CODES.has(error.code) && error.details['system_code'] !== 'ENOSPC')
      this.fail(path, error.code, error.message);
    else this.#stop.abort(error);
  }

  #showProgress(): void {
    const { handled, total, bytes } = this.#progress;
    const transferred = this.#meter.update(performance.now(), { bytes, total: null });
    if (transferred === null) return;
    this.#call.updateMeter(`${formatCount(handled)} of ${pluralize(total, 'file')}${bytes ? `  ${transferred}` : ''}`);
  }

  #summarize(): string {
    const { files, size, unchanged, omitted, failed } = this.#report;
    const others = Object.entries({ unchanged, omitted, failed }).filter(([, count]) => count > 0);
    const done = `${this.#verb} ${pluralize(files, 'file')} (${formatSize(size)})`;
    return [done, ...others.map(([label, count]) => `${formatCount(count)} ${label}`)].join(', ');
  }

  #listNotes(): string[] {
    const { omitted, failed, omissions, failures } = this.#report;
    const list = (label: string, count: number, problems: FolderReport['omissions']) => [
      ...problems.map(({ path, reason }) => `${label} ${formatPath(path)}: ${reason}`),
      ...(count > problems.length ? [`${label}: ${formatCount(count - problems.length)} more`] : []),
    ];
    return [...this.#notes, ...list('omitted', omitted, omissions), ...list('failed', failed, failures)];
  }

  #toStopError(error: unknown): unknown {
    if (!(error instanceof ConcordError) || this.#progress.total === 0) return error;
    const hasChanged = this.#report.files > 0 || !this.#isOutcomeKnown;
    const mayHaveMore = !this.#isOutcomeKnown && this.#verb !== 'downloaded';
    const inFlight = mayHaveMore ? `, and possibly up to ${CONCURRENT_FILES_MAX} more files that were in flight` : '';
    const message = `${error.message.replace(/\.$/, '')}. So far: ${this.#summarize()}${inFlight}`;
    const resume = 'Repeat the command to resume.';
    const definite = this.#verb === 'downloaded' || !hasChanged;
    // The usual hint of a cancellation would claim that nothing has happened.
    if (error.code === 'CANCELLED') return this.#createError(error.code, message, { definite, hint: resume });
    return this.#createError(error.code, `${message}. ${resume}`, { definite, details: error.details });
  }

  #createError(code: ErrorCode, message: string, options: ConstructorParameters<typeof AdviceError>[2]): AdviceError {
    const details = { ...options?.details, ...this.#report };
    return new AdviceError(code, message, { ...options, details, notes: this.#listNotes() });
  }
}
