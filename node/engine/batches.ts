/** The outcomes that the handlers of `queue.batch` and `line.batch` share. */
import { encode } from '../../protocol/encoding/codec.js';
import {
  type BatchFailure,
  encodeBatchResult,
  QUEUE_BATCH_SERVICE,
  SCREENING_CODES,
} from '../../protocol/schema/services/queues/queue-batches.js';
import type { Encoded } from './encoded.js';
import { NULL_VALUE } from './fast-codec.js';
import { CANCELLED } from './lanes.js';
import { type Command, type CommandPart, type OutcomeOf, type Rejection, rejection } from './service.js';

const { value: BATCH_BYTES_MAX } = QUEUE_BATCH_SERVICE.limits.batch_bytes_max;
const BATCH_TOO_BIG = rejection('TOO_BIG', `the batch has more than ${BATCH_BYTES_MAX} bytes: split it`);
export const NOT_BATCHABLE = rejection('UNKNOWN_COMMAND', 'this command cannot be part of a batch: send it alone');
export const NO_SUCH_NAME = rejection(
  'INVALID',
  "the position of the command's queue or key is beyond the batch's list",
);

const encodeResults = encodeBatchResult as (
  ...parts: Parameters<typeof encodeBatchResult>
) => Encoded<readonly [results: unknown[], failures: BatchFailure[]]>;

const VOID_OUTCOMES = SCREENING_CODES.map((code, index) => ({ argument: encode([index]), outcome: rejection(code) }));

export function rejectOversized({ body }: Command): Rejection | undefined {
  return body.length > BATCH_BYTES_MAX ? BATCH_TOO_BIG : undefined;
}

/** Returns the outcome of a `lane.void` in a batch, which the client or the leader has put in a command's place. */
export function voidOutcomeOf(body: Buffer): Rejection {
  return VOID_OUTCOMES.find(({ argument }) => argument.equals(body))?.outcome ?? CANCELLED;
}

/** Error messages are left out of the cached result, because releases word them differently and replicas must agree. */
export function combineOutcomes(parts: readonly CommandPart[]): OutcomeOf<'queue.batch'> {
  const failures: BatchFailure[] = [];
  const results = parts.map(({ outcome }, position) => {
    if (outcome.form === 'rejection') failures.push([position, outcome.code, outcome.message, outcome.details]);
    return outcome.form === 'result' ? outcome.bytes : NULL_VALUE;
  });
  const withoutMessages = failures.map(([position, code, , details]): BatchFailure => [position, code, '', details]);
  const bytes = encodeResults(results, withoutMessages);
  const firstResponse = failures.length === 0 ? bytes : encodeResults(results, failures);
  return { form: 'result', bytes, batch: { firstResponse, parts } };
}
