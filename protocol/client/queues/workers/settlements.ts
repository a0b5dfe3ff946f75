/**
 * Builds the command that settles a receipt, and reads its result. The library, the CLI and the gateway differ only in
 * how they send it.
 */
import type { ArgumentOf, OperationName, ResultOf } from '../../../schema/operations.js';
import type { OptionsOf } from '../../../schema/primitives/params.js';
import { ADDRESSED_JOB, type AddressedJob } from '../../../schema/services/queues/jobs.js';
import {
  EXTEND_PARAMS,
  FAIL_PARAMS,
  NACK_PARAMS,
  REJECT_PARAMS,
} from '../../../schema/services/queues/queue-delivery.js';
import { RETURN_RESULT } from '../../../schema/services/queues/queue-fields.js';
import { PRIORITY } from '../../../schema/services/queues/queue-model.js';
import { throwInvalid } from '../../session/arguments.js';
import { encoderOf } from '../../session/params.js';
import { hasOnlyOptions, optionOf } from '../job-options.js';
import type { AckResults } from './ack-batcher.js';
import { describeError } from './error-description.js';
import type { DeliveryKey } from './in-flight-messages.js';

export interface Settlement<T> {
  readonly name: OperationName;
  readonly argument: ArgumentOf<OperationName>;
  toResult(value: unknown): T;
}

export interface AckOutcome {
  readonly statuses: AckResults;
  /** The follow-up jobs. Absent if they needed only the positional command, which does not return them. */
  readonly added?: ResultOf<'queue.commit'>[1];
}

const encodeNack = encoderOf(NACK_PARAMS);
const encodeFail = encoderOf(FAIL_PARAMS);
const encodeReject = encoderOf(REJECT_PARAMS);
const encodeExtend = encoderOf(EXTEND_PARAMS);

function settlement<N extends OperationName, T>(
  name: N,
  argument: ArgumentOf<N>,
  toResult: (value: ResultOf<N>) => T,
): Settlement<T> {
  return { name, argument, toResult };
}

/** Uses the oldest command that can carry `result` and `jobs`, so that it works on as many releases as possible. */
export function ack(
  keys: readonly DeliveryKey[],
  result: Buffer | null = null,
  jobs: AddressedJob[] = [],
): Settlement<AckOutcome> {
  if (
    result === null &&
    jobs.every((job) => hasOnlyOptions(ADDRESSED_JOB.toFields(job).options, ['delay_ms', 'priority']))
  ) {
    const followUps = jobs.map(
      ([queue, body, entries]) =>
        [queue, body, optionOf(entries, 'delay_ms') ?? 0, optionOf(entries, 'priority') ?? PRIORITY.normal] as const,
    );
    return settlement('queue.ack', [[...keys], followUps], (statuses) => ({ statuses }));
  }
  const acks = keys.map((key) => [...key, result] as const);
  if (acks[0] !== undefined && acks.length === 1 && jobs.length === 0)
    return settlement('queue.finish', acks[0], (status) => ({ statuses: [status] }));
  // The second field describes only a stale receipt, for which `queue.commit` fails as a whole.
  return settlement('queue.commit', [acks, jobs], ([codes, added]) => ({
    statuses: codes.map((code) => [code, 0] as const),
    added,
  }));
}

/** The queue stores `error` as the job's last error. @throws ConcordError INVALID if the job is also released */
export function nack([id, delivery]: DeliveryKey, options: OptionsOf<typeof NACK_PARAMS>, error?: unknown) {
  const release = options.release === true;
  if (error === undefined || error === null)
    return settlement('queue.nack', encodeNack({ id, delivery, release }, options), RETURN_RESULT.toFields);
  if (release)
    throwInvalid(
      'a nack with `release` cannot store an error or a reason: pass `release` without it, or omit `release` to count a failure',
    );
  const [reason, stack] = describeError(error);
  const argument = encodeFail({ id, delivery, reason, stack }, options);
  return settlement('queue.fail', argument, RETURN_RESULT.toFields);
}

export function reject([id, delivery]: DeliveryKey, error: unknown, options?: OptionsOf<typeof REJECT_PARAMS>) {
  const [reason] = describeError(error);
  const argument = encodeReject({ id, delivery, reason }, options);
  return settlement('queue.reject', argument, (state) => ({ state, again_ms: 0 }));
}

export function extend([id, delivery]: DeliveryKey, options: OptionsOf<typeof EXTEND_PARAMS>) {
  return settlement('queue.extend', encodeExtend({ id, delivery }, options), (visibility_ms) => visibility_ms);
}

export function throttle(key: DeliveryKey, pause_ms: number, isGroupOnly: boolean) {
  return settlement('queue.throttle', [...key, pause_ms, isGroupOnly], RETURN_RESULT.toFields);
}
