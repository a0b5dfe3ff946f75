/** Decides by its effect on the leader's state whether a command can use the reserve of a full disk. */

import { type FieldsOf, findOperation, OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import { fromPairs } from '../../protocol/schema/primitives/named-values.js';
import type { BullMQSettlement } from '../../protocol/schema/services/queues/bullmq.js';
import { SETTLEMENT } from '../../protocol/schema/services/queues/bullmq.js';
import { parseBullMQKey, parseBullMQQueue } from '../../protocol/schema/services/queues/bullmq-format.js';
import type { JobUpdate } from '../../protocol/schema/services/queues/job-updates.js';
import type { BatchedCommand, BatchFields } from '../../protocol/schema/services/queues/queue-batches.js';
import { WORK_ACK } from '../../protocol/schema/services/queues/queue-delivery.js';
import { DEFAULT_QUEUE } from '../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_DEFAULTS } from '../../protocol/schema/services/queues/queue-settings.js';
import { isDeletion, type Transaction } from '../../protocol/schema/services/transactions.js';
import { readArgument } from '../engine/fast-codec.js';
import type { Replica } from '../replication/replicas/replica.js';
import { toCount } from '../services/queues/bullmq/stored-jobs.js';
import { stateNameAt } from '../services/queues/core/state-names.js';
import { isForRunningJob } from '../services/queues/extensions/chunk-service.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { advancesScheduler } from '../services/transactions/run-transaction.js';
import type { GroupMachine } from '../state-machine/group-machine.js';
import { isDeclaredQueue } from './bullmq-keys.js';

/**
 * `none`: the command adds no data. `essential`: it adds the least that lets a job end, so it can be delayed but is
 * never refused. `finishing`: it adds more for an accepted job, and can use half of the reserve. `new`: it is new work.
 */
const SPACE_USES = ['none', 'essential', 'finishing', 'new'] as const;
export type SpaceUse = (typeof SPACE_USES)[number];

/** A job in flight can always store this much, for example the reason why a larger result was refused. */
const ESSENTIAL_BYTES_MAX = 1024;
/** BullMQ saves a changed delay or priority in the state of a waiting job. */
const WAITING_STATE_BYTES_MAX = 64;

type Rule<A> = (argument: A, name: string, queues: ShardQueueService, machine: GroupMachine) => SpaceUse;
type Ack = { readonly id: number; readonly result?: Buffer | null };
type NamedValues = readonly (readonly [name: string, value: Buffer | null])[];

/** The operations whose use of space depends on the state. The declaration's `grows` decides for all others. */
const RULES: { readonly [N in OperationName]?: Rule<FieldsOf<N>> } = {
  'queue.dequeue': (_, queue, queues) => classifyAcks([], 0, queue, queues),
  'queue.take': (_, queue, queues) => classifyAcks([], 0, queue, queues),
  'queue.consume': (_, queue, queues) => classifyAcks([], 0, queue, queues),
  'queue.work': ({ acks }, queue, queues) => classifyAcks(acks.map(WORK_ACK.toFields), 0, queue, queues),
  'queue.finish': (ack, queue, queues) => classifyAcks([ack], 0, queue, queues),
  'queue.ack': ({ receipts, follow_ups }, queue, queues) =>
    classifyAcks(
      receipts.map(([id]) => ({ id })),
      follow_ups.length,
      queue,
      queues,
    ),
  'queue.commit': ({ acks, jobs }, queue, queues) =>
    classifyAcks(acks.map(WORK_ACK.toFields), jobs.length, queue, queues),
  'queue.upload': (upload, queue, { lifecycle }) => (isForRunningJob(lifecycle, queue, upload) ? 'finishing' : 'new'),
  'queue.fail': () => 'essential',
  'queue.reject': () => 'essential',
  'queue.progress': classifyProgress,
  'queue.emit': classifyEvent,
  'queue.update': classifyUpdate,
  'bullmq.work': ({ settlements }) => largestOf(['essential', ...settlements.map(classifySettlement)]),
  'bullmq.change': classifyChange,
  'bullmq.stage': ({ jobs }) => (jobs?.length ? 'new' : 'none'),
  'bullmq.manage': ({ action }) => (action === 'retry' || action === 'promote' ? 'finishing' : 'none'),
  'bullmq.schedule': ({ action }) => (action === 'remove' ? 'none' : action === 'advance' ? 'finishing' : 'new'),
  'line.write': classifyKey,
  'line.update': classifyKey,
  'line.bind': classifyKey,
  'transaction.commit': classifyTransaction,
  'queue.batch': ({ queues, commands }, _name, _queues, machine) => classifyBatch(queues, commands, machine),
  'line.batch': ({ keys, commands }, _name, _queues, machine) => classifyBatch(keys, commands, machine),
};
const OPERATIONS_WITH_RULES = new Set(Object.keys(RULES).map((name) => OPERATIONS[name as OperationName].number));

/** False if the command adds no data in any state. Unlike `spaceUseOf`, this is cheap enough for every command. */
export function canUseSpace({ operation, body }: BatchedCommand): boolean {
  return OPERATIONS_WITH_RULES.has(operation) || (findOperation(operation)?.operation.grows(body) ?? false);
}

export function spaceUseOf(command: BatchedCommand, { machine, suspended }: Pick<Replica, 'machine' | 'suspended'>) {
  return classify(command, suspended ? undefined : machine);
}

function classify({ operation, name, body }: BatchedCommand, machine: GroupMachine | undefined): SpaceUse {
  const declared = findOperation(operation);
  if (declared === undefined) return 'none';
  const rule = RULES[declared.name] as Rule<unknown> | undefined;
  const argument = rule && readArgument(declared.name, body);
  const queues = machine?.service(ShardQueueService);
  if (rule && argument && machine && queues) return rule(argument, name || DEFAULT_QUEUE, queues, machine);
  return declared.operation.grows(body) ? 'new' : 'none';
}

function classifyBatch(names: readonly string[], commands: BatchFields['commands'], machine: GroupMachine): SpaceUse {
  return largestOf(
    commands.map(([name, operation, body]) => classify({ operation, name: names[name] ?? '', body }, machine)),
  );
}

/** A job can hand over to one follow-up job. More would make the backlog grow. */
function classifyAcks(acks: readonly Ack[], jobCount: number, queue: string, queues: ShardQueueService): SpaceUse {
  if (jobCount > 0)
    return jobCount <= acks.filter(({ id }) => isInFlight(queues, queue, id)).length ? 'finishing' : 'new';
  const { retention, jobTables } = queues.lifecycle;
  if (!retention.isEnabled(queue) && !jobTables.hasRowsOf(queue)) return 'none';
  return classifyJobData(Math.max(0, ...acks.map(({ result }) => result?.length ?? 0)));
}

/** A shard that has stopped its deliveries discards these events. */
function classifyEvent(_: unknown, queue: string, { lifecycle }: ShardQueueService): SpaceUse {
  return lifecycle.events.retentionOf(queue) === 0 || lifecycle.pressure.isStopped ? 'none' : 'finishing';
}

function classifyProgress(
  { id, delivery }: FieldsOf<'queue.progress'>,
  queue: string,
  queues: ShardQueueService,
): SpaceUse {
  const { sessionless, pressure } = queues.lifecycle;
  return sessionless.find(queue, id, delivery) && !pressure.isStopped
    ? 'finishing'
    : classifyEvent(null, queue, queues);
}

function classifyUpdate(update: JobUpdate, queue: string, { lifecycle, records }: ShardQueueService): SpaceUse {
  const { id = 0, delivery, body, log = [], release_ms, reject } = update;
  if (!lifecycle.hasJob(queue, id)) return id > lifecycle.ids.last(queue) ? 'new' : 'none';
  const location = lifecycle.locate(queue, id);
  const state = location === undefined ? 'completed' : stateNameAt(location);
  const saved = fromPairs(records.stateOf(queue, id));
  const stateBytes = bytesAfter(saved.state, update.state) + bytesAfter(saved.steps, update.steps);
  const stateGrowth = Math.max(0, stateBytes - bytesAfter(saved.state) - bytesAfter(saved.steps));
  const bodyGrowth = Math.max(0, (body?.length ?? 0) - (location?.page.lengthAt(location.slot) ?? 0));
  const logBytes = log.reduce((sum, line) => sum + 1 + line.length, 0);
  const growth = stateGrowth + bodyGrowth + logBytes;
  if ((release_ms ?? reject) !== undefined) return classifyJobData(growth);
  if (growth === 0) return 'none';
  // The whole state counts, because a handler can repeat a small update.
  if (state === 'taken' || delivery !== undefined)
    return bodyGrowth > 0 ? 'finishing' : classifyJobData(logBytes + (stateGrowth > 0 ? stateBytes : 0));
  if (bodyGrowth > 0) return 'new';
  // A handler need not await its last log line or progress, so those can arrive after the job has finished.
  if (state === 'completed' || (state === 'dead' && stateGrowth <= WAITING_STATE_BYTES_MAX)) return 'finishing';
  return logBytes === 0 && stateBytes <= WAITING_STATE_BYTES_MAX ? 'finishing' : 'new';
}

function classifySettlement(settlement: BullMQSettlement): SpaceUse {
  const { result, state, error } = fromPairs(SETTLEMENT.toFields(settlement).fields);
  return classifyJobData(Math.max((result?.length ?? 0) + bytesAfter(state), error?.[0].length ?? 0));
}

function classifyChange(
  { job, action, fields }: FieldsOf<'bullmq.change'>,
  queue: string,
  queues: ShardQueueService,
): SpaceUse {
  const { text = '' } = fromPairs(fields);
  const id = queues.lifecycle.identities.findId(queue, String(job)) ?? toCount(Number(job));
  if (action === 'log') return classifyUpdate({ id, log: [text] }, queue, queues);
  if (action === 'progress')
    return largestOf([
      classifyUpdate({ id, state: [['progress', Buffer.from(text)]] }, queue, queues),
      classifyEvent(null, queue, queues),
    ]);
  if (action === 'data') return classifyUpdate({ id, body: Buffer.from(text) }, queue, queues);
  return action === 'delay' || action === 'priority' || action === 'retry' ? 'finishing' : 'none';
}

/** A BullMQ worker must write cache keys of its queue to start, and to run jobs. */
function classifyKey(
  { value }: { readonly value: Buffer | null },
  key: string,
  queues: ShardQueueService,
  machine: GroupMachine,
): SpaceUse {
  if (value === null) return 'none';
  const { queue, kind, suffix } = parseBullMQKey(key) ?? {};
  if (queue === undefined || kind === 'deduplication') return 'new';
  const { messages, settings } = queues.lifecycle;
  if (!messages.find(queue)?.size && settings.get(queue) === QUEUE_DEFAULTS) return 'new';
  if (kind === 'meta' && suffix === '') return classifyJobData(value.length);
  // With the default prefix, the CLI and the gateway add BullMQ jobs to a queue that no backend has declared yet.
  return parseBullMQQueue(queue)?.hasDefaultPrefix || isDeclaredQueue(machine, queue) ? 'finishing' : 'new';
}

function classifyTransaction(transaction: Transaction, _: string, queues: ShardQueueService): SpaceUse {
  const { writes, acks, jobs } = transaction;
  if (jobs.length === 0 && writes.every(isDeletion))
    return largestOf(
      acks.map(([queue, ...ack]) => classifyAcks([WORK_ACK.toFields(ack)], 0, queue || DEFAULT_QUEUE, queues)),
    );
  const endingCount = acks.filter(([queue, id]) => isInFlight(queues, queue || DEFAULT_QUEUE, id)).length;
  return Math.max(1, jobs.length) <= endingCount + Number(advancesScheduler(transaction)) ? 'finishing' : 'new';
}

function classifyJobData(bytes: number): SpaceUse {
  return bytes <= ESSENTIAL_BYTES_MAX ? 'essential' : 'finishing';
}

function isInFlight({ lifecycle }: ShardQueueService, queue: string, id: number): boolean {
  const location = lifecycle.locate(queue, id);
  return location !== undefined && stateNameAt(location) === 'taken';
}

function bytesAfter(current: NamedValues = [], changes: NamedValues = []): number {
  let bytes = 0;
  for (const [name, value] of new Map([...current, ...changes]))
    if (value !== null) bytes += name.length + value.length;
  return bytes;
}

function largestOf(uses: readonly SpaceUse[]): SpaceUse {
  return SPACE_USES.findLast((use) => uses.includes(use)) ?? 'none';
}
