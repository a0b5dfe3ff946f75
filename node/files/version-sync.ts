/** Fetches the file versions that this node lacks, and knows whether it is behind and why. */

import type { ConcordError } from '../../protocol/errors.js';
import { CallbackTimer, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';
import type { FileAmount, LackingFiles } from '../../protocol/schema/node-state.js';
import { createIndex } from '../engine/tables/table.js';
import { compareNumbers } from '../engine/tables/table-keys.js';
import { forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkFetcher } from './chunk-fetcher.js';
import type { ChunkStore } from './chunk-store.js';
import { CHUNK_BYTES, type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import { type MissingVersion, MissingVersions } from './missing-versions.js';
import type { PeerChunks } from './peer-chunks.js';
import { isRetained } from './removed-versions.js';
import { VersionReporter, type VersionReporterHost } from './version-reporter.js';
import { VersionScanner } from './version-scanner.js';

/**
 * Concurrency limits: chunks per version, and total bytes. Each version counts as at least `VERSION_CHARGE_BYTES_MIN`.
 */
const FETCHES_PER_VERSION_MAX = 2;
const IN_FLIGHT_BYTES_MAX = 4 << 20;
const VERSION_CHARGE_BYTES_MIN = 64 << 10;
/** Maximum number of versions whose fetch begins, or that are queued for a retry, in one loop iteration. */
const STEPS_PER_ITERATION_MAX = 500;
/** The delay before a retry. For versions that no connected member has, it doubles up to the maximum. */
const RETRY_MS_MIN = 5000;
const RETRY_MS_MAX = 600_000;
/** `verify` repairs nothing, so the operator has this long to run `repair` before the node fetches the version. */
const VERIFIED_RETRY_MS = 60_000;
const CATCH_UP_RETRY_MS = 200;
/** The last copy of an ordinary upload arrives within this time. */
const OVERDUE_MS = 10_000;
/** If all fetches have failed for this long, the node cannot get its files, although their holders are connected. */
const FAILING_MS_MAX = 30_000;

export interface VersionSyncHost extends VersionReporterHost {
  /** True if this node has a Raft link to the member. A link for chunks can take a moment longer to open. */
  isConnected(node: string): boolean;
  /** True if the disk is too full for new data of some kind. */
  isShortOfSpace(): boolean;
}

export class VersionSync {
  readonly #host: VersionSyncHost;
  readonly #store: ChunkStore;
  readonly #peers: PeerChunks;
  readonly #fetcher: ChunkFetcher;
  readonly #missing = new MissingVersions();
  readonly #scanner: VersionScanner;
  readonly #reporter: VersionReporter;
  /** The last change to files when this process first had a current log; null before that. */
  #startVersion: number | null = null;
  #isCatchingUp = false;
  readonly #catchUpTimer = new CallbackTimer(() => this.#catchUp());
  /** The running check of all versions ends at this one. */
  #checkUpTo = Number.POSITIVE_INFINITY;
  #hasCheckedOnce = false;
  /** The versions to fetch. Those that a connected member has go first. */
  readonly #queue = createIndex<number, true>(compareNumbers);
  readonly #unlikelyQueue = createIndex<number, true>(compareNumbers);
  readonly #fetching = new Set<number>();
  #in_flight_bytes = 0;
  #isRunning = false;
  /** The retry of all missing versions has queued those up to this one; null between such retries. */
  #retryAfter: number | null = null;
  #retry_ms = RETRY_MS_MIN;
  readonly #retryAllTimer = new CallbackTimer(() => this.#retryAll());
  /** The versions whose fetch has failed, although a connected member has them. */
  readonly #failed = createIndex<number, true>(compareNumbers);
  #isRetryingFailed = false;
  readonly #retryFailedTimer = new CallbackTimer(() => this.#retryFailed());
  /** When a fetched chunk last did not fit on the disk, in monotonic ms. */
  #diskFullAt = Number.NEGATIVE_INFINITY;
  /** Prevents fetching the same chunks in a loop while the disk is full. */
  #isPaused = false;
  /** When the first fetch since the last fetched chunk failed, in monotonic ms. */
  #failingSince = Number.POSITIVE_INFINITY;

  constructor(host: VersionSyncHost, store: ChunkStore, peers: PeerChunks, fetcher: ChunkFetcher) {
    this.#host = host;
    this.#store = store;
    this.#peers = peers;
    this.#fetcher = fetcher;
    const scannerHost = {
      metadata: () => host.metadata(),
      onVersionChecked: (version: VersionRow, isComplete: boolean) => this.onVersionChecked(version, isComplete),
      onScanEnded: () => {
        this.#reporter.onScanAdvanced();
        host.onStatusChanged();
      },
    };
    this.#scanner = new VersionScanner(scannerHost, store, peers.timers);
    const checkedUpTo = () => (this.#isChecking ? null : this.#scanner.checkedUpTo);
    this.#reporter = new VersionReporter(host, peers.timers, this.#missing, checkedUpTo);
  }

  /** Includes the versions that no member has. */
  get missingCount(): number {
    return this.#missing.all.size;
  }

  /** The missing versions that another member has. */
  get missingAmount(): FileAmount {
    return this.#missing.amount;
  }

  /** True if this node is known to have every version that the cluster's records list for it. */
  get isConfirmed(): boolean {
    return this.#startVersion !== null && !this.#isChecking && !this.#reporter.hasUnreportedLoss;
  }

  /** Null if the node lacks nothing that a member has, other than uploads of the last moments. */
  get lacking(): LackingFiles | null {
    const { amount, obtainable } = this.#missing;
    const [, oldest] = obtainable.first() ?? [];
    const isOverdue = oldest !== undefined && this.#now - oldest.foundAt >= OVERDUE_MS;
    const isBehind = isOverdue || this.#hasBacklog || this.#lacksSpace || amount.versions > obtainable.size;
    if (amount.versions === 0 || !isBehind) return null;
    const isFetching = oldest !== undefined && !this.#isFailing;
    return { ...amount, obstacle: this.#lacksSpace ? 'space' : isFetching ? null : 'source' };
  }

  /**
   * Returns what this process still does to get the files that existed when it started, or null. Later uploads are on a
   * quorum of the members, and must not make a busy node unready.
   */
  get startupTask(): 'checking' | 'fetching' | null {
    if (!this.#hasCheckedOnce && this.#isChecking) return 'checking';
    return this.#hasBacklog && !this.#lacksSpace && !this.#host.isShortOfSpace() && !this.#isFailing
      ? 'fetching'
      : null;
  }

  /** Called when entries may have been applied. */
  checkNewVersions(): void {
    if (this.#startVersion !== null) this.#scanner.scan();
    else if (this.#catchUpTimer.slot === UNSET_SLOT) this.#catchUp();
  }

  /** Checks all versions again, because a chunk is corrupt, and nothing maps a chunk to its versions. */
  checkAllVersions(): void {
    if (this.#startVersion === null) return;
    this.#hasCheckedOnce ||= !this.#isChecking;
    this.#checkUpTo = Math.max(this.#checkUpTo, this.#scanner.checkedUpTo);
    this.#scanner.restart();
    this.#host.onStatusChanged();
  }

  /** Retries the missing versions, because other nodes are reachable now. */
  retryMissing(): void {
    this.#retry_ms = RETRY_MS_MIN;
    if (this.#missing.all.size > 0) this.#retryAll();
  }

  /** Records the result of a check. If `shouldFetch` is false, a missing version waits for the next retry. */
  onVersionChecked(version: VersionRow, isComplete: boolean, shouldFetch = true): void {
    const { number } = version;
    const metadata = this.#host.metadata();
    const isRecorded = metadata?.hasContents(this.#host.self, version) ?? true;
    if (isComplete) {
      if (!this.#forget(number) && !isRecorded) this.#reporter.onVersionChanged(number, false);
    } else if (this.#missing.all.get(number) === undefined) {
      if (isRecorded) this.#reporter.onVersionChanged(number, true);
      // A copy that was lost is overdue immediately.
      const foundAt = isRecorded ? Number.NEGATIVE_INFINITY : this.#now;
      this.#missing.put(number, { source: 'absent', isNewest: false, bytes: version.size, foundAt });
      if (metadata === null) this.#scheduleRetry(RETRY_MS_MIN);
      else if (shouldFetch) this.#enqueue(metadata, version);
      else {
        this.#update(number, { isNewest: metadata.isNewest(number) });
        this.#scheduleRetry(VERIFIED_RETRY_MS);
      }
      this.#fetchVersions();
    }
    if (number <= this.#checkUpTo) this.#onBacklogChanged();
  }

  onVersionRemoved(number: number): void {
    this.#forget(number);
  }

  get #now(): number {
    return this.#peers.timers.now();
  }

  get #isChecking(): boolean {
    return this.#scanner.checkedUpTo < Math.min(this.#checkUpTo, this.#host.metadata()?.lastChangeNumber ?? 0);
  }

  get #hasBacklog(): boolean {
    const [oldest = Number.POSITIVE_INFINITY] = this.#missing.obtainable.first() ?? [];
    return oldest <= (this.#startVersion ?? 0);
  }

  /** Stays true across a retry, until that has had the time to fail. */
  get #lacksSpace(): boolean {
    return this.#isPaused || this.#now - this.#diskFullAt < 3 * RETRY_MS_MIN;
  }

  get #isFailing(): boolean {
    return this.#now - this.#failingSince >= FAILING_MS_MAX;
  }

  /** The checks wait for a current log, because they compare the disk with this node's latest report. */
  #catchUp(): void {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    this.#host.catchUp((isCurrent) => {
      this.#isCatchingUp = false;
      const metadata = isCurrent ? this.#host.metadata() : null;
      if (metadata === null) {
        this.#peers.timers.set(this.#catchUpTimer, CATCH_UP_RETRY_MS);
        return;
      }
      this.#startVersion = metadata.lastChangeNumber;
      this.#checkUpTo = metadata.lastChangeNumber;
      this.#scanner.scan();
      this.#host.onStatusChanged();
    });
  }

  /** A node that has become ready must soon count as a holder, because an operator may now remove another node. */
  #onBacklogChanged(): void {
    this.#host.onStatusChanged();
    if (!this.#hasBacklog && !this.#isChecking) this.#reporter.flush();
  }

  /** Returns false if the version was not missing. */
  #forget(number: number): boolean {
    if (!this.#missing.delete(number)) return false;
    this.#reporter.onVersionChanged(number, false);
    this.#host.onStatusChanged();
    return true;
  }

  #update(number: number, change: Partial<MissingVersion>): void {
    const missing = this.#missing.all.get(number);
    if (missing === undefined) return;
    this.#missing.put(number, { ...missing, ...change });
    this.#host.onStatusChanged();
  }

  /** Also tries a version without a known source: members can have parts of it, or a copy that is not reported yet. */
  #enqueue(metadata: FileService, version: VersionRow): void {
    const source = this.#classify(metadata, version);
    (source === 'connected' ? this.#queue : this.#unlikelyQueue).put(version.number, true);
  }

  #classify(metadata: FileService, version: VersionRow): MissingVersion['source'] {
    const holders = metadata.nodesWith(version).filter((id) => id !== this.#host.self);
    const isConnected = holders.some((id) => this.#host.isConnected(id) || this.#peers.isUp(id));
    const source = isConnected ? 'connected' : holders.length > 0 ? 'absent' : 'none';
    this.#update(version.number, { source, isNewest: metadata.isNewest(version.number) });
    return source;
  }

  #scheduleRetry(within_ms: number, timer = this.#retryAllTimer): void {
    if (timer.slot === UNSET_SLOT || timer.at_ms > this.#now + within_ms) this.#peers.timers.set(timer, within_ms);
  }

  #retryAll(): void {
    this.#peers.timers.clear(this.#retryAllTimer);
    this.#retryAfter = 0;
    this.#retry_ms = Math.min(RETRY_MS_MAX, 2 * this.#retry_ms);
    this.#fetchVersions();
  }

  #retryFailed(): void {
    if (this.#missing.obtainable.size === 0) this.#failingSince = Number.POSITIVE_INFINITY;
    this.#isPaused = false;
    this.#isRetryingFailed = true;
    this.#fetchVersions();
  }

  #fetchVersions(): void {
    // A fetch can complete synchronously, and then re-enters this method.
    if (this.#isRunning) return;
    const metadata = this.#host.metadata();
    if (metadata === null) {
      this.#scheduleRetry(RETRY_MS_MIN);
      return;
    }
    this.#isRunning = true;
    let remaining = STEPS_PER_ITERATION_MAX;
    while (remaining > 0 && (this.#queueNextRetry(metadata) || this.#fetchNext(metadata))) remaining--;
    const resume = () => {
      this.#isRunning = false;
      this.#fetchVersions();
    };
    if (remaining === 0) this.#peers.timers.defer(resume);
    else this.#isRunning = false;
  }

  /** Returns false if no version is left to queue for a retry. */
  #queueNextRetry(metadata: FileService): boolean {
    const number = this.#takeNextRetry();
    if (number === undefined) return false;
    const version = metadata.findVersion(number);
    if (version === undefined) this.#forget(number);
    else if (!this.#fetching.has(number)) this.#enqueue(metadata, version);
    return true;
  }

  #takeNextRetry(): number | undefined {
    const [failed] = (this.#isRetryingFailed && this.#failed.first()) || [];
    if (failed !== undefined) {
      this.#failed.delete(failed);
      return failed;
    }
    this.#isRetryingFailed = false;
    const [[number] = []] = this.#retryAfter === null ? [] : this.#missing.all.scan(this.#retryAfter + 1);
    this.#retryAfter = number ?? null;
    return number;
  }

  /** Starts fetching one version. Returns false if there is nothing to do now. */
  #fetchNext(metadata: FileService): boolean {
    if (this.#isPaused || this.#in_flight_bytes >= IN_FLIGHT_BYTES_MAX) return false;
    const [number] = this.#queue.first() ?? this.#unlikelyQueue.first() ?? [];
    if (number === undefined) return false;
    this.#queue.delete(number);
    this.#unlikelyQueue.delete(number);
    const version = metadata.findVersion(number);
    if (version === undefined) this.#forget(number);
    else if (this.#missing.all.get(number) !== undefined && !this.#fetching.has(number)) this.#fetchVersion(version);
    return true;
  }

  #fetchVersion(version: VersionRow): void {
    const { number, root, size } = version;
    const charge = Math.min(Math.max(size, VERSION_CHARGE_BYTES_MIN), FETCHES_PER_VERSION_MAX * CHUNK_BYTES);
    this.#in_flight_bytes += charge;
    this.#fetching.add(number);
    const finish = (error: ConcordError | null) => {
      this.#in_flight_bytes -= charge;
      this.#fetching.delete(number);
      if (error === null) this.#forget(number);
      else this.#onFetchFailed(version, error);
      if (number <= this.#checkUpTo) this.#onBacklogChanged();
      this.#fetchVersions();
    };
    let bytes = size;
    const fetchPart = (chunk: ChunkHash, next: (error: ConcordError | null) => void) =>
      this.#fetchChunk(number, chunk, (error) => {
        if (error === null) bytes = Math.max(0, bytes - CHUNK_BYTES);
        if (bytes < (this.#missing.all.get(number)?.bytes ?? 0)) this.#update(number, { bytes });
        next(error);
      });
    this.#fetchChunk(number, root, (error) => {
      if (error !== null || !hasIndex(size)) finish(error);
      else
        this.#fetcher.read(root, (readError, index) => {
          const chunks = index === null ? null : parseChunkIndex(index, size);
          if (chunks === null) finish(readError);
          else forEachLimited(chunks, FETCHES_PER_VERSION_MAX, fetchPart, finish);
        });
    });
  }

  #fetchChunk(version: number, chunk: ChunkHash, done: (error: ConcordError | null) => void): void {
    this.#store.has(chunk, (isPresent) => {
      if (isPresent || !isRetained(this.#host.metadata(), version)) done(null);
      else
        this.#fetcher.fetchIncrementally(chunk, (error) => {
          // New uploads must not hide that the node cannot get the files for which its readiness waits.
          const isProgress = error === null && (version <= (this.#startVersion ?? 0) || !this.#hasBacklog);
          if (isProgress) this.#failingSince = Number.POSITIVE_INFINITY;
          done(error);
        });
    });
  }

  #onFetchFailed(version: VersionRow, { code }: ConcordError): void {
    const metadata = this.#host.metadata();
    const source = metadata === null ? 'connected' : this.#classify(metadata, version);
    if (code === 'NO_SPACE') {
      this.#isPaused = true;
      this.#diskFullAt = this.#now;
    } else if (source === 'connected') this.#failingSince = Math.min(this.#failingSince, this.#now);
    else {
      this.#scheduleRetry(this.#retry_ms);
      return;
    }
    this.#failed.put(version.number, true);
    this.#scheduleRetry(RETRY_MS_MIN, this.#retryFailedTimer);
  }
}
