/**
 * Keeps the references to chunked values out of the read results for a client that cannot download them, because it
 * would take a reference for the value. The state machine does the same for deliveries.
 */
import { decode } from '../../protocol/encoding/codec.js';
import { parseReference, REFERENCE_PREFIX } from '../../protocol/schema/chunked-values.js';
import { findOperation, type OperationName, type ResultOf } from '../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../protocol/schema/primitives/named-values.js';
import { JOB_ROW } from '../../protocol/schema/services/queues/job-admin.js';
import { QUEUE_NAMING, queueOrDefault } from '../../protocol/schema/services/queues/queue-model.js';
import { type Encoded, encodeTyped, type ResultValue } from '../engine/encoded.js';
import { type Command, type Outcome, rejection } from '../engine/service.js';
import type { Requester } from '../network/client.js';
import { encodeOutcome, type Replica } from '../replication/replicas/replica.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { hasBullMQSettings } from '../services/queues/retention/requested-retentions.js';

type Read = Pick<Command, 'operation' | 'name'>;
type Screened = Exclude<Outcome, { form: 'pending' }>;

const bodyOf = (row: ResultOf<'queue.get'>) => row && JOB_ROW.toFields(row).body;
const everything = (value: unknown) => value;

/** What a native client would misread. It reports the reference of a result as a result error, which BullMQ ignores. */
const MISREAD_PARTS: { readonly [N in OperationName]?: (value: ResultOf<N>) => unknown } = {
  'queue.peek': everything,
  'queue.lookup': everything,
  'bullmq.job': everything,
  'bullmq.children': everything,
  'queue.get': bodyOf,
  'queue.jobs': (page) => fromPairs(page).jobs?.map(bodyOf),
};

/** Has the reply to a request screened, if that request reads a queue for a client that needs it. */
export function screenReply(client: Requester, correlation: number, { operation, name }: Read, replica: Replica): void {
  if (client.acceptsChunkedValues || !readsJobs(operation)) return;
  client.replaceReply?.(correlation, (reply) => {
    const screened = reply.ok ? screenResult({ operation, name }, reply.result, replica) : undefined;
    return screened === undefined ? reply : { ...reply, ...encodeOutcome(screened) };
  });
}

/** Returns what the client gets in place of the result `bytes`, or undefined if it understands that result. */
export function screenResult(read: Read, bytes: Buffer, { machine }: Pick<Replica, 'machine'>): Screened | undefined {
  if (!readsJobs(read.operation) || !bytes.includes(REFERENCE_PREFIX)) return undefined;
  const operation = findOperation(read.operation)?.name as OperationName;
  const queue = queueOrDefault(read.name);
  const settings = machine.service(ShardQueueService)?.lifecycle.settings.get(queue);
  const misreadPartOf = settings && hasBullMQSettings(settings) ? everything : MISREAD_PARTS[operation];
  const value = decode(bytes);
  if (!hasReference(misreadPartOf?.(value as never))) return undefined;
  if (operation === 'queue.follow') return { form: 'result', bytes: omitEvents(value as ResultOf<'queue.follow'>) };
  return rejection(
    'TOO_BIG',
    `a job of queue ${queue} has a body or result that is too large for this client: upgrade the client to Concord 0.8.0 or later`,
    { queue },
  );
}

function readsJobs(number: number): boolean {
  const { name, operation } = findOperation(number) ?? {};
  return operation?.kind === 'read' && operation.nameRule === QUEUE_NAMING && name !== 'queue.download';
}

function hasReference(value: unknown): boolean {
  return Array.isArray(value)
    ? value.some(hasReference)
    : Buffer.isBuffer(value) && parseReference(value) !== undefined;
}

/** An error would also stop the events of all later jobs. A listener reports missed events, and reads its jobs again. */
function omitEvents(page: ResultOf<'queue.follow'>): Encoded<ResultValue<'queue.follow'>> {
  const { events = [], missed = 0, ...rest } = fromPairs(page);
  const kept = events.filter((event) => !hasReference(event));
  return encodeTyped(toPairs({ ...rest, missed: missed + events.length - kept.length, events: kept }));
}
