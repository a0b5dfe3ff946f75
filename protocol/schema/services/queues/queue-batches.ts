/** Declares `queue.batch`: several queue commands in one log entry, each with its own outcome. */

import { encode } from '../../../encoding/codec.js';
import { any, FieldError, type FieldValue, list, named, text, u32 } from '../../../encoding/fields.js';
import { MsgpackReader } from '../../../encoding/reader.js';
import { createScratchBuffer, MsgpackWriter } from '../../../encoding/writer.js';
import { LIMITS } from '../../../limits.js';
import { identifier, opaqueBytes } from '../../primitives/bounds.js';
import { type Argument, type Decoded, param, params } from '../../primitives/params.js';
import { type AccessRequirement, formatRequirement, NO_PERMISSION } from '../../primitives/permissions.js';
import { LANE_SERVICE } from '../lanes.js';
import { command, limit, type Operation, type OperationSpec } from '../service.js';
import { JOB_SERVICE } from './jobs.js';
import { hasFollowUps } from './queue-delivery.js';
import { DEFAULT_QUEUE } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';

const QUEUE_OPERATIONS = { ...QUEUE_SERVICE.operations, ...JOB_SERVICE.operations };

/**
 * The commands that a batch can contain. Each must respond immediately, must not be audited, and must need no
 * permission except on its own queue. Replicas of all releases must agree on this list, so once a release is
 * out, only operations with a newer `since` can be added.
 */
export const BATCHABLE_NAMES = [
  'queue.enqueue',
  'queue.enqueue_many',
  'queue.produce',
  'queue.line',
  'queue.add',
  'queue.ack',
  'queue.finish',
  'queue.nack',
  'queue.fail',
  'queue.reject',
  'queue.extend',
  'queue.progress',
] as const satisfies readonly (keyof typeof QUEUE_OPERATIONS)[];

const BATCHABLE_BY_NUMBER = new Map<number, { readonly name: string; readonly operation: Operation<unknown, unknown> }>(
  BATCHABLE_NAMES.map((name) => [QUEUE_OPERATIONS[name].number, { name, operation: QUEUE_OPERATIONS[name] }]),
);
const ACK_OPERATION = QUEUE_SERVICE.operations['queue.ack'].number;

/** One command of a batch, with the fields that its own envelope would have. */
export interface BatchedCommand {
  readonly operation: number;
  readonly name: string;
  readonly body: Buffer;
}

/**
 * The errors with which the leader can reject one command of a batch. A `lane.void` whose argument is an index into
 * this list fails with that code, so that a retry at another leader gets the same error. Only append to the list.
 */
export const SCREENING_CODES = ['NO_SPACE', 'FORBIDDEN', 'INVALID', 'TOO_BIG', 'UNKNOWN_COMMAND'] as const;

/** Takes the place of a command that the client has abandoned. It names no queue, and fails with `VOID`. */
export const VOID_COMMAND: BatchedCommand = {
  operation: LANE_SERVICE.operations['lane.void'].number,
  name: '',
  body: encode([]),
};

/** Returns a command's declaration if a batch can contain the command. Follow-up messages need other permissions. */
export function findBatchable(operation: number, body: Buffer): Operation<unknown, unknown> | undefined {
  return operation === ACK_OPERATION && hasFollowUps(body) ? undefined : BATCHABLE_BY_NUMBER.get(operation)?.operation;
}

const limits = {
  batch_commands_max: limit(1000, 'Commands in one `queue.batch`.'),
  batch_queues_max: limit(64, 'Queues that one `queue.batch` names.'),
  // This limit also bounds the work of one log entry, and keeps the result within `LIMITS.items_max`.
  batch_bytes_max: limit(60_000, 'Size of the argument of one `queue.batch`.'),
  batch_error_bytes_max: limit(
    256 << 10,
    'Total size of the errors in one `queue.batch` result. Further errors have only their code.',
  ),
};
const { batch_commands_max, batch_queues_max, batch_bytes_max, batch_error_bytes_max } = limits;

export const BATCHED_COMMAND_PARAMS = [
  param('operation', identifier('operation', u32), 'the operation number'),
  param('argument', opaqueBytes('argument', batch_bytes_max.value), 'the encoded argument'),
] as const;
const BATCHED = params(
  param('queue', identifier('queue', u32), "the position of the command's queue, counted from 0"),
  ...BATCHED_COMMAND_PARAMS,
);
const BATCH_ARGUMENT = params(
  param('queues', list(text(LIMITS.name_length_max), batch_queues_max.value), 'the queues of the commands'),
  param('commands', list(BATCHED, batch_commands_max.value), 'the commands'),
);
export const BATCH_FAILURE = params(
  param('position', u32, 'the position of the failed command in the batch'),
  param('code', text(32), 'the error code'),
  param('message', text(LIMITS.message_length_max), 'the error message, which can be empty'),
  param('details', any, 'the details of the error'),
);
export const BATCH_RESULT = params(
  param(
    'results',
    list(named('result', any), batch_commands_max.value),
    'the result of each command, or nil if it failed',
  ),
  param('failures', list(BATCH_FAILURE, batch_commands_max.value), 'the errors'),
);

export type BatchFields = Decoded<typeof BATCH_ARGUMENT>;
/** The error of one command: [position in the batch, code, message, details]. */
export type BatchFailure = FieldValue<typeof BATCH_FAILURE>;

/** Returns a command's declaration if a kind of batch can contain the command. */
export type FindMember = (operation: number, body: Buffer) => Operation<unknown, unknown> | undefined;

/** Declares an operation with the layout of `queue.batch`, which needs the permissions and the space of its commands. */
export function declareBatch<L extends Argument, R>(
  number: number,
  findMember: FindMember,
  spec: Omit<OperationSpec<L, R>, 'needs' | 'grows'>,
) {
  const grows = (body: Buffer) =>
    decodeBatch(body)
      ?.commands.map(BATCHED.toFields)
      .some(({ operation, argument }) => findMember(operation, argument)?.grows(argument)) ?? true;
  const declared = command<L, R>(number, { ...spec, needs: NO_PERMISSION, grows });
  return { ...declared, needs: (body: Buffer) => batchAccess(body, findMember) } as typeof declared;
}

const BATCH_OPERATION = declareBatch(195, findBatchable, {
  since: 4,
  argument: BATCH_ARGUMENT,
  result: BATCH_RESULT,
  description: `Runs several commands for the queues of one shard, in order. Each command succeeds or fails as if it had been sent alone, also if it is invalid or forbidden, or needs disk space. Waiting consumers are served after the last command. Argument: The operations are ${BATCHABLE_NAMES.map((name) => `\`${name}\``).join(', ')}; an ack must have no follow-up messages. \`lane.void\` with the argument \`[]\` is a placeholder that fails with \`VOID\`. Any other command fails with \`UNKNOWN_COMMAND\`. Result: every error in \`failures\` is definite. Its message can be empty, for example in the response to a retry.`,
  text: (batch) => formatBatch(batch, (verb = 'void') => verb),
  summary: (batch) => formatBatch(batch, (verb = 'cancelled') => CLI_VERBS[verb] ?? verb),
});

export const QUEUE_BATCH_SERVICE = {
  home: 'shard',
  limits,
  metrics: {},
  operations: { 'queue.batch': BATCH_OPERATION },
} as const;

/** Lists each access of the commands once. The leader rejects the commands that a batch must not contain. */
function batchAccess(body: Buffer, findMember: FindMember): AccessRequirement[] {
  const batch = decodeBatch(body);
  if (batch === undefined) throw new FieldError('expected the argument of a batch');
  const needs = new Map<string, AccessRequirement>();
  for (const [queue, operation, argument] of batch.commands)
    for (const need of findMember(operation, argument)?.needs(argument, batch.queues[queue] ?? '') ?? [])
      needs.set(formatRequirement(need), need);
  return [...needs.values()];
}

const reader = new MsgpackReader('the batch');
const scratch = createScratchBuffer();

export function encodeBatch(commands: readonly BatchedCommand[]): Buffer {
  const queues: string[] = [];
  for (const { operation, name } of commands)
    if (operation !== VOID_COMMAND.operation && !queues.includes(name)) queues.push(name);
  const out = new MsgpackWriter(scratch).array(2).array(queues.length);
  for (const queue of queues) out.text(queue);
  out.array(commands.length);
  for (const { operation, name, body } of commands)
    out
      .array(3)
      .uint(Math.max(0, queues.indexOf(name)))
      .uint(operation)
      .bytes(body);
  return out.copy();
}

/** Returns undefined if `body` is not a `queue.batch` argument. The commands share memory with `body`. */
export function decodeBatch(body: Buffer): BatchFields | undefined {
  return reader.tryReadArray(body, 2, () => {
    const queues = readQueues();
    const commands: BatchFields['commands'] = [];
    for (let remaining = reader.arrayLength(batch_commands_max.value); remaining > 0; remaining--) {
      if (reader.arrayLength(3) !== 3) throw new FieldError('expected a list of 3 items');
      commands.push([reader.u32(), reader.u32(), reader.view(batch_bytes_max.value)]);
    }
    return { queues, commands };
  });
}

function readQueues(): string[] {
  const queues: string[] = [];
  for (let remaining = reader.arrayLength(batch_queues_max.value); remaining > 0; remaining--)
    queues.push(reader.text(LIMITS.name_length_max));
  return queues;
}

/** Encodes the result of a batch from the encoded result of each command. It always fits in a protocol frame. */
export function encodeBatchResult(results: readonly Buffer[], failures: readonly BatchFailure[]): Buffer {
  const out = new MsgpackWriter(scratch).array(2).array(results.length);
  for (const result of results) out.encoded(result);
  const errorsEnd = out.array(failures.length).position + batch_error_bytes_max.value;
  for (const failure of failures) {
    const [position, code] = failure;
    out.encoded(encode(out.position < errorsEnd ? failure : [position, code, '', {}]));
  }
  return out.copy();
}

/** Counts the commands of each queue by operation, such as `batch jobs: 12 produce, 3 ack; mail: 1 produce`. */
/** The CLI's verbs for the batchable operations that have another name. */
const CLI_VERBS: Readonly<Record<string, string>> = {
  enqueue_many: 'enqueue',
  add: 'produce',
  line: 'produce',
  finish: 'ack',
  fail: 'nack',
};

/** `labelOf` receives the name of an operation without its service, or undefined for a cancelled command. */
function formatBatch({ queues, commands }: BatchFields, labelOf: (verb?: string) => string): string {
  const countsByQueue = new Map<string, Map<string, number>>();
  for (const { queue, operation } of commands.map(BATCHED.toFields)) {
    const verb = BATCHABLE_BY_NUMBER.get(operation)?.name.slice('queue.'.length);
    const prefix = verb === undefined ? '' : `${queues[queue] || DEFAULT_QUEUE}: `;
    const counts = countsByQueue.get(prefix) ?? new Map<string, number>();
    countsByQueue.set(prefix, counts.set(labelOf(verb), (counts.get(labelOf(verb)) ?? 0) + 1));
  }
  const parts = [...countsByQueue].map(
    ([prefix, counts]) => prefix + [...counts].map(([verb, count]) => `${count} ${verb}`).join(', '),
  );
  return `batch ${parts.join('; ')}`;
}
