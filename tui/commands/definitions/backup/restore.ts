/** The `restore` command, which copies selected queues, keys and files from a backup into the running cluster. */
import type {
  ExportMessage,
  ExportSummary,
  QueueOutline,
  Selection,
} from '../../../../protocol/backup/export-stream.js';
import { problemOf } from '../../../../protocol/client/session/calls/call-errors.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { SELECTION_LENGTH_MAX } from '../../../../protocol/schema/services/backups.js';
import { FrameDecoder } from '../../../../protocol/wire/frame.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { formatTable } from '../../../format/table.js';
import { AdviceError, advice, joinText, suggest, type Text } from '../../../syntax/advice.js';
import { defineCommand } from '../define-command.js';
import { type BackupChild, withBackupChild } from './backup-child.js';
import { BackupError } from './backup-error.js';
import { type PlannedName, SelectiveRestore, type SizedMessage } from './selective-restore.js';

const LISTED_NAMES_MAX = 10;
const REMEDIES = {
  queue: advice`If an earlier restore has completed, the queue already has its data: check with ${suggest('peek NAME')}. Otherwise leave the queue out, or stop its producers and run ${suggest('queue NAME delete')}.`,
  flow: 'Select all queues of a flow with --queue. If a flow has lost a part, delete its other queues first.',
  key: advice`Leave out a key that has another value, or delete it with ${suggest('del KEY')}.`,
  file: advice`Leave out a file that differs, or move it away with ${suggest('mv PATH NEW_PATH')}.`,
};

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
}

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
      { name: 'dry-run', kind: 'switch', help: 'list what would be restored, and change nothing' },
    ],
    effect: 'changes',
    returns: '{file, date, dry_run, queues, jobs, keys, files, present, left_out, plan}',
    help: 'copy queues, keys or files from a backup into the running cluster',
    details:
      'Nothing is overwritten or merged: if a selected name has other data in the cluster, the command fails before it writes anything. Jobs that were acknowledged after the backup run again. A queue delivers nothing and refuses other writes until it is complete. If the command is interrupted, repeat it. --timeout applies to each request. TMPDIR needs space for all data of the backup. To restore a whole cluster, run `concord-node setup --from file`.\n`present`: the number of names that already have the data of the backup.\n`left_out`: the number of `expired_jobs`, `expired_keys`, `expired_files`, `ephemeral_keys`, `earlier_versions` of files, `events`, `quarantines`, `dedup_windows`, BullMQ metadata keys that the cluster already has (`kept_keys`) and `unreadable_files`, and the first 100 `unreadable_paths`.\n`plan`: with --dry-run, `{kind, name, action, size}` of each name. The size of a queue is its number of jobs.',
    examples: [
      'restore monday.backup --queue mail',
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
      await call.awaitReplay();
      await call.cluster();
      try {
        return await withBackupChild(['export-backup', JSON.stringify(selection)], file, call, (child) =>
          restore(file, selection, flags['dry-run'] === true, readMessages(child, call), call),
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
  file: string,
  selection: Selection,
  isDryRun: boolean,
  messages: AsyncIterator<SizedMessage>,
  call: CommandCall,
): Promise<CommandOutcome<RestoreResult>> {
  const cluster = await call.cluster();
  const restorer = new SelectiveRestore(cluster, call, messages);
  const plan: PlannedName[] = [];
  const problems: string[] = [];
  const remedies = new Set<Text>();
  const counts = { queue: 0, key: 0, file: 0, jobs: 0, present: 0, kept: 0, refused: 0 };
  const summary = await restorer.plan((planned) => {
    const { kind, action, size, problem } = planned;
    counts[action === 'restore' || action === 'continue' ? kind : action]++;
    if (kind === 'queue' && action !== 'present') counts.jobs += size;
    if (problem !== undefined && problems.length < LISTED_NAMES_MAX) problems.push(problem);
    if (problem !== undefined) remedies.add(REMEDIES[planned.breaksFlow ? 'flow' : kind]);
    if (isDryRun) plan.push(planned);
  });
  if (summary.unmatched.length > 0) throw unmatchedError(file, summary);
  if (counts.refused > 0) throw refusalError(problems, counts.refused, [...remedies]);
  if (!isDryRun) {
    const flags = clipText(formatSelection(selection), SELECTION_LENGTH_MAX);
    await cluster.command('backup.restore', [summary.archive, flags], call.callOptions(undefined));
    await restorer.run().catch(explainInterruption);
  }
  const outlines = Array.from(restorer.queues.values(), ({ outline }) => outline);
  const result = {
    file,
    date: summary.date === null ? null : new Date(summary.date).toISOString(),
    dry_run: isDryRun,
    ...{ queues: counts.queue, jobs: counts.jobs, keys: counts.key, files: counts.file, present: counts.present },
    left_out: countLeftOut(summary, outlines, counts.kept),
    plan: plan.sort((a, b) => compare(a.kind, b.kind) || compare(a.name, b.name)),
  };
  const { missing_shards, unreadable_files, unreadable_paths } = summary;
  const notes = [
    missing_shards.length > 0 && `the backup lacks the queues and keys of these shards: ${missing_shards.join(', ')}`,
    unreadable_files > 0 && `the backup lacks the contents of ${listFirst(unreadable_paths, unreadable_files, ', ')}`,
  ].filter((note) => note !== false);
  return { result, ...(notes.length > 0 && { notes }) };
}

const compare = (a: string, b: string) => Number(a > b) - Number(a < b);

function formatSelection(selection: Selection): string {
  return Object.entries(selection)
    .flatMap(([kind, patterns]) => patterns.map((pattern) => `--${kind} ${pattern}`))
    .join(' ');
}

function listFirst(items: readonly string[], count: number, separator: string): string {
  const listed = items.slice(0, LISTED_NAMES_MAX);
  return listed.join(separator) + (count > listed.length ? `${separator}and ${count - listed.length} more` : '');
}

function unmatchedError(file: string, { unmatched, missing_shards }: ExportSummary): ConcordError {
  const gap = missing_shards.length === 0 ? '' : `, and lacks the shards ${missing_shards.join(', ')}`;
  return new BackupError(
    'NOT_FOUND',
    `${file} has no name that matches ${unmatched.join(', ')}${gap}. Nothing was restored`,
    'Quote a pattern, or the shell replaces it with local file names. To list the names of a kind, use the pattern "*" with --dry-run. The names of BullMQ queues have a prefix, by default {bull}.',
  );
}

function refusalError(problems: readonly string[], count: number, remedies: readonly Text[]): ConcordError {
  return new BackupError(
    'CONFLICT',
    `cannot restore without overwriting data or breaking a flow: ${listFirst(problems, count, '; ')}. Nothing was restored`,
    joinText(remedies, ' '),
    { count },
  );
}

function explainInterruption(error: unknown): never {
  if (!(error instanceof ConcordError)) throw error;
  throw new AdviceError(error.code, `${problemOf(error)}. This command has not completed the restore`, {
    definite: false,
    details: error.details,
    hint: advice`Remove the cause, and repeat the command, which continues the restore. Only a queue for which ${suggest('why NAME')} reports a restore is incomplete. It delivers nothing until then, or until you delete it.`,
  });
}

function countLeftOut(summary: ExportSummary, outlines: readonly QueueOutline[], kept_keys: number) {
  const { expired_keys, expired_files, ephemeral_keys, earlier_versions, unreadable_files, unreadable_paths } = summary;
  const total = (field: 'expired_jobs' | 'events' | 'quarantines' | 'has_dedup_ids') =>
    outlines.reduce((sum, outline) => sum + Number(outline[field]), 0);
  return {
    ...{ expired_jobs: total('expired_jobs'), expired_keys, expired_files, ephemeral_keys, earlier_versions },
    ...{ events: total('events'), quarantines: total('quarantines'), dedup_windows: total('has_dedup_ids') },
    ...{ kept_keys, unreadable_files, unreadable_paths },
  };
}

function formatResult({ date, dry_run, queues, jobs, keys, files, present, left_out, plan }: RestoreResult): string {
  const describe = (counts: Readonly<Record<string, number>>) =>
    Object.entries(counts).flatMap(([noun, count]) => (count === 0 ? [] : pluralize(count, noun)));
  const restored = describe({ key: keys, file: files });
  if (queues > 0) restored.unshift(`${pluralize(queues, 'queue')} with ${pluralize(jobs, 'job')}`);
  const omitted = describe({
    'expired job': left_out.expired_jobs,
    'expired key': left_out.expired_keys,
    'expired file': left_out.expired_files,
    'ephemeral key': left_out.ephemeral_keys,
    'earlier file version': left_out.earlier_versions,
    'unreadable file': left_out.unreadable_files,
    'job event': left_out.events,
    quarantine: left_out.quarantines,
    'deduplication window': left_out.dedup_windows,
    'rewritten BullMQ metadata key': left_out.kept_keys,
  });
  if (queues > 0) omitted.push('any rate windows');
  const lines = [
    plan.length > 0 && formatTable(plan.map((row) => ({ ...row }))),
    `${dry_run ? 'would restore' : 'restored'} ${restored.join(', ') || 'nothing'} from the backup${date === null ? '' : ` of ${date}`}`,
    present > 0 && `already restored: ${pluralize(present, 'name')}`,
    omitted.length > 0 && `left out: ${omitted.join(', ')}`,
  ];
  return lines.filter(Boolean).join('\n');
}
