/** The next step after an error, for a user of the CLI. The library's own hints name options and methods instead. */
import { CODES, type ConcordError, type ErrorCode } from '../../protocol/errors.js';

const CLI_HINTS: Partial<Record<ErrorCode, string>> = {
  TLS_NEEDED:
    'CONCORD_SECRET is unset or empty: set it, or pass --secret-file. An operator creates a secret with `user`. A node needs the cert, key and ca of its cluster.',
  LOGIN_FAILED: 'Give the whole secret, by --secret-file or CONCORD_SECRET; an operator makes a new one with `user`.',
  FORBIDDEN: 'An operator allows it with `user`, by the names of queues, locks, semaphores, keys or files.',
  NO_SUCH_USER: 'Look with `users`; to make one, say what it may do: `user name read all`.',
  USER_LIMIT: 'Remove some with `user name remove`.',
  NO_LEADER: 'Retry shortly. If the error persists, run `concord health`.',
  NO_SUCH_GROUP: 'Look at `groups` for those that there are.',
  DEADLINE: 'Allow more time with --timeout, or look at `health`.',
  INVALID: 'Look at `help` for the word.',
  QUEUE_FULL: 'Take messages out first, or purge them. Of dedup ids it has fewer with a shorter dedup-window.',
  NOT_FOUND: 'Look at those that there are with `peek`.',
  WOULD_BLOCK: 'Wait for it with --wait, or look at its holders with `lock`; at a semaphore with `sem`.',
  LOCK_TIMEOUT:
    'Allow more with --wait. A lock: look at its holders with `lock`, or take it from them with `revoke`. A semaphore: look at it with `sem`.',
  NOT_HOLDER: 'Look at its holders with `lock`, at a semaphore with `sem`; what was held may have run out.',
  NO_SUCH_SEMAPHORE: 'Make it with `sem name set n`.',
  NO_SUCH_FILE: 'Look with `ls` and `versions`; a key of the cache is read with `read`.',
  TOO_FEW_COPIES: 'Look at `nodes`: a majority has to be up, and to have room on its disks.',
  TRANSFER_FAILED: 'Look at `nodes`: the target has to be up and caught up.',
  FAULTS_OFF: 'Start the nodes with --faults: `concord --temp`, or `concord down` and then `concord up --faults`.',
  UNKNOWN_NODE: 'Type `nodes` for the list.',
  REMOVAL_BLOCKED: 'For details, run `concord doctor`.',
  NOT_RUNNING: 'Start it with `start`.',
};

/** The hint for an error, in terms of commands and flags. */
export function cliHint({ code, hint }: Pick<ConcordError, 'code' | 'hint'>): string {
  // An error can have a hint other than that of its code, which then describes its case better.
  return hint === CODES[code].hint ? (CLI_HINTS[code] ?? hint) : hint;
}
