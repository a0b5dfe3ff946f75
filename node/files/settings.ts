/** How long a node keeps unreferenced chunks, for uploads in progress and for readers of removed versions. */
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { FILE_LIMITS } from '../services/files/file-service.js';
import type { MachineLimits } from '../state-machine/create-machines.js';

export interface FileSettings {
  /** Grace period after a chunk's last write, query or read, in cluster time. A file must commit within half of it. */
  readonly keep_ms: number;
}

export const FILE_SETTINGS: FileSettings = { keep_ms: 2 * FILE_SERVICE.limits.staged_ms_max.value };

/**
 * The chunk uses that the previous process saved count only if less than this fraction of `keep_ms` has passed, in
 * cluster time, since its last applied entry. Uses can look older than they are by that much. More than half of this
 * time can pass without an entry in a running cluster.
 */
export const DOWNTIME_FRACTION_MAX = 1 / 5;

/** Derives the file limits of the coordination group's state machine. They must be the same on all nodes. */
export function fileLimitsFor({ keep_ms }: FileSettings): MachineLimits {
  return { files: { ...FILE_LIMITS, staged_ms: keep_ms / 2 } };
}
