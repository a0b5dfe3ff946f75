/** The `backup` command, which writes all data of a running cluster to one archive, or verifies an archive. */

import { constants, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { isatty } from 'node:tty';
import { describeMissingFiles } from '../../../../protocol/backup/backup-chunks.js';
import { ArchiveError, type BackupContents, INCOMPLETE_SUFFIX } from '../../../../protocol/backup/backup-format.js';
import type { Cluster } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isStandardInput, isStandardOutput } from '../../../../protocol/platform/standard-paths.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { resolveDestination } from '../../../platform/local-file.js';
import { BACKUP_FILE, savePrivateFile } from '../../../platform/private-file.js';
import { AdviceError, advice, suggest, suggestInShell, type Text } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { withBackupChild } from './backup-child.js';
import { BackupError, explainFailure } from './backup-error.js';
import { ClusterBackupReader } from './backup-reader.js';

const CLOSED_PIPE_HINT = 'Check the program that reads the pipe, and run the backup again.';
const INCOMPLETE_STREAM = 'No backup was produced: the output so far is incomplete and cannot be restored';

interface BackupResult {
  readonly file: string;
  readonly bytes: number;
  readonly groups: number;
  readonly chunks: number;
  /** Number of file chunks that no node could supply. */
  readonly missing: number;
  readonly missing_shards: readonly string[];
}

type VerifyResult = { readonly file: string } & BackupContents;

interface BackupTarget {
  readonly file: string;
  /** What the destination contains if the backup fails after it has begun. */
  readonly stateAfterFailure: string;
  /**
   * Returns where the backup was saved. `mustSetAside` is called after the last piece, and selects another name.
   * `cluster` is the identity in the backup.
   */
  write(pieces: AsyncIterable<Buffer>, mustSetAside: () => boolean, cluster: string): Promise<string>;
  /** True if the destination is a file with contents, which a backup replaces. */
  isOccupied(): boolean;
  /** Cleans up after a failed backup, even if `write` was not called. Never rejects. */
  abort?(): Promise<void>;
}

export const BACKUP_COMMANDS = {
  backup: defineCommand({
    section: 'cluster',
    arguments: [
      {
        name: 'file',
        kind: 'path',
        help: 'the local backup file, or a directory for it; - for standard output (with --verify: standard input)',
      },
    ],
    flags: [
      { name: 'force', kind: 'switch', help: 'replace an existing file even if it is not a backup' },
      {
        name: 'allow-missing-shards',
        kind: 'switch',
        help: 'leave unavailable shards out of the backup; a restore creates them empty',
      },
      {
        name: 'verify',
        kind: 'switch',
        help: 'check an existing backup: restore it into a temporary directory and summarize its contents',
      },
      {
        name: 'allow-missing-files',
        kind: 'switch',
        help: 'with --verify: accept a backup that lacks the contents of files, with a warning',
      },
    ],
    effect: 'changes',
    returns:
      '{file, bytes, groups, chunks, missing, missing_shards}; with --verify {file, date, bytes, shards, queues, messages, keys, files, users, missing_shards, missing_chunks, missing_files}',
    help: 'back up all cluster data to a file, or verify a backup',
    details:
      'The cluster keeps serving requests during the backup, which waits for slow shards even beyond --timeout. A node aborts a backup that is so slow that it takes too much disk space. If no node has the contents of a file, the command fails, and saves the rest as `file.incomplete`. To restore it into a new cluster, run `concord-node setup --from file`. The backup does not contain the private key of the cluster. Only its owner can read the file (mode 0600). A backup of another cluster is never replaced, even with --force: move it away first. If the file is -, the reply goes to standard error. --verify needs no cluster.\n`missing`: the number of file chunks that no node could supply, including those of earlier versions and removed files.\n`bytes`: the size of the backup.',
    examples: ['backup monday.backup', 'backup --verify monday.backup'],
    format: 'record',
    ownsOutput: ({ arguments: { file }, flags }) => flags.verify !== true && isStandardOutput(file),
    async run({ arguments: { file }, flags }, call): Promise<CommandOutcome<BackupResult | VerifyResult>> {
      const { force = false, verify = false, 'allow-missing-shards': allowsMissingShards = false } = flags;
      if (verify && (force || allowsMissingShards))
        throw new ConcordError('USAGE', '--verify cannot be combined with --force or --allow-missing-shards');
      const allowsMissingFiles = flags['allow-missing-files'] === true;
      if (verify) return runVerify(file, allowsMissingFiles, call);
      if (allowsMissingFiles) throw new ConcordError('USAGE', '--allow-missing-files requires --verify');
      const target = isStandardOutput(file) ? createStdoutTarget(call) : await createFileTarget(file, force, call);
      return runBackup(target, allowsMissingShards, call).catch(async (error: unknown) => {
        await target.abort?.();
        throw error;
      });
    },
    successText(result: BackupResult | VerifyResult) {
      const { file, bytes, missing_shards } = result;
      if ('date' in result)
        return `${file} can be restored: ${formatSize(bytes)}, taken at ${result.date ?? 'an unknown time'}`;
      const missingKind = missing_shards.length > 0 ? 'shards' : result.missing > 0 ? 'chunks' : '';
      return `backed up ${missingKind === '' ? 'all data' : `everything except the missing ${missingKind}`} to ${file} (${formatSize(bytes)})`;
    },
  }),
} as const;

async function runBackup(
  target: BackupTarget,
  allowsMissingShards: boolean,
  call: CommandCall,
): Promise<CommandOutcome<BackupResult>> {
  await call.awaitReplay();
  const cluster = await call.cluster();
  const reader = new ClusterBackupReader(cluster, call, allowsMissingShards);
  const identity = await reader.prepare();
  // A backup without some shards is partial on request, so it keeps its name unless it would replace a file.
  const mustSetAside = () => reader.missing.files > 0 && (reader.missingShards.length === 0 || target.isOccupied());
  let file: string;
  try {
    file = await target.write(reader.readArchive(identity), mustSetAside, identity);
  } catch (error) {
    throw explainFailure(error, target.stateAfterFailure);
  } finally {
    call.updateMeter('');
  }
  const { bytes, groups, chunks, missing, missingShards, unflushedNodes } = reader;
  const result = { file, bytes, groups, chunks, missing: missing.chunks.size, missing_shards: missingShards };
  if (file !== target.file || (missing.files > 0 && missingShards.length === 0))
    throw incompleteBackupError(result, missing.files, target);
  const notes: Text[] = describeGaps(missingShards, missing.files, result.missing);
  if (unflushedNodes.length > 0)
    notes.push(
      `the cache of ${formatList(unflushedNodes)} could not be flushed: its last writes may not be in the backup`,
    );
  if (missing.files === 0 && missingShards.length === 0) notes.push(...(await recordBackupTime(cluster, call)));
  const lacksOnlyCacheWrites = result.missing === 0 && missingShards.length === 0 && unflushedNodes.length > 0;
  const summary = `backed up everything except unflushed cache writes to ${file} (${formatSize(bytes)})`;
  return { result, ...(lacksOnlyCacheWrites && { summary }), ...(notes.length === 0 ? {} : { notes }) };
}

function incompleteBackupError(result: BackupResult, missingFiles: number, target: BackupTarget): BackupError {
  const { file, missing_shards } = result;
  const rest = missing_shards.length === 0 ? 'All other data' : `All other data, except ${missing_shards.join(', ')},`;
  const outcome =
    file === target.file
      ? 'is in the output, which can be restored, but must not replace a complete backup'
      : `was saved as ${file}, and ${target.file} ${target.isOccupied() ? 'is unchanged' : 'was not written'}`;
  return new BackupError(
    'NO_COPY',
    `the backup is incomplete: no reachable node has ${describeMissingFiles(missingFiles)}. ${rest} ${outcome}`,
    advice`Start the nodes that are down. If ${suggest('lost')} lists files, upload them again or remove them. Then run the backup again.`,
    { ...result, missing_files: missingFiles },
  );
}

/** Updates the last-backup metric. The backup is valid even if that fails, so a failure only returns a note. */
async function recordBackupTime(cluster: Cluster, call: CommandCall): Promise<string[]> {
  try {
    await cluster.command('backup.done', [Date.now()], call.callOptions(undefined));
    return [];
  } catch (error) {
    return [
      `the backup is complete, but the metric for the time of the last backup could not be updated: ${(error as Error).message}`,
    ];
  }
}

function verifyBackup(file: string, call: CommandCall): Promise<BackupContents> {
  return withBackupChild(['verify-backup'], file, call, async ({ output, checkExit }) => {
    const printed = JSON.parse((await call.awaitOrCancel(text(output), true)) || '{}');
    await checkExit(printed);
    return printed;
  });
}

async function runVerify(
  file: string,
  allowsMissingFiles: boolean,
  call: CommandCall,
): Promise<CommandOutcome<VerifyResult>> {
  const result = { file, ...(await verifyBackup(file, call)) };
  const notes = describeGaps(result.missing_shards, result.missing_files, result.missing_chunks);
  if (result.missing_files > 0 && !allowsMissingFiles)
    throw new BackupError(
      'LOCAL_FILE',
      `${isStandardInput(file) ? 'standard input' : file} is incomplete: ${notes.join('; ')}`,
      'Use a complete backup if you have one. Otherwise, `concord-node setup --from` restores the rest of this one, and --allow-missing-files accepts it here.',
      result,
    );
  return { result, ...(notes.length === 0 ? {} : { notes }) };
}

function describeGaps(shards: readonly string[], files: number, chunks: number): string[] {
  const gaps: string[] = [];
  if (shards.length > 0) gaps.push(`the backup lacks these shards, which are restored empty: ${shards.join(', ')}`);
  if (files > 0) gaps.push(`the backup lacks ${describeMissingFiles(files)}, which will be unreadable after a restore`);
  else if (chunks > 0)
    gaps.push(`the backup has all current files, but lacks chunks of earlier versions or removed files (${chunks})`);
  return gaps;
}

function createStdoutTarget({ output }: CommandCall): BackupTarget {
  if (output === null)
    throw new AdviceError(
      'USAGE',
      advice`cannot write the backup to standard output, which is a terminal or is also used for command replies: name a file, or redirect ${suggestInShell('backup -')} to a pipe`,
    );
  return {
    file: '-',
    stateAfterFailure: INCOMPLETE_STREAM,
    isOccupied: () => false,
    async write(pieces) {
      for await (const piece of pieces) {
        await output.write(piece);
        if (output.closed)
          throw new ArchiveError(
            'the backup is incomplete: standard output was closed before its end',
            CLOSED_PIPE_HINT,
          );
      }
      return '-';
    },
  };
}

async function createFileTarget(file: string, force: boolean, call: CommandCall): Promise<BackupTarget> {
  const destination = await resolveDestination('concord.backup', file);
  if (destination.existing?.isCharacterDevice() && (await isTtyDevice(file)))
    throw new ConcordError('USAGE', `${file} is a terminal: name a file or a pipe`);
  const options = { kind: BACKUP_FILE, force, signal: call.callOptions(undefined).signal };
  return {
    file: destination.file,
    stateAfterFailure: destination.isStream
      ? INCOMPLETE_STREAM
      : `No backup file was written${destination.existing === undefined ? '' : `, and ${destination.file} is unchanged`}`,
    isOccupied: () => !destination.isStream && (statSync(destination.file, { throwIfNoEntry: false })?.size ?? 0) > 0,
    async write(pieces, mustSetAside, cluster) {
      let path = destination.file;
      const choosePath = () => {
        if (mustSetAside()) path += INCOMPLETE_SUFFIX;
        return path;
      };
      const read = () => Readable.from(pieces, { objectMode: false });
      await savePrivateFile(read, destination, { ...options, cluster, choosePath }).catch((error: unknown) => {
        throw error instanceof ConcordError && error.details['system_code'] === 'EPIPE'
          ? new ArchiveError(error.message, CLOSED_PIPE_HINT)
          : error;
      });
      return path;
    },
    async abort() {
      if (!destination.existing?.isFIFO()) return;
      // Open and close the FIFO, because its reader blocks until a writer has done so.
      const handle = await open(file, constants.O_WRONLY | constants.O_NONBLOCK).catch(() => null);
      await handle?.close();
    },
  };
}

async function isTtyDevice(device: string): Promise<boolean> {
  const handle = await open(device, constants.O_WRONLY | constants.O_NOCTTY).catch(() => null);
  const isTty = handle !== null && isatty(handle.fd);
  await handle?.close();
  return isTty;
}
