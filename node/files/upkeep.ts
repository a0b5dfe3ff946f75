/**
 * Sees to it that this node has the bytes of all versions of files, and tells the other nodes which versions it has. Versions have rising numbers, so the work
 * goes on from the last version that was looked at: it is in proportion to what is new or was found missing.
 */
import { CallbackTimer, UNSET_SLOT } from '../../protocol/alarms.js';
import type { ConcordError } from '../../protocol/errors.js';
import { FILE_SERVICE } from '../../protocol/services/files.js';
import type { Files } from '../services/files/files.js';
import type { Version } from '../services/files/rows.js';
import { someAtATime } from '../world/done.js';
import type { ChunkStore } from './chunk-store.js';
import { CHUNK_BYTES, type ChunkName, chunksIn, hasIndex } from './chunks.js';
import type { Fetching } from './fetching.js';
import type { Others } from './others.js';

/**
 * `CHUNKS_MAX`: chunks of one version that are fetched at a time. `BUSY_BYTES_MAX`: bytes of all versions that are worked on at a time, where each version
 * counts for at least `VERSION_BYTES_MIN`.
 */
const CHUNKS_MAX = 2;
const BUSY_BYTES_MAX = 4 << 20;
const VERSION_BYTES_MIN = 64 << 10;
/** Versions that are looked at in one turn when all their chunks are here. */
const LOOKS_MAX = 500;
/** Delay before what could not be fetched is tried again, ms. */
const AGAIN_MS = 5000;
/** Delay before the other nodes are told news, and before they are told only that this node has looked at further versions, ms. */
const TELL_MS = 1000;
const TELL_SAME_MS = 60_000;
const MISSING_MAX = FILE_SERVICE.limits.missing_max.value;

export interface UpkeepHost {
  readonly self: string;
  /** Names and versions as applied here; null while a snapshot replaces them. */
  names(): Files | null;
  /** Records in `c` which versions this node has. `done` hears whether that succeeded. */
  tell(upTo: number, missing: readonly number[], done: (told: boolean) => void): void;
}

export class Upkeep {
  readonly #host: UpkeepHost;
  readonly #store: ChunkStore;
  readonly #others: Others;
  readonly #fetching: Fetching;
  /** All versions up to this one have been looked at; null before the first look. */
  #upTo: number | null = null;
  /** Versions up to `#upTo` whose bytes are not all here: true while they are being fetched. */
  readonly #missing = new Map<number, boolean>();
  /** Missing versions that are to be tried again. */
  #due: number[] = [];
  #busy_bytes = 0;
  #isGoing = false;
  /** True when this node had no room for a fetched chunk. Without this, it would fetch the same chunks again and again. */
  #isFull = false;
  readonly #again = new CallbackTimer(() => {
    this.#isFull = false;
    this.retry();
  });
  readonly #telling = new CallbackTimer(() => this.#tell());
  #isTelling = false;
  /** True when there is news that the other nodes were not told yet. */
  #news = false;
  #toldUpTo = 0;

  constructor(host: UpkeepHost, store: ChunkStore, others: Others, fetching: Fetching) {
    this.#host = host;
    this.#store = store;
    this.#others = others;
    this.#fetching = fetching;
  }

  /** Versions whose bytes are not all here, as far as they have been looked at. */
  get missing(): number {
    return this.#missing.size;
  }

  /** Called when entries may have been applied. */
  look(): void {
    const names = this.#host.names();
    if (names === null) return;
    if (this.#upTo === null) this.#begin(names);
    if ((this.#upTo ?? 0) < names.last) this.#go();
  }

  /** Tries the missing versions again: another node may have their chunks by now. */
  retry(): void {
    this.#due = [...this.#missing].flatMap(([number, isUnderWay]) => (isUnderWay ? [] : [number]));
    this.#go();
  }

  /** A chunk of that version is no longer here. */
  lost(number: number): void {
    if (this.#missing.has(number) || number > (this.#upTo ?? 0)) return;
    this.#missing.set(number, false);
    this.#say(TELL_MS);
    this.retry();
  }

  /** Goes on from what this node told the others before it was restarted. */
  #begin(names: Files): void {
    const { upTo = 0, missing = [] } = names.holder(this.#host.self) ?? {};
    this.#upTo = upTo;
    this.#toldUpTo = upTo;
    for (const number of missing) this.#missing.set(number, false);
    if (this.#missing.size > 0) this.#others.alarms.set(this.#again, TELL_MS);
  }

  /** Works on the next versions, as long as there is room. */
  #go(): void {
    // `#next` may end within its own call, and then calls this again.
    if (this.#isGoing) return;
    this.#isGoing = true;
    let left = LOOKS_MAX;
    while (left > 0 && this.#next()) left--;
    this.#isGoing = false;
    if (left === 0) this.#others.alarms.defer(() => this.#go());
  }

  /** Works on one version; false when there is nothing to do now. */
  #next(): boolean {
    const names = this.#host.names();
    if (names === null || this.#isFull || this.#busy_bytes >= BUSY_BYTES_MAX) return false;
    const again = this.#due.shift();
    if (again !== undefined) {
      const version = names.version(again);
      if (version === undefined) this.#found(again, true);
      else if (this.#missing.get(again) === false) this.#complete(version);
      return true;
    }
    if (this.#missing.size >= MISSING_MAX) return false;
    const [version] = names.behind(this.#upTo ?? 0);
    this.#upTo = version?.number ?? names.last;
    if (version !== undefined) this.#complete(version);
    else if (this.#upTo > this.#toldUpTo) this.#say(TELL_SAME_MS);
    return version !== undefined;
  }

  #complete({ number, root, size, nodes }: Version): void {
    const isNews = this.#missing.has(number) || !nodes.split(' ').includes(this.#host.self);
    const bytes = Math.min(Math.max(size, VERSION_BYTES_MIN), CHUNKS_MAX * CHUNK_BYTES);
    this.#busy_bytes += bytes;
    this.#missing.set(number, true);
    const over = (error: ConcordError | null) => {
      this.#busy_bytes -= bytes;
      if (error === null) this.#found(number, isNews);
      else {
        this.#missing.set(number, false);
        this.#isFull ||= error.code === 'NO_SPACE';
        this.#say(TELL_MS);
        if (this.#again.slot === UNSET_SLOT) this.#others.alarms.set(this.#again, AGAIN_MS);
      }
      this.#go();
    };
    this.#have(size === 0 ? [] : [root], (error) => {
      if (error !== null || !hasIndex(size)) over(error);
      else
        this.#fetching.read(root, (failed, index) => {
          const chunks = index === null ? null : chunksIn(index, size);
          if (chunks === null) over(failed);
          else this.#have(chunks, over);
        });
    });
  }

  #found(number: number, isNews: boolean): void {
    this.#missing.delete(number);
    if (isNews) this.#say(TELL_MS);
  }

  /** Fetches those of the chunks that are not here. */
  #have(chunks: readonly ChunkName[], done: (error: ConcordError | null) => void): void {
    const have = (chunk: ChunkName, over: (error: ConcordError | null) => void) =>
      this.#store.has(chunk, (has) => {
        if (has) over(null);
        else this.#fetching.complete(chunk, over);
      });
    someAtATime(chunks, CHUNKS_MAX, have, done);
  }

  #say(within_ms: number): void {
    if (within_ms === TELL_MS) this.#news = true;
    const { alarms } = this.#others;
    if (this.#isTelling || (this.#telling.slot !== UNSET_SLOT && this.#telling.at_ms <= alarms.now() + within_ms))
      return;
    alarms.set(this.#telling, within_ms);
  }

  /** Tells the other nodes which versions are here. */
  #tell(): void {
    if (this.#isTelling) return;
    const all = [...this.#missing.keys()].sort((a, b) => a - b);
    const missing = all.slice(0, MISSING_MAX);
    // Only `MISSING_MAX` missing versions fit: of versions from the next missing one on, nothing is said yet.
    const upTo = (all[MISSING_MAX] ?? (this.#upTo ?? 0) + 1) - 1;
    this.#isTelling = true;
    this.#news = false;
    this.#host.tell(upTo, missing, (told) => {
      this.#isTelling = false;
      if (told) this.#toldUpTo = upTo;
      if (!told || this.#news) this.#say(TELL_MS);
      else if ((this.#upTo ?? 0) > upTo) this.#say(TELL_SAME_MS);
    });
  }
}
