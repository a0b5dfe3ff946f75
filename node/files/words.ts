/**
 * Admin words about the bytes of files on this node. `verify`, `repair` and `scrub` may take long, so clients ask again until they are done; `locate` tells
 * where the bytes of a file begin.
 */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';
import { ConcordError } from '../../protocol/errors.js';
import { flag, text } from '../../protocol/fields.js';
import { FILE_SERVICE } from '../../protocol/services/files.js';
import type { Files } from '../services/files/files.js';
import type { Version } from '../services/files/rows.js';
import { type Checking, Findings, type Look } from './checking.js';
import type { ChunkStore } from './chunk-store.js';

/** Longest wait before an answer tells the progress so far, ms. */
const TELL_MS = 1000;
/** How long the findings of a finished check are kept for the next question, ms. */
const KEPT_MS = 10_000;

const WORDS = ['verify', 'repair', 'scrub', 'locate'] as const;
const pathText = text(FILE_SERVICE.limits.path_bytes_max.value);

/** True for an admin word about the bytes of files. */
export function isFileWord(word: string): boolean {
  return (WORDS as readonly string[]).includes(word);
}

/** The findings so far, and whether the check is done. */
export interface FileCheck extends Readonly<Findings> {
  readonly done: boolean;
}

type Argument = Readonly<Record<string, unknown>>;

interface Run {
  readonly findings: Findings;
  done: boolean;
  waiting: (() => void)[];
}

export class FileWords {
  readonly #alarms: TimerHeap;
  readonly #checking: Checking;
  readonly #names: () => Files | null;
  readonly #store: ChunkStore;
  /** By word and argument. */
  readonly #runs = new Map<string, Run>();

  constructor(alarms: TimerHeap, checking: Checking, names: () => Files | null, store: ChunkStore) {
    this.#store = store;
    this.#alarms = alarms;
    this.#checking = checking;
    this.#names = names;
  }

  /** Runs the word, or tells its progress. */
  order(word: string, argument: Argument, done: (error: Error | null, value: unknown) => void): void {
    try {
      if (word === 'locate') done(null, this.#locate(pathText.check(argument['path'])));
      else this.#order(word, argument, (check) => done(null, check));
    } catch (error) {
      done(error as Error, null);
    }
  }

  /** @throws ConcordError NO_SUCH_FILE, FieldError */
  #order(word: string, argument: Argument, answer: (check: FileCheck) => void): void {
    const path = pathText.check(argument['path'] ?? '');
    const isScrub = word === 'scrub';
    const look = { deep: isScrub ? flag.check(argument['deep'] ?? false) : true, mend: word !== 'verify' };
    const key = JSON.stringify([look, path]);
    const run = this.#runs.get(key) ?? this.#begin(key, path, look);
    const tell = () => {
      this.#alarms.clear(late);
      run.waiting = run.waiting.filter((one) => one !== tell);
      answer({ ...run.findings, done: run.done });
    };
    const late = new CallbackTimer(tell);
    if (run.done) {
      this.#runs.delete(key);
      tell();
      return;
    }
    run.waiting.push(tell);
    this.#alarms.set(late, TELL_MS);
  }

  /**
   * The file in the data folder that has the first chunk or the index of a file, and where in it those bytes are. @throws ConcordError NO_SUCH_FILE, NO_COPY
   */
  #locate(path: string): unknown {
    const [newest] = this.#versionsOf(path);
    const place = this.#store.locate(newest.root);
    if (place === undefined) throw new ConcordError('NO_COPY', `this node stores no data of ${path}`);
    return { ...place, file: `files/${place.file}` };
  }

  #begin(key: string, path: string, look: Look): Run {
    const run: Run = { findings: new Findings(), done: false, waiting: [] };
    const versions = path === '' ? [] : this.#versionsOf(path);
    const end = () => {
      run.done = true;
      if (run.waiting.length > 0) this.#runs.delete(key);
      else this.#alarms.set(new CallbackTimer(() => this.#forget(key, run)), KEPT_MS);
      for (const tell of [...run.waiting]) tell();
    };
    this.#runs.set(key, run);
    const go = (next: () => void) => next();
    if (path === '') this.#checking.all(this.#names, look, run.findings, go, end);
    else this.#checking.file(versions, look, run.findings, go, end);
    return run;
  }

  /** @throws ConcordError NO_SUCH_FILE; RETRY while this node cannot tell whether the file exists */
  #versionsOf(path: string): readonly [Version, ...Version[]] {
    const names = this.#names();
    if (names === null) throw new ConcordError('RETRY', 'this node is reloading the file metadata: retry shortly');
    const [newest, ...others] = names.versionsOf(path) ?? [];
    if (newest === undefined) throw noSuchFile(path);
    return [newest, ...others];
  }

  #forget(key: string, run: Run): void {
    if (this.#runs.get(key) === run) this.#runs.delete(key);
  }
}

function noSuchFile(path: string): ConcordError {
  return new ConcordError('NO_SUCH_FILE', `file ${path} does not exist`, { details: { path } });
}
