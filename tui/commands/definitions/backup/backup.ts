/** The `backup` command, which writes all data of a running cluster to one archive, or verifies an archive. */

import { constants, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { isatty } from 'node:tty';
import { prepareDescriptor } from '../../../../protocol/backup/backup-descriptor.js';
import {
  ArchiveError,
  type BackupContents,
  describeCluster,
  INCOMPLETE_SUFFIX,
} from '../../../../protocol/backup/backup-format.js';
import { type BackupGaps, describeGaps, isIncomplete } from '../../../../protocol/backup/backup-gaps.js';
import type { Cluster } from '../../../../protocol/client/index.js';
import { freeMemory } from '../../../../protocol/encoding/free-memory.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isStandardInput, isStandardOutput } from '../../../../protocol/platform/standard-paths.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { parseDescriptorPath, resolveDestination } from '../../../platform/local-file.js';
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
  readonly half_restored_queues: readonly string[];
}

type VerifyResult = { readonly file: string } & BackupContents;

interface BackupTarget {
  readonly file: string;
  /** True if the destination has no name that could mark a backup as incomplete. */
  readonly isStream: boolean;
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
        help: 'succeed with a warning if the backup lacks shards or has half-restored queues; also with --verify',
      },
      {
        name: 'verify',
        kind: 'switch',
        help: 'check an existing backup: restore it into a temporary directory and summarize its contents',
      },
      {
        name: 'allow-missing-files',
        kind: 'switch',
        help: 'with --verify: accept any incomplete backup with a warning, even one that lacks the contents of files',
      },
    ],
    effect: 'changes',
    returns:
      '{file, bytes, groups, chunks, missing, missing_shards, half_restored_queues}; with --verify {file, date, bytes, shards, queues, messages, keys, files, users, missing_shards, missing_chunks, missing_files, half_restored_queues, cluster}',
    help: 'back up all cluster data to a file, or verify a backup',
    details:
      'The cluster keeps serving requests during the backup, which waits for slow shards even beyond --timeout. A node aborts a backup that is so slow that it takes too much disk space. If a shard is unavailable, a queue is half-restored, or no node has the contents of a file, the command fails, and saves the rest as `file.incomplete`. To restore it into a new cluster, run `concord-node setup --from file`. The backup does not contain the private key of the cluster. Only its owner can read the file (mode 0600). A backup that may be of another cluster is never replaced, even with --force: move it away first. If the file is -, the reply goes to standard error. --verify needs no cluster.\n`missing`: the number of file chunks that no node could supply, including those of earlier versions and removed files.\n`bytes`: the size of the backup.\n`half_restored_queues`: the queues whose `restore` was running or had been interrupted.\n`cluster`: the name of the backed-up cluster, `#` and its ID; null for a backup from release 0.9.0 or earlier.',
    examples: ['backup monday.backup', 'backup --verify monday.backup'],
    format: 'record',
    ownsOutput: ({ arguments: { file }, flags }) => flags.verify !== true && isStandardOutput(file),
    async run({ arguments: { file }, flags }, call): Promise<CommandOutcome<BackupResult | VerifyResult>> {
      const { force = false, verify = false, 'allow-missing-shards': allowsMissingShards = false } = flags;
      if (verify && force) throw new ConcordError('USAGE', '--verify cannot be combined with --force');
      const allowsMissingFiles = flags['allow-missing-files'] === true;
      if (verify) return runVerify(file, (gaps) => allowsMissingFiles || isAccepted(gaps, allowsMissingShards), call);
      if (allowsMissingFiles) throw new ConcordError('USAGE', '--allow-missing-files requires --verify');
      const target = isStandardOutput(file) ? createStdoutTarget(call) : await createFileTarget(file, force, call);
      return runBackup(target, allowsMissingShards, call).catch(async (error: unknown) => {
        await target.abort?.();
        throw error;
      });
    },
    successText(result: BackupResult | VerifyResult) {
      const { file, bytes } = result;
      if ('date' in result)
        return `${file} can be restored: ${formatSize(bytes)} of ${describeCluster(result.cluster ?? '')}, taken at ${result.date ?? 'an unknown time'}`;
      const isPartial = result.missing_shards.length > 0 || result.half_restored_queues.length > 0;
      const saved = result.missing > 0 ? 'everything except the missing chunks' : 'all data';
      return `backed up ${isPartial ? 'only a part of the data' : saved} to ${file} (${formatSize(bytes)})`;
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
  const reader = new ClusterBackupReader(cluster, call, allowsMissingShards || !target.isStream);
  const identity = await reader.prepare();
  let file: string;
  try {
    file = await target.write(reader.readArchive(identity), () => isIncomplete(reader.gaps), identity);
  } catch (error) {
    throw explainFailure(error, target.stateAfterFailure);
  } finally {
    call.updateMeter('');
  }
  const { bytes, groups, chunks, missing, gaps, unflushedNodes } = reader;
  const result = {
    file,
    bytes,
    groups,
    chunks,
    missing: missing.chunks.size,
    missing_shards: gaps.missingShards,
    half_restored_queues: gaps.halfRestoredQueues,
  };
  if (!isAccepted(gaps, allowsMissingShards)) throw incompleteBackupError(result, gaps, target);
  const notes: Text[] = listWarnings(gaps, result.missing);
  if (unflushedNodes.length > 0)
    notes.push(
      `the cache of ${formatList(unflushedNodes)} could not be flushed: its last writes may not be in the backup`,
    );
  if (!isIncomplete(gaps)) notes.push(...(await recordBackupTime(cluster, call)));
  const lacksOnlyCacheWrites = result.missing === 0 && !isIncomplete(gaps) && unflushedNodes.length > 0;
  const summary = `backed up everything except unflushed cache writes to ${file} (${formatSize(bytes)})`;
  return { result, ...(lacksOnlyCacheWrites && { summary }), ...(notes.length === 0 ? {} : { notes }) };
}

/** `--allow-missing-shards` covers missing files only together with a missing shard, whose nodes may have had them. */
function isAccepted(gaps: BackupGaps, allowsMissingShards: boolean): boolean {
  return allowsMissingShards ? gaps.missingShards.length > 0 || gaps.missingFiles === 0 : !isIncomplete(gaps);
}

function incompleteBackupError(result: BackupResult, gaps: BackupGaps, target: BackupTarget): BackupError {
  const outcome = target.isStream
    ? 'is in the output, which can be restored, but must not replace a complete backup'
    : `was saved as ${result.file}, and ${target.file} ${target.isOccupied() ? 'is unchanged' : 'was not written'}`;
  const message = `the backup is incomplete: it ${describeGaps(gaps).join('; it ')}. All other data ${outcome}`;
  const details = { ...result, missing_files: gaps.missingFiles };
  if (gaps.missingShards.length > 0)
    return new BackupError(
      'NO_LEADER',
      message,
      advice`Run ${suggest('health')} for the cause, start the nodes that are down, and run the backup again. If the shards cannot be brought back, --allow-missing-shards accepts the incomplete backup.`,
      { ...details, groups: gaps.missingShards },
    );
  if (gaps.missingFiles > 0)
    return new BackupError(
      'NO_COPY',
      message,
      advice`Start the nodes that are down. If ${suggest('lost')} lists files, upload them again or remove them. Then run the backup again.`,
      details,
    );
  const hint =
    'Wait for the restore, or repeat it with the same backup if it was interrupted. Then run the backup again.';
  return new BackupError('WRONG_STATE', message, hint, details);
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
  isAcceptable: (gaps: BackupGaps) => boolean,
  call: CommandCall,
): Promise<CommandOutcome<VerifyResult>> {
  const result = { file, ...(await verifyBackup(file, call)) };
  const gaps = {
    missingShards: result.missing_shards,
    halfRestoredQueues: result.half_restored_queues,
    missingFiles: result.missing_files,
  };
  const notes = listWarnings(gaps, result.missing_chunks);
  const flag = isAccepted(gaps, true) ? '--allow-missing-shards' : '--allow-missing-files';
  if (!isAcceptable(gaps))
    throw new BackupError(
      'LOCAL_FILE',
      `${isStandardInput(file) ? 'standard input' : file} is incomplete: ${notes.join('; ')}`,
      `This is a backup of ${describeCluster(result.cluster ?? '')}. Use a complete one if you have it. Otherwise, \`concord-node setup --from\` restores the rest of this one, and ${flag} accepts it here.`,
      result,
    );
  return { result, ...(notes.length === 0 ? {} : { notes }) };
}

function listWarnings(gaps: BackupGaps, missingChunks: number): string[] {
  const warnings = describeGaps(gaps);
  if (gaps.missingFiles === 0 && missingChunks > 0)
    warnings.push(`has all current files, but lacks chunks of earlier versions or removed files (${missingChunks})`);
  return warnings.map((warning) => `the backup ${warning}`);
}

function createStdoutTarget({ output }: CommandCall): BackupTarget {
  if (output === null)
    throw new AdviceError(
      'USAGE',
      advice`cannot write the backup to standard output, which is a terminal or is also used for command replies: name a file, or redirect ${suggestInShell('backup -')} to a pipe`,
    );
  prepareDescriptor(process.stdout.fd, 'standard output');
  return {
    file: '-',
    isStream: true,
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
  const fd = parseDescriptorPath(file);
  if (fd !== undefined && destination.isStream) prepareDescriptor(fd, file);
  const options = { kind: BACKUP_FILE, force, onWritten: freeMemory, signal: call.callOptions(undefined).signal };
  return {
    file: destination.file,
    isStream: destination.isStream,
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
