/** The offline subcommands of `concord-node`: `recover`, and those that `concord backup --verify` and `concord restore` run. */

import { mkdtempSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Command } from 'commander';
import { describeMissingFiles } from '../../../protocol/backup/backup-chunks.js';
import type { RestoreFailure } from '../../../protocol/backup/backup-format.js';
import { describeGaps, isIncomplete } from '../../../protocol/backup/backup-gaps.js';
import type { ExportMessage } from '../../../protocol/backup/export-stream.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { shellQuotePath } from '../../../protocol/util/shell-quote.js';
import { FrameWriter } from '../../../protocol/wire/frame.js';
import { type FileError, isOutOfSpace } from '../../environment/callbacks.js';
import { usageError } from '../startup/load-identity.js';
import { createScratchEnvironment } from '../startup/real-environment.js';
import { ArchiveOutput } from './archive-output.js';
import { exportBackup } from './backup-export.js';
import { ClusterRecovery, type ReplayedGroup } from './cluster-recovery.js';
import { trialRestore } from './trial-restore.js';

const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
const OUTPUT_BATCH_BYTES = 64 << 10;
const COMMANDS = { recover: recoverCluster, 'verify-backup': verifyBackup, 'export-backup': exportSelection };

/** Runs the subcommand and sets the exit code. Never rejects. */
export async function runOfflineCommand(command: keyof typeof COMMANDS, args: readonly string[]): Promise<void> {
  try {
    await COMMANDS[command](args);
  } catch (error) {
    process.stderr.write(`concord-node ${command}: ${(error as Error).message}\n`);
    process.exitCode = error instanceof ConcordError && error.code === 'USAGE' ? EXIT_USAGE : EXIT_FAILED;
  }
}

async function recoverCluster(args: readonly string[]): Promise<void> {
  const program = parseArguments(
    new Command('concord-node recover')
      .description(
        'Build a backup from the data directories of stopped nodes, after a cluster has lost its majority. The directories are not modified. Restore the backup with `concord-node setup --from`.',
      )
      .argument('<data-directory...>', 'the data directory of each surviving node, or a copy of it')
      .requiredOption('--output <file>', 'where to write the backup; - for standard output')
      .option('--allow-missing-shards', 'leave out shards that have no surviving replica; they are restored empty'),
    args,
  );
  const directories = program.args;
  const { output: path, allowMissingShards = false } = program.opts<{ output: string; allowMissingShards?: true }>();
  const output = new ArchiveOutput(path);
  await output.check(directories);
  const scratch = createScratchDirectory(output.scratchParent);
  const warn = (text: string) => void process.stderr.write(`warning: ${text}\n`);
  const recovery = new ClusterRecovery(createScratchEnvironment(), { directories, scratch, allowMissingShards, warn });
  let setAsidePath: string | null;
  try {
    await recovery.prepare();
    setAsidePath = await output.write(recovery.archive(), recovery.cluster, scratch, () => isIncomplete(recovery.gaps));
  } catch (error) {
    if (!isOutOfSpace(error as FileError)) throw error;
    throw new ConcordError(
      'LOCAL_FILE',
      `the copies of the state stores do not fit in ${output.scratchParent} (${(error as Error).message}). No backup was written: add disk space, then retry`,
    );
  } finally {
    await recovery.close();
  }
  const report = formatReport(recovery, output.file === null ? null : (setAsidePath ?? path));
  (output.isStandardOutput ? process.stderr : process.stdout).write(report);
  // The next steps of a script would otherwise restore the earlier backup.
  if (setAsidePath !== null)
    throw new ConcordError(
      'NO_COPY',
      `the new backup ${describeGaps(recovery.gaps).join('; it ')}. It was saved as ${setAsidePath}, and the existing backup ${path} is unchanged: choose which of them to restore`,
    );
}

/** Test-restores a backup, and prints a summary of its contents, or a `RestoreFailure`, as JSON. */
async function verifyBackup(args: readonly string[]): Promise<void> {
  const program = new Command('concord-node verify-backup')
    .description(
      'Test a backup by restoring it into an empty directory. Use `concord backup --verify`, which runs this command.',
    )
    .argument('<file>', 'the backup; - for standard input')
    .argument('<directory>', 'an empty directory to restore into');
  const [from = '', data = ''] = parseArguments(program, args).args;
  const print = (result: object) => process.stdout.write(`${JSON.stringify(result)}\n`);
  try {
    print(await trialRestore(createScratchEnvironment(), from, data));
  } catch (error) {
    print(toFailure(error));
    throw error;
  }
}

/** Prints the selected data of a backup as frames, each with an `ExportMessage`. */
async function exportSelection(args: readonly string[]): Promise<void> {
  const program = new Command('concord-node export-backup')
    .description('Read selected data from a backup. Use `concord restore`, which runs this command.')
    .argument('<file>', 'the backup; - for standard input')
    .argument('<directory>', 'an empty directory to restore into')
    .argument('<selection>', 'the patterns of each kind, as JSON');
  const [from = '', parent = '', selection = ''] = parseArguments(program, args).args;
  // If the parent is killed, only this process can delete the data. A further directory keeps a wrong argument safe.
  const data = createScratchDirectory(parent);
  const frames = new FrameWriter();
  const flush = promisify((done: (error?: Error | null) => void) => process.stdout.write(frames.take() ?? '', done));
  process.stdout.on('error', () => {});
  try {
    for await (const message of exportBackup(createScratchEnvironment(), from, data, JSON.parse(selection))) {
      frames.add(encode(message));
      if (frames.bytes >= OUTPUT_BATCH_BYTES || message[0] === 'summary') await flush();
    }
  } catch (error) {
    frames.add(encode(['failure', toFailure(error)] satisfies ExportMessage));
    throw error;
  } finally {
    await flush();
  }
}

function toFailure(error: unknown): RestoreFailure {
  const details =
    error instanceof ConcordError ? error.details : isOutOfSpace(error as FileError) && { cause: 'space' as const };
  return { problem: (error as Error).message, ...details };
}

function parseArguments(program: Command, args: readonly string[]): Command {
  return program
    .configureOutput({ writeErr: () => {} })
    .exitOverride((error) => {
      if (error.exitCode === 0) process.exit(0);
      throw usageError(`${error.message.replace(/^error: /, '')}: see \`${program.name()} --help\``);
    })
    .parse([...args], { from: 'user' });
}

/** Creates a private temporary directory, which is deleted on exit because it holds the cluster's data. */
function createScratchDirectory(parent: string): string {
  const scratch = mkdtempSync(join(parent, '.concord-recover-'));
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.once(signal, () => process.exit(128 + constants.signals[signal]));
  return scratch;
}

/** `file` is the backup's path as the operator typed it, or null if the backup was written to a stream. */
function formatReport({ groups, missingShards, missing, gaps }: ClusterRecovery, file: string | null): string {
  const lines = [`Recovered ${groups.length} of ${groups.length + missingShards.length} Raft groups:`];
  for (const survivor of new Set(groups.map((recovered) => recovered.survivor))) {
    const used = groups.filter((recovered) => recovered.survivor === survivor);
    const names = used.map(({ group }) => group).join(' ');
    lines.push(`  from ${survivor.identity.node} (${survivor.directory}${formatLastEntryTime(used)}): ${names}`);
  }
  if (missingShards.length > 0)
    lines.push(`Shards with no surviving replica, which will be empty: ${missingShards.join(' ')}`);
  if (gaps.halfRestoredQueues.length > 0)
    lines.push(`Queues that are half-restored, and lack jobs: ${gaps.halfRestoredQueues.join(' ')}`);
  if (missing.chunks.size > 0) lines.push(`File chunks that no directory has: ${missing.chunks.size}.`);
  if (missing.files > 0)
    lines.push(
      `The backup lacks ${describeMissingFiles(missing.files)}. If another node's directory has survived, add it and recover again.`,
      'Otherwise, `concord lost` lists the unreadable files after the restore.',
    );
  lines.push(
    'Acknowledged commands may be missing, and unacknowledged commands may appear.',
    'Keep all old nodes stopped. Start the new cluster on a new machine, or on an old one after `concord-node reset`:',
    `  sudo concord-node setup --from ${file === null ? 'FILE' : shellQuotePath(file)}`,
  );
  return `${lines.join('\n')}\n`;
}

/** Formats the time of the last entry, so that the operator notices an unexpectedly old directory. */
function formatLastEntryTime(groups: readonly ReplayedGroup[]): string {
  const date = new Date(Math.max(...groups.map((recovered) => recovered.lastEntryAt)));
  return date.getTime() > 0 ? `, last entry ${date.toISOString().slice(0, 19)}Z` : '';
}
