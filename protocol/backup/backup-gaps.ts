/** Describes what makes a backup incomplete, in the same words for `backup`, `--verify`, `recover` and a restore. */
import { describeMissingFiles } from './backup-chunks.js';

const NAMED_QUEUES_MAX = 10;

export interface BackupGaps {
  /** The shards that the backup lacks. A restore creates them empty. */
  readonly missingShards: readonly string[];
  /** The queues that `concord restore` had filled only in part when the backup was taken. */
  readonly halfRestoredQueues: readonly string[];
  /** The number of files whose current version lacks a chunk. They are unreadable after a restore. */
  readonly missingFiles: number;
}

/** Returns one phrase for each kind of gap, to follow "the backup". Empty if the backup is complete. */
export function describeGaps({ missingShards, halfRestoredQueues, missingFiles }: BackupGaps): string[] {
  const gaps: string[] = [];
  if (missingShards.length > 0) gaps.push(`lacks these shards, which are restored empty: ${missingShards.join(', ')}`);
  if (halfRestoredQueues.length > 0) {
    const names = halfRestoredQueues.slice(0, NAMED_QUEUES_MAX).join(', ');
    const unnamed = halfRestoredQueues.length - NAMED_QUEUES_MAX;
    gaps.push(
      `has only a part of these queues, because their restore had not finished: ${names}${unnamed > 0 ? ` and ${unnamed} more` : ''}`,
    );
  }
  if (missingFiles > 0)
    gaps.push(`lacks ${describeMissingFiles(missingFiles)}, which will be unreadable after a restore`);
  return gaps;
}

export function isIncomplete(gaps: BackupGaps): boolean {
  return describeGaps(gaps).length > 0;
}
