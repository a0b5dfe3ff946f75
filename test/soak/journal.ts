/**
 * A journal of the requests, responses and observations of a client process. Each record is passed to the operating
 * system immediately, so SIGKILL loses none. Times come from CLOCK_MONOTONIC, which all processes on a machine share.
 */
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import type { HoldMode } from '../simulation/checkers/history/holds.js';

/** Records a lock request. The timestamp `at`, in ms, is taken before the request is sent. */
export interface RequestRecord {
  readonly kind: 'asked';
  /** The operation's number, unique within its journal. */
  readonly op: number;
  readonly at: number;
  readonly client: string;
  /** The ID of the lock owner, unique within the run. */
  readonly owner: string;
  readonly verb: 'acquire' | 'convert' | 'release';
  readonly locks: readonly (readonly [string, HoldMode])[];
  /** The time after which the cluster revokes the lock, or 0 for no limit. */
  readonly hold_ms: number;
}

/** Records the outcome of a lock request. The timestamp `at` is taken after the response has arrived. */
export interface ResponseRecord {
  readonly kind: 'told';
  readonly op: number;
  readonly at: number;
  /** The error code, or an empty string on success. */
  readonly code: string;
  readonly definite: boolean;
  /** The fencing tokens of an acquire or convert, in the order of the requested locks. */
  readonly tokens: readonly number[];
}

/** Records that a lock handle reported the lock as held. The timestamp `at` is taken before the handle is checked. */
export interface ObservationRecord {
  readonly kind: 'saw';
  readonly at: number;
  readonly owner: string;
  readonly lock: string;
  readonly mode: HoldMode;
  readonly token: number;
}

export type JournalRecord = RequestRecord | ResponseRecord | ObservationRecord;

/** Returns the monotonic time in ms, which is comparable across all processes on this machine. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Appends records to a journal file, as one JSON object per line. */
export class Journal<L = JournalRecord> {
  readonly #file: number;

  constructor(path: string) {
    this.#file = openSync(path, 'a');
  }

  write(record: L): void {
    writeSync(this.#file, `${JSON.stringify(record)}\n`);
  }

  close(): void {
    closeSync(this.#file);
  }
}

/** Reads all complete records of a journal. The last line can be incomplete if the writer was killed. */
export function readJournal<L = JournalRecord>(path: string): L[] {
  const completeLines = readFileSync(path, 'utf8').split('\n').slice(0, -1);
  return completeLines.map((line) => JSON.parse(line) as L);
}
