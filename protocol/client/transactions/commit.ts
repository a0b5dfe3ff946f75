/** Encodes the parts of a transaction, and sends them as one command. */
import type { WriteCondition } from '../../coherence/cache-write.js';
import { encodeCacheValue, withDecodedValue } from '../../coherence/wire.js';
import type { FieldValue } from '../../encoding/fields.js';
import { encodeValue } from '../../encoding/user-value.js';
import { ConcordError } from '../../errors.js';
import { routeOperation } from '../../schema/routing.js';
import type { AddressedJob } from '../../schema/services/queues/jobs.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import { type KeySnapshot, TRANSACTION, TRANSACTION_SERVICE, WRITE } from '../../schema/services/transactions.js';
import { findTransactionProblem } from '../../schema/transaction-rules.js';
import { encodeJob, toProduceResult } from '../queues/job-options.js';
import { traceSend } from '../queues/job-spans.js';
import { Delivery } from '../queues/workers/delivery.js';
import {
  checkFlag,
  checkLifetime,
  checkName,
  checkVersion,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { createCallEncoder } from '../session/input-limits.js';
import type { OptionNames } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { TRANSACTION_OPTIONS } from './options.js';
import type { KeyCheck, KeyWrite, MessageAck, TransactionResult, TransactionSpec } from './types.js';

const KEYS_MAX = TRANSACTION_SERVICE.limits.transaction_keys_max.value;
const MESSAGES_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export type EncodedWrite = FieldValue<typeof WRITE>;

export interface EncodedTransaction {
  readonly checks: (readonly [key: string, condition: WriteCondition])[];
  readonly writes: EncodedWrite[];
  readonly acks: { readonly delivery: Delivery<unknown>; readonly result: Buffer | null }[];
  readonly jobs: AddressedJob[];
}

/** @throws ConcordError INVALID or TOO_BIG */
export function encodeTransaction(rawSpec: TransactionSpec): EncodedTransaction {
  const spec = checkPart(TRANSACTION_OPTIONS.spec, rawSpec, 'a function, or an object such as { check, set, produce }');
  const listOf = <K extends keyof TransactionSpec>(name: K) => {
    const items = spec[name] ?? [];
    if (!Array.isArray(items))
      throwInvalid(`\`${name}\` of a transaction must be an array, got ${describeValue(items)}`);
    return [...items] as NonNullable<TransactionSpec[K]>[number][];
  };
  const [checks, sets, deletions] = [listOf('check'), listOf('set'), listOf('delete')];
  const [acks, jobs] = [listOf('ack'), listOf('produce')];
  checkPartSizes({ checks, writes: [...sets, ...deletions], acks, jobs });
  const encode = createCallEncoder();
  return {
    checks: checks.map(encodeCheck),
    writes: [...sets.map(encodeWrite), ...deletions.map(encodeDeletion)],
    acks: acks.map((ack) => encodeAck(ack, encode)),
    jobs: jobs.map((job) => encodeAddressedJob(job, encode)),
  };
}

function encodeCheck(rawCheck: KeyCheck): EncodedTransaction['checks'][number] {
  const check: { key: string; version?: number; value?: unknown } = rawCheck;
  const { key, version, value } = checkPart(TRANSACTION_OPTIONS.check, check, '{ key, version } or { key, value }');
  checkName('`key` of a check', key);
  if ((version === undefined) === (value === undefined))
    throwInvalid(`the check of key ${key} needs either \`version\` or \`value\`: for a missing key, use version 0`);
  return [key, version === undefined ? ['value', encodeCacheValue(value)] : ['version', checkVersion(version)]];
}

export function encodeWrite(write: KeyWrite): EncodedWrite {
  const { key, value, expire_ms, evictable } = checkPart(TRANSACTION_OPTIONS.write, write, '{ key, value }');
  return WRITE.toTuple({
    key: checkName('the key', key),
    value: encodeCacheValue(value),
    expire_ms: checkLifetime('expire_ms', expire_ms ?? Number.POSITIVE_INFINITY),
    evictable: checkFlag('evictable', evictable),
  });
}

export function encodeDeletion(key: string): EncodedWrite {
  return [checkName('a key to delete', key), null, 0];
}

export function encodeAck(
  ack: NonNullable<TransactionSpec['ack']>[number],
  encode = encodeValue,
): EncodedTransaction['acks'][number] {
  const expected = 'a message, a task or { message, result }';
  const { message, result } =
    ack instanceof Delivery
      ? { message: ack, result: undefined }
      : checkPart(TRANSACTION_OPTIONS.ack, ack as MessageAck, expected);
  if (!(message instanceof Delivery))
    throwInvalid(
      `a transaction can acknowledge only a message from consume() or a task, got ${describeValue(message)}`,
    );
  return { delivery: message, result: result === undefined ? null : encode(result) };
}

export function encodeAddressedJob(
  job: NonNullable<TransactionSpec['produce']>[number],
  encode = encodeValue,
): AddressedJob {
  const { queue, body } = checkPart(TRANSACTION_OPTIONS.job, job, '{ queue, body }');
  return [checkName('the queue name', queue), ...encodeJob(body, job, encode)];
}

/** An ignored key would drop a condition or a change, so every unknown key is an error. */
function checkPart<T extends object>(names: OptionNames, part: T, expected: string): T {
  if (typeof part !== 'object' || part === null || Array.isArray(part))
    throwInvalid(`invalid transaction: expected ${expected}, got ${describeValue(part)}`);
  return names.checkExact(part);
}

/** @throws ConcordError INVALID if a part has too many items */
export function checkPartSizes({ checks, writes, acks, jobs }: Record<keyof EncodedTransaction, unknown[]>): void {
  const limits = [
    [checks, KEYS_MAX, 'check'],
    [writes, KEYS_MAX, 'set or delete'],
    [acks, MESSAGES_MAX, 'acknowledge'],
    [jobs, MESSAGES_MAX, 'produce'],
  ] as const;
  for (const [{ length }, max, verb] of limits)
    if (length > max) throwInvalid(`a transaction can ${verb} up to ${max} items, got ${length}: split it`);
}

export async function commitTransaction(
  connection: ClusterConnection,
  { checks, writes, acks, jobs }: EncodedTransaction,
  options: CallOptions | undefined,
  onSnapshot?: (snapshot: KeySnapshot) => void,
): Promise<TransactionResult> {
  checkPartSizes({ checks, writes, acks, jobs });
  const receipts = acks.map(({ delivery, result }) => delivery.toTransactionAck(connection, result));
  const [name] = checks[0] ?? writes[0] ?? receipts[0] ?? jobs[0] ?? [];
  connection.checkCall(options);
  if (name === undefined) return { versions: [], jobs: [] };
  const transaction = { checks, writes, acks: receipts, jobs };
  const problem = findTransactionProblem(name, transaction);
  if (problem !== undefined) throwInvalid(problem);
  const destination = routeOperation('transaction.commit', name, connection.links.shards);
  const toArgument = (newJobs: AddressedJob[]) => TRANSACTION.toTuple({ ...transaction, jobs: newJobs });
  const policy = Delivery.settlementPolicy(acks.map(({ delivery }) => delivery));
  const send = (newJobs: AddressedJob[], callOptions: CallOptions | undefined) =>
    connection.request(destination, 'transaction.commit', toArgument(newJobs), callOptions, policy);
  const committing = jobs.length === 0 ? send(jobs, options) : traceSend(connection, jobs, options, send);
  for (const { delivery } of acks) delivery.settleWithTransaction(committing);
  try {
    const [versions, added] = await committing;
    return { versions: versions.filter((_, i) => writes[i]?.[1] !== null), jobs: added.map(toProduceResult) };
  } catch (error) {
    if (!(error instanceof ConcordError && 'snapshot' in error.details)) throw withDecodedValue(error);
    const { snapshot, ...details } = error.details;
    onSnapshot?.(snapshot as KeySnapshot);
    throw withDecodedValue(new ConcordError(error.code, error.message, { definite: error.definite, details }));
  }
}
