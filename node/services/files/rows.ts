/** The rows of files. Hashes are strings with one character a byte: there are many of them, and Buffers take three times the memory. */
import { bytes, type FieldValue, list, orNull, text, tuple, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { FILE_DESCRIPTION, FILE_SERVICE, HASH_FIELD } from '../../../protocol/services/files.js';
import { plainRow, type RowCodec } from '../stored-table.js';

/** A version of a file. Never changed in place. */
export interface VersionRow {
  /** Number of the change that made the version. */
  readonly number: number;
  readonly size: number;
  /** Date at which the version was made, ms. */
  readonly createdAt: number;
  /** Members that had all bytes when the version was made, separated by spaces. */
  readonly nodes: string;
  readonly root: string;
  /** '' when the root is the SHA-256 of the file already. */
  readonly sha256: string;
  /** The state with which a hash over all bytes can be continued; '' when the client did not give it. */
  readonly hashState: string;
}

/** A file, or one that was removed lately. */
export interface FileRow {
  /** Newest first. */
  readonly versions: readonly VersionRow[];
  /** Number of the change that removed the file; 0: the file exists. */
  readonly removed: number;
  /** Date of the removal, ms. */
  readonly removedAt: number;
}

/** What a node has reported about the bytes on its disk: it has those of all versions up to `upTo`, except the `missing` ones. */
export interface ContentsReport {
  readonly upTo: number;
  readonly missing: ReadonlySet<number>;
}

/** Converts a hash to the form that rows use. */
export const hashToString = (hash: Buffer): string => hash.toString('latin1');

/** Converts it back. */
export const hashToBuffer = (hash: string): Buffer => Buffer.from(hash, 'latin1');

const NODES = text(LIMITS.members_max * (LIMITS.id_length_max + 1));
const VERSION = tuple(u53, u53, u53, NODES, HASH_FIELD, orNull(HASH_FIELD), orNull(bytes(LIMITS.body_bytes_max)));
const FILE = tuple(list(VERSION, LIMITS.items_max), u53, u53);
const REPORT = tuple(u53, list(u53, FILE_SERVICE.limits.missing_max.value));

export const FILE_ROW: RowCodec<string, FileRow> = {
  since: 3,
  pack: ({ versions, removed, removedAt }) => [
    versions.map(({ number, size, createdAt, nodes, root, sha256, hashState }) => [
      number,
      size,
      createdAt,
      nodes,
      hashToBuffer(root),
      sha256 === '' ? null : hashToBuffer(sha256),
      hashState === '' ? null : hashToBuffer(hashState),
    ]),
    removed,
    removedAt,
  ],
  unpack(packed) {
    const [versions, removed, removedAt] = FILE.check(packed);
    return {
      versions: versions.map(([number, size, createdAt, nodes, root, sha256, hashState]) => ({
        number,
        size,
        createdAt,
        nodes,
        root: hashToString(root),
        sha256: sha256 === null ? '' : hashToString(sha256),
        hashState: hashState === null ? '' : hashToString(hashState),
      })),
      removed,
      removedAt,
    };
  },
};

export const CONTENTS_REPORT_ROW: RowCodec<string, ContentsReport> = {
  since: 3,
  pack: ({ upTo, missing }) => [upTo, [...missing]],
  unpack(packed) {
    const [upTo, missing] = REPORT.check(packed);
    return { upTo, missing: new Set(missing) };
  },
};

/** Content type and metadata of a version. */
export type FileDescription = FieldValue<typeof FILE_DESCRIPTION>;

export const DESCRIPTION_ROW: RowCodec<unknown, FileDescription> = { ...plainRow(FILE_DESCRIPTION), since: 4 };
