/** Admin requests for file contents: `locate`, and the slow `verify`, `repair` and `scrub`, which clients poll. */

import { flag, text } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkStore } from './chunk-store.js';
import { type Scrubber, ScrubFindings, type ScrubOptions } from './scrubber.js';

/** Maximum time that a request waits for its scrub before it returns the progress so far. */
const PROGRESS_INTERVAL_MS = 1000;
/** How long the findings of a finished scrub are retained for the client's next poll. */
const RESULT_RETENTION_MS = 10_000;

const FILE_ADMIN_COMMANDS = ['verify', 'repair', 'scrub', 'locate'] as const;
const pathField = text(FILE_SERVICE.limits.path_bytes_max.value);

export function isFileAdminRequest(command: string): boolean {
  return (FILE_ADMIN_COMMANDS as readonly string[]).includes(command);
}

export interface ScrubProgress extends Readonly<ScrubFindings> {
  readonly done: boolean;
}

type FileAdminArgument = Readonly<Record<string, unknown>>;

interface ScrubJob {
  readonly findings: ScrubFindings;
  isDone: boolean;
  waiters: (() => void)[];
}

export class FileAdmin {
  readonly #timers: TimerHeap;
  readonly #scrubber: Scrubber;
  readonly #metadata: () => FileService | null;
  readonly #store: ChunkStore;
  /** Running and recently finished scrubs, by their options and path. */
  readonly #scrubJobs = new Map<string, ScrubJob>();

  constructor(timers: TimerHeap, scrubber: Scrubber, metadata: () => FileService | null, store: ChunkStore) {
    this.#store = store;
    this.#timers = timers;
    this.#scrubber = scrubber;
    this.#metadata = metadata;
  }

  /** Runs an admin request, or returns its progress if it is already running. */
  runAdminRequest(command: string, args: FileAdminArgument, done: (error: Error | null, value: unknown) => void): void {
    try {
      if (command === 'locate') done(null, this.#locate(pathField.check(args['path'])));
      else this.#pollScrub(command, args, (progress) => done(null, progress));
    } catch (error) {
      done(error as Error, null);
    }
  }

  /** Starts or polls a scrub, and responds with its progress. @throws ConcordError NO_SUCH_FILE, FieldError */
  #pollScrub(command: string, argument: FileAdminArgument, respond: (progress: ScrubProgress) => void): void {
    const path = pathField.check(argument['path'] ?? '');
    const isScrub = command === 'scrub';
    const options = { deep: isScrub ? flag.check(argument['deep'] ?? false) : true, repair: command !== 'verify' };
    const key = JSON.stringify([options, path]);
    const job = this.#scrubJobs.get(key) ?? this.#startScrub(key, path, options);
    const sendProgress = () => {
      this.#timers.clear(progressTimer);
      job.waiters = job.waiters.filter((waiter) => waiter !== sendProgress);
      respond({ ...job.findings, done: job.isDone });
    };
    const progressTimer = new CallbackTimer(sendProgress);
    if (job.isDone) {
      this.#scrubJobs.delete(key);
      sendProgress();
      return;
    }
    job.waiters.push(sendProgress);
    this.#timers.set(progressTimer, PROGRESS_INTERVAL_MS);
  }

  /** Returns where a file's root chunk is in the data directory. @throws ConcordError NO_SUCH_FILE, NO_COPY */
  #locate(path: string): unknown {
    const [newest] = this.#versionsOf(path);
    const location = this.#store.locate(newest.root);
    if (location === undefined) throw new ConcordError('NO_COPY', `this node stores no data of ${path}`);
    return { ...location, file: `files/${location.file}` };
  }

  #startScrub(key: string, path: string, options: ScrubOptions): ScrubJob {
    const job: ScrubJob = { findings: new ScrubFindings(), isDone: false, waiters: [] };
    const versions = path === '' ? [] : this.#versionsOf(path);
    const finish = () => {
      job.isDone = true;
      if (job.waiters.length > 0) this.#scrubJobs.delete(key);
      else this.#timers.set(new CallbackTimer(() => this.#dropJob(key, job)), RESULT_RETENTION_MS);
      for (const sendProgress of [...job.waiters]) sendProgress();
    };
    this.#scrubJobs.set(key, job);
    const noThrottle = (next: () => void) => next();
    if (path === '') this.#scrubber.scrubAll(this.#metadata, options, job.findings, noThrottle, finish);
    else this.#scrubber.scrubFile(versions, options, job.findings, noThrottle, finish);
    return job;
  }

  /** Returns a file's versions. @throws ConcordError NO_SUCH_FILE, or RETRY while the metadata is reloading */
  #versionsOf(path: string): readonly [VersionRow, ...VersionRow[]] {
    const metadata = this.#metadata();
    if (metadata === null) throw new ConcordError('RETRY', 'this node is reloading the file metadata: retry shortly');
    const [newest, ...older] = metadata.versionsOf(path) ?? [];
    if (newest === undefined) throw noSuchFileError(path);
    return [newest, ...older];
  }

  #dropJob(key: string, job: ScrubJob): void {
    if (this.#scrubJobs.get(key) === job) this.#scrubJobs.delete(key);
  }
}

function noSuchFileError(path: string): ConcordError {
  return new ConcordError('NO_SUCH_FILE', `file ${path} does not exist`, { details: { path } });
}
