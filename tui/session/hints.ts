/** The next step after an error, for a user of the CLI. The library's own hints name options and methods instead. */
import { CODES, type ConcordError, type ErrorCode } from '../../protocol/errors.js';

const CLI_HINTS: Partial<Record<ErrorCode, string>> = {
  TLS_NEEDED:
    'CONCORD_SECRET is unset or empty: set it, or pass --secret-file. An operator creates a secret with `user`. A node needs the cert, key and ca of its cluster.',
  LOGIN_FAILED:
    'Pass the complete secret with --secret-file or CONCORD_SECRET. An operator can create a new secret with `user NAME secret`.',
  FORBIDDEN:
    'Ask an operator to grant the permission with `user`. Permissions apply to queues, locks, semaphores, keys and files by name.',
  NO_SUCH_USER: 'Run `users` to list the users. To create a user, grant a permission, as in `user NAME read all`.',
  USER_LIMIT: 'Remove unused users with `user NAME remove`.',
  NO_LEADER: 'Retry shortly. If the error persists, run `concord health`.',
  NO_SUCH_GROUP: 'Run `groups` to list the Raft groups.',
  DEADLINE: 'Increase --timeout, or run `health` to check the cluster.',
  INVALID: 'Run `help COMMAND` for the valid arguments.',
  QUEUE_FULL:
    'Consume or purge messages first. If the queue has reached its limit of deduplication IDs, lower its dedup-window setting.',
  NOT_FOUND: 'Run `peek QUEUE` to list the remaining messages.',
  WOULD_BLOCK: 'Use --wait to wait for it. To see its holders, run `lock NAME`, or `sem NAME` for a semaphore.',
  LOCK_TIMEOUT:
    'Increase --wait. `lock NAME` shows the holders of a lock, and `revoke NAME` revokes it. `sem NAME` shows a semaphore.',
  NOT_HOLDER:
    'Your lock or permits may have expired. To see the current holders, run `lock NAME`, or `sem NAME` for a semaphore.',
  NO_SUCH_SEMAPHORE: 'Create the semaphore with `sem NAME set PERMITS`.',
  NO_SUCH_FILE: 'Run `ls` to list files, or `versions PATH` for earlier versions. To read a cache key, use `read`.',
  TOO_FEW_COPIES: 'Run `nodes`: a majority of the nodes must be up and have free disk space.',
  TRANSFER_FAILED: 'Run `nodes`: the target node must be up and caught up.',
  FAULTS_OFF: 'Start the nodes with --faults: `concord --temp`, or `concord down` and then `concord up --faults`.',
  UNKNOWN_NODE: 'Run `nodes` to list the nodes.',
  REMOVAL_BLOCKED: 'For details, run `concord doctor`.',
  NOT_RUNNING: 'Start the node with `start NODE`.',
};

/** The hint for an error, in terms of commands and flags. */
export function cliHint({ code, hint }: Pick<ConcordError, 'code' | 'hint'>): string {
  // An error can have a hint other than that of its code, which then describes its case better.
  return hint === CODES[code].hint ? (CLI_HINTS[code] ?? hint) : hint;
}
