/** The errors of `backup`. The default hints of their codes concern other commands, and would mislead here. */
import { SLOW_BACKUP_ADVICE } from '../../../../protocol/backup/backup-requests.js';
import { problemOf } from '../../../../protocol/client/session/calls/call-errors.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../../../protocol/errors.js';
import { AdviceError, advice, suggest, type Text } from '../../../syntax/advice.js';

/** Errors with these codes already state their outcome and the next step. */
const SELF_EXPLAINING_CODES: ReadonlySet<ErrorCode> = new Set(['LOCAL_FILE', 'CANCELLED', 'FORBIDDEN', 'INTERNAL']);

export class BackupError extends AdviceError {
  constructor(code: ErrorCode, message: string, hint: Text, details: ErrorDetails = {}) {
    super(code, message, { definite: true, details, hint });
  }
}

/** Adds to the error of a backup that has begun what its destination now contains, and the next step. */
export function explainFailure(error: unknown, destinationState: string): unknown {
  if (!(error instanceof ConcordError) || SELF_EXPLAINING_CODES.has(error.code)) return error;
  const { code, details } = error;
  const { reason } = details;
  if (typeof reason === 'string')
    return new BackupError(
      code,
      `the node aborted the backup, because ${reason}. ${destinationState}`,
      `${SLOW_BACKUP_ADVICE}. If a local file is too slow as well, back up under less load, or enlarge the node's disk.`,
      details,
    );
  const hint =
    (error instanceof BackupError && error.hintText) ||
    advice`Run the backup again. If it fails again, run ${suggest('health')}.`;
  return new BackupError(code, `${problemOf(error)}. ${destinationState}`, hint, details);
}
