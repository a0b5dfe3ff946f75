/** Invariants of every response and every pair of replicas. Each check throws if its invariant is violated. */

import { inspect, isDeepStrictEqual } from 'node:util';
import type { Outcome } from '../../node/engine/service.js';
import { ShardQueueService } from '../../node/services/queues/queues.js';
import type { GroupMachine } from '../../node/state-machine/group-machine.js';
import { decode, encode } from '../../protocol/encoding/codec.js';
import { LIMITS } from '../../protocol/limits.js';
import { type DeclaredOperation, ERROR_RESULT } from '../../protocol/schema/operations.js';
import type { Row } from './row-store.js';

/** An upper bound on the size of a reply message excluding its result, in bytes. */
const REPLY_HEADER_BYTES = 64;

/** Formats a value as one short line. */
export function formatValue(value: unknown): string {
  const options = { depth: 6, breakLength: Number.POSITIVE_INFINITY, compact: true, maxArrayLength: 8 };
  return inspect(value, { ...options, maxStringLength: 40 })
    .replaceAll(/<Buffer((?: \w\w){8})[^>]*>/g, '<Buffer$1 ...>')
    .slice(0, 600);
}

/** Formats a command's outcome as one short line. */
export function formatOutcome(outcome: Outcome | undefined): string {
  if (outcome?.form !== 'result') return outcome?.form === 'rejection' ? outcome.code : (outcome?.form ?? '');
  return formatBytes(outcome.bytes);
}

/** Formats a MessagePack value as one short line. */
export function formatBytes(bytes: Buffer | undefined): string {
  try {
    return bytes === undefined ? 'missing' : formatValue(decode(bytes));
  } catch {
    return formatValue(bytes);
  }
}

export function checkEqual<T>(
  label: string,
  replayed: T,
  rebuilt: T,
  format: (value: T) => string = formatValue,
): void {
  if (isDeepStrictEqual(replayed, rebuilt)) return;
  throw new Error(`replicas differ in ${label}: replayed ${format(replayed)}, rebuilt ${format(rebuilt)}`);
}

export function checkRowsEqual(replayed: readonly Row[], rebuilt: readonly Row[]): void {
  for (let i = 0; i < Math.max(replayed.length, rebuilt.length); i++) {
    const [a, b] = [replayed[i], rebuilt[i]];
    if (a !== undefined && b !== undefined && a[0].equals(b[0]) && a[1].equals(b[1])) continue;
    const formatRow = (row?: Row) =>
      row ? `${JSON.stringify(row[0].toString('latin1'))} = ${formatBytes(row[1])}` : 'no row';
    throw new Error(`replicas differ in rows: replayed ${formatRow(a)}, rebuilt ${formatRow(b)}`);
  }
}

/** Collects the derived state that a node reads from a state machine for its metrics and to decide what to propose. */
export function derivedStateOf(machine: GroupMachine): unknown {
  return {
    sessions: [...machine.sessions()],
    holdings: machine.resourceUsage(),
    unplanned: [...machine.unplannedSchedules()],
    planned: [...(machine.service(ShardQueueService)?.schedules.plannedCrons() ?? [])],
    waitedFor: machine.blockedRequests(),
    rules: machine.rules.version,
  };
}

/** Checks that an outcome can be sent to a client. Returns the decoded result, or undefined if there is no result. */
export function checkOutcomeIsSendable(name: string, outcome: Outcome): unknown {
  if (outcome.form === 'pending') return undefined;
  const bytes = outcome.form === 'result' ? outcome.bytes : encode([outcome.code, outcome.message, outcome.details]);
  if (bytes.length + REPLY_HEADER_BYTES > LIMITS.frame_bytes_max)
    throw new Error(`the response to ${name} has ${bytes.length} bytes and does not fit in a frame`);
  const value = decode(bytes);
  if (outcome.form === 'result') return value;
  try {
    ERROR_RESULT.check(value);
  } catch (error) {
    throw new Error(`the error response to ${name} is malformed (${(error as Error).message}): ${formatValue(value)}`);
  }
  return undefined;
}

export function checkDeclaredResult({ name, operation }: DeclaredOperation, value: unknown): void {
  try {
    operation.result.check(value);
  } catch (error) {
    throw new Error(
      `the result of ${name} does not match its declaration (${(error as Error).message}): ${formatValue(value)}`,
    );
  }
}

/**
 * Checks that two replicas give the same response to a read that does not go through the log. Two parts of such a
 * response are documented as local to the replica: the estimated age of a queue's oldest message, and the length of a
 * page of messages, which is shorter if bodies must be read from disk.
 */
export function checkReadsEqual(name: string, replayed: Outcome, rebuilt: Outcome): void {
  if (replayed.form !== 'result' || rebuilt.form !== 'result') {
    checkEqual(name, replayed, rebuilt);
    return;
  }
  if (replayed.bytes.equals(rebuilt.bytes)) return;
  const [a, b] = [replayed, rebuilt].map(({ bytes }) => decode(withoutQueueAges(name, bytes))) as [
    unknown[],
    unknown[],
  ];
  const commonLength = Math.max(1, Math.min(a.length, b.length));
  if (name === 'queue.look' || name === 'queue.peek')
    checkEqual(name, a.slice(0, commonLength), b.slice(0, commonLength));
  else checkEqual(name, a, b);
}

/** Follows the cursor of `queue.jobs` to the end, because the length of each page is local to the replica. */
export function listAllJobs(read: (argument: Buffer) => Outcome, argument: Buffer): unknown[] {
  const jobs: unknown[] = [];
  const fieldsOf = (bytes: Buffer) => Object.fromEntries(decode(bytes) as [string, unknown][]);
  for (let selection = fieldsOf(argument); ;) {
    const outcome = read(encode(Object.entries(selection)));
    if (outcome.form !== 'result') return [...jobs, outcome];
    const { jobs: page, ...position } = fieldsOf(outcome.bytes);
    jobs.push(...(page as unknown[]));
    if (position['cursor'] === undefined) return jobs;
    selection = { ...selection, ...position };
  }
}

/** Sets the age of each queue's oldest message to 0 in the result of a read, because a replica only estimates it. */
export function withoutQueueAges(name: string, result: Buffer): Buffer {
  if (name === 'queue.find') return encode((decode(result) as unknown[]).with(4, 0));
  if (name === 'queue.counts')
    return encode((decode(result) as unknown[][]).filter(([field]) => field !== 'oldest_ms'));
  if (name !== 'queue.list' && name !== 'queue.list_scoped') return result;
  return encode((decode(result) as unknown[][]).map((row) => row.with(5, 0)));
}
