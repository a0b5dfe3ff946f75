/**
 * Applies the checks that precede the log to each command of a batch. A rejected command is replaced with a
 * `lane.void`, so that the others still run, and its error is put into the response.
 */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { BatchKind } from '../../protocol/schema/batch-kinds.js';
import { OPERATIONS } from '../../protocol/schema/operations.js';
import {
  type BatchedCommand,
  type BatchFailure,
  decodeBatch,
  encodeBatch,
  encodeBatchResult,
  SCREENING_CODES,
  VOID_COMMAND,
} from '../../protocol/schema/services/queues/queue-batches.js';
import { type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import { NO_SUCH_NAME, NOT_BATCHABLE } from '../engine/batches.js';
import { validateArgument } from '../engine/validate.js';
import { type Requester, replaceResponse, toFailureFields } from '../network/client.js';
import type { Replica } from '../replication/replicas/replica.js';
import { isReleasingOwnHold } from './hold-release.js';
import { checkArgumentVersion, checkRetired } from './version-check.js';

const BATCH_OPERATION = OPERATIONS['queue.batch'];
const NOT_BATCHABLE_ERROR = new ConcordError(NOT_BATCHABLE.code, NOT_BATCHABLE.message);
const NO_SUCH_NAME_ERROR = new ConcordError(NO_SUCH_NAME.code, NO_SUCH_NAME.message);

export interface BatchChecks {
  readonly replica: Pick<Replica, 'machine' | 'suspended' | 'findOutdatedMember'>;
  checkRouting(command: BatchedCommand & { readonly group: string }): ConcordError | undefined;
  /** Undefined if the user has the permissions for the whole batch. */
  readonly checkPermissions: ((envelope: Buffer) => ConcordError | null) | undefined;
  /** Undefined if the Raft group has disk space. */
  readonly checkSpace: ((command: BatchedCommand) => ConcordError | undefined) | undefined;
}

/**
 * Checks the commands of a batch whose argument is valid. Returns undefined if all of them pass. Otherwise returns the
 * envelope to propose instead, the client to respond to, and the operations of the original commands.
 */
export function screenBatch(
  client: Requester,
  batch: Envelope,
  { findMember }: BatchKind,
  checks: BatchChecks,
): { readonly client: Requester; readonly envelope: Buffer; readonly operations: readonly number[] } | undefined {
  const { queues = [], commands = [] } = decodeBatch(batch.body) ?? {};
  let routed: BatchedCommand | undefined;
  const check = (command: BatchedCommand): ConcordError | undefined => {
    const { operation, name, body } = command;
    if (findMember(operation, body) === undefined) return checkRetired(operation) ?? NOT_BATCHABLE_ERROR;
    const denial = checks.checkPermissions && findDenial({ ...batch, ...command }, checks);
    if (denial !== undefined) return denial;
    if (routed?.operation !== operation || routed.name !== name) {
      const misrouted = checks.checkRouting({ group: batch.group, operation, name, body });
      if (misrouted !== undefined) return misrouted;
      routed = command;
    }
    const invalid = validateArgument(operation, body) ?? checkArgumentVersion(checks.replica, operation, body);
    return invalid ?? checks.checkSpace?.(command);
  };
  const errorByPosition = new Map<number, ConcordError>();
  const screened = commands.map(([queue, operation, body], position) => {
    if (operation === VOID_COMMAND.operation) return VOID_COMMAND;
    const name = queues[queue];
    const command = { operation, name: name ?? '', body };
    const error = name === undefined ? NO_SUCH_NAME_ERROR : check(command);
    if (error === undefined) return command;
    errorByPosition.set(position, error);
    const index = (SCREENING_CODES as readonly string[]).indexOf(error.code);
    return index < 0 ? VOID_COMMAND : { ...VOID_COMMAND, body: encode([index]) };
  });
  if (errorByPosition.size === 0) return undefined;
  return {
    client: replaceResponse(client, (response) =>
      response.kind === 'reply' && response.ok
        ? { ...response, result: replaceVoidErrors(response.result, errorByPosition) }
        : response,
    ),
    envelope: encodeEnvelope({ ...batch, body: encodeBatch(screened) }),
    operations: commands.map(([, operation]) => operation),
  };
}

function findDenial(command: Envelope, { checkPermissions, replica }: BatchChecks): ConcordError | undefined {
  const denial = checkPermissions?.(encodeEnvelope(command)) ?? undefined;
  const isExempt = denial !== undefined && !replica.suspended && isReleasingOwnHold(replica.machine, command);
  return isExempt ? undefined : denial;
}

/**
 * Adds the leader's messages to the errors of rejected commands. The response can be the cached one of an earlier
 * attempt, in which a command that is rejected now can have succeeded.
 */
function replaceVoidErrors(result: Buffer, errorByPosition: ReadonlyMap<number, ConcordError>): Buffer {
  let decoded: ReturnType<typeof BATCH_OPERATION.result.check>;
  try {
    decoded = BATCH_OPERATION.result.check(decode(result));
  } catch {
    // The client has reused the sequence number of another command, whose cached response this is.
    return result;
  }
  const [results, failures] = decoded;
  const replaced = failures.map((failure): BatchFailure => {
    const [position, failureCode] = failure;
    const error = errorByPosition.get(position);
    if (error === undefined || (failureCode !== 'VOID' && failureCode !== error.code)) return failure;
    const { code, message, details } = toFailureFields(error);
    return [position, code, message, details];
  });
  return encodeBatchResult(results.map(encode), replaced);
}
