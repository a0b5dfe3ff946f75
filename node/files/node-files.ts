/** This node's file contents: serves chunk requests from clients and peers, and fetches the chunks that it lacks. */

import { AMPLE_BUFFER_LIMITS } from '../../protocol/config/buffer-limits.js';
import { decode } from '../../protocol/encoding/codec.js';
import { freeMemory } from '../../protocol/encoding/free-memory.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Env } from '../../protocol/platform/env.js';
import { CallbackTimer } from '../../protocol/platform/timer-heap.js';
import type { FileCopiesState } from '../../protocol/schema/node-state.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { FileSystem } from '../environment/environment.js';
import { type Requester, sendFailure } from '../network/client.js';
import { hashToBuffer, hashToString, type VersionRow } from '../services/files/rows.js';
import { AppendQueue } from './append-queue.js';
import { Appender } from './appender.js';
import { BackupPins } from './backup-pins.js';
import { ChunkEraser } from './chunk-eraser.js';
import { type ChunkCallback, ChunkFetcher, type ChunkFetcherHost } from './chunk-fetcher.js';
import { ChunkGuard, type ChunkGuardHost } from './chunk-guard.js';
import { ChunkHolders } from './chunk-holders.js';
import { ChunkReclaimer, type ChunkReclaimerHost } from './chunk-reclaimer.js';
import { ChunkReplicator, type ChunkReplicatorHost } from './chunk-replicator.js';
import { ChunkStore } from './chunk-store.js';
import {
  type ChunkHash,
  type ChunkRequest,
  formatChunkHash,
  type HashedChunkRequest,
  type HashedStageRequest,
  hashChunk,
  hasIndex,
  matchesChunkHash,
  parseChunkIndex,
} from './chunks.js';
import { ErasureFile } from './erasure-file.js';
import { FileAdmin } from './file-admin.js';
import { GarbageCollector, type GarbageCollectorHost } from './garbage-collector.js';
import { GracePeriods } from './grace-periods.js';
import { loadGracePeriods, saveGracePeriods } from './grace-periods-file.js';
import { IncrementalHashes } from './incremental-hashes.js';
import { LocalChunks, type LocalChunksHost } from './local-chunks.js';
import { MaintenanceScheduler } from './maintenance-scheduler.js';
import { PackRewriter } from './pack-rewriter.js';
import { PeerChunks, type PeerChunksHost } from './peer-chunks.js';
import { RemovedVersions } from './removed-versions.js';
import { Scrubber } from './scrubber.js';
import type { FileSettings } from './settings.js';
import { VersionSync, type VersionSyncHost } from './version-sync.js';
import { VoucherKeys } from './voucher-keys.js';

/** Maximum number of file versions that the census recounts in one loop iteration. */
const COUNTED_VERSIONS_MAX = 1000;

/** How long the reply to a lookup waits for a slow disk or a fetch. The client then reads the chunk separately. */
const PROMPT_READ_MS_MAX = 500;

const INCOMING_BYTES_MAX = FILE_SERVICE.limits.taking_bytes_max.value;

interface NodeFilesOptions extends FileSettings {
  readonly directory: string;
  /** The boot IDs recorded in the data directory, the current one last. */
  readonly bootIds: readonly string[];
}

export interface NodeFilesHost
  extends Omit<ChunkReplicatorHost, 'onUploadRefused'>,
    ChunkFetcherHost,
    VersionSyncHost,
    ChunkGuardHost,
    Pick<ChunkReclaimerHost, 'purgeFiles' | 'catchUp' | 'event'>,
    Omit<LocalChunksHost, 'onChunkArrived'>,
    Pick<PeerChunksHost, 'nodes'> {
  hasLeader(): boolean;
}

export class NodeFiles {
  readonly #host: NodeFilesHost;
  readonly #peers: PeerChunks;
  /** The chunks on this node's disk. Public only for the simulator and tests. */
  readonly store: ChunkStore;
  readonly #local: LocalChunks;
  readonly #fetcher: ChunkFetcher;
  readonly #replicator: ChunkReplicator;
  readonly #hashes: IncrementalHashes;
  readonly #appender: Appender;
  readonly #appendQueue: AppendQueue;
  readonly sync: VersionSync;
  readonly #scrubber: Scrubber;
  readonly #collector: GarbageCollector;
  readonly #maintenance: MaintenanceScheduler;
  readonly #removedVersions: RemovedVersions;
  /** Bytes being written locally (`here`) and to peers (`spread`). One shared limit could deadlock two nodes. */
  readonly #incomingBytes = { here: 0, spread: 0 };
  readonly #saveGracePeriods: (done: () => void) => void;
  #isCounting = false;
  #knownPeers = '';
  /** The store's count of corrupt copies when the last check of all versions began. */
  #checkedCorruptCount = 0;
  readonly #voucherKeys: VoucherKeys;
  readonly guard: ChunkGuard;
  readonly admin: FileAdmin;
  readonly reclaimer: ChunkReclaimer;
  readonly eraser: ChunkEraser;
  readonly backupPins: BackupPins;
  /** The number of chunk requests from clients and peers since this process started. */
  servedCount = 0;

  constructor(
    env: Env & { readonly files: FileSystem },
    { directory, keep_ms, bootIds }: NodeFilesOptions,
    host: NodeFilesHost,
    buffers = AMPLE_BUFFER_LIMITS,
  ) {
    this.#host = host;
    const [bootId = '', previousBootId = ''] = bootIds.slice(-2).reverse();
    const holders = new ChunkHolders(keep_ms, () => host.metadata()?.purgedAt ?? 0);
    this.#peers = new PeerChunks(env, {
      ...host,
      queued_bytes_max: buffers.peer_chunk_bytes_max,
      onReachabilityChanged: () => this.#retryIfPeersChanged(),
      onConnectionLost: (node) => holders.dropNode(node),
    });
    const { timers } = this.#peers;
    const defer = (task: () => void) => timers.defer(task);
    this.#voucherKeys = new VoucherKeys(env.files, directory, this.#peers, host);
    this.guard = new ChunkGuard(host, this.#voucherKeys, {
      defer,
      readChunk: (hash, done) => this.readChunk(hash, done),
    });
    const periods = new GracePeriods(keep_ms);
    this.store = new ChunkStore(env.files, directory, env.scheduler);
    const onChunkArrived = (chunk: ChunkHash, isFetched: boolean) => {
      this.#maintenance.markGarbagePossible();
      this.eraser.onChunkArrived(chunk, isFetched);
    };
    const startGracePeriod = (chunk: ChunkHash) => {
      periods.touch(chunk, host.clusterTime());
      this.eraser.onChunkUsed(chunk);
    };
    const lastVersion = () => host.metadata()?.lastChangeNumber ?? Number.POSITIVE_INFINITY;
    this.backupPins = new BackupPins(() => timers.now(), lastVersion, keep_ms);
    this.#removedVersions = new RemovedVersions(this.store, defer, (chunks, version) => {
      this.backupPins.onVersionRemoved(version, chunks);
      for (const chunk of chunks) startGracePeriod(chunk);
      this.reclaimer.onVersionRemoved(chunks);
    });
    this.#local = new LocalChunks(this.store, { ...host, onChunkArrived }, (chunk) => {
      startGracePeriod(chunk);
      this.reclaimer.onChunkUsed(chunk);
    });
    this.#hashes = new IncrementalHashes((chunk, done) => this.#fetcher.read(chunk, (_, data) => done(data)));
    this.#fetcher = new ChunkFetcher(this.#local, this.#peers, this.#hashes, host);
    const onUploadRefused = () => this.reclaimer.onUploadRefused();
    this.#replicator = new ChunkReplicator(
      { ...host, onUploadRefused },
      this.#local,
      this.#peers,
      holders,
      this.#fetcher,
    );
    this.#appender = new Appender(this.#fetcher, this.#hashes);
    this.#appendQueue = new AppendQueue(timers, (path) => host.metadata()?.newest(path)?.number ?? 0);
    this.sync = new VersionSync(host, this.store, this.#peers, this.#fetcher);
    this.#scrubber = new Scrubber(
      this.#local,
      this.#fetcher,
      (...result) => this.sync.onVersionChecked(...result),
      timers,
    );
    this.admin = new FileAdmin(timers, this.#scrubber, () => host.metadata(), this.store);
    const collectorHost: GarbageCollectorHost = {
      ...host,
      defer,
      // Marking is not a use, and must not prolong the grace period of a version that is removed meanwhile.
      readChunk: (chunk, done) =>
        this.store.read(chunk, (_, data) => (data === null ? this.#fetcher.fetch(chunk, done) : done(null, data))),
      whenRemovalsRecorded: (done) => this.#removedVersions.whenRecorded(done),
      renewIfPinned: (chunk) => {
        if (!this.backupPins.has(chunk)) return;
        startGracePeriod(chunk);
        this.reclaimer.keepForReaders(chunk);
      },
      findPossibleHolders: (chunk, done) => this.#replicator.findPossibleHolders(chunk, host.allMembers(), done),
    };
    this.#collector = new GarbageCollector(collectorHost, this.store, periods, keep_ms);
    this.#maintenance = new MaintenanceScheduler(host, timers, this.#collector, this.#scrubber, keep_ms);
    const rewriter = new PackRewriter(
      {
        repairChunk: (chunk, done) => this.#fetcher.read(chunk, done),
        hasAllVersions: () => this.sync.isConfirmed && this.sync.missingCount === 0,
      },
      this.store,
    );
    const parts = { collector: this.#collector, rewriter };
    this.eraser = new ChunkEraser(host, timers, { ...parts, file: new ErasureFile(env.files, directory) }, keep_ms);
    this.reclaimer = new ChunkReclaimer(host, timers, { ...parts, eraser: this.eraser }, keep_ms);
    loadGracePeriods(env.files, directory, previousBootId, (saved) => {
      if (saved === null) return;
      periods.restore(saved.buckets);
      this.#maintenance.restoreSavedRange(saved.since, saved.until);
    });
    this.#saveGracePeriods = (done) => {
      const saved = { since: this.#maintenance.usesRecordedSince, until: host.clusterTime(), buckets: periods.buckets };
      // Grace periods cannot be saved before maintenance has started, or while removed versions are still queued.
      if (bootId === '' || !this.#maintenance.isStarted || !this.#removedVersions.isEmpty) done();
      else saveGracePeriods(env.files, directory, bootId, saved, done);
    };
  }

  /** Called once per loop iteration while this node knows of a leader of the coordination group. */
  poll(): void {
    this.#peers.start();
    this.#maintenance.start();
    this.sync.checkNewVersions();
    this.#appendQueue.checkCommits();
    this.#updateCensus();
  }

  get copies(): FileCopiesState {
    this.#updateCensus();
    const { isConfirmed: confirmed, lacking } = this.sync;
    return {
      census: this.#host.metadata()?.census.summary ?? null,
      confirmed,
      lacking,
      unreadable: this.store.hasUnreadablePacks,
    };
  }

  #updateCensus(): void {
    if (this.#isCounting || this.#host.metadata()?.census.catchUp(COUNTED_VERSIONS_MAX) !== false) return;
    this.#isCounting = true;
    this.#peers.timers.defer(() => {
      this.#isCounting = false;
      this.#updateCensus();
      if (!this.#isCounting) this.#host.onStatusChanged();
    });
  }

  /** Each failed attempt to connect also counts as a change of the links. */
  #retryIfPeersChanged(): void {
    const peers = this.#host
      .allMembers()
      .map((id) => `${id} ${this.#peers.isUp(id)}`)
      .join();
    if (peers === this.#knownPeers) return;
    this.#knownPeers = peers;
    this.sync.retryMissing();
    this.#voucherKeys.onPeersChanged();
  }

  /**
   * Checks that the chunks named by a valid command exist before it is proposed, since the state machine cannot.
   * Returns false if there is nothing to wait for: the only chunk is local, or the command names no chunks.
   */
  verifyChunksExist({ operation, body }: Envelope, done: (error: ConcordError | null) => void): boolean {
    const declared = findOperation(operation)?.operation;
    if (declared?.staged === undefined) return false;
    const { path, root: hash, size, nodes } = declared.staged(decode(body));
    const root = hashToString(hash);
    if (size === 0 || (!hasIndex(size) && this.store.isStoredOrPending(root))) return false;
    const members = this.#host.members().filter((id) => nodes.includes(id));
    const check = (chunks: readonly ChunkHash[]) =>
      this.#replicator.checkAllExist(
        chunks.filter((chunk) => !this.store.isStoredOrPending(chunk)),
        members,
        (allExist) =>
          done(
            allExist ? null : new ConcordError('RESTAGE', `no node has the contents of ${path}: upload the file again`),
          ),
      );
    this.#listChunks(root, size, (error, chunks) => {
      if (error?.code === 'INVALID') done(error);
      else check(error === null ? chunks : [root]);
    });
    return true;
  }

  /** Starts a grace period for a removed version's chunks, so that clients can finish reading it. */
  onVersionRemoved(version: VersionRow, path: string): void {
    this.guard.onVersionRemoved(version, path);
    this.sync.onVersionRemoved(version.number);
    this.#maintenance.markGarbagePossible();
    this.#removedVersions.add(version);
  }

  /** Closes immediately, except that writes in progress are completed. */
  close(done: () => void): void {
    this.#peers.halt();
    this.#saveGracePeriods(() => this.store.close(done));
  }

  /** Counters since this process started. */
  get counts() {
    const { fetchedChunks: fetched, fetchedBytes: fetched_bytes } = this.#fetcher;
    const { removedCount } = this.#collector;
    return {
      fetched,
      fetched_bytes,
      removed: removedCount,
      damaged: this.store.corruptCount,
    };
  }

  get transferredBytes(): number {
    return this.#peers.transferredBytes;
  }

  get isOpen(): boolean {
    return this.store.isOpen;
  }

  /** True if copies on `nodes` are enough to commit a file. */
  isQuorum(nodes: readonly string[]): boolean {
    const members = this.#host.members();
    return this.#host.quorumOf(members).isMetBy(nodes.filter((id) => members.includes(id)));
  }

  /** Serves a chunk request from a client, or from another node acting as a client. */
  serve(client: Requester, request: ChunkRequest): void {
    this.servedCount++;
    const message = request.kind === 'file_stage' ? { ...request, root: hashChunk(request.data) } : request;
    const { correlation } = message;
    const traced = client.traceOf(correlation);
    if (traced !== undefined) this.#replicator.lastStoringPeer = '';
    const respond = (value: unknown) => {
      if (traced !== undefined)
        Object.assign(traced, { awaitedMember: this.#replicator.lastStoringPeer, wroteToDisk: true });
      client.respond({ kind: 'answer', correlation, value });
    };
    const reject = (error: ConcordError) => sendFailure(client, correlation, error);
    const allow = (adapt?: (value: unknown) => unknown) =>
      this.#serveAllowed(client, message, adapt ? (value) => respond(adapt(value)) : respond, reject);
    if (this.guard.isRestricted(client.user))
      this.guard.screen(client, client.user, message, { allow, respond, reject });
    else allow();
  }

  #serveAllowed(
    client: Requester,
    message: HashedChunkRequest,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
  ): void {
    const { correlation } = message;
    switch (message.kind) {
      case 'chunks_have':
        if (!client.renewsChunks) this.reclaimer.keepThroughPurges(message.hashes.map(hashToString));
        this.#local.checkPresence(message.hashes.map(hashToString), (time, flags) =>
          respond([time, flags, this.#host.metadata()?.purgedAt ?? 0]),
        );
        return;
      case 'chunk_write':
        if (!client.renewsChunks) this.reclaimer.keepThroughPurges([hashToString(message.hash)]);
        this.#serveWrite(message, respond, reject);
        return;
      case 'chunk_read':
      case 'file_chunk':
        client.queueLargeResponse((finish) =>
          this.#serveRead({ fetch: true, ...message }, (error, data) => {
            if (data === null) reject(error ?? noCopyError(hashToString(message.hash)));
            else respond(data);
            finish();
          }),
        );
        return;
      case 'chunks_spread':
      case 'file_spread':
        this.#serveReplicate(message, respond, reject);
        return;
      case 'chunk_grow':
        this.#serveExtendChunk(message, respond, reject);
        return;
      case 'chunk_piece':
        client.queueLargeResponse((finish) =>
          this.#local.readOwnPiece(hashToString(message.hash), (bytes) => {
            if (bytes === null) reject(noCopyError(hashToString(message.hash)));
            else {
              const { prefix, data } = bytes;
              respond([prefix === null ? null : hashToBuffer(prefix.parent), prefix?.parentBytes ?? 0, data]);
            }
            finish();
          }),
        );
        return;
      case 'file_append':
        this.#serveAppend(message, respond, reject, () => client.isCancelled?.(correlation) ?? false);
        return;
      case 'file_stage':
        this.#serveStage(message, respond, reject);
        return;
      case 'file_open':
        // The guard has answered the users who need vouchers.
        respond(Buffer.alloc(0));
        return;
      case 'chunk_keys':
        // An operator who had the keys could still sign vouchers after losing `operate`.
        if (client.user === undefined) this.#voucherKeys.merge(message.keys, respond);
        else reject(new ConcordError('FORBIDDEN', 'only nodes can send chunk_keys'));
        return;
      default:
        message satisfies never;
    }
  }

  #serveWrite(
    { hash, data, spread }: MessageOf<'chunk_write'>,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
  ): void {
    const chunk = hashToString(hash);
    // The message owns its frame. After a failed write, a socket or disk can still be reading the chunk.
    const free = () => freeMemory(data);
    this.#admitIncomingData(data, spread ? 'spread' : 'here', respond, reject, (finish) => {
      if (!matchesChunkHash(chunk, data)) finish(hashMismatchError(chunk));
      else if (spread) this.#replicator.write(chunk, data, (error) => finish(error, this.#host.clusterTime()), free);
      else
        this.#local.write({ chunk, data, prefix: null }, (error, time) => {
          finish(error, time);
          if (error === null) free();
        });
    });
  }

  #serveExtendChunk(
    { hash, before, kept: parentBytes, data }: MessageOf<'chunk_grow'>,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
  ): void {
    const chunk = hashToString(hash);
    const prefix = { parent: hashToString(before), parentBytes };
    this.#admitIncomingData(data, 'here', respond, reject, (finish) =>
      this.#hashes.hashAppended(prefix, data, (actualHash) => {
        if (actualHash === null) finish(noCopyError(prefix.parent));
        else if (actualHash !== chunk) finish(hashMismatchError(chunk));
        else this.#local.write({ chunk, data, prefix }, finish);
      }),
    );
  }

  #admitIncomingData(
    data: Buffer,
    kind: 'here' | 'spread',
    respond: ChunkRespondCallback,
    reject: RejectCallback,
    task: (finish: FinishCallback) => void,
  ): void {
    if (this.#incomingBytes[kind] + data.length > INCOMING_BYTES_MAX) {
      reject(
        new ConcordError(
          'OVERLOADED',
          `${this.#host.self} has too much file data waiting to be written: retry shortly`,
        ),
      );
      return;
    }
    this.#incomingBytes[kind] += data.length;
    task((error, value) => {
      this.#incomingBytes[kind] -= data.length;
      if (error === null) respond(value);
      else reject(error);
    });
  }

  readChunk(hash: Buffer, done: ChunkCallback): void {
    this.#serveRead({ hash, fetch: true }, done);
  }

  /** Like `readChunk`, but passes null to `done` if the read fails or is slow. */
  readPromptly(hash: Buffer, done: (data: Buffer | null) => void): void {
    // A file is committed once a majority has it, so a read can arrive while this node still writes its own copy.
    const pending = this.store.pendingDataOf(hashToString(hash));
    if (pending !== undefined) {
      done(pending);
      return;
    }
    const { timers } = this.#peers;
    let isFinished = false;
    const finish = (data: Buffer | null) => {
      if (isFinished) return;
      isFinished = true;
      timers.clear(deadlineTimer);
      done(data);
    };
    const deadlineTimer = new CallbackTimer(() => finish(null));
    timers.set(deadlineTimer, PROMPT_READ_MS_MAX);
    this.readChunk(hash, (_, data) => finish(data));
  }

  #serveRead({ hash, fetch }: Pick<MessageOf<'chunk_read'>, 'hash' | 'fetch'>, done: ChunkCallback): void {
    const chunk = hashToString(hash);
    const finish: ChunkCallback = (error, data) => {
      // If the read has not replaced a corrupt copy, the node must stop counting as a holder of the affected files.
      if ((data === null || error !== null) && this.store.corruptCopyCount > this.#checkedCorruptCount) {
        this.#checkedCorruptCount = this.store.corruptCopyCount;
        this.sync.checkAllVersions();
      }
      done(error, data);
    };
    if (fetch) this.#fetcher.read(chunk, finish);
    else this.#local.read(chunk, (data) => finish(null, data));
  }

  #serveReplicate(
    { root, size, wanted, deadline_ms }: MessageOf<'chunks_spread'> | MessageOf<'file_spread'>,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
  ): void {
    this.#runWithDeadline(deadline_ms, respond, reject, ({ finish }) =>
      this.#listChunks(hashToString(root), size, (error, chunks) => {
        if (error !== null) finish(error);
        else
          this.#replicator.replicate(chunks, wanted, (replicationError, nodes, staged_at) =>
            finish(replicationError, [nodes, staged_at]),
          );
      }),
    );
  }

  #serveStage(
    { data, root, wanted, deadline_ms }: HashedStageRequest,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
  ): void {
    const chunks = data.length === 0 ? [] : [{ chunk: root, data, prefix: null }];
    this.#admitIncomingData(data, 'spread', respond, reject, (release) =>
      this.#runWithDeadline(
        deadline_ms,
        (value) => release(null, value),
        release,
        ({ finish }) =>
          this.#replicator.store(chunks, wanted, (error, nodes, staged_at) => finish(error, [nodes, staged_at])),
      ),
    );
  }

  /** Appends to a file. `isCancelled` is true if the client lost its permission, so no writer must await its commit. */
  #serveAppend(
    message: MessageOf<'file_append'>,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
    isCancelled: () => boolean,
  ): void {
    const { path, data, least, wanted, deadline_ms } = message;
    const begin = (finish: FinishCallback, isFinished: () => boolean) => {
      const metadata = this.#host.metadata();
      const version = metadata?.newest(path);
      const isTooBig = (version?.size ?? 0) + data.length > FILE_SERVICE.limits.file_bytes_max.value;
      const finishAppend = (error: ConcordError | null, value?: unknown) => {
        // The next writer waits for this version's commit only if this client gets a result in time.
        this.#appendQueue.release(
          path,
          isFinished() || error !== null || value === null ? null : (version?.number ?? 0),
        );
        finish(error, value);
      };
      if (isFinished()) finishAppend(null);
      else if (metadata === null || metadata.lastChangeNumber < least)
        finishAppend(
          new ConcordError('RETRY', 'this node has not yet applied the latest changes to the file: retry shortly'),
        );
      else if (isTooBig) finishAppend(new ConcordError('TOO_BIG', `${path} would exceed the maximum file size`));
      else
        this.#appender.append(version, data, (error, result) => {
          if (result === null) finishAppend(error, null);
          else {
            const { root, size, sha256, hashState, chunks, newChunks } = result;
            const hashes = [sha256, hashState].map((hash) => (hash === '' ? null : hashToBuffer(hash)));
            const versionFields = [version?.number ?? 0, hashToBuffer(root), size, ...hashes];
            this.#replicator.replicate(
              chunks,
              wanted,
              (replicationError, nodes, staged_at) =>
                finishAppend(replicationError, [...versionFields, nodes, staged_at]),
              new Map(newChunks.map((bytes) => [bytes.chunk, bytes])),
            );
          }
        });
    };
    this.#admitIncomingData(data, 'here', respond, reject, (release) =>
      this.#runWithDeadline(
        deadline_ms,
        (value) => release(null, value),
        (error) => release(error),
        ({ finish, isFinished }) =>
          this.#appendQueue.acquire(path, () => begin(finish, () => isFinished() || isCancelled())),
      ),
    );
  }

  /** Runs a task that replicates chunks to enough nodes, and fails the request at its deadline. */
  #runWithDeadline(
    deadline_ms: number,
    respond: ChunkRespondCallback,
    reject: RejectCallback,
    task: (task: DeadlineTask) => void,
  ): void {
    // Without a leader, this node's cluster time may be far out of date.
    if (!this.#host.hasLeader()) {
      reject(new ConcordError('NO_LEADER', `${this.#host.self} cannot store the file because it knows of no leader`));
      return;
    }
    let isFinished = false;
    const finish: FinishCallback = (error, value) => {
      if (isFinished) return;
      isFinished = true;
      this.#peers.timers.clear(deadlineTimer);
      if (error === null) respond(value);
      else reject(error);
    };
    const deadlineTimer = new CallbackTimer(() =>
      finish(new ConcordError('DEADLINE', 'timed out before enough nodes had stored the file')),
    );
    this.#peers.timers.set(deadlineTimer, deadline_ms);
    task({ finish, isFinished: () => isFinished });
  }

  /** Lists all chunks of a file, including its index chunk, which is fetched if necessary. */
  #listChunks(root: ChunkHash, size: number, done: (error: ConcordError | null, chunks: ChunkHash[]) => void): void {
    if (size === 0) done(null, []);
    else if (!hasIndex(size)) done(null, [root]);
    else
      this.#fetcher.read(root, (error, index) => {
        const chunks = index === null ? null : parseChunkIndex(index, size);
        if (chunks !== null) done(null, [root, ...chunks]);
        else
          done(
            index === null
              ? error
              : new ConcordError(
                  'INVALID',
                  `${formatChunkHash(root)} is not a valid chunk index for a file of ${size} bytes`,
                ),
            [],
          );
      });
  }
}

type FinishCallback = (error: ConcordError | null, value?: unknown) => void;

/** A task with a deadline. Only the first call of `finish` has an effect. */
interface DeadlineTask {
  readonly finish: FinishCallback;
  readonly isFinished: () => boolean;
}

type ChunkRespondCallback = (value: unknown) => void;
type RejectCallback = (error: ConcordError) => void;

function hashMismatchError(chunk: ChunkHash): ConcordError {
  return new ConcordError('INVALID', `the data does not match the hash of file chunk ${formatChunkHash(chunk)}`);
}

function noCopyError(chunk: ChunkHash): ConcordError {
  return new ConcordError('NO_COPY', `file chunk ${formatChunkHash(chunk)} is missing or corrupt on this node`);
}
