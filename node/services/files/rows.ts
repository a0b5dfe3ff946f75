/** The rows of the file service. Hashes are Latin-1 strings, because Buffers would take three times the memory. */
import { decode, encode } from '../../../protocol/encoding/codec.js';
import {
  bytes,
  either,
  type FieldValue,
  flag,
  list,
  orNull,
  text,
  tuple,
  u53,
} from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { FILE_DESCRIPTION, FILE_SERVICE, HASH_FIELD } from '../../../protocol/schema/services/files.js';
import type { RowCodec } from '../../engine/tables/stored-table.js';

/** A version of a file. Never changed in place. */
export interface VersionRow {
  /** The cluster-wide number of the change that created the version. */
  readonly number: number;
  readonly size: number;
  /** The Raft group's wall-clock time at which the version was created, in ms. */
  readonly createdAt: number;
  /** The Unix time of its creation in ms, or 0 if that was unknown, as it always is before `RULES_V9`. */
  readonly modifiedAt: number;
  /** Space-separated IDs of the members that had all its contents at its creation, or as `file.copies` reported. */
  readonly nodes: string;
  readonly root: string;
  /** The SHA-256 of the contents, or '' if `root` already is that hash. */
  readonly sha256: string;
  /** The saved SHA-256 state from which an append resumes hashing, or '' if the client did not send it. */
  readonly hashState: string;
  /**
   * Tells apart the files that have had one path, and follows a file through its moves. It is 0 as long as a file needs
   * neither, and always before `RULES_V11`. Otherwise it is a change number, which no other file has as its ID.
   */
  readonly fileId: number;
  /** True if the file has moved to another path, and this earlier version has stayed. */
  readonly isLeftBehind: boolean;
}

/** A file, or a deleted file that can still be restored. */
export interface FileVersionsRow {
  /** The retained versions of the file, newest first. */
  readonly versions: readonly VersionRow[];
  /** The number of the change that deleted the file, or 0 if the file exists. */
  readonly deletionNumber: number;
  /** The Raft group's wall-clock time at which the file was deleted, in ms. */
  readonly removedAt: number;
  /** The Raft group's wall-clock time at which the file and its versions expire, in ms, or 0 for never. */
  readonly expiresAt: number;
}

/**
 * A node's report that it has the contents of all file versions up to `upToVersion` on disk, except those in `missing`.
 */
export interface ContentsReport {
  readonly upToVersion: number;
  readonly missing: ReadonlySet<number>;
}

/** True if a node has the complete contents of a version. The node's report decides if it covers the version. */
export function isHeldBy(node: string, report: ContentsReport | undefined, { number, nodes }: VersionRow): boolean {
  if (report !== undefined && number <= report.upToVersion) return !report.missing.has(number);
  return nodes.split(' ').includes(node);
}

export const hashToString = (hash: Buffer): string => hash.toString('latin1');

export const hashToBuffer = (hash: string): Buffer => Buffer.from(hash, 'latin1');

const NODE_IDS_FIELD = text(LIMITS.members_max * (LIMITS.id_length_max + 1));
const RELEASED_VERSION_FIELDS = [
  u53,
  u53,
  u53,
  NODE_IDS_FIELD,
  HASH_FIELD,
  orNull(HASH_FIELD),
  orNull(bytes(LIMITS.body_bytes_max)),
] as const;
// `modifiedAt` and `expiresAt` are appended only under `RULES_V9`, whose row keeps earlier releases from opening the state.
// The same holds for `fileId` and `isLeftBehind` under `RULES_V11`.
const VERSIONS_FIELD = list(
  either(
    tuple(...RELEASED_VERSION_FIELDS, u53),
    either(tuple(...RELEASED_VERSION_FIELDS, u53, u53, flag), tuple(...RELEASED_VERSION_FIELDS)),
  ),
  LIMITS.items_max,
);
const FILE_FIELDS = either(tuple(VERSIONS_FIELD, u53, u53), tuple(VERSIONS_FIELD, u53, u53, u53));
const CONTENTS_REPORT_FIELDS = tuple(u53, list(u53, FILE_SERVICE.limits.missing_max.value));

export const FILE_ROW: RowCodec<string, FileVersionsRow> = {
  since: 3,
  pack: ({ versions, deletionNumber, removedAt, expiresAt }) => [
    versions.map(({ number, size, createdAt, modifiedAt, nodes, root, sha256, hashState, fileId, isLeftBehind }) => [
      number,
      size,
      createdAt,
      nodes,
      hashToBuffer(root),
      sha256 === '' ? null : hashToBuffer(sha256),
      hashState === '' ? null : hashToBuffer(hashState),
      ...(fileId > 0 ? [modifiedAt, fileId, isLeftBehind] : modifiedAt === 0 ? [] : [modifiedAt]),
    ]),
    deletionNumber,
    removedAt,
    ...(expiresAt === 0 ? [] : [expiresAt]),
  ],
  unpack(packed) {
    const [versions, deletionNumber, removedAt, expiresAt = 0] = FILE_FIELDS.check(packed);
    return {
      versions: versions.map(
        ([
          number,
          size,
          createdAt,
          nodes,
          root,
          sha256,
          hashState,
          modifiedAt = 0,
          fileId = 0,
          isLeftBehind = false,
        ]) => ({
          number,
          size,
          createdAt,
          modifiedAt,
          nodes,
          root: hashToString(root),
          sha256: sha256 === null ? '' : hashToString(sha256),
          hashState: hashState === null ? '' : hashToString(hashState),
          fileId,
          isLeftBehind,
        }),
      ),
      deletionNumber,
      removedAt,
      expiresAt,
    };
  },
};

export const CONTENTS_REPORT_ROW: RowCodec<string, ContentsReport> = {
  since: 3,
  pack: ({ upToVersion, missing }) => [upToVersion, [...missing]],
  unpack(packed) {
    const [upToVersion, missing] = CONTENTS_REPORT_FIELDS.check(packed);
    return { upToVersion, missing: new Set(missing) };
  },
};

export type FileDescription = FieldValue<typeof FILE_DESCRIPTION>;

/** Returns the MessagePack of a description as a Latin-1 string, which is far smaller than its arrays; '' for none. */
export function encodeDescription(description: FileDescription): string {
  const [type, metadata] = description;
  return type === '' && metadata.length === 0 ? '' : encode(description).toString('latin1');
}

export function decodeDescription(encoded: string): FileDescription {
  return encoded === '' ? ['', []] : (decode(Buffer.from(encoded, 'latin1')) as FileDescription);
}

export const DESCRIPTION_ROW: RowCodec<unknown, string> = {
  since: 4,
  pack: decodeDescription,
  unpack: (packed) => encodeDescription(FILE_DESCRIPTION.check(packed)),
};
