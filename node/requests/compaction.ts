/**
 * Runs the admin request `compact`, which returns this node's unused disk space to the file system. With a purge, it
 * also erases the bytes of all deleted data. A compaction can take longer than any request, so clients poll its state.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import type { CompactionState, SearchReport, StoredSizes } from '../../protocol/schema/compaction.js';
import { type Callback, type FileError, isOutOfSpace, runInParallel } from '../environment/callbacks.js';
import type { StateStore } from '../environment/state-store.js';
import type { Checkpoints } from '../replication/checkpoints/checkpoints.js';
import type { Replica } from '../replication/replicas/replica.js';
import type { NodeEvent } from '../stats/node-event.js';
import type { WriteAheadLog } from '../storage/write-ahead-log.js';
import { DataSearch, type DataSearchHost } from './data-search.js';
import { POLL_INTERVAL_MS, pollUntil } from './poll-until.js';

/** Maximum wait for a Raft group's leader to confirm that this node has applied all earlier commands. */
const READ_INDEX_WAIT_MS_MAX = 1000;
/** The time that a flush of cache writes is given to commit. */
const FLUSH_COMMIT_MS = 250;
/**
 * The time from the start of a purge to its checkpoints, in which clients give up the last traces of deleted data. An
 * idle client confirms its cached responses after 2 s, and the recall of a cache line ends within 3 s.
 */
const PURGE_DELAY_MS = 4000;
/** Maximum wait for the checkpoints. A replica that lags, or whose rows do not fit on the disk, may never write one. */
const CHECKPOINT_WAIT_MS_MAX = 30_000;
/** The findings of a search can contain its texts, so a node drops them after this time if no client has read them. */
const REPORT_RETENTION_MS = 60_000;
/** The name and the part of a finding have at most 3 KiB each, so this many fit a response. */
const FINDINGS_PER_PAGE = 128;

/** The texts that a purge searches for, and the ID under which the client requests the findings. */
export interface SearchRequest {
  readonly id: string;
  readonly texts: readonly string[];
}

export interface CompactorHost {
  readonly scheduler: Pick<Scheduler, 'now' | 'after'>;
  readonly store: Pick<StateStore, 'compact' | 'usage' | 'isDiskFull'>;
  readonly checkpoints: Pick<Checkpoints, 'request' | 'indexOf'>;
  readonly log: Pick<WriteAheadLog, 'retireSegments' | 'hasRetiredSegments' | 'findSegmentPin'>;
  /** The setting `cache_flush_ms`. */
  readonly cacheFlush_ms: number;
  replicas(): Iterable<Replica>;
  /** False if this node is not a member of the replica's Raft group. */
  isCurrent(replica: Replica): boolean;
  /** Begins to delete the state of the shards that have moved away. Returns those whose state still exists. */
  tryDiscardFormerShards(): string[];
  readonly search: DataSearchHost;
  wake(): void;
  chunkBytes(): number;
  /** Permanently deletes removed files and this node's unreferenced chunks. `done` receives null or why it failed. */
  purgeFiles(done: (problem: string | null) => void): void;
  /** Deletes the copies of rebuilt replicas. `done` receives the paths of the quarantined directories. */
  deleteLeftoverState(done: Callback<string[]>): void;
  /** Clears the statistics that quote commands, or that name keys or locks. */
  clearNamedStatistics(): void;
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** Stops the node, which then repairs its corrupt data. */
  fatal(error: Error): void;
}

export class Compactor {
  readonly #host: CompactorHost;
  #state: CompactionState | null = null;
  #isPurging = false;
  /** True if a purge was requested during the running one, which may have passed data that was deleted since. */
  #mustRepeat = false;
  /** The steps of the running compaction that have failed. The later steps still run, because they also free space. */
  #problems: string[] = [];
  /** The monotonic time from which the Raft logs have every deletion that the running compaction must cover. */
  #checkpointsDueAt = 0;
  readonly #reportById = new Map<string, SearchReport>();

  constructor(host: CompactorHost) {
    this.#host = host;
  }

  /** The running or last compaction; null if there was none since the node started. */
  get state(): CompactionState | null {
    return this.#state;
  }

  /**
   * Starts a compaction, unless one is running. `search` needs `purge`. The compaction covers the data that was deleted
   * at least `waited_ms` ago, so a client that compacts the nodes in turn waits for late deletions only once.
   * @throws ConcordError RETRY if the running one does not purge, or if there is a search
   */
  start(purge: boolean, waited_ms: number, search?: SearchRequest): void {
    const { scheduler, cacheFlush_ms } = this.#host;
    // A key's deletion is acknowledged before any node's cache has flushed it to the log.
    const dueAt = scheduler.now() - waited_ms + Math.max(cacheFlush_ms + FLUSH_COMMIT_MS, purge ? PURGE_DELAY_MS : 0);
    if (this.#state !== null && this.#state.step !== 'done') {
      if (search !== undefined)
        throw new ConcordError('RETRY', 'this node is running another compaction: retry when it has ended');
      if (purge && !this.#isPurging)
        throw new ConcordError('RETRY', 'this node is running a compaction without a purge: retry when it has ended');
      this.#mustRepeat ||= purge;
      this.#checkpointsDueAt = Math.max(this.#checkpointsDueAt, dueAt);
    } else {
      this.#checkpointsDueAt = dueAt;
      this.#run(purge, this.#measure(), search);
    }
  }

  /** Returns a page of a search's findings, or null if there is no report. The empty last page drops the report. */
  readReport(id: string, from: number): SearchReport | null {
    const report = this.#reportById.get(id);
    if (report === undefined) return null;
    if (from >= report.findings.length) this.#reportById.delete(id);
    return { ...report, findings: report.findings.slice(from, from + FINDINGS_PER_PAGE) };
  }

  #run(purge: boolean, before: StoredSizes, search?: SearchRequest): void {
    this.#isPurging = purge;
    this.#mustRepeat = false;
    this.#problems = [];
    this.#state = { step: 'purging', progress: 0, before, after: null, error: null, erases: purge };
    if (!purge) this.#compactStore();
    else
      this.#host.purgeFiles((problem) => {
        // After a purge of files, this node's view of the shard placement is current.
        if (problem === null) return this.#discardFormerShards(() => this.#compactStore(search));
        this.#problems.push(`the space of removed files was not freed, because ${problem}`);
        this.#compactStore(search);
      });
  }

  /** No deletion reaches the replica of a shard that has moved to other nodes. */
  #discardFormerShards(done: () => void): void {
    const { scheduler } = this.#host;
    let remaining: string[] = [];
    const isDiscarded = () => {
      remaining = this.#host.tryDiscardFormerShards();
      return remaining.length === 0;
    };
    pollUntil(scheduler, scheduler.now() + CHECKPOINT_WAIT_MS_MAX, isDiscarded, (isMet) => {
      if (!isMet)
        this.#problems.push(
          `the former replicas of ${remaining.join(', ')} were not erased, because the shards are moving or the disk is full: check \`health\`, then retry`,
        );
      done();
    });
  }

  #compactStore(search?: SearchRequest): void {
    this.#update({ step: 'checkpointing' });
    const { scheduler } = this.#host;
    scheduler.after(Math.max(0, this.#checkpointsDueAt - scheduler.now()), () =>
      this.#writeCheckpoints((isComplete) => {
        if (this.#isPurging) this.#host.clearNamedStatistics();
        if (search === undefined) this.#copyStore(isComplete);
        else this.#searchData(search, () => this.#copyStore(isComplete));
      }),
    );
  }

  /**
   * Runs between the checkpoints and the copy, so that each record is either found or erased. After the purge, a search
   * would miss a record that was deleted meanwhile, and whose bytes are therefore still on disk.
   */
  #searchData(search: SearchRequest, done: () => void): void {
    this.#update({ step: 'searching' });
    new DataSearch(this.#host.search, search.texts).run(this.#currentReplicas(), (error, report) => {
      // The error's message could quote a row, and problems are logged.
      if (error !== null)
        this.#problems.push(
          `the search was aborted (${(error as FileError).code ?? error.name}): check the disk's free space and \`health\`, then retry`,
        );
      this.#reportById.set(search.id, report);
      done();
    });
  }

  #copyStore(hasAllCheckpoints: boolean): void {
    this.#update({ step: 'copying' });
    this.#host.store.compact(
      (progress) => this.#update({ progress }),
      (error) => {
        if (error !== null) this.#problems.push(describeFailure(error));
        // The log comes last, because its next segment may need the space that the copy has freed.
        if (this.#isPurging && hasAllCheckpoints && error === null) this.#releaseLog(() => this.#deleteLeftoverState());
        else this.#finish();
        if (error?.code === 'ROT') this.#host.fatal(error);
      },
    );
  }

  /** Deletes every segment that holds an entry which is applied now. A member that is catching up delays that. */
  #releaseLog(done: () => void): void {
    const { scheduler, log } = this.#host;
    this.#update({ step: 'releasing the log' });
    const deadline = scheduler.now() + CHECKPOINT_WAIT_MS_MAX;
    const finish = (isReleased: boolean) => {
      if (!isReleased) this.#problems.push(describeRetainedLog(log.findSegmentPin()?.group));
      done();
    };
    // A replica can apply a committed entry before its own disk has it, and would then write it to a later segment.
    const applied = this.#currentReplicas().map(({ raft, applied: index }) => ({ raft, index }));
    const isDurable = () => applied.every(({ raft, index }) => raft.log.durable >= index);
    const isReleased = () => {
      this.#host.wake();
      return !log.hasRetiredSegments;
    };
    pollUntil(scheduler, deadline, isDurable, (isMet) => {
      if (!isMet) return finish(false);
      log.retireSegments();
      pollUntil(scheduler, deadline, isReleased, finish);
    });
  }

  #deleteLeftoverState(): void {
    this.#host.deleteLeftoverState((error, quarantined) => {
      if (error !== null)
        this.#problems.push(`the copies of rebuilt replicas were not deleted (${error.message}): delete them yourself`);
      if (quarantined.length > 0)
        this.#problems.push(
          `deleted data can remain in the quarantined ${quarantined.join(', ')}: if \`health\` passes, delete that, then retry`,
        );
      this.#finish();
    });
  }

  #currentReplicas(): Replica[] {
    return [...this.#host.replicas()].filter((replica) => this.#host.isCurrent(replica));
  }

  /** Deleted data leaves the state store only with the next checkpoint of its Raft group. */
  #writeCheckpoints(done: (isComplete: boolean) => void): void {
    const { scheduler, checkpoints, store } = this.#host;
    const replicas = this.#currentReplicas();
    const pendingGroups = new Set(replicas.map(({ raft }) => raft.id));
    let isDone = false;
    const finish = () => {
      if (isDone) return;
      isDone = true;
      if (pendingGroups.size > 0) this.#problems.push(describeMissingCheckpoints([...pendingGroups], this.#isPurging));
      done(pendingGroups.size === 0);
    };
    const checkpoint = (replica: Replica, next: () => void): void => {
      const deadline = scheduler.now() + READ_INDEX_WAIT_MS_MAX;
      const { raft } = replica;
      const onWritten = () => {
        pendingGroups.delete(raft.id);
        next();
      };
      replica.confirmRead(deadline, (error) => {
        if (isDone) return;
        const retryAfter = (delay_ms: number) => scheduler.after(delay_ms, () => checkpoint(replica, next));
        // Without a leader, the checkpoint covers what this node has applied. A purge cannot accept that.
        const isLagging = error !== null && (raft.leader !== '' || this.#isPurging) && replica.stopped === null;
        if (isLagging) retryAfter(Math.max(0, deadline - scheduler.now()));
        else if (this.#isPurging && replica.stopped !== null) next();
        else if (this.#isPurging && (replica.suspended || replica.machine.hasDueWork)) retryAfter(POLL_INTERVAL_MS);
        else if (replica.suspended || replica.applied <= checkpoints.indexOf(raft.id)) onWritten();
        else if (store.isDiskFull) next();
        else checkpoints.request(raft.id, replica.applied, onWritten);
      });
    };
    scheduler.after(CHECKPOINT_WAIT_MS_MAX, finish);
    runInParallel(
      replicas.map((replica) => (next) => checkpoint(replica, () => next(null))),
      finish,
    );
  }

  #finish(): void {
    if (this.#mustRepeat && this.#state !== null && this.#problems.length === 0) {
      this.#run(true, this.#state.before);
      return;
    }
    const error = this.#problems.length === 0 ? null : this.#problems.join('; ');
    const after = this.#measure();
    const fields = { before: this.#state?.before, after };
    if (error === null) this.#host.event('compacted', fields);
    else this.#host.event('compaction failed', { ...fields, error });
    this.#update({ step: 'done', after, error });
    for (const id of this.#reportById.keys())
      this.#host.scheduler.after(REPORT_RETENTION_MS, () => this.#reportById.delete(id));
  }

  #update(changes: Partial<CompactionState>): void {
    if (this.#state !== null) this.#state = { ...this.#state, ...changes };
  }

  #measure(): StoredSizes {
    return { store: this.#host.store.usage().fileBytes, files: this.#host.chunkBytes() };
  }
}

function describeRetainedLog(group: string | undefined): string {
  const cause =
    group === undefined
      ? 'no new segment could be written: check the disk and its free space'
      : `a replica of ${group} still needs its entries: wait until \`health\` passes`;
  return `deleted data remains in the Raft log, because ${cause}, then retry`;
}

function describeMissingCheckpoints(groups: readonly string[], isPurging: boolean): string {
  if (isPurging)
    return `deleted data of ${groups.join(', ')} was not erased, because the disk is full, or the replica is stopped, has no leader, or was still catching up or deleting after ${CHECKPOINT_WAIT_MS_MAX / 1000} s: check \`health\`, then retry`;
  return `the space of recently deleted data in ${groups.join(', ')} was not freed, because the disk is full or no checkpoint was written within ${CHECKPOINT_WAIT_MS_MAX / 1000} s: check \`health\`, then retry`;
}

function describeFailure(error: FileError): string {
  return isOutOfSpace(error)
    ? `a copy of the state store does not fit on the disk (${error.message}). The store is unchanged: delete more data or add disk space, then retry`
    : `the state store was not compacted: ${error.message}`;
}
