/** Maps the error that ends a node to its exit code, from which systemd decides whether to restart the node. */
import { ConcordError } from '../../../protocol/errors.js';

export const NODE_EXIT = { stopped: 0, failed: 1, badConfig: 2, removed: 3 } as const;

/** A setting that is unusable now, but can become usable without an operator, as while the machine boots. */
export class TransientConfigError extends ConcordError {
  constructor(message: string) {
    super('BAD_CONFIG', message);
  }
}

/** The data directory is empty. The node cannot tell a lost disk from one that is not mounted yet. */
export class MissingDataError extends ConcordError {
  constructor(message: string) {
    super('BAD_CONFIG', message);
  }
}

/** True for a file system error that a later mount can end. An empty mount point is often read-only or private. */
export function canPassWithMount(error: unknown): boolean {
  return ['ENOENT', 'EACCES', 'EROFS', 'EIO', 'ESTALE'].includes((error as NodeJS.ErrnoException).code ?? '');
}

/** Scripts rely on code 2 for lost data, so that code differs only under systemd, which would not restart the node. */
export function exitCodeOf(error: Error, isUnderSystemd = false): number {
  if (!(error instanceof ConcordError) || error instanceof TransientConfigError) return NODE_EXIT.failed;
  if (error instanceof MissingDataError && isUnderSystemd) return NODE_EXIT.failed;
  if (error.code === 'REMOVED') return NODE_EXIT.removed;
  return error.code === 'BAD_CONFIG' ? NODE_EXIT.badConfig : NODE_EXIT.failed;
}
