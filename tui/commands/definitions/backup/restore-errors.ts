/** The errors of `restore`. None advises deleting anything, which could cost more than the accident. */
import { identifiesCluster } from '../../../../protocol/backup/backup-format.js';
import type { ExportSummary } from '../../../../protocol/backup/export-stream.js';
import { problemOf } from '../../../../protocol/client/session/calls/call-errors.js';
import { ConcordError, type ErrorDetails } from '../../../../protocol/errors.js';
import { pluralize } from '../../../format/format.js';
import { AdviceError, advice, joinText, suggest, type Text } from '../../../syntax/advice.js';
import { BackupError } from './backup-error.js';
import type { QueueMerger, UnmergedReason } from './queue-merger.js';
import type { PlannedName, RefusalCause } from './selective-restore.js';

export interface UnmergedJob {
  readonly queue: string;
  readonly id: number;
  readonly reason: UnmergedReason;
}

/** Selected data that a restore has not brought back. */
export interface Gap {
  readonly problem: string;
  readonly remedy: Text;
}

const LISTED_NAMES_MAX = 10;
const COMPLETE_BACKUP = 'Restore the missing data from a complete backup.';
const REPEAT_RESTORE = 'Complete the interrupted restore of a queue by repeating it with its own backup.';

const REMEDIES: Readonly<Record<RefusalCause, Text>> = {
  data: 'To add only what is missing, and keep all that the cluster has, repeat the command with --merge.',
  flow: 'Select all queues of a flow with --queue. With --merge, the jobs outside flows return without the other queues.',
  restoring: REPEAT_RESTORE,
};
const FOREIGN_REMEDY =
  "--merge restores the missing keys and files, but not another cluster's queue: restore that one when its workers have emptied it, or into another cluster.";

const UNMERGED: Readonly<Record<UnmergedReason, readonly [problem: string, remedy: string]>> = {
  flow: [
    'a flow cannot be merged',
    'Add a flow again from your application, unless it has completed since the backup.',
  ],
  key_taken: ['another job has the key', 'A job whose key is taken usually has a newer version in the queue.'],
  busy: ['a handler is still running the removed job', 'Repeat the command when the handlers have ended.'],
  queue_full: [
    'the queue or its shard is full',
    'Repeat the command when the workers have made space. A large job also needs space within the max-bytes of its queue.',
  ],
};

export function listFirst(items: readonly unknown[], separator = ', ', count = items.length): string {
  const listed = items.slice(0, LISTED_NAMES_MAX);
  return listed.join(separator) + (count > listed.length ? `${separator}and ${count - listed.length} more` : '');
}

export function describeForeignBackup(file: string, cluster: string, ownCluster: string): string {
  const origin = identifiesCluster(cluster)
    ? `is a backup of another cluster, ${cluster}`
    : 'is from a release that did not record its cluster, so it can be a backup of another one';
  return `${file} ${origin}, and this cluster is ${ownCluster}`;
}

export function foreignMergeError(origin: string): ConcordError {
  return new BackupError(
    'CONFLICT',
    `cannot merge queues: ${origin}. The job IDs of another cluster mean other jobs here. Nothing was restored`,
    'Use a backup of this cluster, or restore an empty queue without --merge. A restored cluster counts as another cluster.',
  );
}

export function unmatchedError(file: string, { unmatched }: ExportSummary): ConcordError {
  return new BackupError(
    'NOT_FOUND',
    `${file} has no name that matches ${unmatched.join(', ')}. Nothing was restored`,
    'Quote a pattern, or the shell replaces it with local file names. To list the names of a kind, use the pattern "*" with --dry-run. Select a folder as "FOLDER/*". The names of BullMQ queues have a prefix, by default {bull}.',
  );
}

export function refusalError(refused: readonly PlannedName[], isForeign: boolean): ConcordError {
  const causes = new Set(refused.map(({ cause = 'data' }) => cause));
  const remedies = Array.from(causes, (cause) => (isForeign && cause === 'data' ? FOREIGN_REMEDY : REMEDIES[cause]));
  const problems = refused.map(({ problem }) => problem);
  return new BackupError(
    'CONFLICT',
    `cannot restore without overwriting data or breaking a flow: ${listFirst(problems, '; ')}. Nothing was restored`,
    joinText(remedies, ' '),
    { count: refused.length },
  );
}

export function explainInterruption(error: unknown, isMerge: boolean): never {
  if (!(error instanceof ConcordError)) throw error;
  const { code, details } = error;
  const repeat = code === 'CANCELLED' ? 'Repeat the command' : 'Remove the cause, and repeat the command';
  throw new AdviceError(code, `${problemOf(error)}. This command has not completed the restore`, {
    definite: false,
    details,
    hint: isMerge
      ? `${repeat}, which adds what is still missing.`
      : advice`${repeat}, which continues the restore. Only a queue for which ${suggest('why NAME')} reports a restore is incomplete, and delivers nothing until then.`,
  });
}

/** Returns the selected data that the backup itself lacks. */
export function findBackupGaps(summary: ExportSummary): Gap[] {
  const { missing_shards, partial_queues, unreadable_files, unreadable_paths } = summary;
  return [
    missing_shards.length > 0 && `the backup lacks the queues and keys of these shards: ${missing_shards.join(', ')}`,
    partial_queues.length > 0 &&
      `the backup was taken during a restore of these queues, and has only a part of them: ${listFirst(partial_queues)}`,
    unreadable_files > 0 && `the backup lacks the contents of ${listFirst(unreadable_paths, ', ', unreadable_files)}`,
  ].flatMap((problem) => (problem === false ? [] : { problem, remedy: COMPLETE_BACKUP }));
}

export function findMergeGaps(unmerged: readonly UnmergedJob[], restoringQueues: readonly string[]): Gap[] {
  const groups = Map.groupBy(unmerged, ({ queue, reason }) => `${reason} ${queue}`);
  return [
    ...restoringQueues.map((queue) => ({ problem: `queue ${queue} is being restored`, remedy: REPEAT_RESTORE })),
    ...Array.from(groups.values(), (jobs) => {
      const { queue, reason } = jobs[0] as UnmergedJob;
      const [cause, remedy] = UNMERGED[reason];
      const ids = listFirst(jobs.map(({ id }) => id));
      return { problem: `queue ${queue} lacks ${pluralize(jobs.length, 'job')} (${ids}), because ${cause}`, remedy };
    }),
  ];
}

export function findScheduleGaps({ outline: { queue }, unmergedSchedules: names }: QueueMerger): Gap[] {
  if (names.length === 0) return [];
  const problem = `queue ${queue} lacks ${pluralize(names.length, 'schedule')} (${listFirst(names)}), because its shard has reached a limit`;
  return [{ problem, remedy: 'Repeat the command when the shard has space for more schedules.' }];
}

/** `report` is what the command would have printed, and `result` what it would have returned. */
export function incompleteError(gaps: readonly Gap[], report: readonly string[], result: ErrorDetails): ConcordError {
  const problems = listFirst(
    gaps.map(({ problem }) => problem),
    '; ',
  );
  const rest = result['dry_run'] ? 'The rest would be restored' : 'The rest was restored';
  return new AdviceError('NO_COPY', `some selected data cannot be restored: ${problems}. ${rest}`, {
    definite: true,
    details: result,
    hint: joinText([...new Set(gaps.map(({ remedy }) => remedy))], ' '),
    notes: report,
  });
}
