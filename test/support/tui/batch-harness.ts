/** Runs batch files against a fake cluster, with a clock that advances only when the batch waits. */

import { encode } from '../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../protocol/errors.js';
import type { CommandContext } from '../../../tui/connection/command-call.js';
import type { BatchClock } from '../../../tui/tools/batch/attempt.js';
import type { Batch } from '../../../tui/tools/batch/batch.js';
import { parseBatch } from '../../../tui/tools/batch/read.js';
import { runBatch } from '../../../tui/tools/batch/run-batch.js';
import type { BatchTotals, StepResult } from '../../../tui/tools/batch/step-result.js';
import type { StepPause } from '../../../tui/tools/batch/stepper.js';
import {
  bodyOf,
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  type PresetResponses,
  type RecordedRequest,
  statusWithNodesDown,
} from './command-fakes.js';

export interface BatchRunResult {
  readonly batch: Batch;
  readonly stepResults: readonly StepResult[];
  readonly totals: BatchTotals;
  /** One `client command outcome` line per step. */
  readonly lines: readonly string[];
}

export interface BatchHarnessOptions {
  readonly cluster?: FakeCluster | ConcordError;
  readonly stopOnError?: boolean;
  readonly pause?: StepPause;
  readonly file?: string;
  /** Called before the first step, with functions that send the first and the second interrupt. */
  readonly exposeInterrupts?: (interruptOnce: () => void, interruptAgain: () => void) => void;
  /** Receives a function with which the test can advance the clock. */
  readonly exposeAdvanceClock?: (pass: (ms: number) => void) => void;
  readonly onSessionRequest?: (client: string) => void;
  /** Called whenever a `vanish` step disconnects a client. */
  readonly onVanish?: (client: string) => void;
}

/** Parses and runs the batch file in `text`. The format is YAML unless `options.file` has another extension. */
export async function runBatchText(text: string, options: BatchHarnessOptions = {}): Promise<BatchRunResult> {
  const batch = parseBatch(text, options.file ?? 'b.yaml', { set: new Map() });
  const [interrupt, forceStop] = [new AbortController(), new AbortController()];
  options.exposeInterrupts?.(
    () => interrupt.abort(),
    () => forceStop.abort(),
  );
  const fakeClock = new InstantSleepClock();
  options.exposeAdvanceClock?.((ms) => fakeClock.advance(ms));
  const shared = createCommandContext(options.cluster ?? createQueueCluster(), new FakeSupervisor());
  const contexts = new Map<string, CommandContext>();
  const stepResults: StepResult[] = [];
  const totals = await runBatch(batch, {
    context: (client) => {
      options.onSessionRequest?.(client);
      const clientContext = contexts.get(client) ?? { ...shared };
      contexts.set(client, clientContext);
      return clientContext;
    },
    vanish: (client) => {
      options.onVanish?.(client);
    },
    report: (step) => {
      stepResults.push(step);
      return !(options.stopOnError === true && step.outcome === 'missed');
    },
    pause: options.pause,
    clock: fakeClock,
    interrupt: interrupt.signal,
    forceStop: forceStop.signal,
  });
  const lines = stepResults.map(({ client, reply, outcome }) => `${client} ${reply.command} ${outcome}`);
  return { batch, stepResults, totals, lines };
}

/** Creates a fake cluster with a working in-memory queue. `overrides` replace its default responses. */
export function createQueueCluster(overrides: PresetResponses = {}): FakeCluster {
  const bodies: unknown[] = [];
  return new FakeCluster({
    'queue.enqueue': (request: RecordedRequest) => bodies.push(bodyOf(request)),
    'queue.dequeue': () => (bodies.length === 0 ? null : [1, encode(bodies.shift())]),
    'queue.size': () => bodies.length,
    status: statusWithNodesDown(),
    ...overrides,
  });
}

/** A fake clock that completes every sleep immediately by advancing its time. */
export class InstantSleepClock implements BatchClock {
  #now = 0;

  now(): number {
    return this.#now;
  }

  advance(ms: number): void {
    this.#now += ms;
  }

  async sleep(ms: number, signal: AbortSignal): Promise<void> {
    // Yield to the event loop so that other clients can run, as they would during a real sleep.
    await new Promise((resolve) => setImmediate(resolve));
    if (!signal.aborted) this.advance(ms);
  }
}
