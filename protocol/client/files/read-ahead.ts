/** Shares a client's memory for reading ahead among its downloads. */
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';

/** The chunks that one download can request before the application asks for them. */
const FILE_CHUNKS_MAX = 7;
/** The chunks that the active downloads share equally. The paused downloads can keep as many again. */
const TOTAL_CHUNKS_MAX = 32;
/** A download is paused if the application has not asked for a chunk for this long. */
const PAUSED_AFTER_MS = 1000;

/** One download's part of the budget. */
export interface ReadAheadShare {
  /** Called when the application asks for a chunk. Returns how many further chunks can be requested. */
  onDemand(): number;
  /** Called when the application gets a chunk, with the number of further chunks that were requested. */
  onDelivered(aheadCount: number): void;
  close(): void;
}

export class ReadAheadBudget {
  readonly #timers: TimerHeap;
  #activeDownloads = 0;
  #pausedChunks = 0;

  constructor(timers: TimerHeap) {
    this.#timers = timers;
  }

  /** `discard` must drop the chunks that were read ahead. It is called if the download pauses and they do not fit. */
  open(discard: () => void): ReadAheadShare {
    let isActive = false;
    let wasPaused = false;
    let ahead = 0;
    let kept = 0;
    const setState = (active: boolean, keptChunks: number) => {
      this.#timers.clear(pauseTimer);
      this.#activeDownloads += Number(active) - Number(isActive);
      this.#pausedChunks += keptChunks - kept;
      isActive = active;
      kept = keptChunks;
    };
    const pauseTimer = new CallbackTimer(() => {
      const fits = this.#pausedChunks + ahead <= TOTAL_CHUNKS_MAX;
      wasPaused = true;
      setState(false, fits ? ahead : 0);
      if (!fits) discard();
    });
    return {
      onDemand: () => {
        setState(true, 0);
        // A slow application gains little from reading ahead, and its chunks could be discarded again and again.
        const limit = wasPaused ? 0 : FILE_CHUNKS_MAX;
        wasPaused = false;
        return Math.min(limit, Math.floor(TOTAL_CHUNKS_MAX / this.#activeDownloads));
      },
      onDelivered: (aheadCount) => {
        ahead = aheadCount;
        this.#timers.set(pauseTimer, PAUSED_AFTER_MS);
      },
      close: () => setState(false, 0),
    };
  }
}
