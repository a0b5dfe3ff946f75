/** Reads the file chunks of a stopped node. Unlike `ChunkStore`, it never repairs or removes a pack. */

import { ChunkIndex } from '../../files/chunk-index.js';
import { type ChunkHash, matchesChunkHash } from '../../files/chunks.js';
import {
  decodePackHeader,
  isEntryIntact,
  PACK_BYTES_MAX,
  PACK_PREAMBLE_BYTES,
  type PackEntry,
  packHeaderLength,
} from '../../files/pack.js';
import { PackFiles } from '../../files/pack-files.js';
import { fromCallback } from '../startup/join.js';
import { readOnlyFiles } from './read-only-files.js';

export class ChunkReader {
  readonly #packs: PackFiles;
  readonly #chunkIndex = new ChunkIndex(() => {});

  private constructor(directory: string) {
    this.#packs = new PackFiles(readOnlyFiles, directory);
  }

  static async open(directory: string): Promise<ChunkReader> {
    const reader = new ChunkReader(directory);
    for (const pack of await fromCallback<readonly number[]>((done) => reader.#packs.list(done)))
      await reader.#indexPack(pack);
    return reader;
  }

  /** Returns null if the chunk is missing or corrupt. */
  async read(chunk: ChunkHash): Promise<Buffer | null> {
    const parts: Buffer[] = [];
    for (const { location, length } of this.#chunkIndex.piecesOf(chunk))
      parts.unshift(await this.#readBytes(location.pack.number, location.offset, length));
    const data = Buffer.concat(parts);
    return matchesChunkHash(chunk, data) ? data : null;
  }

  close(): Promise<void> {
    return new Promise((resolve) => this.#packs.close(resolve));
  }

  async #indexPack(pack: number): Promise<void> {
    const length = packHeaderLength(await this.#readBytes(pack, 0, PACK_PREAMBLE_BYTES));
    if (length === 0 || length > PACK_BYTES_MAX) return;
    const usable: PackEntry[] = [];
    for (const packed of decodePackHeader(await this.#readBytes(pack, 0, length)) ?? []) {
      // A crash during a merge of packs can leave a torn second copy of a chunk, which must not hide the intact one.
      const isDuplicate = this.#chunkIndex.get(packed.chunk) !== undefined;
      if (!isDuplicate || isEntryIntact(packed, await this.#readBytes(pack, packed.offset, packed.length)))
        usable.push(packed);
    }
    if (usable.length > 0) this.#chunkIndex.add(pack, usable);
  }

  /** Returns an empty buffer on a read error, so that the chunk counts as corrupt and another node's copy is used. */
  #readBytes(pack: number, offset: number, length: number): Promise<Buffer> {
    return fromCallback<Buffer>((done) => this.#packs.read(pack, offset, length, done)).catch(() => Buffer.alloc(0));
  }
}
