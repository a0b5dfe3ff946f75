/** Checks that the chunks of files are present and intact, and fetches missing or corrupt chunks from other nodes. */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import { forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkFetcher } from './chunk-fetcher.js';
import { type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import type { LocalChunks } from './local-chunks.js';
import { isRetained } from './removed-versions.js';
import type { Throttle } from './throttle.js';

const CONCURRENT_CHECKS_MAX = 2;
/** Interval between polls for the file metadata while a snapshot is replacing it. */
const METADATA_POLL_MS = 100;

export interface ScrubOptions {
  /** If true, reads and verifies each chunk's bytes. Otherwise only checks that the chunk is present. */
  readonly deep: boolean;
  /** If true, fetches missing and corrupt chunks from other nodes. */
  readonly repair: boolean;
}

export class ScrubFindings {
  /** Chunk counts. `bad` chunks were missing or corrupt, and `repaired` counts the bad chunks that were fetched. */
  checked = 0;
  bad = 0;
  repaired = 0;
  /** Bytes read from the local disk or fetched from other nodes. */
  bytes = 0;
}

/** `isIntact` is true if the node has all chunks after the check, and after the repair if there was one. */
type OnVersionChecked = (version: VersionRow, isIntact: boolean, isRepair: boolean) => void;

export class Scrubber {
  readonly #local: LocalChunks;
  readonly #fetcher: ChunkFetcher;
  readonly #onVersionChecked: OnVersionChecked;
  readonly #timers: TimerHeap;

  constructor(local: LocalChunks, fetcher: ChunkFetcher, onVersionChecked: OnVersionChecked, timers: TimerHeap) {
    this.#local = local;
    this.#fetcher = fetcher;
    this.#onVersionChecked = onVersionChecked;
    this.#timers = timers;
  }

  /** Checks all files in order, and waits while the file metadata is being replaced. `throttle` runs between chunks. */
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
      else
        this.scrubFile(row.versions, options, findings, throttle, () => this.#timers.defer(() => next(path)), metadata);
    };
    next('');
  }

  /**
   * Checks the versions of one file. A chunk that several versions share is checked once. Stops checking
   * a version that `metadata` no longer has.
   */
  scrubFile(
    versions: readonly VersionRow[],
    options: ScrubOptions,
    findings: ScrubFindings,
    throttle: Throttle,
    done: () => void,
    metadata: () => FileService | null = () => null,
  ): void {
    const checkedChunks = new Map<ChunkHash, boolean>();
    const checkVersion = (version: VersionRow, onChecked: () => void) => {
      const { root, size } = version;
      let isIntact = true;
      const finish = () => {
        this.#onVersionChecked(version, isIntact, options.repair);
        onChecked();
      };
      const checkOnce = (name: ChunkHash, next: () => void) => {
        const wasPresent = checkedChunks.get(name);
        if (wasPresent === false) isIntact = false;
        if (wasPresent !== undefined || !isRetained(metadata(), version.number)) return next();
        this.#checkChunk(name, options, findings, (isPresent) => {
          checkedChunks.set(name, isPresent);
          if (!isPresent) isIntact = false;
          throttle(next);
        });
      };
      if (size === 0 || !isRetained(metadata(), version.number)) return finish();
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
          // A corrupt chunk that could not be replaced must not count as present.
          if (error !== null && isCorrupt) this.#local.store.discardCorrupt(chunk);
          done(error === null);
        });
    };
    if (deep) this.#local.read(chunk, (data, isCorrupt) => onResult(data !== null, data?.length ?? 0, isCorrupt));
    else this.#local.checkPresence([chunk], (_, [isPresent]) => onResult(isPresent === true, 0, false));
  }
}
