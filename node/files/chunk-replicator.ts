/** Replicates a file's chunks to enough nodes, including this one if possible, before the file is committed. */
import { ConcordError } from '../../protocol/errors.js';
import { type FILE_DURABILITY_LEVELS, FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { forEachLimited } from '../environment/callbacks.js';
import type { CopyQuorum } from '../services/files/file-service.js';
import { hashToBuffer } from '../services/files/rows.js';
import type { ChunkFetcher } from './chunk-fetcher.js';
import type { ChunkHolders } from './chunk-holders.js';
import type { ChunkHash } from './chunks.js';
import type { LocalChunks } from './local-chunks.js';
import type { ChunkData } from './pack.js';
import type { PeerChunks } from './peer-chunks.js';

const CONCURRENT_SENDS_MAX = 4;
const HASHES_PER_MESSAGE_MAX = FILE_SERVICE.limits.hashes_per_message_max.value;
/** Error codes with which a node rejects a chunk's appended bytes, although it would accept the whole chunk. */
const WHOLE_CHUNK_NEEDED_CODES: ReadonlySet<string> = new Set(['NO_COPY', 'UNKNOWN_COMMAND']);

/** Newly created chunks, which no node has yet. */
export type NewChunks = ReadonlyMap<ChunkHash, ChunkData>;
const NO_NEW_CHUNKS: NewChunks = new Map();

export interface ChunkReplicatorHost {
  readonly self: string;
  /** The members that are not leaving the cluster. */
  members(): readonly string[];
  /** Returns how many nodes and zones among `members` must store a new file. */
  quorumOf(members: readonly string[]): CopyQuorum;
  clusterTime(): number;
  /** Called if too few nodes have space for an upload. */
  onUploadRefused(): void;
}

type ErrorCallback = (error: ConcordError | null) => void;
/** Receives the cluster time at which the node began to retain the chunk. */
type WriteCallback = (error: ConcordError | null, time: number) => void;

/** Receives the nodes that have all chunks, and the cluster time from which they are guaranteed to retain them. */
export type ReplicationCallback = (error: ConcordError | null, nodes: readonly string[], staged_at: number) => void;

export class ChunkReplicator {
  readonly #host: ChunkReplicatorHost;
  readonly #local: LocalChunks;
  readonly #peers: PeerChunks;
  readonly #holders: ChunkHolders;
  readonly #fetcher: ChunkFetcher;
  /** The peer that most recently stored a chunk; '' if this node stored the latest copy. */
  lastStoringPeer = '';

  constructor(
    host: ChunkReplicatorHost,
    local: LocalChunks,
    peers: PeerChunks,
    holders: ChunkHolders,
    fetcher: ChunkFetcher,
  ) {
    this.#host = host;
    this.#local = local;
    this.#peers = peers;
    this.#holders = holders;
    this.#fetcher = fetcher;
  }

  /**
   * Writes a chunk to all members. Calls `done` once as many nodes have it as a commit needs, because the client then
   * discards its copy. With fewer, the chunk could exist only on the minority side of a partition.
   * `onStoredByAll` follows `done` if no write fails, so that no socket or disk can still be reading `data`.
   */
  write(chunk: ChunkHash, data: Buffer, done: ErrorCallback, onStoredByAll: () => void): void {
    const members = this.#host.members();
    if (members.length === 0) {
      // This node may not load the members for a long time, so let the client try another node.
      done(new ConcordError('TOO_FEW_COPIES', this.#membersUnknownMessage));
      return;
    }
    const needed = Math.max(Math.min(2, members.length), this.#host.quorumOf(members).nodes);
    const failures: ConcordError[] = [];
    let storedCount = 0;
    let isFinished = false;
    const finish = (error: ConcordError | null) => {
      isFinished = true;
      done(error);
    };
    for (const node of members)
      this.#writeTo(node, { chunk, data, prefix: null }, (error) => {
        if (error === null) storedCount++;
        else failures.push(error);
        if (storedCount >= needed) {
          if (!isFinished) finish(null);
          if (storedCount === members.length) onStoredByAll();
        } else if (storedCount + failures.length === members.length) {
          const reasons = failures.map(({ message }) => message).join('; ');
          finish(
            new ConcordError(
              this.#classifyFailures(failures, members.length - needed),
              `only ${storedCount} of ${members.length} nodes stored the file chunk: ${reasons}`,
            ),
          );
        }
      });
  }

  /** Like `replicate`, but also rewrites the copies that nodes have confirmed, so that an upload repairs lost ones. */
  store(
    chunks: readonly ChunkData[],
    wanted: (typeof FILE_DURABILITY_LEVELS)[number],
    done: ReplicationCallback,
  ): void {
    const newChunks = new Map(chunks.map((bytes) => [bytes.chunk, bytes]));
    for (const chunk of newChunks.keys()) this.#holders.dropChunk(chunk);
    this.replicate([...newChunks.keys()], wanted, done, newChunks);
  }

  /** Sends each node `newChunks` and any other chunks it lacks. Calls `done` once enough nodes have all chunks. */
  replicate(
    chunks: readonly ChunkHash[],
    wanted: (typeof FILE_DURABILITY_LEVELS)[number],
    done: ReplicationCallback,
    newChunks = NO_NEW_CHUNKS,
  ): void {
    const members = this.#host.members();
    if (members.length === 0) {
      done(new ConcordError('RETRY', this.#membersUnknownMessage), [], 0);
      return;
    }
    const quorum = this.#host.quorumOf(members);
    const needed = wanted === 'all' ? members.length : quorum.nodes;
    const confirmedAt = new Map<string, number>();
    const failures: ConcordError[] = [];
    let remaining = members.length;
    let isFinished = false;
    const finish = (error: ConcordError | null) => {
      isFinished = true;
      done(error, [...confirmedAt.keys()], Math.min(this.#host.clusterTime(), ...confirmedAt.values()));
    };
    const checkQuorum = () => {
      if (isFinished) return;
      if (confirmedAt.size >= needed && quorum.isMetBy([...confirmedAt.keys()])) finish(null);
      else if (remaining === 0) {
        const zones = quorum.zones > 1 ? ` in at least ${quorum.zones} zones` : '';
        const isDeleted = failures.length > 0 && failures.every(({ code }) => code === 'NO_COPY');
        const advice = isDeleted ? '. If a purge has deleted the chunks of this upload, upload the file again' : '';
        const message = `${confirmedAt.size} of ${members.length} nodes have the file, but ${needed} are required${zones}: ${failures.map((error) => error.message).join('; ')}${advice}`;
        const code = this.#classifyFailures(failures, members.length - needed);
        finish(new ConcordError(code, message, { details: { nodes: [...confirmedAt.keys()], needed } }));
      }
    };
    const validFrom = this.#holders.validFrom(this.#host.clusterTime());
    for (const node of members) {
      const time = this.#oldestConfirmation(node, chunks, validFrom);
      if (time === undefined) continue;
      remaining--;
      confirmedAt.set(node, time);
    }
    checkQuorum();
    // The remaining nodes fetch the chunks later.
    if (isFinished) return;
    for (const node of members)
      if (!confirmedAt.has(node))
        this.#sendMissingChunks(node, chunks, newChunks, (error, time) => {
          remaining--;
          if (error === null) confirmedAt.set(node, time);
          else failures.push(error);
          checkQuorum();
        });
  }

  /** Checks that each chunk is on one of `nodes`. A node that does not respond is assumed to have all chunks. */
  checkAllExist(chunks: readonly ChunkHash[], nodes: readonly string[], done: (allExist: boolean) => void): void {
    const missing = new Set(chunks);
    const queries: (readonly [node: string, batch: readonly ChunkHash[]])[] = [];
    for (let at = 0; at < chunks.length; at += HASHES_PER_MESSAGE_MAX)
      for (const node of nodes) queries.push([node, chunks.slice(at, at + HASHES_PER_MESSAGE_MAX)]);
    let isFinished = false;
    const finish = () => {
      if (isFinished) return;
      isFinished = true;
      done(missing.size === 0);
    };
    const query = ([node, batch]: (typeof queries)[number], next: (error: null) => void) =>
      this.#queryPresence(node, batch, (error, _, present) => {
        for (const [i, chunk] of batch.entries()) if (error !== null || present[i] === true) missing.delete(chunk);
        // The slowest node need not respond once the others have all chunks.
        if (missing.size === 0) finish();
        next(null);
      });
    forEachLimited(queries, nodes.length, query, finish);
  }

  /** Lists those of `nodes` that have a chunk, or that cannot confirm that they lack it. */
  findPossibleHolders(chunk: ChunkHash, nodes: readonly string[], done: (holders: readonly string[]) => void): void {
    const holders = new Set(nodes);
    const query = (node: string, next: (error: null) => void) =>
      this.#queryPresence(node, [chunk], (error, _, [isPresent]) => {
        const isUnknown = error !== null || (node === this.#host.self && this.#local.store.hasUnreadablePacks);
        if (!isUnknown && isPresent === false) holders.delete(node);
        next(null);
      });
    forEachLimited(nodes, nodes.length, query, () => done([...holders]));
  }

  /** Clients retry TOO_FEW_COPIES until their timeout, which does not help if too many disks are full. */
  #classifyFailures(failures: readonly ConcordError[], spareNodeCount: number) {
    if (failures.filter(({ code }) => code === 'NO_SPACE').length <= spareNodeCount) return 'TOO_FEW_COPIES';
    this.#host.onUploadRefused();
    return 'NO_SPACE';
  }

  get #membersUnknownMessage(): string {
    return `${this.#host.self} has just started and has not loaded the list of members yet`;
  }

  /** Returns the time of a node's oldest confirmation of the chunks; undefined unless it confirmed all since `from`. */
  #oldestConfirmation(node: string, chunks: readonly ChunkHash[], from: number): number | undefined {
    let since = this.#host.clusterTime();
    for (const chunk of chunks) {
      const time = this.#holders.confirmedAt(chunk, node, from);
      if (time === undefined) return undefined;
      since = Math.min(since, time);
    }
    return since;
  }

  #sendMissingChunks(
    node: string,
    chunks: readonly ChunkHash[],
    newChunks: NewChunks,
    done: (error: ConcordError | null, since: number) => void,
  ): void {
    const now = this.#host.clusterTime();
    const validFrom = this.#holders.validFrom(now);
    const unconfirmed: ChunkHash[] = [];
    const missing: ChunkHash[] = [];
    let since = now;
    for (const chunk of chunks) {
      const time = this.#holders.confirmedAt(chunk, node, validFrom);
      if (time === undefined) (newChunks.has(chunk) ? missing : unconfirmed).push(chunk);
      else since = Math.min(since, time);
    }
    const finish: ErrorCallback = (error) => {
      const staleError = () => new ConcordError('NO_LEADER', `${node} has had no recent contact with the leader`);
      done(error ?? (since < validFrom ? staleError() : null), since);
    };
    // A new chunk is sent without a query, so only its write shows whether the node's cluster time is current.
    const onNewChunkStored = (time: number) => {
      since = Math.min(since, time);
    };
    const query = (from: number) => {
      const batch = unconfirmed.slice(from, from + HASHES_PER_MESSAGE_MAX);
      if (batch.length === 0) {
        if (since < validFrom) finish(null);
        else this.#sendChunks(node, missing, newChunks, onNewChunkStored, finish);
        return;
      }
      this.#queryPresence(node, batch, (error, time, present) => {
        if (error !== null) return done(error, 0);
        since = Math.min(since, time);
        for (const [i, chunk] of batch.entries())
          if (present[i] === true) this.#holders.add(chunk, node, time);
          else missing.push(chunk);
        query(from + HASHES_PER_MESSAGE_MAX);
      });
    };
    query(0);
  }

  #sendChunks(
    node: string,
    chunks: readonly ChunkHash[],
    newChunks: NewChunks,
    onNewChunkStored: (time: number) => void,
    done: ErrorCallback,
  ): void {
    const sendChunk = (chunk: ChunkHash, next: ErrorCallback) => {
      const bytes = newChunks.get(chunk);
      if (bytes !== undefined)
        this.#sendNewChunk(node, bytes, (error, time) => {
          if (error === null) onNewChunkStored(time);
          next(error);
        });
      else if (node === this.#host.self)
        this.#fetcher.fetch(chunk, (error) => this.#recordLocalCopy(chunk, error, next));
      else
        this.#fetcher.read(chunk, (error, data) => {
          if (data === null) next(error);
          else this.#writeTo(node, { chunk, data, prefix: null }, next);
        });
    };
    forEachLimited(chunks, CONCURRENT_SENDS_MAX, sendChunk, done);
  }

  /** Sends a new chunk to a node. Falls back to the whole chunk if the node lacks the parent chunk. */
  #sendNewChunk(node: string, bytes: ChunkData, done: WriteCallback): void {
    const { chunk, data, prefix } = bytes;
    this.#writeTo(node, bytes, (error, time) => {
      if (prefix === null || error === null || !WHOLE_CHUNK_NEEDED_CODES.has(error.code)) done(error, time);
      else
        this.#fetcher.read(prefix.parent, (readError, parentData) => {
          if (parentData === null) done(readError, 0);
          else {
            const whole = Buffer.concat([parentData.subarray(0, prefix.parentBytes), data]);
            this.#writeTo(node, { chunk, data: whole, prefix: null }, done);
          }
        });
    });
  }

  #recordLocalCopy(chunk: ChunkHash, error: ConcordError | null, done: (error: ConcordError | null) => void): void {
    // A purge that began during the fetch must keep the chunk, because the confirmation is newer than the purge.
    this.#local.touch(chunk);
    if (error === null) this.#holders.add(chunk, this.#host.self, this.#host.clusterTime());
    done(error);
  }

  #writeTo(node: string, bytes: ChunkData, done: WriteCallback): void {
    const onWritten = (error: ConcordError | null, time: unknown) => {
      if (error === null) {
        this.#holders.add(bytes.chunk, node, Number(time));
        this.lastStoringPeer = node === this.#host.self ? '' : node;
      }
      done(error, Number(time));
    };
    if (node === this.#host.self) this.#local.write(bytes, onWritten);
    else this.#peers.write(node, bytes, onWritten);
  }

  #queryPresence(
    node: string,
    chunks: readonly ChunkHash[],
    done: (error: ConcordError | null, time: number, present: readonly unknown[]) => void,
  ): void {
    if (node === this.#host.self) {
      this.#local.checkPresence(chunks, (time, present) => done(null, time, present));
      return;
    }
    const createRequest = (correlation: number) =>
      ({ kind: 'chunks_have', correlation, hashes: chunks.map(hashToBuffer) }) as const;
    this.#peers.request(node, createRequest, (error, value) => {
      const [time, present] = Array.isArray(value) ? value : [];
      if (error !== null || !Array.isArray(present)) done(error ?? new ConcordError('INTERNAL'), 0, []);
      else done(null, Number(time), present);
    });
  }
}
