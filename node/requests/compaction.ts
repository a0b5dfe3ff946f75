/**
 * Runs the admin request `compact`, which returns this node's unused disk space to the file system. A compaction can
 * take longer than any request, so clients poll its state.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import type { CompactionState, StoredSizes } from '../../protocol/schema/compaction.js';
import type { Checkpoints } from '../checkpoints/checkpoints.js';
import { type FileError, isOutOfSpace, runInParallel } from '../environment/callbacks.js';
import type { StateStore } from '../environment/state-store.js';
import type { Replica } from '../replicas/replica.js';
import type { NodeEvent } from '../stats/node-event.js';

/** Maximum wait for a Raft group's leader to confirm that this node has applied all earlier commands. */
const READ_INDEX_WAIT_MS_MAX = 1000;
/** The time that a flush of cache writes is given to commit. */
const FLUSH_COMMIT_MS = 250;
/** Maximum wait for the checkpoints. A replica that lags, or whose rows do not fit on the disk, may never write one. */
const CHECKPOINT_WAIT_MS_MAX = 30_000;

export interface CompactorHost {
  readonly scheduler: Pick<Scheduler, 'now' | 'after'>;
  readonly store: Pick<StateStore, 'compact' | 'usage' | 'isDiskFull'>;
  readonly checkpoints: Pick<Checkpoints, 'request' | 'indexOf'>;
  /** The setting `cache_flush_ms`. */
  readonly cacheFlush_ms: number;
  replicas(): Iterable<Replica>;
  chunkBytes(): number;
  /** Permanently deletes removed files and this node's unreferenced chunks. `done` receives null or why it failed. */
  purgeFiles(done: (problem: string | null) => void): void;
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** Stops the node, which then repairs its corrupt data. */
  fatal(error: Error): void;
}

export class Compactor {
  readonly #host: CompactorHost;
  #state: CompactionState | null = null;
  #isPurging = false;
  /** The steps of the running compaction that have failed. The later steps still run, because they also free space. */
  #problems: string[] = [];

  constructor(host: CompactorHost) {
    this.#host = host;
  }

  /** The running or last compaction; null if there was none since the node started. */
  get state(): CompactionState | null {
    return this.#state;
  }

  /** Starts a compaction, unless one is running. @throws ConcordError RETRY if the running one does not purge */
  start(purge: boolean): void {
    if (this.#state !== null && this.#state.step !== 'done') {
      if (purge && !this.#isPurging)
        throw new ConcordError('RETRY', 'this node is running a compaction without a purge: retry when it has ended');
      return;
    }
    this.#isPurging = purge;
    this.#problems = [];
    this.#state = { step: 'purging', progress: 0, before: this.#measure(), after: null, error: null };
    if (!purge) this.#compactStore();
    else
      this.#host.purgeFiles((problem) => {
        if (problem !== null) this.#problems.push(`the space of removed files was not freed, because ${problem}`);
        this.#compactStore();
      });
  }

  #compactStore(): void {
    this.#update({ step: 'checkpointing' });
    // A key's deletion is acknowledged before any node's cache has flushed it to the log.
    this.#host.scheduler.after(this.#host.cacheFlush_ms + FLUSH_COMMIT_MS, () =>
      this.#writeCheckpoints(() => this.#copyStore()),
    );
  }

  #copyStore(): void {
    this.#update({ step: 'copying' });
    this.#host.store.compact(
      (progress) => this.#update({ progress }),
      (error) => {
        if (error !== null) this.#problems.push(describeFailure(error));
        this.#finish();
        if (error?.code === 'ROT') this.#host.fatal(error);
      },
    );
  }

  /** Deleted data leaves the state store only with the next checkpoint of its Raft group. */
  #writeCheckpoints(done: () => void): void {
    const { scheduler, checkpoints, store } = this.#host;
    const replicas = [...this.#host.replicas()].filter(({ raft }) => raft.isMember);
    const pendingGroups = new Set(replicas.map(({ raft }) => raft.id));
    let isDone = false;
    const finish = () => {
      if (isDone) return;
      isDone = true;
      if (pendingGroups.size > 0) this.#problems.push(describeMissingCheckpoints([...pendingGroups]));
      done();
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
        // Without a leader, the checkpoint covers what this node has applied.
        const isLagging = error !== null && raft.leader !== '' && replica.stopped === null;
        if (isLagging) scheduler.after(Math.max(0, deadline - scheduler.now()), () => checkpoint(replica, next));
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
    const error = this.#problems.length === 0 ? null : this.#problems.join('; ');
    const after = this.#measure();
    const fields = { before: this.#state?.before, after };
    if (error === null) this.#host.event('compacted', fields);
    else this.#host.event('compaction failed', { ...fields, error });
    this.#update({ step: 'done', after, error });
  }

  #update(changes: Partial<CompactionState>): void {
    if (this.#state !== null) this.#state = { ...this.#state, ...changes };
  }

  #measure(): StoredSizes {
    return { store: this.#host.store.usage().fileBytes, files: this.#host.chunkBytes() };
  }
}

function describeMissingCheckpoints(groups: readonly string[]): string {
  return `the space of recently deleted data in ${groups.join(', ')} was not freed, because the disk is full or no checkpoint was written within ${CHECKPOINT_WAIT_MS_MAX / 1000} s: check \`health\`, then retry`;
}

function describeFailure(error: FileError): string {
  return isOutOfSpace(error)
    ? `a copy of the state store does not fit on the disk (${error.message}). The store is unchanged: delete more data or add disk space, then retry`
    : `the state store was not compacted: ${error.message}`;
}
