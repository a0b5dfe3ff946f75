/**
 * Fetches the chunks of all file versions to this node, and reports which versions it has. Version numbers increase, so
 * the scan resumes at the last checked version, and the work is proportional to what is new or missing.
 */

import type { ConcordError } from '../../protocol/errors.js';
import { CallbackTimer, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkFetcher } from './chunk-fetcher.js';
import type { ChunkStore } from './chunk-store.js';
import { CHUNK_BYTES, type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import type { PeerChunks } from './peer-chunks.js';

/**
 * Concurrency limits: chunks per version, and total bytes. Each version counts as at least `VERSION_CHARGE_BYTES_MIN`.
 */
const FETCHES_PER_VERSION_MAX = 2;
const IN_FLIGHT_BYTES_MAX = 4 << 20;
const VERSION_CHARGE_BYTES_MIN = 64 << 10;
/** Maximum number of versions checked per loop iteration, if all their chunks are present. */
const SCANNED_VERSIONS_MAX = 500;
const FETCH_RETRY_MS = 5000;
/** Delay before this node reports which file versions it has; the longer delay applies if only the scan advanced. */
const REPORT_DELAY_MS = 1000;
const PROGRESS_REPORT_DELAY_MS = 60_000;
const MISSING_VERSIONS_MAX = FILE_SERVICE.limits.missing_max.value;

export interface VersionSyncHost {
  readonly self: string;
  /** The file names and versions that this node has applied; null while a snapshot is replacing them. */
  metadata(): FileService | null;
  /** Records in the coordination group which versions this node has. `done` receives true on success. */
  reportVersions(upTo: number, missing: readonly number[], done: (isReported: boolean) => void): void;
}

export class VersionSync {
  readonly #host: VersionSyncHost;
  readonly #store: ChunkStore;
  readonly #peers: PeerChunks;
  readonly #fetcher: ChunkFetcher;
  /** All file versions up to this number have been checked for missing chunks; null before the first check. */
  #lastCheckedVersion: number | null = null;
  /** Checked versions that lack chunks on this node. The value is true while a version is being fetched. */
  readonly #missingVersions = new Map<number, boolean>();
  #retryQueue: number[] = [];
  #in_flight_bytes = 0;
  #isRunning = false;
  /** True after a fetched chunk did not fit on the disk. Prevents fetching the same chunks in a loop. */
  #isDiskFull = false;
  readonly #retryTimer = new CallbackTimer(() => {
    this.#isDiskFull = false;
    this.retryMissing();
  });
  readonly #reportTimer = new CallbackTimer(() => this.#sendReport());
  #isReporting = false;
  #hasUnreportedChanges = false;
  #lastReportedVersion = 0;

  constructor(host: VersionSyncHost, store: ChunkStore, peers: PeerChunks, fetcher: ChunkFetcher) {
    this.#host = host;
    this.#store = store;
    this.#peers = peers;
    this.#fetcher = fetcher;
  }

  get missingCount(): number {
    return this.#missingVersions.size;
  }

  /** Starts fetching any new file versions. Called when entries may have been applied. */
  checkNewVersions(): void {
    const metadata = this.#host.metadata();
    if (metadata === null) return;
    if (this.#lastCheckedVersion === null) this.#resumeFromReport(metadata);
    if ((this.#lastCheckedVersion ?? 0) < metadata.lastChangeNumber) this.#syncVersions();
  }

  /** Retries the missing versions, because another node may have their chunks by now. */
  retryMissing(): void {
    this.#retryQueue = [...this.#missingVersions].flatMap(([number, isFetching]) => (isFetching ? [] : [number]));
    this.#syncVersions();
  }

  onVersionLost(number: number): void {
    if (this.#missingVersions.has(number) || number > (this.#lastCheckedVersion ?? 0)) return;
    this.#missingVersions.set(number, false);
    this.#scheduleReport(REPORT_DELAY_MS);
    this.retryMissing();
  }

  /** Resumes from the progress that this node reported before it restarted. */
  #resumeFromReport(metadata: FileService): void {
    const { upToVersion = 0, missing = [] } = metadata.reportOf(this.#host.self) ?? {};
    this.#lastCheckedVersion = upToVersion;
    this.#lastReportedVersion = upToVersion;
    for (const number of missing) this.#missingVersions.set(number, false);
    if (this.#missingVersions.size > 0) this.#peers.timers.set(this.#retryTimer, REPORT_DELAY_MS);
  }

  #syncVersions(): void {
    // `#syncNext` can complete synchronously, and then re-enters this method.
    if (this.#isRunning) return;
    this.#isRunning = true;
    let remaining = SCANNED_VERSIONS_MAX;
    while (remaining > 0 && this.#syncNext()) remaining--;
    this.#isRunning = false;
    if (remaining === 0) this.#peers.timers.defer(() => this.#syncVersions());
  }

  /** Starts syncing one version. Returns false if there is nothing to do now. */
  #syncNext(): boolean {
    const metadata = this.#host.metadata();
    if (metadata === null || this.#isDiskFull || this.#in_flight_bytes >= IN_FLIGHT_BYTES_MAX) return false;
    const retryNumber = this.#retryQueue.shift();
    if (retryNumber !== undefined) {
      const version = metadata.findVersion(retryNumber);
      if (version === undefined) this.#markComplete(retryNumber, true);
      else if (this.#missingVersions.get(retryNumber) === false) this.#syncVersion(version);
      return true;
    }
    if (this.#missingVersions.size >= MISSING_VERSIONS_MAX) return false;
    const [version] = metadata.versionsAfter(this.#lastCheckedVersion ?? 0);
    this.#lastCheckedVersion = version?.number ?? metadata.lastChangeNumber;
    if (version !== undefined) this.#syncVersion(version);
    else if (this.#lastCheckedVersion > this.#lastReportedVersion) this.#scheduleReport(PROGRESS_REPORT_DELAY_MS);
    return version !== undefined;
  }

  #syncVersion({ number, root, size, nodes }: VersionRow): void {
    const shouldReport = this.#missingVersions.has(number) || !nodes.split(' ').includes(this.#host.self);
    const bytes = Math.min(Math.max(size, VERSION_CHARGE_BYTES_MIN), FETCHES_PER_VERSION_MAX * CHUNK_BYTES);
    this.#in_flight_bytes += bytes;
    this.#missingVersions.set(number, true);
    const finish = (error: ConcordError | null) => {
      this.#in_flight_bytes -= bytes;
      if (error === null) this.#markComplete(number, shouldReport);
      else {
        this.#missingVersions.set(number, false);
        this.#isDiskFull ||= error.code === 'NO_SPACE';
        this.#scheduleReport(REPORT_DELAY_MS);
        if (this.#retryTimer.slot === UNSET_SLOT) this.#peers.timers.set(this.#retryTimer, FETCH_RETRY_MS);
      }
      this.#syncVersions();
    };
    this.#fetchMissing(size === 0 ? [] : [root], (error) => {
      if (error !== null || !hasIndex(size)) finish(error);
      else
        this.#fetcher.read(root, (readError, index) => {
          const chunks = index === null ? null : parseChunkIndex(index, size);
          if (chunks === null) finish(readError);
          else this.#fetchMissing(chunks, finish);
        });
    });
  }

  #markComplete(number: number, shouldReport: boolean): void {
    this.#missingVersions.delete(number);
    if (shouldReport) this.#scheduleReport(REPORT_DELAY_MS);
  }

  #fetchMissing(chunks: readonly ChunkHash[], done: (error: ConcordError | null) => void): void {
    const fetchIfMissing = (chunk: ChunkHash, next: (error: ConcordError | null) => void) =>
      this.#store.has(chunk, (isPresent) => {
        if (isPresent) next(null);
        else this.#fetcher.fetchIncrementally(chunk, next);
      });
    forEachLimited(chunks, FETCHES_PER_VERSION_MAX, fetchIfMissing, done);
  }

  #scheduleReport(within_ms: number): void {
    if (within_ms === REPORT_DELAY_MS) this.#hasUnreportedChanges = true;
    const { timers } = this.#peers;
    if (
      this.#isReporting ||
      (this.#reportTimer.slot !== UNSET_SLOT && this.#reportTimer.at_ms <= timers.now() + within_ms)
    )
      return;
    timers.set(this.#reportTimer, within_ms);
  }

  #sendReport(): void {
    if (this.#isReporting) return;
    const all = [...this.#missingVersions.keys()].sort((a, b) => a - b);
    const missing = all.slice(0, MISSING_VERSIONS_MAX);
    // A report holds at most `MISSING_VERSIONS_MAX` missing versions, so it covers only the versions before the next
    // one.
    const upTo = (all[MISSING_VERSIONS_MAX] ?? (this.#lastCheckedVersion ?? 0) + 1) - 1;
    this.#isReporting = true;
    this.#hasUnreportedChanges = false;
    this.#host.reportVersions(upTo, missing, (isReported) => {
      this.#isReporting = false;
      if (isReported) this.#lastReportedVersion = upTo;
      if (!isReported || this.#hasUnreportedChanges) this.#scheduleReport(REPORT_DELAY_MS);
      else if ((this.#lastCheckedVersion ?? 0) > upTo) this.#scheduleReport(PROGRESS_REPORT_DELAY_MS);
    });
  }
}
