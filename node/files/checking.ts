/** Checks whether the chunks of files are here and undamaged, and fetches missing or damaged ones from other nodes. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';
import type { Files } from '../services/files/files.js';
import type { Version } from '../services/files/rows.js';
import { someAtATime } from '../world/done.js';
import { type ChunkName, chunksIn, hasIndex } from './chunks.js';
import type { Fetching } from './fetching.js';
import type { OwnChunks } from './own-chunks.js';

/** Chunks that are checked at the same time. */
const TOGETHER_MAX = 2;
/** Delay before looking again whether the names of the files are there, ms. */
const NAMES_MS = 100;

/** How thorough a check is, and whether it repairs. */
export interface Look {
  /** Read all bytes, instead of only seeing whether the chunk is there. */
  readonly deep: boolean;
  /** Fetch what is missing or damaged. */
  readonly mend: boolean;
}

/** What checks have found. */
export class Findings {
  /** `checked`: chunks that were looked at. `bad`: those of them that were missing or damaged. `repaired`: the bad ones that were fetched. */
  checked = 0;
  bad = 0;
  repaired = 0;
  /** Bytes that were read here or fetched. */
  bytes = 0;
}

export class Checking {
  readonly #own: OwnChunks;
  readonly #fetching: Fetching;
  /** Called with a version when no node could give one of its chunks. */
  readonly #lost: (version: number) => void;
  readonly #alarms: TimerHeap;

  constructor(own: OwnChunks, fetching: Fetching, lost: (version: number) => void, alarms: TimerHeap) {
    this.#own = own;
    this.#fetching = fetching;
    this.#lost = lost;
    this.#alarms = alarms;
  }

  /** Checks all files, one after the other, and waits while their names are being replaced. `pause` runs between chunks. */
  all(names: () => Files | null, look: Look, findings: Findings, pause: Pause, done: () => void): void {
    const next = (after: string) => {
      const files = names();
      if (files === null) {
        this.#alarms.set(new CallbackTimer(() => next(after)), NAMES_MS);
        return;
      }
      const [path, row] = files.fileAfter(after) ?? [];
      if (path === undefined || row === undefined) done();
      else this.file(row.versions, look, findings, pause, () => this.#alarms.defer(() => next(path)));
    };
    next('');
  }

  /** Checks the versions of one file. A chunk that several versions share is checked once. */
  file(versions: readonly Version[], look: Look, findings: Findings, pause: Pause, done: () => void): void {
    const seen = new Map<ChunkName, boolean>();
    const version = ({ number, root, size }: Version, over: () => void) => {
      let isWhole = true;
      const end = () => {
        if (!isWhole && look.mend) this.#lost(number);
        over();
      };
      const chunk = (name: ChunkName, next: () => void) => {
        const known = seen.get(name);
        if (known === false) isWhole = false;
        if (known !== undefined) return next();
        this.#chunk(name, look, findings, (isThere) => {
          seen.set(name, isThere);
          if (!isThere) isWhole = false;
          pause(next);
        });
      };
      if (size === 0) return end();
      chunk(root, () => {
        if (!hasIndex(size) || !isWhole) end();
        else
          this.#own.read(root, (index) => {
            const chunks = (index && chunksIn(index, size)) ?? [];
            someAtATime(chunks, TOGETHER_MAX, chunk, end);
          });
      });
    };
    someAtATime(versions, 1, version, done);
  }

  #chunk(chunk: ChunkName, { deep, mend }: Look, findings: Findings, done: (isThere: boolean) => void): void {
    const found = (isThere: boolean, bytes: number, isRotten: boolean) => {
      findings.checked++;
      findings.bytes += bytes;
      if (isThere) return done(true);
      findings.bad++;
      if (!mend) done(false);
      else
        this.#fetching.fetch(chunk, (error, data) => {
          if (error === null) findings.repaired++;
          findings.bytes += data?.length ?? 0;
          // A chunk that has rotted must not count as being here.
          if (error !== null && isRotten) this.#own.store.spoil(chunk);
          done(error === null);
        });
    };
    if (deep) this.#own.read(chunk, (data, isRotten) => found(data !== null, data?.length ?? 0, isRotten));
    else this.#own.have([chunk], (_, [has]) => found(has === true, 0, false));
  }
}

/** Calls `next` after a while. */
export type Pause = (next: () => void) => void;
