/** Creates the spans of the OpenTelemetry messaging conventions, and passes the trace context in job headers. */

import { ConcordError } from '../../errors.js';
import { findHeaderProblem, type Header } from '../../schema/services/queues/job-headers.js';
import { ADDRESSED_JOB, type AddressedJob } from '../../schema/services/queues/jobs.js';
import { describeThrown } from '../../util/thrown-value.js';
import type { ClusterConnection } from '../session/connection.js';
import { startDeadline } from '../session/deadlines.js';
import type { SpanAttributes, SpanOptions, TelemetryApi, TelemetrySpan } from '../session/telemetry.js';
import type { CallOptions } from '../session/types.js';
import type { JobHeaders } from './job-headers.js';
import { optionOf } from './job-options.js';
import type { Task } from './types.js';

const TRACER_NAME = 'concord';
/** The values of `SpanKind` and `SpanStatusCode.ERROR` in `@opentelemetry/api`. */
const SPAN_KINDS = { client: 2, producer: 3, consumer: 4 } as const;
const STATUS_ERROR = 2;

interface TracedTask extends Pick<Task, 'id' | 'deliveries' | 'failures' | 'headers' | 'signal'> {
  readonly target: { readonly name: string };
  readonly finalState: string | undefined;
  readonly reportedFailure: unknown;
  readonly mayHaveSeenAbort: boolean;
}

export interface SendDetails<T> {
  /** True if the call can add several jobs. Default: true. */
  readonly isBatch?: boolean;
  /** False if the command cannot store headers. Default: true. */
  readonly hasHeaders?: boolean;
  /** Returns the ID of the job, if the call is not a batch. */
  idOf?(result: T): number | undefined;
}

/** Runs `send` in a span, with the span's context in the headers of the jobs. Without telemetry, just runs it. */
export function traceSend<T, O extends CallOptions | undefined>(
  connection: ClusterConnection,
  jobs: AddressedJob[],
  options: O,
  send: (jobs: AddressedJob[], options: O) => Promise<T>,
  { isBatch = true, hasHeaders = true, idOf }: SendDetails<T> = {},
): Promise<T> {
  const api = connection.settings.telemetry;
  if (api === undefined) return send(jobs, options);
  // A job whose headers already contain a trace context keeps that context.
  const links = jobs.map((job) =>
    linksTo(api, Object.fromEntries(optionOf(ADDRESSED_JOB.toFields(job).options, 'headers') ?? [])),
  );
  const [queue, otherQueue] = new Set(jobs.map(([name]) => name));
  const parent = api.context.active();
  const span = startSpan(api, connection, 'send', otherQueue === undefined ? queue : undefined, parent, {
    kind: hasHeaders && links.some(({ length }) => length === 0) ? SPAN_KINDS.producer : SPAN_KINDS.client,
    attributes: isBatch ? { 'messaging.batch.message_count': jobs.length } : {},
    links: links.flat(),
  });
  const carrier: Record<string, string> = {};
  if (hasHeaders) api.propagation.inject(api.trace.setSpan(parent, span), carrier);
  const context = Object.entries(carrier);
  return endAfter(span, async () => {
    const traced = jobs.map((job, i) => (links[i]?.length === 0 ? withHeaders(job, context) : job));
    const remainingOptions = startDeadline(connection, options);
    const result = await (traced.every((job, i) => job === jobs[i])
      ? send(jobs, options)
      : send(traced, options).catch((error: unknown) =>
          isCausedByHeaders(error) ? send(jobs, remainingOptions()) : Promise.reject(error),
        ));
    const id = isBatch ? undefined : idOf?.(result);
    if (id !== undefined) span.setAttributes({ 'messaging.message.id': String(id) });
    return result;
  });
}

/** True for a definite error that the jobs may not get without a trace context. Tracing must not make a call fail. */
function isCausedByHeaders(error: unknown): boolean {
  return error instanceof ConcordError && error.definite && error.code === 'TOO_BIG';
}

/** Adds each header of a trace context that the job does not have, as far as the limits allow. */
function withHeaders(job: AddressedJob, context: readonly Header[]): AddressedJob {
  const [queue, body, entries] = job;
  const own = optionOf(entries, 'headers') ?? [];
  let headers = own;
  for (const header of context) {
    const extended = [...headers, header];
    if (!own.some(([name]) => name === header[0]) && findHeaderProblem(extended) === undefined) headers = extended;
  }
  return headers === own
    ? job
    : [queue, body, [...entries.filter(([name]) => name !== 'headers'), ['headers', headers]]];
}

/** Runs a job's handler in a span that continues the producer's trace. */
export function traceProcess(
  api: TelemetryApi,
  connection: ClusterConnection,
  task: TracedTask,
  runHandler: () => unknown,
): Promise<unknown> {
  // The active context is that of the `work()` call, and has nothing to do with the job.
  const parent = api.propagation.extract(api.ROOT_CONTEXT, task.headers);
  const span = startSpan(api, connection, 'process', task.target.name, parent, {
    kind: SPAN_KINDS.consumer,
    attributes: {
      'messaging.message.id': String(task.id),
      'messaging.concord.message.deliveries': task.deliveries,
      'messaging.concord.message.failures': task.failures,
    },
    links: linksTo(api, task.headers),
  });
  return endAfter(span, async () => {
    const result = await api.context.with(api.trace.setSpan(parent, span), runHandler);
    if (task.reportedFailure !== undefined) recordFailure(span, task.reportedFailure);
    else if (task.finalState !== 'done' && task.mayHaveSeenAbort) recordFailure(span, task.signal.reason);
    return result;
  });
}

/** Records a span for `consume()`. It is created afterwards, because only then are its links known. */
export function traceReceive<M extends { readonly headers: JobHeaders }>(
  connection: ClusterConnection,
  queue: string,
  receiving: Promise<M[]>,
): Promise<M[]> {
  const api = connection.settings.telemetry;
  if (api === undefined) return receiving;
  const [parent, startTime] = [api.context.active(), new Date()];
  const record = (messages: readonly M[]) =>
    endAfter(
      startSpan(api, connection, 'receive', queue, parent, {
        kind: SPAN_KINDS.client,
        attributes: { 'messaging.batch.message_count': messages.length },
        links: messages.flatMap(({ headers }) => linksTo(api, headers)),
        startTime,
      }),
      () => receiving,
    );
  return receiving.then(record, () => record([]));
}

function startSpan(
  api: TelemetryApi,
  { settings }: ClusterConnection,
  operation: 'send' | 'receive' | 'process',
  queue: string | undefined,
  parent: object,
  options: SpanOptions,
): TelemetrySpan {
  const attributes: SpanAttributes = {
    'messaging.system': 'concord',
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.client.id': settings.clientId,
    ...(queue !== undefined && { 'messaging.destination.name': queue }),
    ...options.attributes,
  };
  const name = queue === undefined ? operation : `${operation} ${queue}`;
  return api.trace.getTracer(TRACER_NAME).startSpan(name, { ...options, attributes }, parent);
}

/** Returns a link to the span that created a job, or no link if the job's headers contain no trace context. */
function linksTo(api: TelemetryApi, headers: JobHeaders): { context: object }[] {
  const context = api.trace.getSpanContext(api.propagation.extract(api.ROOT_CONTEXT, headers));
  return context === undefined ? [] : [{ context }];
}

async function endAfter<T>(span: TelemetrySpan, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    recordFailure(span, error);
    throw error;
  } finally {
    span.end();
  }
}

function recordFailure(span: TelemetrySpan, error: unknown): void {
  const message = describeThrown(error);
  const type =
    error instanceof ConcordError ? error.code : (error instanceof Error && error.constructor.name) || '_OTHER';
  span.setAttributes({ 'error.type': type });
  span.setStatus({ code: STATUS_ERROR, message });
  if (error instanceof Error) span.recordException(error);
}
