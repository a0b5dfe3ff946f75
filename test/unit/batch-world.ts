/** Batches played on a fake cluster, in a time that passes only where a batch waits. */

import { encode } from '../../protocol/codec.js';
import type { ConcordError } from '../../protocol/errors.js';
import type { BatchClock } from '../../tui/batch/attempt.js';
import type { Batch } from '../../tui/batch/batch.js';
import type { BatchTotals, StepResult } from '../../tui/batch/ended.js';
import { parseBatch } from '../../tui/batch/read.js';
import { runBatch } from '../../tui/batch/run-batch.js';
import type { CommandContext } from '../../tui/session/call.js';
import {
  bodyOf,
  createContext,
  FakeCluster,
  FakeSupervisor,
  type PresetResponses,
  type RecordedRequest,
  statusWithout,
} from './terminal-fakes.js';

/** What a played batch came to. */
export interface BatchRunResult {
  readonly batch: Batch;
  readonly ended: readonly StepResult[];
  readonly totals: BatchTotals;
  /** Each step as `client command outcome`. */
  readonly lines: readonly string[];
}

/** How it is played. */
export interface BatchHarnessOptions {
  readonly cluster?: FakeCluster | ConcordError;
  readonly stopOnError?: boolean;
  readonly file?: string;
  /** Called before the first step, with the ways to interrupt once and twice. */
  readonly interrupts?: (interruptOnce: () => void, interruptAgain: () => void) => void;
  /** Gets the way to let time pass besides. */
  readonly clock?: (pass: (ms: number) => void) => void;
  /** Told of each session that is asked for. */
  readonly onContext?: (client: string) => void;
  /** Told of each client that vanishes. */
  readonly onVanish?: (client: string) => void;
}

/** Plays the batch in `text`, YAML unless the file is said to be another. */
export async function runBatchText(text: string, options: BatchHarnessOptions = {}): Promise<BatchRunResult> {
  const batch = parseBatch(text, options.file ?? 'b.yaml', { set: new Map() });
  const [interrupt, hurry] = [new AbortController(), new AbortController()];
  options.interrupts?.(
    () => interrupt.abort(),
    () => hurry.abort(),
  );
  const fakeClock = new InstantSleepClock();
  options.clock?.((ms) => fakeClock.advance(ms));
  const shared = createContext(options.cluster ?? createQueueCluster(), new FakeSupervisor());
  const contexts = new Map<string, CommandContext>();
  const ended: StepResult[] = [];
  const totals = await runBatch(batch, {
    context: (client) => {
      options.onContext?.(client);
      const clientContext = contexts.get(client) ?? { ...shared };
      contexts.set(client, clientContext);
      return clientContext;
    },
    vanish: (client) => {
      options.onVanish?.(client);
    },
    report: (step) => {
      ended.push(step);
      return !(options.stopOnError === true && step.outcome === 'missed');
    },
    clock: fakeClock,
    interrupt: interrupt.signal,
    forceStop: hurry.signal,
  });
  const lines = ended.map(({ client, reply, outcome }) => `${client} ${reply.command} ${outcome}`);
  return { batch, ended, totals, lines };
}

/** A cluster whose queue is a list, for real; `more` answers come first. */
export function createQueueCluster(overrides: PresetResponses = {}): FakeCluster {
  const bodies: unknown[] = [];
  return new FakeCluster({
    'queue.enqueue': (request: RecordedRequest) => bodies.push(bodyOf(request)),
    'queue.dequeue': () => (bodies.length === 0 ? null : [1, encode(bodies.shift())]),
    'queue.size': () => bodies.length,
    status: statusWithout(),
    ...overrides,
  });
}

/** A clock that jumps to the end of every pause. */
class InstantSleepClock implements BatchClock {
  #now = 0;

  now(): number {
    return this.#now;
  }

  advance(ms: number): void {
    this.#now += ms;
  }

  async sleep(ms: number, signal: AbortSignal): Promise<void> {
    // Others get their turn, as in a real pause.
    await new Promise((resolve) => setImmediate(resolve));
    if (!signal.aborted) this.advance(ms);
  }
}
