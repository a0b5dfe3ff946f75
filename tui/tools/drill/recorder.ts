/** Records the cluster's events during a drill, as the TUI would, and adds the drill's steps and failures. */

import { executeLine } from '../../commands/runtime/execute.js';
import type { CommandContext } from '../../connection/command-call.js';
import { entriesOf } from '../../screen/raft-log-poller.js';
import type { TimedAction } from '../../screen/recording/action-codec.js';
import { buildRecording, type Recording } from '../../screen/recording/recording.js';
import type { MessageBatch } from '../../screen/state/raft-messages.js';
import type { RecordedAction } from '../../screen/state/reducer.js';
import { createEvent } from '../../screen/state/screen-state.js';
import type { Supervisor } from '../../supervisor/types.js';
import type { DrillFailure } from './report.js';

/** The queue of the background load. The recording focuses on its Raft group, whose log is read at each tick. */
const LOAD_QUEUE_NAME = 'drill';
const RAFT_LOG_COMMAND = `log 40 --group ${LOAD_QUEUE_NAME}`;
const TICK_MS = 1000;

export class DrillRecorder {
  readonly #events: TimedAction[] = [];
  readonly #stopped = new AbortController();
  #focusGroup = '';
  #startedAt = 0;

  /** Starts recording. `context` must have its own session. @throws ConcordError */
  async start(context: CommandContext): Promise<void> {
    const [cluster, supervisor] = [await context.cluster(), await context.supervisor()];
    this.#focusGroup = cluster.groupOf(LOAD_QUEUE_NAME);
    const unwatch = supervisor === null ? () => {} : this.#watchProcesses(supervisor);
    const unobserve = cluster.observe((news) => this.#record({ kind: 'observation', news }));
    const timer = setInterval(() => this.#record({ kind: 'tick' }), TICK_MS);
    this.#stopped.signal.addEventListener('abort', () => {
      clearInterval(timer);
      unobserve();
      unwatch();
    });
    void this.#pollLog(context);
  }

  readonly markStepsStart = (): void => {
    this.#startedAt = performance.now();
    this.#record({ kind: 'event', event: createEvent('process', 'drill started') });
  };

  readonly recordRaftMessages = (batch: MessageBatch): void => this.#record({ kind: 'raft-messages', batch });

  recordStep(line: string, isFailed: boolean): void {
    this.#record({ kind: 'event', event: createEvent(isFailed ? 'warn' : 'process', `drill step: ${line}`) });
  }

  /** Stops and returns the recording, which opens at the first failure, or else at the drill's first step. */
  finish(drill: string, failures: readonly DrillFailure[]): Recording {
    this.close();
    const [first] = this.#events;
    const failureEvents = failures.map(({ at_ms, text }): TimedAction => {
      const at = this.#startedAt + at_ms;
      return {
        at,
        wall: (first?.wall ?? 0) + at - (first?.at ?? 0),
        action: { kind: 'event', event: createEvent('down', text) },
      };
    });
    const recording = buildRecording(
      drill,
      [...this.#events, ...failureEvents].sort((a, b) => a.at - b.at),
    );
    recording.opensAt = failureEvents[0]?.at ?? this.#startedAt;
    recording.focus = this.#focusGroup;
    return recording;
  }

  close(): void {
    this.#stopped.abort();
  }

  #record(action: RecordedAction): void {
    if (!this.#stopped.signal.aborted) this.#events.push({ at: performance.now(), wall: Date.now(), action });
  }

  #watchProcesses(supervisor: Supervisor): () => void {
    this.#record({ kind: 'processes', nodes: supervisor.nodes });
    return supervisor.watch((nodes) => this.#record({ kind: 'processes', nodes }));
  }

  async #pollLog(context: CommandContext): Promise<void> {
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      const rows = entriesOf(await executeLine(RAFT_LOG_COMMAND, context, signal));
      if (rows.length > 0) this.#record({ kind: 'log', rows });
      await new Promise((resolve) => setTimeout(resolve, TICK_MS).unref());
    }
  }
}
