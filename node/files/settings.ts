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
 * After a restart, the saved list of recently used chunks is valid only if the cluster time since the last applied
 * entry is below this fraction of `keep_ms`. A chunk's last use can look older than it is by that much. A running
 * cluster can go without an entry for more than half of that time.
 */
export const DOWNTIME_FRACTION_MAX = 1 / 5;

/** Derives the file limits of the coordination group's state machine. They must be the same on all nodes. */
export function fileLimitsFor({ keep_ms }: FileSettings): MachineLimits {
  return { files: { ...FILE_LIMITS, uploadAge_ms_max: keep_ms / 2 } };
}
