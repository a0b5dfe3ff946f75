/** The word `backup`: writes everything that a cluster holds into one file, while it works. */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { BackupWriter, KIND } from '../../protocol/backup.js';
import type { Cluster } from '../../protocol/client/index.js';
import { encode } from '../../protocol/codec.js';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { COORDINATION } from '../../protocol/groups.js';
import { FILES, HASH_BYTES } from '../../protocol/services/files.js';
import { listOf } from '../names.js';
import type { Call } from '../session/call.js';
import { size } from '../spelling.js';
import { destinationOf } from './local-file.js';
import { Meter } from './meter.js';
import { BACKUP_FILE, savePrivate } from './private-file.js';
import { row } from './row.js';

/** Bytes a second: commands come first. */
const BYTES_PER_S_MAX = 24 << 20;
/** Pause before a group is asked again that has no leader now, ms. */
const AGAIN_MS = 100;
const LEADERLESS: ReadonlySet<ErrorCode> = new Set(['NOT_LEADER', 'NO_LEADER', 'UNREACHABLE', 'STOPPING']);
const CHUNK_BYTES = FILES.limits.chunk_bytes_max.value;

/** The answers of a node to `backup`. */
interface Begun {
  readonly reading: number;
  readonly head: Buffer;
}
interface Part {
  readonly rows: Buffer;
  readonly files: readonly (readonly [root: Buffer, size: number])[];
}

export const BACKUP_WORDS = {
  backup: row({
    section: 'cluster',
    arguments: [{ name: 'file', kind: 'path', help: 'a new file of this machine, or a folder' }],
    flags: [{ name: 'force', kind: 'switch', help: 'replace an existing file even if it is not a backup' }],
    effect: 'changes',
    returns: '{file, bytes, groups, chunks, missing}',
    help: 'write everything that the cluster holds into a file',
    text: 'The cluster works on meanwhile. `concord-node setup --from file` begins a new cluster with it. The key of the cluster is not in it. Only its owner can read the file (mode 0600). missing: chunks of files that no node could supply.',
    examples: ['backup monday.backup'],
    shown: 'record',
    async run({ arguments: { file }, flags }, call) {
      const cluster = await call.cluster();
      const away = await flushed(cluster, call);
      const backup = new Backup(cluster, call);
      const destination = await destinationOf('concord.backup', file);
      try {
        await savePrivate(() => Readable.from(backup.pieces(), { objectMode: false }), destination, {
          kind: BACKUP_FILE,
          force: flags.force === true,
          signal: call.asking(undefined).signal,
        });
      } finally {
        call.meter('');
      }
      const { bytes, groups, chunks, missing } = backup;
      const notes: string[] = [];
      if (away.length > 0)
        notes.push(`the cache of ${listOf(away)} could not be flushed: its last writes may not be in the backup`);
      if (missing > 0)
        notes.push(
          `no node could supply ${missing} of ${chunks + missing} file chunks, so the backup lacks them: run \`verify\` to list the affected files`,
        );
      return {
        result: { file: destination.file, bytes, groups, chunks, missing },
        ...(notes.length === 0 ? {} : { notes }),
      };
    },
    said: ({ file, bytes, missing }) =>
      `${missing > 0 ? 'everything except the missing chunks' : 'all of it'} is in ${file}, ${size(bytes)}`,
  }),
} as const;

/** Has what is only in the memory of caches written down. Returns the nodes that could not be asked. */
async function flushed(cluster: Cluster, call: Call): Promise<string[]> {
  const away: string[] = [];
  const flush = async ({ id }: { readonly id: string }) => {
    await cluster.admin('cache', { flush: true }, call.asking(id)).catch((error: unknown) => {
      if (!(error instanceof ConcordError) || error.code === 'CANCELLED' || error.code === 'FORBIDDEN') throw error;
      away.push(id);
    });
  };
  await Promise.all(cluster.members.map(flush));
  return away.sort();
}

/** One backup, as it is made. */
class Backup {
  bytes = 0;
  groups = 0;
  chunks = 0;
  /** Chunks that a file version names and no node could supply. */
  missing = 0;
  readonly #cluster: Cluster;
  readonly #call: Call;
  readonly #writer = new BackupWriter();
  readonly #since = performance.now();
  readonly #meter = new Meter(this.#since);

  constructor(cluster: Cluster, call: Call) {
    this.#cluster = cluster;
    this.#call = call;
  }

  async *pieces(): AsyncGenerator<Buffer, void, undefined> {
    const shards = this.#cluster.groups.filter((group) => group !== COORDINATION);
    yield this.#writer.begin('concord', shards.length);
    const files: Part['files'][number][] = [];
    // What shards hold may name sessions and locks, which then have to be known: so those who know them come last.
    for (const group of [...shards, COORDINATION]) {
      for await (const piece of this.#group(group, files)) yield await this.#paced(piece);
      this.groups++;
    }
    for await (const chunk of this.#chunksOf(files)) {
      yield await this.#paced(this.#writer.add(KIND.chunk, chunk));
      this.chunks++;
    }
    yield await this.#paced(this.#writer.end());
  }

  async *#group(group: string, files: Part['files'][number][]): AsyncGenerator<Buffer, void, undefined> {
    const { node, begun } = await this.#begin(group);
    yield this.#writer.add(KIND.group, encode([group, begun.head]));
    for (;;) {
      const part = (await this.#ask({ reading: begun.reading }, node)) as Part;
      if (part.rows.length > 0) yield this.#writer.add(KIND.rows, part.rows);
      else if (part.files.length === 0) return;
      files.push(...part.files);
    }
  }

  /** Asks the leader of a group, who may change. */
  async #begin(group: string): Promise<{ readonly node: string; readonly begun: Begun }> {
    const end = performance.now() + this.#call.timeout_ms;
    for (;;) {
      const leader = this.#cluster.leaderOf(group);
      try {
        const asking = this.#call.asking(leader === '' ? undefined : leader);
        const { node, value } = await this.#cluster.admin('backup', { group }, asking);
        return { node, begun: value as Begun };
      } catch (error) {
        if (!(error instanceof ConcordError) || !LEADERLESS.has(error.code) || performance.now() > end) throw error;
      }
      await sleep(AGAIN_MS);
    }
  }

  /** The chunks of these files, each once, checked. */
  async *#chunksOf(files: Part['files']): AsyncGenerator<Buffer, void, undefined> {
    const seen = new Set<string>();
    const indexes = new Set<string>();
    for (const [root, bytes] of files) {
      // Of an empty file no node has any bytes.
      if (bytes === 0) continue;
      // An index can also be the content of another file, so having seen the chunk does not mean having followed it.
      const isNewIndex = bytes > CHUNK_BYTES && addNew(indexes, root);
      const isNewChunk = addNew(seen, root);
      if (!isNewIndex && !isNewChunk) continue;
      const first = await this.#chunk(root);
      if (isNewChunk) yield* this.#orCountMissing(first);
      // The root of a file of several chunks is the list of their hashes.
      for (const hash of isNewIndex ? hashesIn(first, bytes) : [])
        if (addNew(seen, hash)) yield* this.#orCountMissing(await this.#chunk(hash));
    }
  }

  *#orCountMissing(chunk: Buffer | null): Generator<Buffer, void, undefined> {
    if (chunk === null) this.missing++;
    else yield chunk;
  }

  /** Null if no node has the chunk. A node can be cut off from the node that has it, so all members are asked. */
  async #chunk(hash: Buffer): Promise<Buffer | null> {
    const members = this.#cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
    for (const node of [undefined, ...members]) {
      const data = (await this.#ask({ chunk: hash }, node).catch((error: unknown) => {
        if (error instanceof ConcordError && error.code === 'NO_COPY') return null;
        throw error;
      })) as Buffer | null;
      if (data === null) continue;
      if (createHash('sha256').update(data).digest().equals(hash)) return data;
      throw new ConcordError('NO_COPY', `the chunk ${hash.toString('hex')} came damaged: back up once more`);
    }
    return null;
  }

  async #ask(argument: object, node: string | undefined): Promise<unknown> {
    return (await this.#cluster.admin('backup', argument, this.#call.asking(node))).value;
  }

  /** The same piece, not before its time. */
  async #paced(piece: Buffer): Promise<Buffer> {
    this.bytes += piece.length;
    const early = (this.bytes / BYTES_PER_S_MAX) * 1000 - (performance.now() - this.#since);
    if (early > 1) await sleep(early);
    const text = this.#meter.at(performance.now(), { bytes: this.bytes, total: null });
    if (text !== null) this.#call.meter(text);
    return piece;
  }
}

/** Adds a hash to a set. Returns false if it was already there. */
function addNew(hashes: Set<string>, hash: Buffer): boolean {
  return hashes.size < hashes.add(hash.toString('latin1')).size;
}

/** The hashes in the index of a file of `bytes` bytes; none if the chunk is missing or is not such an index. */
function hashesIn(index: Buffer | null, bytes: number): Buffer[] {
  const length = Math.ceil(bytes / CHUNK_BYTES);
  if (index?.length !== length * HASH_BYTES) return [];
  return Array.from({ length }, (_, i) => index.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES));
}
