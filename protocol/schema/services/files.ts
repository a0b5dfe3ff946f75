/**
 * Declares the file service. The coordination group `c` stores paths and versions. The contents are stored outside the
 * Raft log, in immutable chunks that are identified by their SHA-256.
 *
 * A file's *root* identifies its contents. For a single-chunk file, it is the hash of that chunk. For a longer file, it
 * is the hash of the *index*: the concatenated chunk hashes, also stored as a chunk. An empty file has no chunks, and
 * its root is the SHA-256 of no bytes. A *version* comes from one counter for all files, so it is never reused.
 */

import {
  type Field,
  FieldError,
  type FieldValue,
  flag,
  list,
  named,
  oneOf,
  orNull,
  text,
  tuple,
  u32,
  u53,
  withMaxLength,
} from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { clamped, identifier, opaqueBytes, quantity, ranged } from '../primitives/bounds.js';
import { counter, gauge, limitedGauge } from '../primitives/metric.js';
import { type Decoded, param, params } from '../primitives/params.js';
import { OPERATE_ACCESS, READ_ALL_ACCESS, readAccess, writeAccess } from '../primitives/permissions.js';
import { formatMsFlag } from './command-format.js';
import { scopedListing } from './scoped.js';
import { command, limit, read } from './service.js';

const limits = {
  file_bytes_max: limit(4 * 2 ** 30, 'Size of a file.'),
  chunk_bytes_max: limit(1 << 19, 'Size of a file chunk. Every chunk of a file except the last has exactly this size.'),
  small_file_bytes_max: limit(64 << 10, 'Size of the contents in a `file_stage` request or a `file.read` response.'),
  taking_bytes_max: limit(
    64 << 20,
    'Total size of in-flight `chunk_write` requests on a node. The chunks that the node is replicating have a separate limit of the same size. At the limit: `OVERLOADED`.',
  ),
  path_bytes_max: limit(
    1024,
    'Size of a file path. Segments are separated by `/`, and must not be empty, `.` or `..`, or contain control characters.',
  ),
  files_max: limit(100_000, 'Files in the cluster. At the limit: `FILE_LIMIT`.'),
  paths_max: limit(
    125_000,
    'Files in the cluster plus the removed files that can still be restored. At the limit: `FILE_LIMIT`.',
  ),
  versions_max: limit(6, 'Retained versions of a file, including the newest.'),
  moved_versions_max: limit(
    30,
    'Earlier versions of a file that stay at its former paths. At the limit, a move deletes the oldest.',
  ),
  files_per_list_max: limit(1000, 'Files in one `file.list` response.'),
  hashes_per_message_max: limit(1000, 'Hashes in one `chunks_have`.'),
  missing_max: limit(1000, 'File versions that a node can report as missing in one `file.holds` command.'),
  corrections_max: limit(500, 'File versions in each list of one `file.copies` command.'),
  content_type_length_max: limit(255, 'Length of the content type of a file.'),
  metadata_max: limit(16, 'Metadata entries of a file version.'),
  metadata_length_max: limit(1000, 'Total length of the metadata names and values of a file version.'),
  description_bytes_max: limit(
    128 << 20,
    'Total MessagePack size of the content types and metadata of all retained file versions. At the limit: `FILE_LIMIT`.',
  ),
  described_max: limit(
    50_000,
    'File versions that have a content type or metadata, in log entries of releases before 0.9.0. At the limit: `FILE_LIMIT`.',
  ),
  staged_ms_max: limit(1_800_000, 'Cluster time from staging the chunks of a file to committing it with `file.put`.'),
};

export const HASH_BYTES = 32;
/** The size of a voucher, with which a user who may not read all files proves their access to a chunk or a root. */
export const VOUCHER_BYTES = 28;

export const HASH_FIELD: Field<Buffer> = {
  typeName: `${HASH_BYTES} bytes`,
  shape: { kind: 'bytes', min: HASH_BYTES, max: HASH_BYTES },
  bound: { kind: 'value', name: 'hash', decoded_max: 0 },
  check(value) {
    if (!Buffer.isBuffer(value) || value.length !== HASH_BYTES) throw new FieldError(`expected ${HASH_BYTES} bytes`);
    return value;
  },
};

/** The client name prefix of connections that transfer file chunks, both from nodes and from applications. */
export const FILE_CLIENT_PREFIX = 'files:';

/** Who must store a file before it is committed: a majority of nodes (both, if there are two), or all nodes. */
export const FILE_DURABILITY_LEVELS = ['quorum', 'all'] as const;

const path = named('path', withMaxLength(text(Number.POSITIVE_INFINITY), limits.path_bytes_max.value, 'BAD_PATH'));
const hash = named('hash', HASH_FIELD);
const version = named('version', identifier('version', u53));
const size = ranged('size', u53, 0, limits.file_bytes_max.value, 'TOO_BIG');
const age_ms = u53;
/** The state for continuing a file's SHA-256: the eight state words after the last full chunk. */
const hashState = orNull(HASH_FIELD);
const node = named('node', text(LIMITS.id_length_max));
const nodes = list(node, LIMITS.members_max);
const VERSION_CONDITION = params(
  param('kind', oneOf('version'), 'the kind of condition'),
  param('expected', version, 'the expected version, or 0 if the file must not exist'),
);
const ifVersion = named('condition', orNull(VERSION_CONDITION));

const METADATA_PAIR = tuple(text(limits.metadata_length_max.value), text(limits.metadata_length_max.value));
const METADATA_PAIRS = list(METADATA_PAIR, LIMITS.items_max);
const METADATA: Field<readonly (readonly [name: string, text: string])[]> = {
  typeName: '[[name, text]...]',
  shape: { kind: 'list', item: METADATA_PAIR, max: limits.metadata_max.value },
  hasExtraRules: true,
  check(value) {
    const { metadata_max, metadata_length_max } = limits;
    const pairs = METADATA_PAIRS.check(value);
    const length = pairs.reduce((sum, [name, entry]) => sum + name.length + entry.length, 0);
    if (length <= metadata_length_max.value && pairs.length <= metadata_max.value) return pairs;
    throw new FieldError(
      `metadata is limited to ${metadata_max.value} entries and ${metadata_length_max.value} characters in total`,
      'TOO_BIG',
    );
  },
};

/** The user-defined attributes of a file version: [content type or '', metadata]. */
export const FILE_DESCRIPTION = tuple(text(limits.content_type_length_max.value), METADATA);
const description = named('description', FILE_DESCRIPTION);

const PATH = param('path', path, 'the path of the file');
const CONDITION = param('condition', ifVersion, "a condition on the file's version, or nil");
const WANTED_VERSION = param('version', version, 'the version, or 0 for the newest');
const LOOKUP_PARAMS = params(PATH, WANTED_VERSION);
export const FILE_EXPIRY = param(
  'expire_ms',
  orNull(quantity('expire_ms', u53)),
  'the time until the file and its versions are deleted, 0 for never, or nil to keep the expiry of a moved file or of the version in the condition',
  { since: 9, default: null },
);
export const PURGE = param('purge', flag, 'delete the versions too, even if the file is already removed', {
  since: 9,
  default: false,
});
export const PUT_PARAMS = params(
  PATH,
  param('root', hash, 'the root hash'),
  param('size', size, 'the size in bytes'),
  param('sha256', orNull(hash), 'nil for a file of at most one chunk, whose root hash is its SHA-256'),
  param('hash_state', hashState, 'the eight big-endian SHA-256 state words after the last full chunk, or nil'),
  param('staged_at', identifier('staged_at', u53), 'the time that the `chunks_spread` request returned'),
  param('nodes', nodes, 'the nodes that the `chunks_spread` request returned'),
  CONDITION,
  FILE_EXPIRY,
  param(
    'voucher',
    orNull(opaqueBytes('voucher', VOUCHER_BYTES)),
    'the voucher that a node returned with `staged_at`, if the user may not read all files',
    { since: 11, default: null },
  ),
);
export const FIND_RESULT = params(
  param('version', version, 'the version of the file'),
  param('root', hash, 'the root hash'),
  param('size', size, 'the size in bytes'),
  param('sha256', hash, 'the SHA-256 of the content'),
  param('hashState', hashState, 'the state for continuing the SHA-256, or nil'),
  param('age_ms', age_ms, 'the time since the write'),
  param('nodes', nodes, 'the nodes that have the file'),
  param('missingNodes', nodes, 'the nodes that lack the file'),
);

export type VersionCondition = FieldValue<typeof ifVersion>;

export const expectedVersion = (condition: VersionCondition): number | undefined =>
  condition === null ? undefined : VERSION_CONDITION.toFields(condition).expected;

const formatCondition = (condition: VersionCondition): string =>
  condition === null ? '' : ` --if-version ${expectedVersion(condition)}`;

const formatExpiry = (ms: number | null): string => (ms === 0 ? ' --expire 0' : formatMsFlag('expire', ms ?? 0));

const formatPut = ({ path, size, condition, expire_ms }: Decoded<typeof PUT_PARAMS>, type = ''): string =>
  `put ${path}, ${size} bytes${type === '' ? '' : ` of ${type}`}${formatCondition(condition)}${formatExpiry(expire_ms)}`;

const formatLookup = ({ path, version }: Decoded<typeof LOOKUP_PARAMS>): string =>
  `stat ${path}${version === 0 ? '' : ` --version ${version}`}`;

export const LISTED_FILE = params(
  param('path', path, 'the path of the file'),
  param('version', version, 'the version of the file'),
  param('size', size, 'the size in bytes'),
  param('sha256', hash, 'the SHA-256 of the content'),
  param('age_ms', age_ms, 'the time since the write'),
  param('nodes', nodes, 'the nodes that have the file'),
);

const FOUND_ROW = param('row', FIND_RESULT, 'the result of `file.find`');
const DESCRIPTION = param('description', description, 'the content type and the metadata');
export const DESCRIBED_FILE = params(FOUND_ROW, DESCRIPTION);

/**
 * The millisecond within its second that dates the first version of a path, if and only if a permanently deleted version
 * may have a date in the same second. An HTTP date cannot tell the two apart.
 */
export const SHARED_SECOND_MS = 999;

export const FILE_DATES = params(
  param('modified_at', u53, 'the Unix time of the write in ms, or 0 if the node does not know it'),
  param('lifetime_ms', orNull(u53), 'the time from the write until the file expires, or nil for never'),
);
const DATES = param('dates', FILE_DATES, '`[modified_at, lifetime_ms]`');
export const STAT_RESULT = params(FOUND_ROW, DESCRIPTION, DATES);
export const SCANNED_FILE = params(param('row', LISTED_FILE, 'a row of `file.list`'), DATES);

const PAGE = [
  param('prefix', text(limits.path_bytes_max.value), 'the prefix of the paths'),
  param('after', text(limits.path_bytes_max.value), 'the path after which to start'),
  param('limit', clamped('limit', u32, limits.files_per_list_max.value), 'the maximum number of rows'),
] as const;

const SCAN_FILES = read(125, {
  since: 9,
  needs: READ_ALL_ACCESS,
  argument: params(...PAGE, param('removed', flag, 'list the removed files that can still be restored instead')),
  result: list(SCANNED_FILE, limits.files_per_list_max.value),
  description:
    'Lists files as `file.list` does, with their dates. Result: `[row of file.list, dates as in file.stat]` per file.',
  text: ({ prefix, removed }) => `ls ${prefix}${removed ? ' --removed' : ''}`,
});

const LIST_FILES = read(118, {
  since: 2,
  needs: READ_ALL_ACCESS,
  argument: params(...PAGE),
  result: list(LISTED_FILE, limits.files_per_list_max.value),
  description:
    'Lists files in path order, one page at a time. Result: one row per file. A page can be short, so continue until a page is empty.',
  text: ({ prefix }) => `ls ${prefix}`,
});

export const FILE_SERVICE = {
  home: 'c',
  limits,
  metrics: {
    files: limitedGauge('files', ['group'], 'Files in the cluster.'),
    file_chunks: gauge('chunks', [], "File chunks on this node's disk."),
    file_chunk_bytes: gauge('bytes', [], "Total size of the file chunks on this node's disk."),
    file_versions_missing: gauge('versions', [], 'File versions for which this node does not yet have all chunks.'),
    file_missing_bytes: gauge('bytes', [], 'Size of the file versions that this node still has to fetch from others.'),
    files_lost: gauge('files', [], 'Files in the cluster whose newest version is on no member.'),
    file_copies_to_spare: gauge(
      'nodes',
      [],
      'Further node failures after which every file still has a copy on a node that this node is connected to.',
    ),
    file_chunks_fetched_total: counter(
      'chunks',
      [],
      'File chunks fetched from other nodes because they were missing or corrupt on this node.',
    ),
    file_fetched_bytes_total: counter('bytes', [], 'Total size of the file chunks fetched from other nodes.'),
    file_chunks_damaged_total: counter('chunks', [], 'Corrupt file chunks detected on this node, by any read.'),
    file_erasure_pending_seconds: gauge(
      'seconds',
      [],
      "Age of the oldest purge of a path whose contents may still be on this node's disk, or 0 if there is none.",
    ),
    file_chunks_removed_total: counter(
      'chunks',
      [],
      'File chunks deleted from this node because no file references them.',
    ),
  },
  operations: {
    'file.put': command(112, {
      since: 2,
      needs: ({ path }) => [writeAccess('file', path)],
      grows: true,
      argument: PUT_PARAMS,
      staged: (put) => put,
      result: tuple(version),
      description:
        'Commits a new version of a file whose chunks the client has already uploaded. Result: `[new version]`. The hash state lets later appends continue the SHA-256. The condition can require that the file has a given version, whose content type and metadata the new version then keeps. If the condition does not hold, the command fails with `CONFLICT` and the detail `version`. If it fails with `RESTAGE`, send `chunks_spread` again and retry.',
      text: (put) => formatPut(put),
    }),
    'file.remove': command(113, {
      audit: { covers: ({ purge }) => purge },
      since: 2,
      needs: ({ path }) => [writeAccess('file', path)],
      argument: params(PATH, CONDITION, PURGE),
      result: tuple(version),
      description:
        'Removes a file. Its versions can still be read and restored for 24 hours, unless the command purges them. A purge also deletes the versions that the moves of the file have left at other paths, and fails with `FORBIDDEN` unless the user can write those paths. Result: `[version that records the removal]`, or `[0]` for a purge of a path without versions, after which the nodes still erase the contents of deleted files.',
      text: ({ path, condition, purge }) => `rm ${path}${formatCondition(condition)}${purge ? ' --purge' : ''}`,
    }),
    'file.move': command(114, {
      since: 2,
      needs: ({ from, to }) => [writeAccess('file', from), writeAccess('file', to)],
      grows: true,
      argument: params(param('from', path, 'the old path'), param('to', path, 'the new path'), CONDITION, FILE_EXPIRY),
      result: tuple(version),
      description:
        'Renames a file. Only its earlier versions stay at the old path, as those of a removed file. The condition applies to the file at the new path. If `expire_ms` is nil, the file expires, and the new path has versions that do not, the command fails with `INVALID`. Result: `[version of the file at the new path]`.',
      text: ({ from, to, condition, expire_ms }) =>
        `mv ${from} ${to}${formatCondition(condition)}${formatExpiry(expire_ms)}`,
    }),
    'file.revert': command(115, {
      since: 2,
      needs: ({ path }) => [writeAccess('file', path)],
      grows: true,
      argument: params(PATH, param('version', version, 'the version to restore')),
      result: tuple(version),
      description:
        'Restores an earlier version of a file as a new version, even if the file was removed. If no node has its contents, the command fails with `NO_COPY`. Result: `[new version]`.',
      text: ({ path, version }) => `revert ${path} ${version}`,
    }),
    'file.holds': command(116, {
      audit: 'if forbidden',
      since: 2,
      needs: OPERATE_ACCESS,
      argument: params(
        param('node', node, 'the ID of the node'),
        param('up_to', version, 'the file version up to which the node has all chunks'),
        param('missing', list(version, limits.missing_max.value), 'the exceptions: file versions that the node lacks'),
      ),
      result: flag,
      description:
        'Records which file versions a node has on its disk. Only nodes send it. Result: whether the node is a member.',
      text: ({ node, up_to, missing }) =>
        `${node} has all file versions up to ${up_to}, with ${missing.length} missing`,
    }),
    'file.copies': command(123, {
      audit: 'if forbidden',
      since: 9,
      needs: OPERATE_ACCESS,
      argument: params(
        param('node', node, 'the ID of the node'),
        param('held', list(version, limits.corrections_max.value), 'file versions that the node has'),
        param('missing', list(version, limits.corrections_max.value), 'file versions that the node lacks'),
      ),
      result: flag,
      description:
        'Records whether a node has file versions that its last `file.holds` does not cover. Only nodes send it, if they lack more versions than `file.holds` can list. Result: whether the node is a member.',
      text: ({ node: id, held, missing }) => `${id} has ${held.length} more file versions, and lacks ${missing.length}`,
    }),
    'file.purge': command(122, {
      since: 5,
      needs: OPERATE_ACCESS,
      argument: params(param('up_to', version, 'the version up to which removed files are deleted')),
      result: u53,
      description:
        'Permanently deletes up to 1,000 removed files, oldest first, and makes all uploads that were staged earlier fail with `RESTAGE`. Only nodes send it, for `compact --purge` and after an upload was refused for lack of space. Result: the number of deleted files.',
      text: ({ up_to }) => `purge the files that were removed up to version ${up_to}`,
    }),
    'file.find': read(117, {
      since: 2,
      needs: ({ path }) => [readAccess('file', path)],
      argument: LOOKUP_PARAMS,
      result: orNull(FIND_RESULT),
      description:
        'Looks up one version of a file. Result: the hashes are as in `file.put`. For a removed file, version 0 returns nil.',
      text: formatLookup,
    }),
    'file.list': LIST_FILES,
    'file.list_scoped': scopedListing(160, 'file', 'file.list', LIST_FILES),
    'file.scan': SCAN_FILES,
    'file.scan_scoped': scopedListing(126, 'file', 'file.scan', SCAN_FILES),
    'file.versions': read(119, {
      since: 2,
      needs: ({ path }) => [readAccess('file', path)],
      argument: params(PATH),
      result: list(tuple(version, size, orNull(hash), age_ms), limits.versions_max.value + 1),
      description:
        'Lists the versions of a file, newest first. Result: one row `[version, size, sha256, age_ms]` per version. `sha256` is nil for a version that records a removal. The list is empty if the file has not existed within the last 24 hours.',
      text: ({ path }) => `versions ${path}`,
    }),
    'file.describe': command(120, {
      since: 3,
      grows: true,
      needs: ({ put: [path] }) => [writeAccess('file', path)],
      argument: params(
        param('put', PUT_PARAMS, 'the argument of `file.put`'),
        param('description', description, '`[content type, [[metadata name, value]...]]`'),
      ),
      staged: ({ put }) => PUT_PARAMS.toFields(put),
      result: tuple(version),
      description:
        'Commits a new version of a file, as `file.put` does, and also sets its content type and metadata. Pass `""` for no content type and `[]` for no metadata. Result: `[new version]`.',
      text: ({ put, description: [type] }) => formatPut(PUT_PARAMS.toFields(put), type),
    }),
    'file.look': read(121, {
      since: 3,
      needs: ({ path }) => [readAccess('file', path)],
      argument: LOOKUP_PARAMS,
      result: orNull(DESCRIBED_FILE),
      description:
        'Looks up one version of a file, including its content type and metadata. Result: nil, or `[result of file.find, [content type, [[metadata name, value]...]]]`.',
      text: formatLookup,
    }),
    'file.stat': read(124, {
      since: 9,
      needs: ({ path }) => [readAccess('file', path)],
      argument: LOOKUP_PARAMS,
      result: orNull(STAT_RESULT),
      description:
        'Looks up one version of a file as `file.look` does, and appends `[modified_at, lifetime_ms]`: the Unix time of the write in ms (0 if unknown), and the time from the write until the file expires (nil for never).',
      text: formatLookup,
    }),
    'file.read': read(174, {
      since: 9,
      isUnlogged: true,
      needs: ({ path }) => [readAccess('file', path)],
      argument: params(
        PATH,
        WANTED_VERSION,
        param(
          'bytes_max',
          clamped('bytes_max', u32, limits.small_file_bytes_max.value),
          'the largest file whose contents to return',
        ),
      ),
      result: orNull(tuple(STAT_RESULT, orNull(opaqueBytes('contents', limits.small_file_bytes_max.value)))),
      description:
        'Looks up one version of a file, and returns its contents if it is small. Result: nil, or `[result of file.stat, contents]`. `contents` is nil if the file is empty or larger than `bytes_max`, or if the node cannot read it promptly. With a fencing token, the read fails with `UNKNOWN_COMMAND`.',
      text: ({ path, version }) => `get ${path}${version === 0 ? '' : ` --version ${version}`}`,
    }),
  },
} as const;
