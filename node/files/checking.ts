/** Checks whether the chunks of files are here and undamaged, and fetches missing or damaged ones from other nodes. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';
import type { FileService } from '../services/files/files.js';
import type { VersionRow } from '../services/files/rows.js';
import { forEachLimited } from '../world/done.js';
import { type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import type { ChunkFetcher } from './fetching.js';
import type { LocalChunks } from './own-chunks.js';

/** Chunks that are checked at the same time. */
const CONCURRENT_CHECKS_MAX = 2;
/** Delay before looking again whether the names of the files are there, ms. */
const METADATA_POLL_MS = 100;

/** How thorough a check is, and whether it repairs. */
export interface ScrubOptions {
  /** Read all bytes, instead of only seeing whether the chunk is there. */
  readonly deep: boolean;
  /** Fetch what is missing or damaged. */
  readonly repair: boolean;
}

/** What checks have found. */
export class ScrubFindings {
  /** `checked`: chunks that were looked at. `bad`: those of them that were missing or damaged. `repaired`: the bad ones that were fetched. */
  checked = 0;
  bad = 0;
  repaired = 0;
  /** Bytes that were read here or fetched. */
  bytes = 0;
}

export class Scrubber {
  readonly #local: LocalChunks;
  readonly #fetcher: ChunkFetcher;
  /** Called with a version when no node could give one of its chunks. */
  readonly #onVersionLost: (version: number) => void;
  readonly #timers: TimerHeap;

  constructor(local: LocalChunks, fetcher: ChunkFetcher, onVersionLost: (version: number) => void, timers: TimerHeap) {
    this.#local = local;
    this.#fetcher = fetcher;
    this.#onVersionLost = onVersionLost;
    this.#timers = timers;
  }

  /** Checks all files, one after the other, and waits while their names are being replaced. `pause` runs between chunks. */
  scrubAll(
    metadata: () => FileService | null,
    options: ScrubOptions,
    findings: ScrubFindings,
    throttle: Throttle,
    done: () => void,
  ): void {
    const next = (after: string) => {
      const files = metadata();
      if (files === null) {
        this.#timers.set(new CallbackTimer(() => next(after)), METADATA_POLL_MS);
        return;
      }
      const [path, row] = files.fileAfter(after) ?? [];
      if (path === undefined || row === undefined) done();
      else this.scrubFile(row.versions, options, findings, throttle, () => this.#timers.defer(() => next(path)));
    };
    next('');
  }

  /** Checks the versions of one file. A chunk that several versions share is checked once. */
  scrubFile(
    versions: readonly VersionRow[],
    options: ScrubOptions,
    findings: ScrubFindings,
    throttle: Throttle,
    done: () => void,
  ): void {
    const checkedChunks = new Map<ChunkHash, boolean>();
    const checkVersion = ({ number, root, size }: VersionRow, onChecked: () => void) => {
      let isIntact = true;
      const finish = () => {
        if (!isIntact && options.repair) this.#onVersionLost(number);
        onChecked();
      };
      const checkOnce = (name: ChunkHash, next: () => void) => {
        const wasPresent = checkedChunks.get(name);
        if (wasPresent === false) isIntact = false;
        if (wasPresent !== undefined) return next();
        this.#checkChunk(name, options, findings, (isPresent) => {
          checkedChunks.set(name, isPresent);
          if (!isPresent) isIntact = false;
          throttle(next);
        });
      };
      if (size === 0) return finish();
      checkOnce(root, () => {
        if (!hasIndex(size) || !isIntact) finish();
        else
          this.#local.read(root, (index) => {
            const chunks = (index && parseChunkIndex(index, size)) ?? [];
            forEachLimited(chunks, CONCURRENT_CHECKS_MAX, checkOnce, finish);
          });
      });
    };
    forEachLimited(versions, 1, checkVersion, done);
  }

  #checkChunk(
    chunk: ChunkHash,
    { deep, repair }: ScrubOptions,
    findings: ScrubFindings,
    done: (isPresent: boolean) => void,
  ): void {
    const onResult = (isPresent: boolean, bytes: number, isCorrupt: boolean) => {
      findings.checked++;
      findings.bytes += bytes;
      if (isPresent) return done(true);
      findings.bad++;
      if (!repair) done(false);
      else
        this.#fetcher.fetch(chunk, (error, data) => {
          if (error === null) findings.repaired++;
          findings.bytes += data?.length ?? 0;
          // A chunk that has rotted must not count as being here.
          if (error !== null && isCorrupt) this.#local.store.discardCorrupt(chunk);
          done(error === null);
        });
    };
    if (deep) this.#local.read(chunk, (data, isCorrupt) => onResult(data !== null, data?.length ?? 0, isCorrupt));
    else this.#local.checkPresence([chunk], (_, [isPresent]) => onResult(isPresent === true, 0, false));
  }
}

/** Calls `next` after a while. */
export type Throttle = (next: () => void) => void;
