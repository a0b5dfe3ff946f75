/** The `restore` command, which copies selected queues, keys and files from a backup into the running cluster. */
import type {
  ExportMessage,
  ExportRequest,
  ExportSummary,
  Selection,
} from '../../../../protocol/backup/export-stream.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { SELECTION_LENGTH_MAX } from '../../../../protocol/schema/services/backups.js';
import { FrameDecoder } from '../../../../protocol/wire/frame.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { formatTable } from '../../../format/table.js';
import { defineCommand } from '../define-command.js';
import { type BackupChild, withBackupChild } from './backup-child.js';
import { BackupRequester } from './backup-requester.js';
import type { QueueMerger } from './queue-merger.js';
import {
  describeForeignBackup,
  explainInterruption,
  findBackupGaps,
  findMergeGaps,
  findScheduleGaps,
  foreignMergeError,
  incompleteError,
  listFirst,
  refusalError,
  type UnmergedJob,
  unmatchedError,
} from './restore-errors.js';
import { type PlannedName, SelectiveRestore, type SizedMessage } from './selective-restore.js';

/** Text output names this many of the keys and files that differ. */
const LISTED_DIFFERENCES_MAX = 100;

interface RestoreOptions {
  readonly file: string;
  readonly selection: Selection;
  readonly isMerge: boolean;
  readonly isDryRun: boolean;
  readonly isConfirmed: boolean;
}

interface RestoreResult {
  readonly file: string;
  readonly date: string | null;
  readonly dry_run: boolean;
  readonly queues: number;
  readonly jobs: number;
  readonly keys: number;
  readonly files: number;
  readonly present: number;
  readonly left_out: ReturnType<typeof countLeftOut>;
  readonly plan: readonly PlannedName[];
  readonly cluster: string;
  readonly differing: readonly Pick<PlannedName, 'kind' | 'name'>[];
  readonly unmerged: readonly UnmergedJob[];
}

const SKIPPED_IDS = 'the new jobs of all queues will get IDs above any that it has issued';

const patternFlag = <const N extends string>(name: N, help: string) =>
  ({ name, kind: 'globs', help: `${help}, with * and ? as wildcards (repeatable)` }) as const;

export const RESTORE_COMMANDS = {
  restore: defineCommand({
    section: 'cluster',
    arguments: [{ name: 'file', kind: 'path', help: 'the local backup file; - for standard input' }],
    flags: [
      patternFlag('queue', 'the queues to restore'),
      patternFlag('key', 'the keys to restore'),
      patternFlag('file', 'the files to restore'),
      {
        name: 'merge',
        kind: 'switch',
        help: 'add only the missing jobs, schedules, keys and files, while the queues keep running',
      },
      { name: 'dry-run', kind: 'switch', help: 'list what would be restored, and change nothing' },
    ],
    effect: 'changes',
    returns: '{file, date, dry_run, queues, jobs, keys, files, present, left_out, plan, cluster, differing, unmerged}',
    help: 'copy queues, keys or files from a backup into the running cluster',
    details:
      'Nothing is overwritten. Without --merge, the command fails before it writes anything if a selected name has other data in the cluster, and a queue delivers nothing and refuses other writes until it is complete. Jobs that were completed after the backup run again. --merge and a backup of another cluster need --yes. If some selected data cannot be restored, the command restores the rest and fails with NO_COPY, whose details have the result. If the command is interrupted, repeat it. --timeout applies to each request. TMPDIR needs space for all data of the backup. To restore a whole cluster, run `concord-node setup --from file`.\n`present`: the number of names that already have the data of the backup.\n`left_out`: the number of `expired_jobs`, `expired_keys`, `expired_files`, `ephemeral_keys`, `earlier_versions` of files, `events`, `quarantines`, `dedup_windows`, BullMQ keys that the cluster has written again (`kept_keys`), `unreadable_files` and schedules with `missed_runs`, and the first 100 `unreadable_paths`.\n`plan`: with --dry-run, `{kind, name, action, size}` of each name. The size of a queue is the number of jobs to add.\n`cluster`: the cluster that the backup is of.\n`differing`: with --merge, `{kind, name}` of each key and file that keeps other data than the backup has.\n`unmerged`: with --merge, `{queue, id, reason}` of each job that is still missing. The reason is flow, key_taken, busy or queue_full.',
    examples: [
      'restore monday.backup --queue mail',
      'restore monday.backup --queue mail --merge --yes',
      'restore monday.backup --key "user:*" --file "avatars/*" --dry-run',
    ],
    tooManyArgumentsMessage:
      'too many arguments: restore takes one backup file, and one pattern per flag. Quote a pattern, or the shell expands it: --queue "*"',
    format: { description: 'what was restored; with --dry-run, also one row per name', text: formatResult },
    async run({ arguments: { file }, flags }, call): Promise<CommandOutcome<RestoreResult>> {
      const selection = { queue: flags.queue ?? [], key: flags.key ?? [], file: flags.file ?? [] };
      if (formatSelection(selection) === '')
        throw new ConcordError(
          'USAGE',
          'select what to restore with --queue, --key or --file. To restore a whole cluster, run `concord-node setup --from`',
        );
      const [isMerge, isDryRun] = [flags.merge === true, flags['dry-run'] === true];
      const options = { file, selection, isMerge, isDryRun, isConfirmed: 'yes' in flags };
      const request: ExportRequest = { ...selection, merge: isMerge };
      await call.awaitReplay();
      await call.cluster();
      try {
        return await withBackupChild(['export-backup', JSON.stringify(request)], file, call, (child) =>
          restore(options, readMessages(child, call), call),
        );
      } finally {
        call.updateMeter('');
      }
    },
  }),
} as const;

async function* readMessages({ output, checkExit }: BackupChild, call: CommandCall): AsyncGenerator<SizedMessage> {
  const decoder = new FrameDecoder(LIMITS.frame_bytes_max);
  const chunks: AsyncIterator<Buffer> = output[Symbol.asyncIterator]();
  for (;;) {
    const { done, value } = await call.awaitOrCancel(chunks.next(), true);
    if (done) return await checkExit({});
    const frames: Buffer[] = [];
    decoder.push(value, (frame) => frames.push(frame));
    for (const frame of frames) {
      const message = decode(frame) as ExportMessage;
      if (message[0] === 'failure') await checkExit(message[1]);
      yield [message, frame.length];
    }
  }
}

async function restore(
  options: RestoreOptions,
  messages: AsyncIterator<SizedMessage>,
  call: CommandCall,
): Promise<CommandOutcome<RestoreResult>> {
  const { file, selection, isMerge, isDryRun } = options;
  const cluster = await call.cluster();
  const restorer = new SelectiveRestore(cluster, call, messages, isMerge);
  const plan: PlannedName[] = [];
  const refused: PlannedName[] = [];
  const counts = { queue: 0, key: 0, file: 0, jobs: 0, present: 0, kept: 0, differs: 0, refused: 0 };
  const summary = await restorer.plan((planned) => {
    const { kind, action, size } = planned;
    counts[action === 'restore' || action === 'continue' || action === 'merge' ? kind : action]++;
    if (kind === 'queue' && action !== 'present') counts.jobs += size;
    if (action === 'refused') refused.push(planned);
    if (isDryRun) plan.push(planned);
  });
  const ownCluster = await new BackupRequester(cluster, call).waitForIdentity();
  const origin = summary.cluster === ownCluster ? undefined : describeForeignBackup(file, summary.cluster, ownCluster);
  const mergers = [...restorer.mergers.values()];
  if (origin !== undefined && mergers.length > 0) throw foreignMergeError(origin);
  // A wildcard also selects queues that were empty, and whose names the backup therefore lacks.
  const skipsAllIds = origin !== undefined && !isMerge && selection.queue.some((pattern) => /[*?]/.test(pattern));
  if (origin !== undefined && !isMerge) requireConfirmation(options, [origin, skipsAllIds ? SKIPPED_IDS : undefined]);
  if (summary.unmatched.length > 0) throw unmatchedError(file, summary);
  if (refused.length > 0) throw refusalError(refused, origin !== undefined);
  if (isMerge) requireConfirmation(options, [origin, describeMerge(counts, mergers.length > 0)]);
  if (!isDryRun) {
    const flags = clipText(`${isMerge ? '--merge ' : ''}${formatSelection(selection)}`, SELECTION_LENGTH_MAX);
    await cluster.command('backup.restore', [summary.archive, flags], call.callOptions(undefined));
    if (skipsAllIds) await restorer.skipForeignIds();
    await restorer.run(origin !== undefined).catch((error: unknown) => explainInterruption(error, isMerge));
    if (isMerge) counts.jobs = mergers.reduce((sum, merger) => sum + merger.counts.merged, 0);
  }
  const result: RestoreResult = {
    file,
    date: summary.date === null ? null : new Date(summary.date).toISOString(),
    dry_run: isDryRun,
    ...{ queues: counts.queue, jobs: counts.jobs, keys: counts.key, files: counts.file, present: counts.present },
    left_out: countLeftOut(summary, restorer, counts.kept),
    plan: plan.sort((a, b) => compare(a.kind, b.kind) || compare(a.name, b.name)),
    cluster: summary.cluster,
    differing: (['key', 'file'] as const).flatMap((kind) =>
      [...restorer.differing[kind]].sort().map((name) => ({ kind, name })),
    ),
    unmerged: mergers.flatMap(({ outline: { queue }, unmerged }) => unmerged.map((job) => ({ queue, ...job }))),
  };
  const notes = [...(origin === undefined ? [] : [origin]), ...mergers.flatMap(describeQueueChanges)];
  for (const [queue, { earlier }] of restorer.queues)
    if (earlier === 'ended')
      notes.push(`an earlier run has restored queue ${queue}: if it has lost jobs since, use --merge`);
  const gaps = [
    ...findBackupGaps(summary),
    ...findMergeGaps(result.unmerged, restorer.restoringQueues),
    ...mergers.flatMap(findScheduleGaps),
  ];
  if (gaps.length > 0) throw incompleteError(gaps, [...formatResult(result).split('\n'), ...notes], { ...result });
  return { result, ...(notes.length > 0 && { notes }) };
}

/** The reasons are known only once the backup is read, so the command cannot declare that it needs `--yes`. */
function requireConfirmation(
  { isDryRun, isConfirmed }: RestoreOptions,
  reasons: readonly (string | undefined)[],
): void {
  if (isDryRun || isConfirmed) return;
  const text = reasons.filter((reason) => reason !== undefined).join('; ');
  throw new ConcordError('CONFIRM', `the command requires confirmation: ${text}. Nothing was restored`);
}

function describeMerge(
  { jobs, key, file }: Readonly<Record<'jobs' | 'key' | 'file', number>>,
  hasQueues: boolean,
): string {
  const added = `it adds ${describeCounts({ job: jobs, key, file }).join(', ') || 'no job, key or file'}`;
  return hasQueues
    ? `${added}, and any missing schedules. Jobs that were completed since the backup run again, unless their queue retains them`
    : `${added}, including any that were removed on purpose since the backup`;
}

function describeQueueChanges({ outline: { queue }, addedSchedules, changedSettings }: QueueMerger): string[] {
  return [
    addedSchedules.length > 0 && `queue ${queue} has these schedules again: ${listFirst(addedSchedules)}`,
    changedSettings.length > 0 &&
      `queue ${queue} keeps its settings, of which these had other values in the backup: ${changedSettings.join(', ')}`,
  ].filter((note) => note !== false);
}

const compare = (a: string, b: string) => Number(a > b) - Number(a < b);

function formatSelection(selection: Selection): string {
  return Object.entries(selection)
    .flatMap(([kind, patterns]) => patterns.map((pattern) => `--${kind} ${pattern}`))
    .join(' ');
}

function countLeftOut(summary: ExportSummary, { queues, mergers }: SelectiveRestore, kept_keys: number) {
  const { expired_keys, expired_files, ephemeral_keys, earlier_versions, unreadable_files, unreadable_paths } = summary;
  const outlines = [...queues.values(), ...mergers.values()].map(({ outline }) => outline);
  const total = (field: 'expired_jobs' | 'events' | 'quarantines' | 'has_dedup_ids' | 'missed_runs') =>
    outlines.reduce((sum, outline) => sum + Number(outline[field]), 0);
  const expired_jobs = mergers.values().reduce((sum, { counts }) => sum + counts.expired, total('expired_jobs'));
  return {
    ...{ expired_jobs, expired_keys, expired_files, ephemeral_keys, earlier_versions },
    ...{ events: total('events'), quarantines: total('quarantines'), dedup_windows: total('has_dedup_ids') },
    ...{ kept_keys, unreadable_files, unreadable_paths, missed_runs: queues.size > 0 ? total('missed_runs') : 0 },
  };
}

function describeCounts(counts: Readonly<Record<string, number>>): string[] {
  return Object.entries(counts).flatMap(([noun, count]) => (count === 0 ? [] : pluralize(count, noun)));
}

function formatResult(result: RestoreResult): string {
  const { date, dry_run, queues, jobs, keys, files, present, left_out, plan, differing } = result;
  const restored = describeCounts({ key: keys, file: files });
  if (queues > 0) restored.unshift(`${pluralize(queues, 'queue')} with ${pluralize(jobs, 'job')}`);
  const omitted = describeCounts({
    'expired job': left_out.expired_jobs,
    'expired key': left_out.expired_keys,
    'expired file': left_out.expired_files,
    'ephemeral key': left_out.ephemeral_keys,
    'earlier file version': left_out.earlier_versions,
    'unreadable file': left_out.unreadable_files,
    'job event': left_out.events,
    quarantine: left_out.quarantines,
    'deduplication window': left_out.dedup_windows,
    'rewritten BullMQ key': left_out.kept_keys,
  });
  if (left_out.missed_runs > 0) omitted.push(`the missed runs of ${pluralize(left_out.missed_runs, 'schedule')}`);
  if (queues > 0) omitted.push('any rate windows');
  const lines = [
    plan.length > 0 && formatTable(plan.map((row) => ({ ...row }))),
    `${dry_run ? 'would restore' : 'restored'} ${restored.join(', ') || 'nothing'} from the backup${date === null ? '' : ` of ${date}`}`,
    present > 0 && `already restored: ${pluralize(present, 'name')}`,
    omitted.length > 0 && `left out: ${omitted.join(', ')}`,
    ...differing
      .slice(0, LISTED_DIFFERENCES_MAX)
      .map(({ kind, name }) => `differs from the backup, and is unchanged: ${kind} ${name}`),
    differing.length > LISTED_DIFFERENCES_MAX && `${differing.length} names differ in total: --json lists them all`,
  ];
  return lines.filter(Boolean).join('\n');
}
