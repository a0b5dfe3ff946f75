/** Brings the chunks of a file to enough nodes before the file is put, to this node too if possible. */
import { ConcordError } from '../../protocol/errors.js';
import { type FILE_DURABILITY_LEVELS, FILE_SERVICE } from '../../protocol/services/files.js';
import type { CopyQuorum } from '../services/files/files.js';
import { hashBytes } from '../services/files/rows.js';
import { someAtATime } from '../world/done.js';
import type { ChunkName } from './chunks.js';
import type { Copies } from './copies.js';
import type { Fetching } from './fetching.js';
import type { Others } from './others.js';
import type { OwnChunks } from './own-chunks.js';
import type { Bytes } from './pack.js';

/** Chunks that are sent to one node at the same time. */
const BRINGING_MAX = 4;
const HASHES_MAX = FILE_SERVICE.limits.hashes_per_message_max.value;
/** Codes with which a node refuses the added bytes of a chunk, but would take the whole chunk. */
const WHOLE_NEEDED: ReadonlySet<string> = new Set(['NO_COPY', 'UNKNOWN_COMMAND']);

/** New chunks, which no node has yet. */
export type Made = ReadonlyMap<ChunkName, Bytes>;
const NONE: Made = new Map();

export interface SpreadingHost {
  readonly self: string;
  /** Members that are to stay in the cluster. */
  members(): readonly string[];
  /** The copies that a new file needs among `members`. */
  quorumOf(members: readonly string[]): CopyQuorum;
  time(): number;
}

type Over = (error: ConcordError | null) => void;

/** The nodes that have all chunks, and the cluster time since which they are sure to keep them. */
export type Spread = (error: ConcordError | null, nodes: readonly string[], staged_at: number) => void;

export class Spreading {
  readonly #host: SpreadingHost;
  readonly #own: OwnChunks;
  readonly #others: Others;
  readonly #copies: Copies;
  readonly #fetching: Fetching;
  /** The other node that has stored a chunk last, or ''. */
  last = '';

  constructor(host: SpreadingHost, own: OwnChunks, others: Others, copies: Copies, fetching: Fetching) {
    this.#host = host;
    this.#own = own;
    this.#others = others;
    this.#copies = copies;
    this.#fetching = fetching;
  }

  /** Stores a chunk here and sends it to the other nodes. Calls `done` once two nodes have it, so that the client may forget the chunk. */
  write(chunk: ChunkName, data: Buffer, done: (error: ConcordError | null) => void): void {
    const members = this.#host.members();
    if (members.length === 0) {
      // Another node may take the chunk: this one may not learn of the members for long.
      done(new ConcordError('TOO_FEW_COPIES', this.#unknown));
      return;
    }
    const needed = Math.min(2, members.length);
    const reasons: string[] = [];
    let had = 0;
    let isOver = false;
    const end = (error: ConcordError | null) => {
      isOver = true;
      done(error);
    };
    for (const node of members)
      this.#write(node, { chunk, data, growth: null }, (error) => {
        if (error === null) had++;
        else reasons.push(error.message);
        if (isOver) return;
        if (had >= needed) end(null);
        else if (had + reasons.length === members.length)
          end(
            new ConcordError(
              'TOO_FEW_COPIES',
              `only ${had} of ${members.length} nodes stored the file chunk: ${reasons.join('; ')}`,
            ),
          );
      });
  }

  /**
   * Finds the nodes that have all of these chunks; `done` is called as soon as there are enough. Nodes that lack some chunks are sent them, and all nodes are
   * sent those in `made`.
   */
  spread(
    chunks: readonly ChunkName[],
    wanted: (typeof FILE_DURABILITY_LEVELS)[number],
    done: Spread,
    made = NONE,
  ): void {
    const members = this.#host.members();
    if (members.length === 0) {
      done(new ConcordError('RETRY', this.#unknown), [], 0);
      return;
    }
    const quorum = this.#host.quorumOf(members);
    const needed = wanted === 'all' ? members.length : quorum.nodes;
    const times = new Map<string, number>();
    const reasons: string[] = [];
    let left = members.length;
    let isOver = false;
    const end = (error: ConcordError | null) => {
      isOver = true;
      done(error, [...times.keys()], Math.min(this.#host.time(), ...times.values()));
    };
    const look = () => {
      if (isOver) return;
      if (times.size >= needed && quorum.isMetBy([...times.keys()])) end(null);
      else if (left === 0) {
        const zones = quorum.zones > 1 ? ` in at least ${quorum.zones} zones` : '';
        const message = `${times.size} of ${members.length} nodes have the file, but ${needed} are required${zones}: ${reasons.join('; ')}`;
        end(new ConcordError('TOO_FEW_COPIES', message, { details: { nodes: [...times.keys()], needed } }));
      }
    };
    const fresh = this.#copies.freshFrom(this.#host.time());
    for (const node of members) {
      const time = this.#since(node, chunks, fresh);
      if (time === undefined) continue;
      left--;
      times.set(node, time);
    }
    look();
    // The remaining nodes ask for the chunks later.
    if (isOver) return;
    for (const node of members)
      if (!times.has(node))
        this.#complete(node, chunks, made, (error, time) => {
          left--;
          if (error === null) times.set(node, time);
          else reasons.push(error.message);
          look();
        });
  }

  /** Whether each chunk is on one of `nodes`. A node that does not respond is assumed to have all chunks. */
  areThere(chunks: readonly ChunkName[], nodes: readonly string[], done: (areThere: boolean) => void): void {
    const missing = new Set(chunks);
    const questions: (readonly [node: string, some: readonly ChunkName[]])[] = [];
    for (let at = 0; at < chunks.length; at += HASHES_MAX)
      for (const node of nodes) questions.push([node, chunks.slice(at, at + HASHES_MAX)]);
    const ask = ([node, some]: (typeof questions)[number], over: (error: null) => void) =>
      this.#have(node, some, (error, _, flags) => {
        for (const [i, chunk] of some.entries()) if (error !== null || flags[i] === true) missing.delete(chunk);
        over(null);
      });
    someAtATime(questions, nodes.length, ask, () => done(missing.size === 0));
  }

  get #unknown(): string {
    return `${this.#host.self} has just started and has not loaded the list of members yet`;
  }

  /** The cluster time since which a node has all of the chunks; undefined unless it has confirmed each since `from`. */
  #since(node: string, chunks: readonly ChunkName[], from: number): number | undefined {
    let since = this.#host.time();
    for (const chunk of chunks) {
      const time = this.#copies.since(chunk, node, from);
      if (time === undefined) return undefined;
      since = Math.min(since, time);
    }
    return since;
  }

  /** Asks a node which of the chunks it has, and sends it the others. */
  #complete(
    node: string,
    chunks: readonly ChunkName[],
    made: Made,
    done: (error: ConcordError | null, since: number) => void,
  ): void {
    const now = this.#host.time();
    const fresh = this.#copies.freshFrom(now);
    const unsure: ChunkName[] = [];
    const missing: ChunkName[] = [];
    let since = now;
    for (const chunk of chunks) {
      const time = this.#copies.since(chunk, node, fresh);
      if (time === undefined) (made.has(chunk) ? missing : unsure).push(chunk);
      else since = Math.min(since, time);
    }
    const ask = (from: number) => {
      const some = unsure.slice(from, from + HASHES_MAX);
      if (some.length === 0) {
        if (since < fresh)
          done(new ConcordError('NO_LEADER', `${node} has had no recent contact with the leader`), since);
        else this.#bring(node, missing, made, (error) => done(error, since));
        return;
      }
      this.#have(node, some, (error, time, flags) => {
        if (error !== null) return done(error, 0);
        since = Math.min(since, time);
        for (const [i, chunk] of some.entries())
          if (flags[i] === true) this.#copies.add(chunk, node, time);
          else missing.push(chunk);
        ask(from + HASHES_MAX);
      });
    };
    ask(0);
  }

  #bring(node: string, chunks: readonly ChunkName[], made: Made, done: Over): void {
    const bring = (chunk: ChunkName, over: Over) => {
      const bytes = made.get(chunk);
      if (bytes !== undefined) this.#give(node, bytes, over);
      else if (node === this.#host.self) this.#fetching.fetch(chunk, (error) => this.#got(chunk, error, over));
      else
        this.#fetching.read(chunk, (error, data) => {
          if (data === null) over(error);
          else this.#write(node, { chunk, data, growth: null }, over);
        });
    };
    someAtATime(chunks, BRINGING_MAX, bring, done);
  }

  /** Gives a new chunk to a node: the whole chunk when the node does not have the one that it has grown out of. */
  #give(node: string, bytes: Bytes, done: Over): void {
    const { chunk, data, growth } = bytes;
    this.#write(node, bytes, (error) => {
      if (growth === null || error === null || !WHOLE_NEEDED.has(error.code)) done(error);
      else
        this.#fetching.read(growth.before, (failed, before) => {
          if (before === null) done(failed);
          else {
            const whole = Buffer.concat([before.subarray(0, growth.kept), data]);
            this.#write(node, { chunk, data: whole, growth: null }, done);
          }
        });
    });
  }

  #got(chunk: ChunkName, error: ConcordError | null, done: (error: ConcordError | null) => void): void {
    if (error === null) this.#copies.add(chunk, this.#host.self, this.#host.time());
    done(error);
  }

  #write(node: string, bytes: Bytes, done: Over): void {
    const written = (error: ConcordError | null, time: unknown) => {
      if (error === null) {
        this.#copies.add(bytes.chunk, node, Number(time));
        this.last = node === this.#host.self ? '' : node;
      }
      done(error);
    };
    if (node === this.#host.self) this.#own.write(bytes, written);
    else this.#others.write(node, bytes, written);
  }

  #have(
    node: string,
    chunks: readonly ChunkName[],
    done: (error: ConcordError | null, time: number, flags: readonly unknown[]) => void,
  ): void {
    if (node === this.#host.self) {
      this.#own.have(chunks, (time, flags) => done(null, time, flags));
      return;
    }
    const message = (correlation: number) =>
      ({ kind: 'chunks_have', correlation, hashes: chunks.map(hashBytes) }) as const;
    this.#others.ask(node, message, (error, value) => {
      const [time, flags] = Array.isArray(value) ? value : [];
      if (error !== null || !Array.isArray(flags)) done(error ?? new ConcordError('INTERNAL'), 0, []);
      else done(null, Number(time), flags);
    });
  }
}
