/** Implements the CLI commands that consume, settle and inspect queue messages. */

import type { AdministeredQueue } from '../../../../protocol/client/admin/bullmq-admin.js';
import { decodeData, encodeBullMQJob } from '../../../../protocol/client/admin/bullmq-codec.js';
import { parseListingOptions } from '../../../../protocol/client/queues/arguments.js';
import { consumeRefused } from '../../../../protocol/client/queues/chunked/receive.js';
import { decodeHeaders } from '../../../../protocol/client/queues/job-headers.js';
import {
  encodeJobOptions,
  hasOnlyOptions,
  type SingleJobOptions,
  toProduceResult,
} from '../../../../protocol/client/queues/job-options.js';
import { POSITIONAL_OPTIONS } from '../../../../protocol/client/queues/produce.js';
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import { isLateAck, toAckError } from '../../../../protocol/client/queues/workers/ack-batcher.js';
import type { Delivery } from '../../../../protocol/client/queues/workers/delivery.js';
import type { DeliveryKey } from '../../../../protocol/client/queues/workers/in-flight-messages.js';
import { ack, type Settlement } from '../../../../protocol/client/queues/workers/settlements.js';
import { problemOf } from '../../../../protocol/client/session/calls/call-errors.js';
import type {
  CallOptions,
  CallResponse,
  Cluster,
  NackResult,
  PeekOptions,
  ProduceResult,
  QueuedMessage,
} from '../../../../protocol/client/types.js';
import { decodePlainBody } from '../../../../protocol/encoding/body-value.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { parseReference } from '../../../../protocol/schema/chunked-values.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { type DeliveryReceipt, deliveryCountOf, formatReceipt } from '../../../../protocol/schema/receipt.js';
import type { AddressedJob } from '../../../../protocol/schema/services/queues/jobs.js';
import { JOB_DELIVERY } from '../../../../protocol/schema/services/queues/queue-fields.js';
import {
  type CommandCall,
  type CommandOutcome,
  outcomeOf,
  runWithReceipt,
  type SettleMessages,
} from '../../../connection/command-call.js';
import type { MessageArgument } from '../../../syntax/command-spec.js';
import {
  checkNativeJobs,
  isBullMQ,
  noteBullMQPriority,
  openQueue,
  PRODUCE_ADVICE,
  readListedJobs,
  refuseBullMQDeliveries,
  SCHEDULER_ADVICE,
} from './bullmq-queues.js';
import { sizeColumn } from './chunked-values.js';
import { JOB_FLAGS, type JobFlags, toJobOptions } from './job-flags.js';
import { identityColumns, listJobs } from './job-selection.js';
import { createJobMatcher } from './matching-jobs.js';
import { describeProduced } from './produced-text.js';

type StoredMessage = NonNullable<ResultOf<'queue.dequeue'>>;
type ConsumeResponse = ResultOf<'queue.work'>;

interface ConsumeFlags {
  readonly n?: number;
  readonly wait?: number;
  readonly visibility?: number;
  readonly 'auto-ack'?: true;
}

export async function produceMessage(
  queue: string,
  body: unknown,
  job: SingleJobOptions,
  every_ms: number,
  call: CommandCall,
) {
  if (!hasOnlyOptions(encodeJobOptions(job), POSITIONAL_OPTIONS) && every_ms > 0)
    throw new ConcordError('USAGE', '--every can be combined only with --delay, --priority, --expire and --dedup');
  if (every_ms > 0) await checkNativeJobs([queue], SCHEDULER_ADVICE, call);
  const isBullMQJob = every_ms === 0 && (await isBullMQ(queue, call));
  if (isBullMQJob && job.priority !== undefined) noteBullMQPriority(job.priority, call);
  const [storedBody, jobOptions] = isBullMQJob ? encodeBullMQJob(body, job, Date.now()) : [body, job];
  const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
    cluster.queue(queue).produce(storedBody, { ...options, ...jobOptions, every_ms }),
  );
  return toOutcome(toProducedMessage(queue, entry));
}

function toProducedMessage(queue: string, { id, duplicate, replaced, blockedBy }: ProduceResult) {
  return { queue, id, duplicate, replaced: replaced ?? null, blockedBy: blockedBy ?? null };
}

/** Returns the response, and the bodies of those of its messages that have not returned to the queue or been removed. */
export async function receiveMessages(
  queue: string,
  mode: 'consume' | 'auto-ack' | 'dequeue',
  { n = 1, wait = 0, visibility = 0 }: ConsumeFlags,
  call: CommandCall,
): Promise<{ readonly receipt: CallResponse; readonly bodyById: ReadonlyMap<number, unknown> }> {
  const cluster = await call.cluster();
  const { onError } = call;
  const start_ms = performance.now();
  let receipt: CallResponse | undefined;
  const onReceipt = (response: CallResponse) => {
    receipt = response;
  };
  // The client library requeues unacknowledged messages when the CLI exits.
  const consume = (wait_ms: number) =>
    cluster
      .queue(queue)
      .consume({ ...call.callOptions(call.node), n, wait_ms, visibility_ms: visibility, onError, onReceipt });
  const toResult = (response: CallResponse, bodyById: ReadonlyMap<number, unknown>) => ({
    receipt: response,
    bodyById,
  });
  let messages: { readonly id: number; readonly body: unknown }[];
  if (mode === 'consume') messages = await consume(wait);
  else if (call.deferAck !== undefined) {
    const deliveries = (await consume(wait)) as Delivery<unknown>[];
    if (deliveries.length > 0) call.deferAck(holdMessages(deliveries));
    messages = deliveries;
  } else {
    const options = { ...call.callOptions(call.node, wait), queue, onError };
    try {
      const toBodies = (list: readonly (readonly [id: number, body: Buffer, ...unknown[]])[]) =>
        new Map(list.map(([id, body]) => [id, decodePlainBody(body)]));
      if (mode === 'dequeue') {
        const taken = await cluster.command('queue.dequeue', [wait], options);
        return toResult(taken, toBodies(taken.value ? [taken.value] : []));
      }
      const consumed = await cluster.command('queue.consume', [n, wait, visibility, true], options);
      return toResult(consumed, toBodies(consumed.value));
    } catch (error) {
      messages = await consumeRefused(error, () =>
        consume(Math.max(0, Math.floor(start_ms + wait - performance.now()))),
      );
    }
  }
  if (receipt === undefined) throw new ConcordError('INTERNAL', 'the response to `consume` has no metadata');
  const bodyById = new Map(messages.map(({ id, body }) => [id, body]));
  for (const [id, body] of receipt.value as StoredMessage[])
    if (bodyById.has(id) && !parseReference(body)) bodyById.set(id, decodePlainBody(body));
  return toResult(receipt, bodyById);
}

/** Extends the deliveries until they are settled, because a slow reader can block the output for any time. */
function holdMessages(deliveries: readonly Delivery<unknown>[]): SettleMessages {
  const { promise, resolve } = Promise.withResolvers<void>();
  for (const delivery of deliveries) void delivery.keepDuring(promise, 0);
  return async (isWritten) => {
    resolve();
    await Promise.all(deliveries.map((delivery) => (isWritten ? delivery.ack() : delivery.returnUnstarted())));
  };
}

export async function consumeMessages(queue: string, flags: ConsumeFlags, call: CommandCall) {
  if (flags['auto-ack'] && flags.visibility !== undefined)
    throw new ConcordError(
      'USAGE',
      '--visibility cannot be combined with --auto-ack, which acknowledges each message itself',
    );
  await refuseBullMQDeliveries([queue], call);
  const receiving = receiveMessages(queue, flags['auto-ack'] ? 'auto-ack' : 'consume', flags, call);
  const { receipt, bodyById } = await call.withWaitNotice(
    `waiting for a message in ${queue}`,
    flags.wait ?? 0,
    receiving,
  );
  const messages = (receipt.value as ConsumeResponse).filter(([id]) => bodyById.has(id));
  const propertyLists = messages.map((message) => (flags['auto-ack'] ? [] : JOB_DELIVERY.toFields(message).properties));
  const headers = propertyLists
    .map((properties) => decodeHeaders(properties))
    .map((object) => (Object.keys(object).length === 0 ? null : object));
  const hasHeaders = headers.some((object) => object !== null);
  const identities = propertyLists.map(
    (properties): Pick<QueuedMessage, 'name' | 'key'> => Object.fromEntries(properties),
  );
  const identityOf = identityColumns(identities);
  const rows = messages.map(JOB_DELIVERY.toFields).map(({ id, delivery, failures }, i) => ({
    id,
    body: bodyById.get(id),
    receipt: flags['auto-ack'] ? null : formatReceipt({ group: receipt.group, queue, id, delivery }),
    deliveries: deliveryCountOf(delivery),
    failures,
    ...(hasHeaders && { headers: headers[i] }),
    ...identityOf(identities[i] ?? {}),
  }));
  return outcomeOf(receipt, rows);
}

export async function acknowledge(
  receipts: readonly DeliveryReceipt[],
  flags: JobFlags & { readonly produce?: MessageArgument },
  call: CommandCall,
): Promise<CommandOutcome<{ readonly receipt: string; readonly late: boolean }[]>> {
  const { produce } = flags;
  const jobFlag = JOB_FLAGS.find(({ name }) => flags[name] !== undefined);
  if (produce === undefined && jobFlag !== undefined)
    throw new ConcordError('USAGE', `--${jobFlag.name} needs --produce, because it applies to the new message`);
  const jobs: AddressedJob[] = produce
    ? [[produce.queue, encode(produce.body), encodeJobOptions(toJobOptions(flags))]]
    : [];
  const cluster = await call.cluster();
  const queues = new Map<string, DeliveryReceipt[]>();
  for (const delivery of receipts) {
    requireSameCluster(delivery, cluster);
    queues.set(delivery.queue, [...(queues.get(delivery.queue) ?? []), delivery]);
  }
  if (produce !== undefined && queues.size > 1)
    throw new ConcordError('USAGE', 'with --produce, all receipts must belong to the same queue');
  await refuseBullMQDeliveries(queues.keys(), call);
  if (produce !== undefined) await checkNativeJobs([produce.queue], PRODUCE_ADVICE, call);
  const notes: string[] = [];
  const rows: { receipt: string; late: boolean }[] = [];
  const errors: ConcordError[] = [];
  let lastReceipt: CallResponse | undefined;
  for (const [queue, deliveries] of queues) {
    const keys = deliveries.map(({ id, delivery }) => [id, delivery] as const);
    const { receipt, result } = await send(ack(keys, null, jobs), queue, call);
    const [added] = result.added ?? [];
    lastReceipt = receipt;
    if (produce !== undefined && added !== undefined)
      notes.push(describeProduced(toProducedMessage(produce.queue, toProduceResult(added))));
    for (const [i, key] of keys.entries()) {
      const response = result.statuses[i];
      const rejection = toAckError(queue, key, response);
      if (rejection !== undefined) errors.push(rejection);
      else rows.push({ receipt: formatReceipt(deliveries[i] as DeliveryReceipt), late: isLateAck(response) });
    }
  }
  const [first] = errors;
  if (first !== undefined) throw rows.length === 0 ? first : partialAckError(first, rows);
  const outcome = lastReceipt === undefined ? { result: rows } : outcomeOf(lastReceipt, rows);
  return notes.length === 0 ? outcome : { ...outcome, notes };
}

function partialAckError(error: ConcordError, rows: readonly { readonly receipt: string }[]): ConcordError {
  const done = rows.map(({ receipt }) => receipt);
  const message = `${problemOf(error)}; these receipts were acknowledged: ${done.join(' ')}`;
  return new ConcordError(error.code, message, { definite: false, details: { ...error.details, done } });
}

async function send<T>({ name, argument, toResult }: Settlement<T>, queue: string, call: CommandCall) {
  const receipt = await (await call.cluster()).command(name, argument, { ...call.callOptions(call.node), queue });
  return { receipt, result: toResult(receipt.value) };
}

/** Nacks, extends, rejects or throttles one message. The result of an extension is a number. */
export async function changeDelivery(
  delivery: DeliveryReceipt,
  call: CommandCall,
  change: (key: DeliveryKey) => Settlement<NackResult | number>,
) {
  const { queue, id } = delivery;
  requireSameCluster(delivery, await call.cluster());
  await refuseBullMQDeliveries([queue], call);
  const { receipt, result } = await send(change([id, delivery.delivery]), queue, call);
  const { state, again_ms } = typeof result === 'number' ? { state: 'taken', again_ms: result } : result;
  return outcomeOf(receipt, { id, state, until: state === 'dead' ? null : again_ms });
}

export function requireSameCluster(delivery: DeliveryReceipt, cluster: Cluster): void {
  const group = cluster.groupOf(delivery.queue);
  if (group === delivery.group) return;
  const text = formatReceipt(delivery);
  throw new ConcordError(
    'INVALID',
    `receipt ${text} belongs to another cluster: in this cluster, queue ${delivery.queue} is in shard ${group}`,
  );
}

type PeekSelection = Pick<PeekOptions, 'state' | 'offset' | 'reverse' | 'priority'> & {
  readonly n: number | undefined;
  readonly match?: string;
};

/** `withStacks` adds the stack trace of each message's last error. */
export async function peekMessages(
  queue: string,
  { state, n, offset = 0, reverse = false, priority, match }: PeekSelection,
  call: CommandCall,
  withStacks = false,
) {
  const [selection] = parseListingOptions({ n: 1, offset, reverse, ...(priority !== undefined && { priority }) });
  const inspector = RemoteQueueAdmin.inspectorOf((await call.cluster()).queue(queue));
  const downloads = call.isRaw ? (['body'] as const) : [];
  const accepts = match === undefined ? undefined : await createJobMatcher(queue, match, call);
  const readPage = (length: number, after: QueuedMessage<Buffer> | undefined, options: CallOptions) =>
    inspector.messages(
      { ...selection, ...(after && { after, offset: undefined }), n: length, state, downloads, accepts },
      options,
    );
  async function toRows(messages: readonly QueuedMessage<Buffer>[]) {
    const stacks = withStacks && !call.isRaw ? await inspector.stackTraces(messages, call.callOptions(call.node)) : [];
    const bullMQJobs = (await isBullMQ(queue, call)) ? await readListedJobs(queue, messages, call) : undefined;
    const identityOf = identityColumns(messages);
    const sizes = messages.map(({ body }) => parseReference(body)?.size);
    const sizeOf = sizeColumn('body', sizes, call);
    const hasJobInFlight = messages.some((message) => message.state === 'taken');
    return messages.map((message, i) => {
      const { id, state, body, deliveries, failures, until_ms, reason } = message;
      const [job, value] = [bullMQJobs?.[i], sizes[i] === undefined ? decodePlainBody(body) : null];
      return {
        ...{ id, state, body: bullMQJobs ? decodeData(value) : value, deliveries, failures: job?.failures ?? failures },
        until: state === 'delayed' || state === 'taken' ? until_ms : null,
        reason: job?.error?.reason || reason || null,
        ...(withStacks && { stack: stacks[i] || null }),
        ...identityOf(message),
        ...sizeOf(i),
        ...(hasJobInFlight && { running: message.running_ms ?? null }),
      };
    });
  }
  return listJobs({ readPage, toRows, rawValueOf: ({ body }) => body }, { n, offset }, call);
}

export async function runBulkOperation(
  queue: string,
  call: CommandCall,
  run: (queue: AdministeredQueue, options: CallOptions) => Promise<number>,
): Promise<CommandOutcome<{ readonly queue: string; readonly count: number }>> {
  const handle = await openQueue(queue, call);
  const { entry, toOutcome } = await runWithReceipt(call, (options) => run(handle, options));
  return toOutcome({ queue, count: entry });
}
