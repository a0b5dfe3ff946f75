/** Sends the jobs that one event loop iteration adds to the queues of a prefix as one command. */

import type { ArgumentOf } from '../../../schema/operations.js';
import type { BullMQJob } from '../../../schema/services/queues/bullmq.js';
import { isUnavailable } from './failures.js';
import { COMMAND_BYTES_MAX, COMMAND_JOBS_MAX } from './pipeline.js';

// An application's tests may replace the global with a fake.
const { setImmediate } = globalThis;

/** A job id, or the number of a refusal. */
export type Verdict = string | number;

interface TargetQueue {
  readonly name: string;
  readonly tag: string;
  readonly connection: { readonly failsFast: boolean };
  command(name: 'bullmq.add', argument: ArgumentOf<'bullmq.add'>): Promise<Verdict[]>;
}

interface Part {
  readonly queue: TargetQueue;
  readonly jobs: BullMQJob[];
  resolve(verdicts: Verdict[] | Promise<Verdict[]>): void;
}

/** A job's other fields repeat parts of its body, and stay within the room that a command has to spare. */
export const bytesOf = ([body]: BullMQJob) => body.length + 256;

export const sendAlone = (queue: TargetQueue, jobs: BullMQJob[]) => queue.command('bullmq.add', [Date.now(), jobs, []]);

export class AddBatcher {
  #iterationEnd: Promise<void> | undefined;
  readonly #batchByTag = new Map<string, { readonly parts: Part[]; count: number; bytes: number }>();

  untilIterationEnd(): Promise<void> {
    this.#iterationEnd ??= new Promise((resolve) => setImmediate(resolve)).then(() => {
      this.#iterationEnd = undefined;
    });
    return this.#iterationEnd;
  }

  /** Resolves with the verdicts of at least the first job. */
  send(queue: TargetQueue, jobs: BullMQJob[]): Promise<Verdict[]> {
    // One queue must not cancel the jobs of others.
    if (queue.connection.failsFast) return sendAlone(queue, jobs);
    const bytes = jobs.reduce((sum, job) => sum + bytesOf(job), 0);
    let batch = this.#batchByTag.get(queue.tag);
    if (
      batch === undefined ||
      batch.count + jobs.length > COMMAND_JOBS_MAX ||
      batch.bytes + bytes > COMMAND_BYTES_MAX
    ) {
      batch = { parts: [], count: 0, bytes: 0 };
      this.#batchByTag.set(queue.tag, batch);
      process.nextTick((parts: Part[]) => {
        this.#batchByTag.delete(queue.tag);
        sendTogether(parts);
      }, batch.parts);
    }
    batch.count += jobs.length;
    batch.bytes += bytes;
    return new Promise((resolve) => batch.parts.push({ queue, jobs, resolve }));
  }
}

function sendTogether(parts: readonly Part[]): void {
  const first = parts[0] as Part;
  if (parts.length === 1) {
    first.resolve(sendAlone(first.queue, first.jobs));
    return;
  }
  const all = parts.flatMap(({ queue, jobs }) =>
    jobs.map(([body, name, id, fields]): BullMQJob => [body, name, id, [...fields, ['queue', queue.name]]]),
  );
  // A full or forbidden queue ends the command early, or fails it. The other queues then send their jobs themselves.
  const response = sendAlone(first.queue, all).catch((error) =>
    isUnavailable(error) || !error.definite ? Promise.reject(error) : [],
  );
  let end = 0;
  for (const { queue, jobs, resolve } of parts) {
    const start = end;
    end += jobs.length;
    resolve(
      response.then((verdicts) =>
        verdicts.length > start ? verdicts.slice(start, start + jobs.length) : sendAlone(queue, jobs),
      ),
    );
  }
}
