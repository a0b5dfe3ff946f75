/** What nodes and the CLI share about the admin request `backup`. */

/** The response to `{probe}`. */
export interface ProbeResponse {
  /** True if the leader's disk has no space for the checkpoint that a backup of the Raft group begins with. */
  readonly lacks_space: boolean;
}

/** The next step after a node has aborted a backup. The error then has `details.reason`. */
export const SLOW_BACKUP_ADVICE =
  'Use a faster destination: write the backup to a local file first, and copy it afterwards';
