/** Lets one command at a time move a prefix's queues. Two would take each other's changes for the application's. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { CALL_OPTIONS } from './concord-queue.js';
import { ImportError } from './import-error.js';

/** Longer than the session of a killed command lasts. */
const LOCK_WAIT_MS = 15_000;

/** The lock ends with the client. Returns a signal for its loss. @throws ConcordError WRONG_STATE */
export async function lockMove(cluster: Cluster, tag: string, signal: AbortSignal): Promise<AbortSignal | undefined> {
  try {
    return (await cluster.lock(`${tag}move`).acquire({ ...CALL_OPTIONS, wait_ms: LOCK_WAIT_MS, signal })).signal;
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    // A move needs only permissions for queues and keys, and an export must work on a full disk.
    if (error.code === 'FORBIDDEN' || error.code === 'NO_SPACE') return undefined;
    if (error.code !== 'LOCK_TIMEOUT') throw error;
    throw new ImportError(
      'WRONG_STATE',
      `another import or export of ${tag} is running`,
      'Wait until it has ended, and follow its report.',
    );
  }
}
