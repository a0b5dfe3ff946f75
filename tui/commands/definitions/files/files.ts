/** CLI commands for replicated files, which can be uploaded to and downloaded from any node. */
import { once } from 'node:events';
import { createReadStream, existsSync, statSync } from 'node:fs';
import { basename, extname } from 'node:path';
import type { Readable } from 'node:stream';
import type {
  FileProgress,
  FileSource,
  FileState,
  FileStream,
  PutOptions,
  StoredFile,
} from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { isPipedInput, isStandardInput } from '../../../../protocol/platform/standard-paths.js';
import { type CommandCall, type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { tryOr } from '../../../platform/control-flow.js';
import { resolveDestination, saveToDestination } from '../../../platform/local-file.js';
import { AdviceError, advice, suggest, suggestInShell, type Text } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { compareNames, formatList } from '../../../syntax/names.js';
import { formatPath } from '../../../syntax/path-text.js';
import { defineCommand } from '../define-command.js';
import { ProgressMeter } from '../progress-meter.js';
import {
  FOLDER_DETAILS,
  omitProblemLists,
  RECURSIVE_FLAG,
  rejectWithRecursive,
  withFolderAdvice,
} from './folders/folder-flags.js';
import { type FolderReport, isFolderReport } from './folders/folder-run.js';
import { getFolder } from './folders/get-folder.js';
import { toLocalError } from './folders/local-folder.js';
import { putFolder } from './folders/put-folder.js';
import { describeFolderLoss, removeFolder } from './folders/remove-folder.js';

const STDOUT_PATHS: ReadonlySet<string> = new Set(['-', '/dev/stdout', '/dev/fd/1']);

const INLINE_FILE_BYTES_MAX = 1_000_000;

const PATH_ARGUMENT = {
  name: 'path',
  kind: 'file',
  help: 'the path of the file in the cluster, such as docs/notes.txt',
} as const;
const PATH_OR_FOLDER_ARGUMENT = { ...PATH_ARGUMENT, isFolderWith: RECURSIVE_FLAG.name } as const;
const LOCAL_FILE_ARGUMENT = {
  name: 'local',
  kind: 'path',
  help: 'the local file to upload; - for standard input',
} as const;
const VERSION_FLAG = {
  name: 'version',
  kind: 'version',
  help: 'the file version to read, as listed by `versions` (default: the newest)',
} as const;
const IF_VERSION_FLAG = {
  name: 'if-version',
  kind: 'version',
  help: 'change the file only if it has this version; 0: only if the file does not exist',
} as const;
const COPIES_FLAG = {
  name: 'w',
  kind: 'choice',
  help: 'how many nodes must store the file before the command returns: quorum (a majority) or all (default: quorum)',
  choices: { quorum: { help: 'a majority', effect: 'none' }, all: { help: 'every node', effect: 'none' } },
} as const;

const expireFlag = (byDefault: string) =>
  ({
    name: 'expire',
    kind: 'lifetime',
    help: `delete the file and all its versions after this time, or \`never\` (default: ${byDefault})`,
  }) as const;

const EXPIRES_HELP = '`expires`: when the file will be deleted, as an ISO 8601 time, or null.';

export const FILE_COMMANDS = {
  put: defineCommand({
    section: 'files',
    arguments: [
      LOCAL_FILE_ARGUMENT,
      {
        ...PATH_OR_FOLDER_ARGUMENT,
        adviceIfInvalid: advice`\`put\` uploads a file; to set a key, use ${suggest('write <key> <value>')}`,
      },
    ],
    flags: [
      { name: 'create', kind: 'switch', help: 'fail if the file already exists' },
      IF_VERSION_FLAG,
      COPIES_FLAG,
      {
        name: 'content-type',
        kind: 'text',
        allowsEmpty: true,
        help: 'set the media type, such as image/png; "" for none (default: unchanged with --if-version, otherwise none)',
      },
      {
        name: 'metadata',
        kind: 'value',
        help: `set metadata as an object of strings, such as {owner: "ada"}, quoted in a shell; {} for none (default: unchanged with --if-version, otherwise none)`,
      },
      expireFlag('unchanged with --if-version, otherwise never'),
      { ...RECURSIVE_FLAG, help: 'upload the files in a local directory to a folder, and skip equal ones' },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{path, version, size, sha256, on, missing}',
    help: 'upload a local file to the cluster',
    details: `The upload is atomic: readers never see a partial file. The previous version is kept: see \`versions\` and \`revert\`. To set a key, use \`write\` instead.\nTo upload from a pipe: \`pg_dump shop | concord put - backup/shop.sql\`. An empty pipe never replaces a file that has contents.\n\`on\`: the nodes that have the file.\n\`missing\`: the nodes that will fetch the file later.\n\`size\`: the file size in bytes.${FOLDER_DETAILS}`,
    examples: [
      'put logo.png img/logo.png',
      'put logo.png img/logo.png --if-version 3',
      'put logo.png img/logo.png --content-type image/png --metadata {owner: "ada"}',
      'put report.csv exports/report.csv --expire 1h',
      'put public site --recursive',
    ],
    format: 'record',
    async run({ arguments: { local, path }, flags }, call): Promise<CommandOutcome<StoredFile | FolderReport>> {
      rejectWithRecursive(flags, { '--if-version': 'if-version' in flags, 'standard input': isStandardInput(local) });
      if (flags.create && flags['if-version'] !== undefined)
        throw new ConcordError(
          'USAGE',
          '--create cannot be combined with --if-version: it is the same as --if-version 0',
        );
      const ifVersion = flags.create ? 0 : flags['if-version'];
      const options = {
        ...copiesOption(flags.w),
        ...expiryOption(flags.expire),
        ...(ifVersion === undefined ? {} : { ifVersion }),
        ...(flags['content-type'] === undefined ? {} : { contentType: flags['content-type'] }),
        // The client library validates the metadata.
        ...(flags.metadata === undefined ? {} : { metadata: flags.metadata as Record<string, string> }),
      };
      if (flags.recursive) return putFolder(local, path, options, call);
      const outcome = await upload(local, call, async (source, transferOptions) => {
        const { files } = await call.cluster();
        const input = isPipedInput(local) ? await openPipe(source, local, call) : source;
        if (input !== null) return await files.put(path, input, { ...options, ...transferOptions });
        const guard = await requireNoContents(path, call);
        return await files.put(path, Buffer.alloc(0), {
          ...(ifVersion === undefined && guard),
          ...options,
          ...transferOptions,
        });
      }).catch((error: unknown) => {
        throw withWriteAdvice(error, local, path);
      });
      const warning = await warnIfEmptied(outcome.result, call);
      return warning === null ? outcome : { ...outcome, notes: [warning] };
    },
    plainResult: omitProblemLists,
    successText: (result) => (isFolderReport(result) ? '' : describeStoredFile(result)),
  }),
  append: defineCommand({
    section: 'files',
    arguments: [LOCAL_FILE_ARGUMENT, PATH_ARGUMENT],
    flags: [COPIES_FLAG, expireFlag('unchanged')],
    supportsFence: true,
    effect: 'changes',
    returns: '{path, version, size, sha256, on, missing}',
    help: 'append a local file to a file in the cluster',
    details:
      'Creates the file if it does not exist. Concurrent appends are applied one after the other.\n`size`: the file size in bytes.\n`on`, `missing`: the nodes that have the complete file, and those that do not have it yet.',
    examples: ['append today.log logs/all.log', 'append - logs/all.log'],
    format: 'record',
    run: ({ arguments: { local, path }, flags }, call) =>
      upload(local, call, async (source, transferOptions) =>
        (await call.cluster()).files.append(path, source, {
          ...copiesOption(flags.w),
          ...expiryOption(flags.expire),
          ...transferOptions,
        }),
      ),
    successText: describeStoredFile,
  }),
  get: defineCommand({
    section: 'files',
    arguments: [
      {
        ...PATH_OR_FOLDER_ARGUMENT,
        adviceIfInvalid: advice`\`get\` downloads a file; to get the value of a key, use ${suggest('read <key>')}`,
      },
      {
        name: 'local',
        kind: 'path',
        help: 'the local file or directory to write to; - for standard output',
        optional: true,
      },
    ],
    flags: [
      VERSION_FLAG,
      { ...RECURSIVE_FLAG, help: 'download the files in a folder to a local directory, and skip equal ones' },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: '{path, version, size, sha256, from, to}',
    help: 'download a file from the cluster',
    details: `The local file is written completely or not at all. Without a destination, the file is saved in the current directory and never overwrites an existing file. To get the value of a key, use \`read\` instead.\n\`from\`: the node that served the file.\n\`to\`: where the file was written.\n\`size\`: the file size in bytes.${FOLDER_DETAILS}`,
    examples: [
      'get img/logo.png',
      'get img/logo.png old.png --version 3',
      'get backup/shop.sql -',
      'get site public --recursive',
    ],
    format: 'text',
    async run(
      { arguments: { path, local }, flags },
      call,
    ): Promise<CommandOutcome<DownloadResult | FolderReport | null>> {
      const { version } = flags;
      const isStdout = STDOUT_PATHS.has(local ?? '');
      rejectWithRecursive(flags, { '--version': version !== undefined, 'standard output': isStdout });
      if (flags.recursive) return getFolder(path, local, call);
      if (isStdout) return printFile(path, version, call);
      return download(path, local, version, call).catch(async (error: unknown) => {
        const advised = await withFolderAdvice(error, path, call);
        throw advised === error && local === undefined && version === undefined ? withReadAdvice(error, path) : advised;
      });
    },
    rawValues: (result) => (result !== null && isFolderReport(result) ? null : getRawContent(result)),
    plainResult: omitProblemLists,
    successText: (result) => (isFolderReport(result) ? '' : describeDownload(result)),
  }),
  cat: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT],
    flags: [VERSION_FLAG],
    supportsFence: true,
    effect: 'reads',
    returns: '{path, version, size, sha256, from, text}',
    help: 'print the contents of a file',
    details:
      'In a shell, writes the bytes unchanged. On the interactive screen, in a batch file and with --json, the limit is 1 MB, and binary content is returned in `bytes` instead of `text`.\n`from`: the node that served the file.\n`size`: the file size in bytes.',
    examples: ['cat docs/notes.txt', 'cat docs/notes.txt @n3'],
    format: 'text',
    run: ({ arguments: { path }, flags }, call) => printFile(path, flags.version, call),
    rawValues: getRawContent,
  }),
  ls: defineCommand({
    section: 'files',
    arguments: [
      {
        name: 'prefix',
        kind: 'text',
        help: 'list only paths that start with this prefix (default: all files)',
        optional: true,
      },
    ],
    flags: [{ name: 'removed', kind: 'switch', help: 'list only the removed files that `revert` can still restore' }],
    effect: 'reads',
    returns: '[{path, version, size, on, missing, at, sha256, expires}]',
    help: 'list the files in the cluster',
    details: `\`on\`: the nodes that have the complete file.\n\`missing\`: the nodes that do not have the file yet.\n\`at\`: when the version was written, as an ISO 8601 time.\n\`size\`: the file size in bytes.\n${EXPIRES_HELP}`,
    examples: ['ls', 'ls docs/', 'ls docs/ --removed'],
    format: 'rows',
    async run({ arguments: { prefix = '' }, flags: { removed } }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, async (options, { files }) => {
        const rows: (ReturnType<typeof toFileRow> & ReturnType<typeof toExpiry>)[] = [];
        for await (const file of files.list(prefix, { ...options, ...(removed && { removed }) }))
          rows.push({ ...toFileRow(file), ...toExpiry(file) });
        return rows;
      });
      return toOutcome(entry);
    },
    // Omit the hash on the screen; `stat` shows it.
    screenResult: (rows) => rows.map(({ sha256: _, ...row }) => row),
  }),
  stat: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT],
    flags: [VERSION_FLAG],
    supportsFence: true,
    effect: 'reads',
    returns: '{path, version, size, on, missing, at, sha256, contentType, metadata, expires}',
    help: "show a file's version, size, hash and replicas",
    details: `\`contentType\`, \`metadata\`: the values that were set with \`put\`.\n\`size\`: the file size in bytes.\n\`on\`, \`missing\`: the nodes that have the complete file, and those that do not have it yet.\n\`at\`: when the version was written, as an ISO 8601 time.\n${EXPIRES_HELP}`,
    examples: ['stat docs/notes.txt'],
    format: 'record',
    async run({ arguments: { path }, flags }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, { files }) =>
        files.stat(path, { ...options, ...versionOption(flags.version) }),
      );
      if (entry === undefined) throw new ConcordError('NO_SUCH_FILE', `file ${path} does not exist`);
      const { contentType, metadata } = entry;
      return toOutcome({ ...toFileRow(entry), contentType: contentType || null, metadata, ...toExpiry(entry) });
    },
  }),
  rm: defineCommand({
    section: 'files',
    arguments: [PATH_OR_FOLDER_ARGUMENT],
    flags: [
      IF_VERSION_FLAG,
      {
        name: 'purge',
        kind: 'switch',
        help: 'erase the file and all its versions, even if it is already removed; this cannot be reverted',
        effect: 'destroys',
      },
      { ...RECURSIVE_FLAG, help: 'delete all files in a folder', effect: 'destroys' },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{path, version}',
    help: 'delete a file',
    details: `Without --purge, \`revert\` can restore the file for 24 hours.${FOLDER_DETAILS}`,
    examples: [
      'rm docs/notes.txt',
      'rm docs/notes.txt --if-version 7',
      'rm passport.pdf --purge --yes',
      'rm site --recursive --yes',
    ],
    format: 'record',
    async run(
      { arguments: { path }, flags },
      call,
    ): Promise<CommandOutcome<Pick<StoredFile, 'path' | 'version'> | FolderReport>> {
      const { purge } = flags;
      rejectWithRecursive(flags, { '--if-version': 'if-version' in flags });
      if (flags.recursive) return removeFolder(path, purge === true, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options, { files }) =>
        files.remove(path, { ...options, ...ifVersionOption(flags['if-version']), ...(purge && { purge }) }),
      ).catch(async (error: unknown) => {
        throw await withFolderAdvice(error, path, call);
      });
      return toOutcome({ path, version: entry });
    },
    async describeLoss({ arguments: { path }, flags: { recursive, purge } }, call) {
      return recursive ? describeFolderLoss(path, purge === true, call) : `it erases ${path} and all its versions`;
    },
    plainResult: omitProblemLists,
    successText: ({ path }, { flags }) =>
      flags.purge
        ? `purged ${path} and all its versions`
        : advice`deleted ${path}; for 24 hours, \`revert\` can restore a version listed by ${suggest(`versions ${formatValue(path)}`)}`,
  }),
  mv: defineCommand({
    section: 'files',
    arguments: [
      { name: 'from', kind: 'file', help: 'the current path of the file in the cluster' },
      { name: 'to', kind: 'file', help: 'the new path of the file in the cluster' },
    ],
    flags: [
      {
        ...IF_VERSION_FLAG,
        help: 'rename only if the file at the new path has this version; 0: only if no file is there',
      },
      expireFlag('the expiry of the renamed file'),
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{path, version}',
    help: 'rename a file',
    details:
      'An existing file at the new path is replaced. If the renamed file expires and the new path has permanent versions, also of a file that was removed within 24 hours, --expire is required.',
    examples: ['mv draft.txt docs/final.txt', 'mv draft.txt docs/final.txt --if-version 0'],
    format: 'record',
    async run({ arguments: { from, to }, flags }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, { files }) =>
        files.move(from, to, { ...options, ...ifVersionOption(flags['if-version']), ...expiryOption(flags.expire) }),
      );
      return toOutcome({ path: to, version: entry });
    },
    successText: ({ path }) => `renamed to ${path}`,
  }),
  versions: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT],
    effect: 'reads',
    returns: '[{version, size, sha256, at}]',
    help: 'list the stored versions of a file',
    details:
      'Lists the last six versions, newest first. Also works for a file that was deleted in the last 24 hours. A version without a sha256 marks a deletion.\n`size`: the file size in bytes.\n`at`: when the version was written, as an ISO 8601 time.',
    examples: ['versions docs/notes.txt'],
    format: 'rows',
    async run({ arguments: { path } }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, { files }) => files.versions(path, options));
      return toOutcome(
        entry.map(({ version, size, sha256, age_ms }) => ({ version, size, sha256, at: ageToIsoTime(age_ms) })),
      );
    },
  }),
  revert: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT, { ...VERSION_FLAG, help: 'the file version to restore, as listed by `versions`' }],
    supportsFence: true,
    effect: 'changes',
    returns: '{path, version, size, on, missing, at, sha256}',
    help: 'restore an earlier version of a file',
    details:
      'The restored content becomes the newest version. Also works for a file that was deleted in the last 24 hours.\n`size`: the file size in bytes.\n`on`, `missing`: the nodes that have the complete file, and those that do not have it yet.\n`at`: when the version was written, as an ISO 8601 time.',
    examples: ['revert docs/notes.txt 7'],
    format: 'record',
    async run({ arguments: { path, version } }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, { files }) =>
        files.revert(path, version, options),
      );
      return toOutcome(toFileRow(entry));
    },
    successText: describeStoredFile,
  }),
} as const;

function describeStoredFile({ path, size, on, missing }: Pick<StoredFile, 'path' | 'size' | 'on' | 'missing'>): string {
  const summary = `stored ${path} (${formatSize(size)}) on ${formatList(on)}`;
  return missing.length === 0 ? summary : `${summary}; not yet on ${formatList(missing)}`;
}

function describeDownload({ size, from, to }: DownloadResult): string {
  return to === undefined ? '' : `downloaded ${formatSize(size)} to ${to}${from === null ? '' : ` from ${from}`}`;
}

async function upload(
  local: string,
  call: CommandCall,
  write: (source: FileSource, options: PutOptions) => Promise<StoredFile>,
): Promise<CommandOutcome<StoredFile>> {
  const source = isStandardInput(local) ? takeStdin(call) : { file: local };
  return withProgress(call, (onProgress) =>
    runWithReceipt(call, (options) => write(source, { ...options, onProgress })),
  );
}

/** Waits for the first byte of a pipe. Returns null if the pipe ends without one. */
async function openPipe(source: FileSource, local: string, call: CommandCall): Promise<Readable | null> {
  const input = 'file' in source ? createReadStream(source.file) : (source as Readable);
  const readable = once(input, 'readable').catch((error: unknown) => {
    throw toLocalError(`cannot read ${local}`, error);
  });
  await call.awaitOrCancel(readable, true);
  return input.readableLength > 0 ? input : null;
}

/** Returns the options of an ordinary `put` that fails if the file gets contents meanwhile. */
async function requireNoContents(path: string, call: CommandCall): Promise<PutOptions> {
  const stored = await (await call.cluster()).files.stat(path, call.callOptions(call.node));
  if (stored === undefined) return { ifVersion: 0 };
  if (stored.size === 0)
    return { ifVersion: stored.version, contentType: '', metadata: {}, expire_ms: Number.POSITIVE_INFINITY };
  throw new AdviceError('INVALID', `the input is empty, so ${path} (${formatSize(stored.size)}) was not replaced`, {
    hint: 'Check the program that writes the input. To empty the file, upload an empty local file.',
  });
}

/** Returns a warning if an empty file has replaced a non-empty one, or null. */
async function warnIfEmptied({ path, version, size: bytes }: StoredFile, call: CommandCall): Promise<Text | null> {
  if (bytes > 0) return null;
  // The file is already stored, so an error in listing its versions must not fail the command.
  const versions = await (await call.cluster()).files.versions(path, call.callOptions(call.node)).catch(() => []);
  const previous = versions.find((stored) => stored.version < version && (stored.size > 0 || stored.sha256 === null));
  if (previous === undefined || previous.sha256 === null) return null;
  const name = formatValue(path);
  const summary = `version ${previous.version} of ${name}, ${formatSize(previous.size)}, was replaced by an empty file`;
  return advice`${summary}: ${suggest(`revert ${name} ${previous.version}`)} restores it`;
}

function takeStdin(call: CommandCall): Readable {
  const input = call.takeInput();
  if (input !== null) return input;
  throw new AdviceError(
    'USAGE',
    advice`cannot read a file from standard input here: name a local file, or run ${suggestInShell('put - path')} in a shell`,
  );
}

/** `to` is the local file that was written. `text` or `bytes` has the content if the reply includes it. */
interface DownloadResult extends Omit<StoredFile, 'on' | 'missing'> {
  /** The node that served the file. */
  readonly from: string | null;
  readonly to?: string;
  readonly text?: string;
  readonly bytes?: Buffer;
}

async function download(
  path: string,
  local: string | undefined,
  version: number | undefined,
  call: CommandCall,
): Promise<CommandOutcome<DownloadResult>> {
  const destination = await resolveDestination(path, local);
  if (local === undefined && destination.existing !== undefined) {
    const name = basename(path);
    throw new AdviceError(
      'LOCAL_FILE',
      advice`local file ${name} already exists: to overwrite it, name the destination, as in ${suggest(`get ${formatPath(path)} ${formatPath(`./${name}`)}`)}`,
    );
  }
  return withProgress(call, (onProgress) =>
    runWithReceipt(call, async (options, { files }) => {
      const read = () => files.get(path, { ...options, ...versionOption(version), onProgress });
      const stream = await saveToDestination(read, destination, options.signal);
      return { ...(await toDownloadResult(stream)), to: destination.file };
    }),
  );
}

/** Returns the file content for `--raw`, or null if the command has already written it elsewhere. */
function getRawContent(result: DownloadResult | null): unknown[] | null {
  const content = result?.text ?? result?.bytes;
  return content === undefined ? null : [content];
}

/** Writes a file to standard output. If standard output is reserved for replies, returns the content instead. */
async function printFile(
  path: string,
  version: number | undefined,
  call: CommandCall,
): Promise<CommandOutcome<DownloadResult | null>> {
  const { output } = call;
  const { entry, toOutcome } = await runWithReceipt(call, async (options, { files }) => {
    const stream = files.get(path, { ...options, ...versionOption(version) });
    if (output === null) return readWithContent(stream);
    for await (const bytes of stream) {
      await output.write(bytes);
      if (output.closed) break;
    }
    return null;
  });
  return toOutcome(entry);
}

async function readWithContent(stream: FileStream): Promise<DownloadResult> {
  const file = await stream.file;
  if (file.size > INLINE_FILE_BYTES_MAX) {
    stream.destroy();
    throw new ConcordError(
      'TOO_BIG',
      `${file.path} is too large to display (${formatSize(file.size)}, maximum: 1 MB): download it with \`get\``,
    );
  }
  const parts: Buffer[] = [];
  for await (const bytes of stream) parts.push(bytes);
  const bytes = Buffer.concat(parts);
  const text = bytes.toString();
  return { ...(await toDownloadResult(stream)), ...(Buffer.from(text).equals(bytes) ? { text } : { bytes }) };
}

async function toDownloadResult(stream: FileStream): Promise<DownloadResult> {
  const { path, version, size, sha256 } = await stream.file;
  return { path, version, size, sha256, from: stream.node || null };
}

async function withProgress<R>(
  call: CommandCall,
  run: (onProgress: (progress: FileProgress) => void) => ReturnType<typeof runWithReceipt<R>>,
): Promise<CommandOutcome<R>> {
  const meter = new ProgressMeter(performance.now());
  try {
    const { entry, toOutcome } = await run((progress) => {
      const text = meter.update(performance.now(), progress);
      if (text !== null) call.updateMeter(text);
    });
    // Drop `ms`, which covers only the last request, so that the reply shows the duration of the whole command.
    const { ms: _, ...rest } = toOutcome(entry);
    return rest;
  } finally {
    call.updateMeter('');
  }
}

function toFileRow({ path, version, size, sha256, on, missing, age_ms }: FileState) {
  return {
    path,
    version,
    size,
    on: [...on].sort(compareNames),
    missing: [...missing].sort(compareNames),
    at: ageToIsoTime(age_ms),
    sha256,
  };
}

function toExpiry({ expires_at }: FileState): { readonly expires: string | null } {
  return { expires: expires_at === null ? null : toIsoTime(expires_at) };
}

function ageToIsoTime(age_ms: number): string {
  return toIsoTime(Date.now() - age_ms);
}

function toIsoTime(time_ms: number): string {
  return new Date(time_ms).toISOString().replace(/\.\d+/, '');
}

function expiryOption(expire_ms: number | undefined): { expire_ms?: number } {
  return expire_ms === undefined ? {} : { expire_ms };
}

function copiesOption(w: string | undefined): { copies?: 'quorum' | 'all' } {
  return w === undefined ? {} : { copies: w as 'quorum' | 'all' };
}

function versionOption(version: number | undefined): { version?: number } {
  return version === undefined ? {} : { version };
}

function ifVersionOption(ifVersion: number | undefined): { ifVersion?: number } {
  return ifVersion === undefined ? {} : { ifVersion };
}

/** In Redis and etcdctl, `get` reads a key, so the error for a missing file suggests the `read` command. */
function withReadAdvice(error: unknown, path: string): unknown {
  if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') return error;
  return withAdvice(
    error,
    advice`\`get\` downloads a file; to get the value of a key, use ${suggest(`read ${formatValue(path)}`)}`,
  );
}

function withWriteAdvice(error: unknown, local: string, path: string): unknown {
  if (!(error instanceof ConcordError) || error.code !== 'LOCAL_FILE') return error;
  if (tryOr(() => statSync(local).isDirectory(), false))
    return withAdvice(
      error,
      advice`To upload its files, use ${suggest(`put ${formatPath(local)} ${formatPath(path)} --recursive`)}`,
    );
  if (local === '-' || extname(local) !== '' || existsSync(local)) return error;
  return withAdvice(
    error,
    advice`\`put\` uploads a file; to set a key, use ${suggest(`write ${formatValue(local)} <value>`)}`,
  );
}

function withAdvice({ code, message, definite, details }: ConcordError, nextStep: Text): ConcordError {
  return new AdviceError(code, advice`${message.replace(/\.$/, '')}. ${nextStep}`, { definite, details });
}
