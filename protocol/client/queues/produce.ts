/** Sends new jobs to one queue. Jobs with only the common options use commands with positional arguments. */

import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { PRIORITY } from '../../schema/services/queues/queue-model.js';
import { checkDuration, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallResponse } from '../session/types.js';
import { type EncodedJob, GROUP_WITH_DELAY, hasOnlyOptions, optionOf, toProduceResult } from './job-options.js';
import { traceSend } from './job-spans.js';
import type { JobOptions, ProduceOptions, ProduceResult } from './types.js';

export const POSITIONAL_OPTIONS = ['delay_ms', 'priority', 'expire_ms', 'dedup', 'group'] as const;

type CommandOptions = Omit<ProduceOptions, keyof JobOptions> | undefined;

/** `jobs` must not be empty. `isBatch`: the application's call can add several jobs. @throws ConcordError INVALID */
export function produceJobs(
  connection: ClusterConnection,
  target: RequestDestination,
  jobs: EncodedJob[],
  options: CommandOptions,
  isBatch = false,
): Promise<ProduceResult[]> {
  if (connection.settings.telemetry === undefined) return sendJobs(connection, target, jobs, options);
  return traceSend<ProduceResult[], CommandOptions>(
    connection,
    jobs.map((job) => [target.name, ...job]),
    options,
    (traced, callOptions) =>
      sendJobs(
        connection,
        target,
        traced.map(([_queue, body, entries]) => [body, entries]),
        callOptions,
      ),
    { isBatch, hasHeaders: !options?.every_ms, idOf: ([first]) => first?.id },
  );
}

function sendJobs(
  connection: ClusterConnection,
  target: RequestDestination,
  jobs: EncodedJob[],
  options: CommandOptions,
): Promise<ProduceResult[]> {
  const every_ms = checkDuration('every_ms', options?.every_ms);
  const group = optionOf(jobs[0]?.[1] ?? [], 'group');
  if (every_ms > 0 && jobs.some(([, entries]) => optionOf(entries, 'group') !== undefined))
    throwInvalid(GROUP_WITH_DELAY);
  if (
    !jobs.every(([, entries]) => hasOnlyOptions(entries, POSITIONAL_OPTIONS) && optionOf(entries, 'group') === group)
  ) {
    if (every_ms > 0)
      throwInvalid('`every_ms` can be combined only with `delay_ms`, `priority`, `expire_ms` and `dedup`');
    return connection.request(target, 'queue.add', [jobs], options, { toResult: decodeAddResults });
  }
  const messages = jobs.map(toPositionalMessage);
  return group === undefined
    ? connection.request(target, 'queue.produce', [messages, every_ms], options, { toResult: decodeProduceResults })
    : connection.request(target, 'queue.line', [group, messages], options, { toResult: decodeProduceResults });
}

function toPositionalMessage([body, options]: EncodedJob): ArgumentOf<'queue.produce'>[0][number] {
  return [
    body,
    optionOf(options, 'delay_ms') ?? 0,
    optionOf(options, 'priority') ?? PRIORITY.normal,
    optionOf(options, 'dedup') ?? '',
    optionOf(options, 'expire_ms') ?? 0,
  ];
}

function decodeAddResults({ value }: CallResponse<ResultOf<'queue.add'>>): ProduceResult[] {
  return value.map(toProduceResult);
}

function decodeProduceResults({ value }: CallResponse<ResultOf<'queue.produce'>>): ProduceResult[] {
  return value.map(([id, duplicate]) => ({ id, duplicate }));
}
