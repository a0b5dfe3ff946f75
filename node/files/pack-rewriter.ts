/** Removes the bytes of deleted and superseded chunks from the disk, by copying the other chunks out of their packs. */
import { type Callback, type FileError, forEachLimited, isOutOfSpace } from '../environment/callbacks.js';
import type { ChunkStore } from './chunk-store.js';
import type { ChunkHash } from './chunks.js';
import { PACK_BYTES_MAX } from './pack.js';
import { moveCost, type Pack } from './pack-set.js';
import type { Throttle } from './throttle.js';

export interface PackRewriterHost {
  /** Reads a chunk, and replaces a corrupt or unreadable local copy with that of another node. */
  repairChunk(chunk: ChunkHash, done: () => void): void;
  /** True if this node is known to have the contents of all file versions. */
  hasAllVersions(): boolean;
}

/** Receives null, or the reason for a failure and the next step. */
export type ProblemCallback = (problem: string | null) => void;

export class PackRewriter {
  readonly #host: PackRewriterHost;
  readonly #store: ChunkStore;

  constructor(host: PackRewriterHost, store: ChunkStore) {
    this.#host = host;
    this.#store = store;
  }

  /** After a success, no file holds a chunk that was deleted before the call, even after a power failure. */
  rewrite(done: ProblemCallback, throttle: Throttle = (next) => next()): void {
    // The emptiest packs go first, so that each step can use the space that the previous ones freed.
    const packs = this.#store.packsWithGarbage.sort((a, b) => a.live_bytes - b.live_bytes);
    const rewriteGroup = (group: readonly Pack[], next: Callback) =>
      this.#move(group, (error) => {
        if (!isOutOfSpace(error) || group.length === 1) next(error);
        else forEachLimited(group, 1, (pack, onMoved: Callback) => this.#move([pack], onMoved), next);
      });
    const groups = groupPacks(packs);
    const step = (group: readonly Pack[], next: Callback) =>
      group === groups[0] ? rewriteGroup(group, next) : throttle(() => rewriteGroup(group, next));
    forEachLimited(groups, 1, step, (error: FileError | null) => {
      if (error !== null) done(describeCopyFailure(error));
      else
        this.#repairUnmovedChunks(packs, () =>
          this.#deleteLeftovers((problem) => done(describeRemainingPack(packs) ?? problem)),
        );
    });
  }

  #move(packs: readonly Pack[], done: Callback): void {
    this.#store.compact({ packs, sweep: (start) => this.#store.packFiles.afterRemovals(start), done });
  }

  /** A move skips the chunks that it cannot read, and each of them keeps its pack on the disk. */
  #repairUnmovedChunks(packs: readonly Pack[], done: () => void): void {
    const unmoved = packs
      .filter(({ liveChunks }) => liveChunks > 0)
      .flatMap(({ number, chunks }) => chunks.filter((chunk) => this.#store.locate(chunk)?.file === `${number}`));
    forEachLimited(unmoved, 1, (chunk, next) => this.#host.repairChunk(chunk, () => next()), done);
  }

  #deleteLeftovers(done: ProblemCallback): void {
    // A quarantined pack may hold the last copy of a missing version.
    this.#store.packFiles.deleteLeftovers(this.#host.hasAllVersions(), (error, quarantined) => {
      if (error !== null) done(`a pack of deleted chunks could not be removed (${error.message}): check the disk`);
      else if (this.#store.hasUnreadablePacks)
        done('a pack that was unreadable at startup may hold deleted chunks: check the disk, and restart the node');
      else if (quarantined.length > 0)
        done(
          `files/${quarantined[0]} may hold deleted chunks, and stays while the node lacks file versions: let the node fetch them, or delete that file`,
        );
      else done(null);
    });
  }
}

/** Groups packs whose live chunks fill about one new pack. */
function groupPacks(packs: readonly Pack[]): Pack[][] {
  const groups: Pack[][] = [];
  let cost = Number.POSITIVE_INFINITY;
  for (const pack of packs) {
    const packCost = moveCost(pack.liveChunks, pack.live_bytes);
    if (cost + packCost > PACK_BYTES_MAX) {
      groups.push([]);
      cost = 0;
    }
    groups.at(-1)?.push(pack);
    cost += packCost;
  }
  return groups;
}

function describeRemainingPack(packs: readonly Pack[]): string | undefined {
  const pack = packs.find(({ liveChunks }) => liveChunks > 0);
  return (
    pack &&
    `files/${pack.number} holds deleted chunks beside an unreadable chunk that no reachable node has: start all nodes, check the disk, and run \`repair\``
  );
}

function describeCopyFailure(error: FileError): string {
  const advice = isOutOfSpace(error) ? 'delete more data or add disk space, then retry' : 'check the disk';
  return `the files that share their packs could not be copied (${error.message}): ${advice}`;
}
