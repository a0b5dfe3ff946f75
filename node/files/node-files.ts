/** The bytes of files on this node: serves requests of clients and other nodes, and sees by itself to it that this node has every chunk that it should. */
import { CallbackTimer } from '../../protocol/alarms.js';
import { decode } from '../../protocol/codec.js';
import type { Env } from '../../protocol/env.js';
import type { Envelope } from '../../protocol/envelope.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { findOperation } from '../../protocol/operations.js';
import { FILE_SERVICE } from '../../protocol/services/files.js';
import { type Client, fail } from '../network/client.js';
import { hashBytes, hashText, type Version } from '../services/files/rows.js';
import type { Files as Disk } from '../world/world.js';
import { Appending } from './appending.js';
import { Checking } from './checking.js';
import { ChunkStore } from './chunk-store.js';
import { type ChunkName, chunksIn, hasIndex, isChunk, shown } from './chunks.js';
import { Collecting } from './collecting.js';
import { Copies } from './copies.js';
import { type Fetched, Fetching } from './fetching.js';
import { Growing } from './growing.js';
import { Others, type OthersHost } from './others.js';
import { OwnChunks, type OwnChunksHost } from './own-chunks.js';
import { Rounds } from './rounds.js';
import type { FileSettings } from './settings.js';
import { Spreading, type SpreadingHost } from './spreading.js';
import { Touched } from './touched.js';
import { keepTouched, readTouched } from './touched-file.js';
import { Turns } from './turns.js';
import { Upkeep, type UpkeepHost } from './upkeep.js';
import { FileWords } from './words.js';

/** Removed versions whose chunks are still to be touched. The chunks of any further ones stay for a shorter time. */
const GONE_MAX = 10_000;

const TAKING_BYTES_MAX = FILE_SERVICE.limits.taking_bytes_max.value;

/** The folder of the chunks, and how long chunks stay. */
interface FolderOptions extends FileSettings {
  readonly folder: string;
  /** Names of the starts that the data folder knows, the current one last. */
  readonly starts: readonly string[];
}

/** What the files of a node need from the node. */
export interface NodeFilesHost
  extends SpreadingHost,
    UpkeepHost,
    Omit<OwnChunksHost, 'comes'>,
    Pick<OthersHost, 'nodes' | 'isCut'> {
  /** All members, including those that were told to leave: they may have chunks that the others lack. */
  everyone(): readonly string[];
  /** True when this node knows of a leader of `c`. */
  isLed(): boolean;
}

/** Messages about chunks. */
export type ChunkRequest = Extract<Message, { kind: `chunk${string}` | 'file_append' }>;

export class NodeFiles {
  readonly #host: NodeFilesHost;
  readonly #others: Others;
  /** For simulators and tests. */
  readonly store: ChunkStore;
  readonly #own: OwnChunks;
  readonly #fetching: Fetching;
  readonly #spreading: Spreading;
  readonly #growing: Growing;
  readonly #appending: Appending;
  /** Lets clients that append to the same file take turns. */
  readonly #turns: Turns;
  readonly #upkeep: Upkeep;
  readonly #checking: Checking;
  readonly #collecting: Collecting;
  readonly #rounds: Rounds;
  /** Removed versions whose chunks may still be read for a while. */
  readonly #gone: Version[] = [];
  /**
   * Bytes that are being written. Those that also go to other nodes are counted apart: they wait for nodes that may in turn wait for this one, so they must
   * never keep the rest out.
   */
  readonly #taking = { here: 0, spread: 0 };
  /** Saves the touched chunks for the next start. */
  readonly #keep: (done: () => void) => void;
  /** The admin words about files. */
  readonly words: FileWords;

  constructor(world: Env & { readonly files: Disk }, { folder, keep_ms, starts }: FolderOptions, host: NodeFilesHost) {
    this.#host = host;
    const [start = '', before = ''] = starts.slice(-2).reverse();
    const copies = new Copies(keep_ms);
    this.#others = new Others(world, {
      ...host,
      changed: () => this.#upkeep.retry(),
      lost: (node) => copies.forget(node),
    });
    const { alarms } = this.#others;
    const defer = (task: () => void) => alarms.defer(task);
    const touched = new Touched(keep_ms);
    this.store = new ChunkStore(world.files, folder, world.scheduler);
    const comes = () => this.#rounds.changed();
    this.#own = new OwnChunks(this.store, { ...host, comes }, (chunk) => touched.add(chunk, host.time()));
    this.#growing = new Growing((chunk, done) => this.#fetching.read(chunk, (_, data) => done(data)));
    this.#fetching = new Fetching(this.#own, this.#others, this.#growing, () => host.everyone());
    this.#spreading = new Spreading(host, this.#own, this.#others, copies, this.#fetching);
    this.#appending = new Appending(this.#fetching, this.#growing);
    this.#turns = new Turns(alarms, (path) => host.names()?.newest(path)?.number ?? 0);
    this.#upkeep = new Upkeep(host, this.store, this.#others, this.#fetching);
    const lost = (version: number) => this.#upkeep.lost(version);
    this.#checking = new Checking(this.#own, this.#fetching, lost, alarms);
    this.words = new FileWords(alarms, this.#checking, () => host.names(), this.store);
    this.#collecting = new Collecting({ ...host, defer }, this.#own, touched, keep_ms);
    this.#rounds = new Rounds(host, alarms, this.#collecting, this.#checking, keep_ms);
    readTouched(world.files, folder, before, (known) => {
      if (known === null) return;
      touched.remember(known.parts);
      this.#rounds.remember(known.since, known.until);
    });
    this.#keep = (done) => {
      const known = { since: this.#rounds.knownSince, until: host.time(), parts: touched.parts };
      // Nothing can be saved before the first turn, nor while chunks of removed versions are still being touched.
      if (start === '' || !this.#rounds.begun || this.#gone.length > 0) done();
      else keepTouched(world.files, folder, start, known, done);
    };
  }

  /** Called once a turn while this node knows a leader of `c`. */
  turn(): void {
    this.#others.begin();
    this.#rounds.begin();
    this.#upkeep.look();
    this.#turns.look();
  }

  /**
   * Checks before proposal that the chunks which a command names exist, because the log cannot know. The command must be
   * valid. Returns false if there is nothing to wait for: the only chunk is here, or the command names no chunks.
   */
  verify({ operation, body }: Envelope, done: (error: ConcordError | null) => void): boolean {
    const declared = findOperation(operation)?.operation;
    if (declared?.staged === undefined) return false;
    const { path, root: hash, size, nodes } = declared.staged(decode(body));
    const root = hashText(hash);
    if (size === 0 || (!hasIndex(size) && this.store.knows(root))) return false;
    const members = this.#host.members().filter((id) => nodes.includes(id));
    const check = (chunks: readonly ChunkName[]) =>
      this.#spreading.areThere(
        chunks.filter((chunk) => !this.store.knows(chunk)),
        members,
        (areThere) =>
          done(
            areThere ? null : new ConcordError('RESTAGE', `no node has the contents of ${path}: upload the file again`),
          ),
      );
    this.#chunksOf(root, size, (error, chunks) => {
      if (error?.code === 'INVALID') done(error);
      else check(error === null ? chunks : [root]);
    });
    return true;
  }

  /** A version was removed. Clients that are reading it may go on for a while. */
  forgotten(version: Version): void {
    this.#rounds.changed();
    if (this.#gone.length === GONE_MAX) return;
    this.#gone.push(version);
    if (this.#gone.length === 1) this.#touchGone();
  }

  #touchGone(): void {
    const [version] = this.#gone;
    if (version === undefined) return;
    this.#chunksHere(version, (chunks) => {
      for (const chunk of chunks) this.#own.touch(chunk);
      this.#gone.shift();
      this.#others.alarms.defer(() => this.#touchGone());
    });
  }

  /** Closes at once, except for writes under way. */
  close(done: () => void): void {
    this.#others.halt();
    this.#keep(() => this.store.close(done));
  }

  /** Counts since the start of this process, and the number of missing versions. */
  get counts() {
    const { chunks: fetched, bytes: fetched_bytes } = this.#fetching;
    const { removed } = this.#collecting;
    return { fetched, fetched_bytes, removed, damaged: this.store.damaged, missing: this.#upkeep.missing };
  }

  /** True once it is known which chunks are here. */
  get isOpen(): boolean {
    return this.store.isOpen;
  }

  /** Serves a request of a client, or of another node, which acts as one. */
  serve(client: Client, message: ChunkRequest): void {
    const { correlation } = message;
    const traced = client.traced(correlation);
    if (traced !== undefined) this.#spreading.last = '';
    const answer = (value: unknown) => {
      if (traced !== undefined) Object.assign(traced, { by: this.#spreading.last, stored: true });
      client.answer({ kind: 'answer', correlation, value });
    };
    const refuse = (error: ConcordError) => fail(client, correlation, error);
    switch (message.kind) {
      case 'chunks_have':
        this.#own.have(message.hashes.map(hashText), (time, flags) => answer([time, flags]));
        return;
      case 'chunk_write':
        this.#write(message, answer, refuse);
        return;
      case 'chunk_read':
        client.inTurn((over) =>
          this.#read(message, (error, data) => {
            if (data === null) refuse(error ?? noCopy(hashText(message.hash)));
            else answer(data);
            over();
          }),
        );
        return;
      case 'chunks_spread':
        this.#spread(message, answer, refuse);
        return;
      case 'chunk_grow':
        this.#grow(message, answer, refuse);
        return;
      case 'chunk_piece':
        client.inTurn((over) =>
          this.#own.piece(hashText(message.hash), (bytes) => {
            if (bytes === null) refuse(noCopy(hashText(message.hash)));
            else {
              const { growth, data } = bytes;
              answer([growth === null ? null : hashBytes(growth.before), growth?.kept ?? 0, data]);
            }
            over();
          }),
        );
        return;
      case 'file_append':
        this.#append(message, answer, refuse, () => client.isCancelled?.(correlation) ?? false);
        return;
      default:
        message satisfies never;
    }
  }

  #write({ hash, data, spread }: MessageOf<'chunk_write'>, answer: Answer, refuse: Refuse): void {
    const chunk = hashText(hash);
    this.#take(data, spread ? 'spread' : 'here', answer, refuse, (end) => {
      if (!isChunk(chunk, data)) end(wrongBytes(chunk));
      else if (spread) this.#spreading.write(chunk, data, (error) => end(error, this.#host.time()));
      else this.#own.write({ chunk, data, growth: null }, end);
    });
  }

  #grow({ hash, before, kept, data }: MessageOf<'chunk_grow'>, answer: Answer, refuse: Refuse): void {
    const chunk = hashText(hash);
    const growth = { before: hashText(before), kept };
    this.#take(data, 'here', answer, refuse, (end) =>
      this.#growing.nameOf(growth, data, (name) => {
        if (name === null) end(noCopy(growth.before));
        else if (name !== chunk) end(wrongBytes(chunk));
        else this.#own.write({ chunk, data, growth }, end);
      }),
    );
  }

  /** Runs `task` with bytes that arrived, unless too many bytes are being written already. */
  #take(data: Buffer, way: 'here' | 'spread', answer: Answer, refuse: Refuse, task: (end: End) => void): void {
    if (this.#taking[way] + data.length > TAKING_BYTES_MAX) {
      refuse(
        new ConcordError(
          'OVERLOADED',
          `${this.#host.self} has too much file data waiting to be written: retry shortly`,
        ),
      );
      return;
    }
    this.#taking[way] += data.length;
    task((error, value) => {
      this.#taking[way] -= data.length;
      if (error === null) answer(value);
      else refuse(error);
    });
  }

  /** The bytes of a chunk, from this node or another one. */
  read(hash: Buffer, done: Fetched): void {
    this.#fetching.read(hashText(hash), done);
  }

  #read({ hash, fetch }: MessageOf<'chunk_read'>, done: Fetched): void {
    const chunk = hashText(hash);
    if (fetch) this.#fetching.read(chunk, done);
    else this.#own.read(chunk, (data) => done(null, data));
  }

  #spread({ root, size, wanted, deadline_ms }: MessageOf<'chunks_spread'>, answer: Answer, refuse: Refuse): void {
    this.#inTime(deadline_ms, answer, refuse, ({ end }) =>
      this.#chunksOf(hashText(root), size, (error, chunks) => {
        if (error !== null) end(error);
        else this.#spreading.spread(chunks, wanted, (failed, nodes, staged_at) => end(failed, [nodes, staged_at]));
      }),
    );
  }

  /** `isCancelled`: the client has lost its permission, so the next writer must not wait for its commit. */
  #append(message: MessageOf<'file_append'>, answer: Answer, refuse: Refuse, isCancelled: () => boolean): void {
    const { path, data, least, wanted, deadline_ms } = message;
    const begin = (end: End, isOver: () => boolean) => {
      const names = this.#host.names();
      const version = names?.newest(path);
      const isTooBig = (version?.size ?? 0) + data.length > FILE_SERVICE.limits.file_bytes_max.value;
      const over = (error: ConcordError | null, value?: unknown) => {
        // A client that hears of the conflict in time appends its bytes to the version that won.
        this.#turns.end(path, isOver() || error !== null || value === null ? null : (version?.number ?? 0));
        end(error, value);
      };
      if (isOver()) over(null);
      else if (names === null || names.last < least)
        over(new ConcordError('RETRY', 'this node has not yet applied the latest changes to the file: retry shortly'));
      else if (isTooBig) over(new ConcordError('TOO_BIG', `${path} would exceed the maximum file size`));
      else
        this.#appending.append(version, data, (error, appended) => {
          if (appended === null) over(error, null);
          else {
            const { root, size, sha256, hashState, chunks, made } = appended;
            const hashes = [sha256, hashState].map((hash) => (hash === '' ? null : hashBytes(hash)));
            const what = [version?.number ?? 0, hashBytes(root), size, ...hashes];
            this.#spreading.spread(
              chunks,
              wanted,
              (failed, nodes, staged_at) => over(failed, [...what, nodes, staged_at]),
              new Map(made.map((bytes) => [bytes.chunk, bytes])),
            );
          }
        });
    };
    this.#take(data, 'here', answer, refuse, (taken) =>
      this.#inTime(
        deadline_ms,
        (value) => taken(null, value),
        (error) => taken(error),
        ({ end, isOver }) => this.#turns.take(path, () => begin(end, () => isOver() || isCancelled())),
      ),
    );
  }

  /** Runs a task that brings bytes to enough nodes, and fails at its deadline. */
  #inTime(deadline_ms: number, answer: Answer, refuse: Refuse, task: (limit: Limit) => void): void {
    // Without a leader, the cluster time as known here may be long past.
    if (!this.#host.isLed()) {
      refuse(new ConcordError('NO_LEADER', `${this.#host.self} cannot store the file because it knows of no leader`));
      return;
    }
    let isOver = false;
    const end: End = (error, value) => {
      if (isOver) return;
      isOver = true;
      this.#others.alarms.clear(late);
      if (error === null) answer(value);
      else refuse(error);
    };
    const late = new CallbackTimer(() =>
      end(new ConcordError('DEADLINE', 'timed out before enough nodes had stored the file')),
    );
    this.#others.alarms.set(late, deadline_ms);
    task({ end, isOver: () => isOver });
  }

  /** The chunks of a version, as far as this node can tell. */
  #chunksHere({ root, size }: Version, done: (chunks: readonly ChunkName[]) => void): void {
    if (!hasIndex(size)) done(size === 0 ? [] : [root]);
    else this.#own.read(root, (index) => done([root, ...((index && chunksIn(index, size)) ?? [])]));
  }

  /** All chunks of a file, its index among them. */
  #chunksOf(root: ChunkName, size: number, done: (error: ConcordError | null, chunks: ChunkName[]) => void): void {
    if (size === 0) done(null, []);
    else if (!hasIndex(size)) done(null, [root]);
    else
      this.#fetching.read(root, (error, index) => {
        const chunks = index === null ? null : chunksIn(index, size);
        if (chunks !== null) done(null, [root, ...chunks]);
        else
          done(
            index === null
              ? error
              : new ConcordError('INVALID', `${shown(root)} is not a valid chunk index for a file of ${size} bytes`),
            [],
          );
      });
  }
}

type End = (error: ConcordError | null, value?: unknown) => void;

/** The deadline of a task: the first call of `end` counts. */
interface Limit {
  readonly end: End;
  readonly isOver: () => boolean;
}

type Answer = (value: unknown) => void;
type Refuse = (error: ConcordError) => void;

function wrongBytes(chunk: ChunkName): ConcordError {
  return new ConcordError('INVALID', `the data does not match the hash of file chunk ${shown(chunk)}`);
}

function noCopy(chunk: ChunkName): ConcordError {
  return new ConcordError('NO_COPY', `file chunk ${shown(chunk)} is missing or corrupt on this node`);
}
