/** The words about files: any node takes one, and every node gives it back. */
import type { Readable } from 'node:stream';
import type {
  FileProgress,
  FileSource,
  FileState,
  FileStream,
  PutOptions,
  StoredFile,
} from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { write } from '../grammar/write.js';
import { inOrder, listOf } from '../names.js';
import { type Answer, type Call, receipted } from '../session/call.js';
import { size } from '../spelling.js';
import { destinationOf, save } from './local-file.js';
import { Meter } from './meter.js';
import { row } from './row.js';

/** Names for the standard input and output of this process. */
const STANDARD_INPUT: ReadonlySet<string> = new Set(['-', '/dev/stdin', '/dev/fd/0']);
const STANDARD_OUTPUT: ReadonlySet<string> = new Set(['-', '/dev/stdout', '/dev/fd/1']);

/** Most bytes of a file that an answer shows. */
const SHOWN_BYTES_MAX = 1_000_000;

const path = { name: 'path', kind: 'file', help: 'its name in the cluster, like docs/notes.txt' } as const;
const local = { name: 'local', kind: 'path', help: 'a file of this machine; - for standard input' } as const;
const version = { name: 'version', kind: 'version', help: 'an earlier version, as `versions` tells them' } as const;
const ifVersion = {
  name: 'if-version',
  kind: 'version',
  help: 'only if it has this version; 0: only if there is none',
} as const;
const copies = {
  name: 'w',
  kind: 'choice',
  help: 'nodes that have it before the answer comes: a majority, or all',
  choices: { quorum: { help: 'a majority', effect: 'none' }, all: { help: 'every node', effect: 'none' } },
} as const;

export const FILE_WORDS = {
  put: row({
    section: 'files',
    arguments: [local, path],
    flags: [
      { name: 'create', kind: 'switch', help: 'only if there is no such file' },
      ifVersion,
      copies,
      {
        name: 'content-type',
        kind: 'text',
        allowsEmpty: true,
        help: 'the media type, such as image/png; "" for none (default: kept with --if-version, else none)',
      },
      {
        name: 'metadata',
        kind: 'value',
        help: `names and strings, such as {owner: "ada"}, in the shell '{owner: "ada"}'; {} for none (default: kept with --if-version, else none)`,
      },
    ],
    fenced: true,
    effect: 'changes',
    returns: '{path, version, size, sha256, on, missing}',
    help: 'write a file that every node has',
    text: 'Nobody sees anything of it before all of it is there. The version before stays: `versions`, `revert`. missing: nodes that get it later.\nIn the shell: pg_dump shop | concord put - backup/shop.sql',
    examples: [
      'put logo.png img/logo.png',
      'put logo.png img/logo.png --if-version 3',
      'put logo.png img/logo.png --content-type image/png --metadata {owner: "ada"}',
    ],
    shown: 'record',
    async run({ arguments: { local, path }, flags }, call) {
      if (flags.create && flags['if-version'] !== undefined)
        throw new ConcordError('USAGE', '--create means --if-version 0: give one of them');
      const ifVersion = flags.create ? 0 : flags['if-version'];
      const options = {
        ...copiesIn(flags.w),
        ...(ifVersion === undefined ? {} : { ifVersion }),
        ...(flags['content-type'] === undefined ? {} : { contentType: flags['content-type'] }),
        // The library says what is wrong with it.
        ...(flags.metadata === undefined ? {} : { metadata: flags.metadata as Record<string, string> }),
      };
      const answer = await written(local, call, async (source, more) =>
        (await call.cluster()).files.put(path, source, { ...options, ...more }),
      );
      const lost = await emptied(answer.result, call);
      return lost === null ? answer : { ...answer, notes: [lost] };
    },
    said: storedText,
  }),
  append: row({
    section: 'files',
    arguments: [local, path],
    flags: [copies],
    fenced: true,
    effect: 'changes',
    returns: '{path, version, size, sha256, on, missing}',
    help: 'add to the end of a file, or begin one',
    text: 'What several append at the same time stands there one behind the other.',
    examples: ['append today.log logs/all.log', 'append - logs/all.log'],
    shown: 'record',
    run: ({ arguments: { local, path }, flags }, call) =>
      written(local, call, async (source, more) =>
        (await call.cluster()).files.append(path, source, { ...copiesIn(flags.w), ...more }),
      ),
    said: storedText,
  }),
  get: row({
    section: 'files',
    arguments: [
      path,
      { name: 'local', kind: 'path', help: 'where it goes: a name or a folder; - for standard output', optional: true },
    ],
    flags: [version],
    fenced: true,
    effect: 'reads',
    returns: '{path, version, size, sha256, from, to}',
    help: 'get a file from the cluster',
    text: 'It is there as a whole or not at all. Without a name it goes into the working folder, and replaces nothing. from: the node that gave it.',
    examples: ['get img/logo.png', 'get img/logo.png old.png --version 3', 'get backup/shop.sql -'],
    shown: 'text',
    run: ({ arguments: { path, local }, flags }, call) =>
      STANDARD_OUTPUT.has(local ?? '') ? printed(path, flags.version, call) : saved(path, local, flags.version, call),
    values: contentIn,
    said: ({ size: bytes, from, to }) =>
      to === undefined ? '' : `${size(bytes)} in ${to}${from === null ? '' : `, from ${from}`}`,
  }),
  cat: row({
    section: 'files',
    arguments: [path],
    flags: [version],
    fenced: true,
    effect: 'reads',
    returns: '{path, version, size, sha256, from, text}',
    help: 'show what is in a file',
    text: 'In the shell its bytes as they are. On the screen, in a batch and with --json up to 1 MB; what is no text is in `bytes` then.',
    examples: ['cat docs/notes.txt', 'cat docs/notes.txt @n3'],
    shown: 'text',
    run: ({ arguments: { path }, flags }, call) => printed(path, flags.version, call),
    values: contentIn,
  }),
  ls: row({
    section: 'files',
    arguments: [{ name: 'prefix', kind: 'text', help: 'how their paths begin', optional: true }],
    flags: [],
    effect: 'reads',
    returns: '[{path, version, size, on, missing, at, sha256}]',
    help: 'all files',
    text: 'on: the nodes that have all of it.',
    examples: ['ls', 'ls docs/'],
    shown: 'rows',
    async run({ arguments: { prefix = '' } }, call) {
      const { entry, answer } = await receipted(call, async (options) => {
        const rows: ReturnType<typeof rowOf>[] = [];
        for await (const file of (await call.cluster()).files.list(prefix, options)) rows.push(rowOf(file));
        return rows;
      });
      return answer(entry);
    },
    // `stat` has the hash.
    screen: (rows) => rows.map(({ sha256: _, ...row }) => row),
  }),
  stat: row({
    section: 'files',
    arguments: [path],
    flags: [version],
    fenced: true,
    effect: 'reads',
    returns: '{path, version, size, on, missing, at, sha256, contentType, metadata}',
    help: 'one file: version, size and hash, and which nodes have it',
    text: 'contentType and metadata: what was said of it when it was put.',
    examples: ['stat docs/notes.txt'],
    shown: 'record',
    async run({ arguments: { path }, flags }, call) {
      const { entry, answer } = await receipted(call, async (options) =>
        (await call.cluster()).files.stat(path, { ...options, ...versionIn(flags.version) }),
      );
      if (entry === undefined) throw new ConcordError('NO_SUCH_FILE', `there is no file ${path}`);
      const { contentType, metadata } = entry;
      return answer({ ...rowOf(entry), contentType: contentType || null, metadata });
    },
  }),
  rm: row({
    section: 'files',
    arguments: [path],
    flags: [ifVersion],
    fenced: true,
    effect: 'changes',
    returns: '{path, version}',
    help: 'remove a file',
    text: 'For 24 hours `revert` brings it back.',
    examples: ['rm docs/notes.txt', 'rm docs/notes.txt --if-version 7'],
    shown: 'record',
    async run({ arguments: { path }, flags }, call) {
      const { entry, answer } = await receipted(call, async (options) =>
        (await call.cluster()).files.remove(path, { ...options, ...ifVersionIn(flags['if-version']) }),
      );
      return answer({ path, version: entry });
    },
    said: ({ path }) => `${path} is gone; for 24 hours \`versions ${write(path)}\` tells what \`revert\` brings back`,
  }),
  mv: row({
    section: 'files',
    arguments: [
      { name: 'from', kind: 'file', help: 'its path' },
      { name: 'to', kind: 'file', help: 'the path that it shall have' },
    ],
    flags: [{ ...ifVersion, help: 'only if the file at `to` has this version; 0: only if there is none' }],
    fenced: true,
    effect: 'changes',
    returns: '{path, version}',
    help: 'give a file another path',
    text: 'What stood there is replaced.',
    examples: ['mv draft.txt docs/final.txt', 'mv draft.txt docs/final.txt --if-version 0'],
    shown: 'record',
    async run({ arguments: { from, to }, flags }, call) {
      const { entry, answer } = await receipted(call, async (options) =>
        (await call.cluster()).files.move(from, to, { ...options, ...ifVersionIn(flags['if-version']) }),
      );
      return answer({ path: to, version: entry });
    },
    said: ({ path }) => `it is ${path} now`,
  }),
  versions: row({
    section: 'files',
    arguments: [path],
    flags: [],
    effect: 'reads',
    returns: '[{version, size, sha256, at}]',
    help: 'what a file was before',
    text: 'Newest first: the last six, also of a file that was removed within 24 hours. Without a sha256 it was removed then.',
    examples: ['versions docs/notes.txt'],
    shown: 'rows',
    async run({ arguments: { path } }, call) {
      const { entry, answer } = await receipted(call, async (options) =>
        (await call.cluster()).files.versions(path, options),
      );
      return answer(entry.map(({ version, size, sha256, age_ms }) => ({ version, size, sha256, at: timeOf(age_ms) })));
    },
  }),
  revert: row({
    section: 'files',
    arguments: [path, version],
    flags: [],
    fenced: true,
    effect: 'changes',
    returns: '{path, version, size, on, missing, at, sha256}',
    help: 'make an earlier version of a file its newest one',
    text: 'Also after it was removed.',
    examples: ['revert docs/notes.txt 7'],
    shown: 'record',
    async run({ arguments: { path, version } }, call) {
      const { entry, answer } = await receipted(call, async (options) =>
        (await call.cluster()).files.revert(path, version, options),
      );
      return answer(rowOf(entry));
    },
    said: storedText,
  }),
} as const;

function storedText({ path, size: bytes, on, missing }: Pick<StoredFile, 'path' | 'size' | 'on' | 'missing'>): string {
  const there = `${path} has ${size(bytes)}, on ${listOf(on)}`;
  return missing.length === 0 ? there : `${there}; soon on ${listOf(missing)}`;
}

/** Stores a file of this machine, or the bytes of standard input. */
async function written(
  local: string,
  call: Call,
  write: (source: FileSource, options: PutOptions) => Promise<StoredFile>,
): Promise<Answer<StoredFile>> {
  const source = STANDARD_INPUT.has(local) ? inputOf(call) : { file: local };
  return metered(call, (onProgress) => receipted(call, (options) => write(source, { ...options, onProgress })));
}

/** A warning when an empty file has replaced one with content, as after `false | concord put - backup.sql`; else null. */
async function emptied({ path, version, size: bytes }: StoredFile, call: Call): Promise<string | null> {
  if (bytes > 0) return null;
  // The file is stored already: an error of this question must not make the command fail.
  const versions = await (await call.cluster()).files.versions(path, call.asking(call.node)).catch(() => []);
  const before = versions.find((one) => one.version < version && (one.size > 0 || one.sha256 === null));
  if (before === undefined || before.sha256 === null) return null;
  const name = write(path);
  const what = `version ${before.version} of ${name}, ${size(before.size)}, was replaced by an empty file`;
  return `${what}: \`revert ${name} ${before.version}\` brings it back`;
}

/** @throws ConcordError USAGE */
function inputOf(call: Call): Readable {
  const input = call.takeInput();
  if (input !== null) return input;
  throw new ConcordError(
    'USAGE',
    'standard input has no bytes for it here: name a file, or call `concord put - path` in a shell',
  );
}

/** A file from the cluster. `to` is the local file that it was written to, `text` or `bytes` its content when the answer shows it. */
interface Got extends Omit<StoredFile, 'on' | 'missing'> {
  /** The node that gave it. */
  readonly from: string | null;
  readonly to?: string;
  readonly text?: string;
  readonly bytes?: Buffer;
}

/** Gets a file to this machine. */
async function saved(
  path: string,
  local: string | undefined,
  version: number | undefined,
  call: Call,
): Promise<Answer<Got>> {
  const destination = await destinationOf(path, local);
  return metered(call, (onProgress) =>
    receipted(call, async (options) => {
      const { files } = await call.cluster();
      const read = () => files.get(path, { ...options, ...versionIn(version), onProgress });
      const stream = await save(read, destination, options.signal);
      return { ...(await shownOf(stream)), to: destination.file };
    }),
  );
}

/** The content of a file for --raw; null when the command has written it elsewhere. */
function contentIn(got: Got | null): unknown[] | null {
  const content = got?.text ?? got?.bytes;
  return content === undefined ? null : [content];
}

/** Writes a file to standard output. Where that takes only replies, the content is in the answer. */
async function printed(path: string, version: number | undefined, call: Call): Promise<Answer<Got | null>> {
  const { output } = call;
  const { entry, answer } = await receipted(call, async (options) => {
    const stream = (await call.cluster()).files.get(path, { ...options, ...versionIn(version) });
    if (output === null) return withContent(stream);
    for await (const bytes of stream) {
      await output.raw(bytes);
      if (output.closed) break;
    }
    return null;
  });
  return answer(entry);
}

/** @throws ConcordError TOO_BIG */
async function withContent(stream: FileStream): Promise<Got> {
  const file = await stream.file;
  if (file.size > SHOWN_BYTES_MAX) {
    stream.destroy();
    throw new ConcordError(
      'TOO_BIG',
      `${file.path} has ${size(file.size)}, and 1 MB can be shown here: get it into a file`,
    );
  }
  const parts: Buffer[] = [];
  for await (const bytes of stream) parts.push(bytes);
  const bytes = Buffer.concat(parts);
  const text = bytes.toString();
  return { ...(await shownOf(stream)), ...(Buffer.from(text).equals(bytes) ? { text } : { bytes }) };
}

async function shownOf(stream: FileStream): Promise<Got> {
  const { path, version, size, sha256 } = await stream.file;
  return { path, version, size, sha256, from: stream.node || null };
}

/** Tells people how far a transfer is while it runs. */
async function metered<R>(
  call: Call,
  run: (onProgress: (progress: FileProgress) => void) => ReturnType<typeof receipted<R>>,
): Promise<Answer<R>> {
  const meter = new Meter(performance.now());
  try {
    const { entry, answer } = await run((progress) => {
      const text = meter.at(performance.now(), progress);
      if (text !== null) call.meter(text);
    });
    // The time of the receipt is that of the last question only. Without it the reply has the time of the whole command.
    const { ms: _, ...rest } = answer(entry);
    return rest;
  } finally {
    call.meter('');
  }
}

function rowOf({ path, version, size, sha256, on, missing, age_ms }: FileState) {
  return {
    path,
    version,
    size,
    on: [...on].sort(inOrder),
    missing: [...missing].sort(inOrder),
    at: timeOf(age_ms),
    sha256,
  };
}

function timeOf(age_ms: number): string {
  return new Date(Date.now() - age_ms).toISOString().replace(/\.\d+/, '');
}

function copiesIn(w: string | undefined): { copies?: 'quorum' | 'all' } {
  return w === undefined ? {} : { copies: w as 'quorum' | 'all' };
}

function versionIn(version: number | undefined): { version?: number } {
  return version === undefined ? {} : { version };
}

function ifVersionIn(ifVersion: number | undefined): { ifVersion?: number } {
  return ifVersion === undefined ? {} : { ifVersion };
}
