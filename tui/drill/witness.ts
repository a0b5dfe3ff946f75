/** Listens beside a drill as a screen would, and makes a recording of that: with the steps of the drill, and what went wrong, where it happened. */
import type { Supervisor } from '../cluster/types.js';
import type { Context } from '../session/call.js';
import { execute } from '../session/execute.js';
import { type Recording, recordingOf } from '../session/recording.js';
import type { Told } from '../session/reducer.js';
import { event } from '../session/state.js';
import type { Timed } from '../session/told-line.js';
import type { Failure } from './report.js';

/** The queue of the load, whose group is of most interest, and how often its log is read, ms. */
const QUEUE = 'drill';
const LOG = `log 40 --group ${QUEUE}`;
const TICK_MS = 1000;

/** One who listens. */
export class Witness {
  readonly #told: Timed[] = [];
  readonly #ended = new AbortController();
  #focus = '';
  /** Since when the timeline runs. */
  #from = 0;

  /** Begins to listen. `context`: a session of its own. @throws ConcordError */
  async listen(context: Context): Promise<void> {
    const [cluster, keeper] = [await context.cluster(), await context.keeper()];
    this.#focus = cluster.groupOf(QUEUE);
    const watched = keeper === null ? () => {} : this.#watch(keeper);
    const stop = cluster.observe((news) => this.#tell({ kind: 'observation', news }));
    const timer = setInterval(() => this.#tell({ kind: 'tick' }), TICK_MS);
    this.#ended.signal.addEventListener('abort', () => {
      clearInterval(timer);
      stop();
      watched();
    });
    void this.#readLog(context);
  }

  /** The timeline begins. */
  readonly begins = (): void => {
    this.#from = performance.now();
    this.#tell({ kind: 'event', event: event('process', 'drill started') });
  };

  /** A step of the drill has ended. */
  step(line: string, isMissed: boolean): void {
    this.#tell({ kind: 'event', event: event(isMissed ? 'warn' : 'process', `drill step: ${line}`) });
  }

  /** Ends it. The recording opens where the first failure is, else where the timeline begins. */
  recording(drill: string, failures: readonly Failure[]): Recording {
    this.close();
    const [first] = this.#told;
    const failed = failures.map(({ at_ms, text }): Timed => {
      const at = this.#from + at_ms;
      return {
        at,
        wall: (first?.wall ?? 0) + at - (first?.at ?? 0),
        told: { kind: 'event', event: event('down', text) },
      };
    });
    const recording = recordingOf(
      drill,
      [...this.#told, ...failed].sort((a, b) => a.at - b.at),
    );
    recording.opens = failed[0]?.at ?? this.#from;
    recording.focus = this.#focus;
    return recording;
  }

  /** Listens no more. */
  close(): void {
    this.#ended.abort();
  }

  #tell(told: Told): void {
    if (!this.#ended.signal.aborted) this.#told.push({ at: performance.now(), wall: Date.now(), told });
  }

  #watch(keeper: Supervisor): () => void {
    this.#tell({ kind: 'processes', nodes: keeper.nodes });
    return keeper.watch((nodes) => this.#tell({ kind: 'processes', nodes }));
  }

  async #readLog(context: Context): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      const { ok, result } = await execute(LOG, context, signal);
      if (ok && Array.isArray(result)) this.#tell({ kind: 'log', rows: result });
      await new Promise((resolve) => setTimeout(resolve, TICK_MS).unref());
    }
  }
}
