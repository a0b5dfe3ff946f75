/** How long a node keeps chunks that belong to no file: for a file that is being put, and for clients that still read a removed version. */
import { FILE_SERVICE } from '../../protocol/services/files.js';
import { FILE_LIMITS } from '../services/files/files.js';
import type { MachineLimits } from '../services/machines.js';

export interface FileSettings {
  /** Time that a chunk stays after it was last written, asked about or read, in cluster time, ms. A file has to be put within half of it. */
  readonly keep_ms: number;
}

export const FILE_SETTINGS: FileSettings = { keep_ms: 2 * FILE_SERVICE.limits.staged_ms_max.value };

/**
 * The saved touches of an earlier process count only if less than this part of `keep_ms` has passed, in cluster time, since the last entry that it applied:
 * touches may look older than they are by that much. More than half of it may pass without an entry while the cluster runs.
 */
export const DOWNTIME_FRACTION_MAX = 1 / 5;

/** The limits that follow for the state machine of `c`. They have to be the same on all nodes. */
export function fileLimitsFor({ keep_ms }: FileSettings): MachineLimits {
  return { files: { ...FILE_LIMITS, staged_ms: keep_ms / 2 } };
}
