/** Finds the file contents that would survive a power failure, from the bytes on a simulated disk alone. */
import { type ChunkHash, hasIndex, splitChunkHashes } from '../../../node/files/chunks.js';
import { decodePackHeader, isEntryIntact, packHeaderLength } from '../../../node/files/pack.js';
import type { VersionRow } from '../../../node/services/files/rows.js';
import type { SimulatedMachine } from '../cluster/machine.js';
import type { SimulatedDisk } from '../environment/disk.js';

/** The bytes that a pack stores for a chunk. If `prefix` is set, they follow the first bytes of another chunk. */
interface ChunkPiece {
  readonly chunk: ChunkHash;
  readonly data: Buffer;
  readonly prefix: { readonly parent: ChunkHash; readonly parentBytes: number } | null;
}

const piecesByPack = new WeakMap<Buffer, readonly ChunkPiece[]>();

export class DiskChunks {
  readonly #machine: SimulatedMachine;
  #packs: readonly Buffer[] = [];
  #pieceByChunk = new Map<ChunkHash, ChunkPiece>();
  /** The roots of the versions that were found complete since a pack last disappeared. */
  readonly #completeRoots = new Set<ChunkHash>();

  constructor(machine: SimulatedMachine) {
    this.#machine = machine;
  }

  /** Reads the disk again. Returns true if its packs have changed. */
  refresh(): boolean {
    const { disk, id } = this.#machine;
    const packs = [...disk.durableFiles(`/${id}/files`)].flatMap(([name, bytes]) => (/^\d+$/.test(name) ? bytes : []));
    const hasOnlyGrown = this.#packs.every((pack, i) => pack === packs[i]);
    const added = hasOnlyGrown ? packs.slice(this.#packs.length) : packs;
    if (!hasOnlyGrown) {
      this.#pieceByChunk = new Map();
      this.#completeRoots.clear();
    }
    for (const pack of added) for (const piece of parsePack(pack)) this.#pieceByChunk.set(piece.chunk, piece);
    this.#packs = packs;
    return !hasOnlyGrown || added.length > 0;
  }

  /** True if the disk had all chunks of the version at the last `refresh`. */
  has({ root, size }: Pick<VersionRow, 'root' | 'size'>): boolean {
    if (this.#completeRoots.has(root)) return true;
    if (!this.#hasChunk(root)) return false;
    if (hasIndex(size) && !splitChunkHashes(this.#read(root)).every((chunk) => this.#hasChunk(chunk))) return false;
    this.#completeRoots.add(root);
    return true;
  }

  #hasChunk(chunk: ChunkHash): boolean {
    const piece = this.#pieceByChunk.get(chunk);
    return piece !== undefined && (piece.prefix === null || this.#hasChunk(piece.prefix.parent));
  }

  #read(chunk: ChunkHash): Buffer {
    const { data, prefix } = this.#pieceByChunk.get(chunk) as ChunkPiece;
    return prefix === null ? data : Buffer.concat([this.#read(prefix.parent).subarray(0, prefix.parentBytes), data]);
  }
}

/** Lists the files that hold any of these texts, and those in `directory` that would after a power failure. */
export function findOnDisk(disk: SimulatedDisk, directory: string, ...texts: readonly string[]): string[] {
  const current = disk.paths().map((path) => [path, disk.contents(path)] as const);
  const durable = [...disk.durableFiles(directory)].map(([name, bytes]) => [`${directory}/${name}`, bytes] as const);
  return [...current, ...durable].flatMap(([path, bytes]) => (texts.some((text) => bytes.includes(text)) ? path : []));
}

/** Returns the intact chunks of a pack. */
function parsePack(pack: Buffer): readonly ChunkPiece[] {
  let pieces = piecesByPack.get(pack);
  if (pieces !== undefined) return pieces;
  const headerBytes = packHeaderLength(pack);
  const entries = (headerBytes > 0 && decodePackHeader(pack.subarray(0, headerBytes))) || [];
  pieces = entries.flatMap((entry) => {
    const data = pack.subarray(entry.offset, entry.offset + entry.length);
    return isEntryIntact(entry, data) ? { ...entry, data } : [];
  });
  piecesByPack.set(pack, pieces);
  return pieces;
}
