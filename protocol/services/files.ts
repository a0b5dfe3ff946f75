/**
 * Replicated files: their names and versions, in `c`. The bytes stand beside the log, in chunks that are named by their SHA-256 and never change
 * (the messages `chunks_have`, `chunk_write`, `chunk_read`, `chunks_spread`).
 *
 * The *root* of a file says where its bytes are: of one that fits a chunk it is the hash of that chunk; of a longer one that of its *index*, the
 * hashes of its chunks one behind the other, which is kept as a chunk too. An empty file has no chunk, and the SHA-256 of nothing as its root.
 * A *version* is the number of the change that made it, of all changes to files: none comes twice.
 */
import { clamped, identifier, ranged } from '../bounds.js';
import {
  type Field,
  FieldError,
  flag,
  type Held,
  list,
  named,
  oneOf,
  orNull,
  text,
  tuple,
  u32,
  u53,
  within,
} from '../fields.js';
import { LIMITS } from '../limits.js';
import { counter, gauge, limited } from '../metric.js';
import { OPERATE, READ_ALL, reads, writes } from '../rights.js';
import { scoped } from './scoped.js';
import { command, limit, read, type StagedFile } from './service.js';

const limits = {
  file_bytes_max: limit(4 * 2 ** 30, 'Bytes of a file.'),
  chunk_bytes_max: limit(1 << 19, 'Bytes of a chunk. All chunks of a file have as many, but for the last one.'),
  taking_bytes_max: limit(
    64 << 20,
    'Bytes in `chunk_write`s that a node has under way, and as many again in those that it spreads; then OVERLOADED.',
  ),
  path_bytes_max: limit(
    1024,
    'Bytes of the path of a file. `/` stands between its parts; none of them is empty, `.` or `..`, or has control characters.',
  ),
  files_max: limit(100_000, 'Files, those among them that were removed within the last 24 hours.'),
  versions_max: limit(6, 'Versions of a file that are kept: the newest one and those before it.'),
  files_per_list_max: limit(1000, 'Files in one answer to `file.list`.'),
  hashes_per_message_max: limit(1000, 'Hashes in one `chunks_have`.'),
  missing_max: limit(1000, 'Changes in one `file.holds`.'),
  content_type_length_max: limit(255, 'Characters of the content type of a file.'),
  metadata_max: limit(16, 'Names with a text each that somebody gives to a version of a file.'),
  metadata_length_max: limit(1000, 'Characters of all of these together.'),
  described_max: limit(50_000, 'Versions that have a content type or such names; then FILE_LIMIT.'),
  staged_ms_max: limit(1_800_000, 'How long before a `file.put` its chunks may have been staged, in cluster time.'),
};

/** Bytes of a SHA-256. */
export const HASH_BYTES = 32;

/** A SHA-256. */
export const HASH: Field<Buffer> = {
  holds: `${HASH_BYTES} bytes`,
  shape: { kind: 'bytes', min: HASH_BYTES, max: HASH_BYTES },
  bound: { kind: 'value', name: 'hash', decoded_max: 0 },
  check(value) {
    if (!Buffer.isBuffer(value) || value.length !== HASH_BYTES) throw new FieldError(`expected ${HASH_BYTES} bytes`);
    return value;
  },
};

/** What the names of clients begin with by which chunks travel: those of nodes, and those that programs have beside their sessions. */
export const FILE_CLIENT = 'files:';

/** How many nodes have to have all bytes of a file before it is put: a majority of the members, and two where there are two; or all of them. */
export const SPREAD = ['quorum', 'all'] as const;

const path = named('path', within(text(Number.POSITIVE_INFINITY), limits.path_bytes_max.value, 'BAD_PATH'));
const hash = named('hash', HASH);
const version = named('version', identifier('version', u53));
const size = ranged('size', u53, 0, limits.file_bytes_max.value, 'TOO_BIG');
const age_ms = u53;
/** Where the SHA-256 of a file can go on: its eight words after the last whole chunk. */
const hashState = orNull(HASH);
const node = named('node', text(LIMITS.id_length_max));
const nodes = list(node, LIMITS.members_max);
const condition = named('condition', orNull(tuple(oneOf('version'), version)));

const PAIR = tuple(text(limits.metadata_length_max.value), text(limits.metadata_length_max.value));
const PAIRS = list(PAIR, LIMITS.items_max);
/** Names with a text each. */
const METADATA: Field<readonly (readonly [name: string, text: string])[]> = {
  holds: '[[name, text]...]',
  shape: { kind: 'list', item: PAIR, max: limits.metadata_max.value },
  hasExtraRules: true,
  check(value) {
    const { metadata_max, metadata_length_max } = limits;
    const pairs = PAIRS.check(value);
    const length = pairs.reduce((sum, [name, said]) => sum + name.length + said.length, 0);
    if (length <= metadata_length_max.value && pairs.length <= metadata_max.value) return pairs;
    throw new FieldError(
      `expected at most ${metadata_max.value} names, with ${metadata_length_max.value} characters in all`,
      'TOO_BIG',
    );
  },
};

/** What somebody says of a version beside its bytes: the content type, '' for none, and metadata. */
export const DESCRIPTION = tuple(text(limits.content_type_length_max.value), METADATA);
const description = named('description', DESCRIPTION);

const PUT = tuple(path, hash, size, orNull(hash), hashState, identifier('staged_at', u53), nodes, condition);
const FOUND = tuple(version, hash, size, hash, hashState, age_ms, nodes, nodes);

const stagedBy = ([path, root, size, , , , nodes]: Held<typeof PUT>): StagedFile => ({ path, root, size, nodes });

const conditionText = (iff: readonly ['version', number] | null): string =>
  iff === null ? '' : ` --if-version ${iff[1]}`;

const LIST = read(118, {
  since: 2,
  needs: READ_ALL,
  argument: tuple(
    text(limits.path_bytes_max.value),
    text(limits.path_bytes_max.value),
    clamped('limit', u32, limits.files_per_list_max.value),
  ),
  takes: 'list takes a prefix, a path and a limit',
  result: list(tuple(path, version, size, hash, age_ms, nodes), limits.files_per_list_max.value),
  meaning:
    '`[prefix, path after which to begin, limit]` -> `[[path, version, size, sha256, age_ms, nodes that have it]...]` by path. There may be more behind any answer but an empty one.',
  text: ([prefix]) => `ls ${prefix}`,
});

export const FILES = {
  home: 'c',
  limits,
  metrics: {
    files: limited('files', ['group'], 'Files, those among them that were removed within the last 24 hours.'),
    file_chunks: gauge('chunks', [], 'Pieces of files on the disk of this node.'),
    file_chunk_bytes: gauge('bytes', [], 'Their bytes.'),
    file_versions_missing: gauge('versions', [], 'Versions of files of which this node does not have all bytes yet.'),
    file_chunks_fetched_total: counter(
      'chunks',
      [],
      'Had from other nodes, because they were missing or damaged here.',
    ),
    file_fetched_bytes_total: counter('bytes', [], 'Their bytes.'),
    file_chunks_damaged_total: counter('chunks', [], 'Found to be damaged, whoever has read them.'),
    file_chunks_removed_total: counter('chunks', [], 'Removed, because no file has them.'),
  },
  operations: {
    'file.put': command(112, {
      since: 2,
      needs: ([path]) => [writes('file', path)],
      grows: true,
      argument: PUT,
      staged: stagedBy,
      takes: 'put takes a path, what was staged, and a condition',
      result: tuple(version),
      meaning:
        '`[path, root, size, sha256, hash state, staged_at, nodes, condition]` -> `[version]`. `nodes` and `staged_at` are what `chunks_spread` answered. The sha256 is nil where the root is it: up to one chunk. The hash state is for whoever appends, or nil: the eight words of SHA-256 after the last whole chunk, big-endian. The condition is nil or `["version", n]` (0: there is no such file); CONFLICT tells `version` when it does not hold. RESTAGE: spread the chunks again, and put again. What is put in the place of a version that the condition names keeps its description.',
      text: ([name, , bytes, , , , , iff]) => `put ${name}, ${bytes} bytes${conditionText(iff)}`,
    }),
    'file.remove': command(113, {
      since: 2,
      needs: ([path]) => [writes('file', path)],
      argument: tuple(path, condition),
      takes: 'remove takes a path and a condition',
      result: tuple(version),
      meaning:
        '`[path, condition]` -> `[version]`, the number of the removal. Its versions can be read and brought back for 24 hours.',
      text: ([name, iff]) => `rm ${name}${conditionText(iff)}`,
    }),
    'file.move': command(114, {
      since: 2,
      needs: ([from, to]) => [writes('file', from), writes('file', to)],
      grows: true,
      argument: tuple(path, path, condition),
      takes: 'move takes two paths and a condition',
      result: tuple(version),
      meaning:
        '`[from, to, condition]` -> `[version]` of the file at `to`. The condition is about what was there. Earlier versions stay where they were.',
      text: ([from, to, iff]) => `mv ${from} ${to}${conditionText(iff)}`,
    }),
    'file.revert': command(115, {
      since: 2,
      needs: ([path]) => [writes('file', path)],
      grows: true,
      argument: tuple(path, version),
      takes: 'revert takes a path and a version',
      result: tuple(version),
      meaning:
        '`[path, version]` -> `[version]`: what the file was at that version, as a new one. Also of a removed file.',
      text: ([name, to]) => `revert ${name} ${to}`,
    }),
    'file.holds': command(116, {
      since: 2,
      needs: OPERATE,
      argument: tuple(node, version, list(version, limits.missing_max.value)),
      takes: 'holds takes a node and versions',
      result: flag,
      meaning:
        '`[node, version, missing]` -> whether it is a member. That node has the bytes of all versions up to this one, but for those that are missing. Nodes send it.',
      text: ([id, upTo, missing]) => `${id} has the files of all changes up to ${upTo} but ${missing.length}`,
    }),
    'file.find': read(117, {
      since: 2,
      needs: ([path]) => [reads('file', path)],
      argument: tuple(path, version),
      takes: 'find takes a path and a version',
      result: orNull(FOUND),
      meaning:
        '`[path, version]` -> nil, or `[version, root, size, sha256, hash state, age_ms, nodes that have it, nodes that lack it]`. Version 0: the newest one, nil when the file was removed.',
      text: ([name, of]) => `stat ${name}${of === 0 ? '' : ` --version ${of}`}`,
    }),
    'file.list': LIST,
    'file.list_scoped': scoped(160, 'file', 'file.list', LIST),
    'file.versions': read(119, {
      since: 2,
      needs: ([path]) => [reads('file', path)],
      argument: tuple(path),
      takes: 'versions takes a path',
      result: list(tuple(version, size, orNull(hash), age_ms), limits.versions_max.value + 1),
      meaning:
        '`[path]` -> `[[version, size, sha256, age_ms]...]`, newest first; the sha256 is nil for the removal of the file. Empty when there was no such file within 24 hours.',
      text: ([name]) => `versions ${name}`,
    }),
    'file.describe': command(120, {
      since: 3,
      grows: true,
      needs: ([[path]]) => [writes('file', path)],
      argument: tuple(PUT, description),
      staged: ([put]) => stagedBy(put),
      result: tuple(version),
      meaning:
        "`[argument of file.put, [content type, [[name, text]...]]]` -> as `file.put`, of a file that is so described; '' and `[]` for nothing.",
      text: ([[name, , bytes, , , , , iff], [type]]) =>
        `put ${name}, ${bytes} bytes${type === '' ? '' : ` of ${type}`}${conditionText(iff)}`,
    }),
    'file.look': read(121, {
      since: 3,
      needs: ([path]) => [reads('file', path)],
      argument: tuple(path, version),
      result: orNull(tuple(FOUND, description)),
      meaning: '`[path, version]` -> nil, or `[answer of file.find, [content type, [[name, text]...]]]`.',
      text: ([name, of]) => `stat ${name}${of === 0 ? '' : ` --version ${of}`}`,
    }),
  },
} as const;
