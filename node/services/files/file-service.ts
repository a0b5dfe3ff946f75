/**
 * The names and versions of files. Contents are stored outside the Raft log; this service records which nodes have
 * them. Each change is one atomic log entry, and the contents of every visible version are on a quorum of members.
 */

import { encode } from '../../../protocol/encoding/codec.js';
import { findPathProblem } from '../../../protocol/schema/file-path.js';
import type { RecentFile } from '../../../protocol/schema/node-state.js';
import type { ArgumentOf, FieldsOf, ResultOf } from '../../../protocol/schema/operations.js';
import {
  fileQuorumOf,
  isFileQuorum,
  NO_ZONES,
  REPLICAS_DEFAULT,
  type ZoneLookup,
} from '../../../protocol/schema/primitives/replication.js';
import {
  expectedVersion,
  FILE_SERVICE,
  PUT_PARAMS,
  type VersionCondition,
} from '../../../protocol/schema/services/files.js';
import { hasBudget } from '../../engine/entry-budget.js';
import { FALSE_VALUE, TRUE_VALUE } from '../../engine/fast-codec.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { listInSteps } from '../../engine/listing-steps.js';
import { NameScan } from '../../engine/name-scan.js';
import { ResponsePage } from '../../engine/paging.js';
import {
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type Outcome,
  type Position,
  rejection,
  result,
} from '../../engine/service.js';
import { indexBy, totalOf } from '../../engine/tables/indexes.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import {
  createIndex,
  lowestKeyElement,
  type ReadonlyIndex,
  type SortedIndex,
  type Table,
} from '../../engine/tables/table.js';
import { compareNumbers, numberKey, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { ClusterMember } from '../cluster/members.js';
import { CopyCensus } from './copy-census.js';
import {
  CONTENTS_REPORT_ROW,
  type ContentsReport,
  DESCRIPTION_ROW,
  FILE_ROW,
  type FileVersionsRow,
  hashToBuffer,
  hashToString,
  isHeldBy,
  type StoredDescription,
  type VersionRow,
} from './rows.js';

export interface FileLimits {
  readonly files_max: number;
  readonly versions_max: number;
  /** Maximum number of file versions that have a content type or metadata. */
  readonly described_max: number;
  /** How long a deleted file can be restored, including cluster downtime. */
  readonly deletedRetention_ms: number;
  /** Maximum cluster time between the upload of a file's contents and its `file.put`. */
  readonly uploadAge_ms_max: number;
}

export const FILE_LIMITS: FileLimits = {
  files_max: FILE_SERVICE.limits.files_max.value,
  versions_max: FILE_SERVICE.limits.versions_max.value,
  described_max: FILE_SERVICE.limits.described_max.value,
  deletedRetention_ms: 86_400_000,
  uploadAge_ms_max: FILE_SERVICE.limits.staged_ms_max.value,
};

/** Bytes of paths and node IDs at which a `file.list` page ends. Replay of logged reads depends on this value. */
const LIST_BYTES_MAX = 700_000;
const LISTED_FILES_PER_STEP = 25_000;
/** The longest time without a log entry, as a fraction of the time limit for committing an upload. */
const LOG_IDLE_FRACTION = 1 / 4;
/** Maximum number of deleted files that are purged per log entry. The rest are purged with the next entry. */
const PURGES_PER_ENTRY_MAX = 1000;

/** The dashboard shows up to this many files, which are taken from the last `SCANNED_CHANGES_MAX` changes. */
const RECENT_FILES_MAX = 8;
const SCANNED_CHANGES_MAX = 64;

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const NO_DESCRIPTION: StoredDescription = ['', []];
const LAST_CHANGE_KEY = 'last';
const PURGED_AT_KEY = 'purged';

/** Called for each file version that is permanently deleted, so that its contents can be freed. */
export type OnVersionDeleted = (version: VersionRow) => void;

export interface ReplicationPolicy {
  readonly replicas: number;
  readonly zoneOf: ZoneLookup;
}

export interface CopyQuorum {
  readonly nodes: number;
  /** The number of zones that the nodes must span, or 1 if zones do not matter. */
  readonly zones: number;
  isMetBy(holders: readonly string[]): boolean;
}

export class FileService implements GroupService<typeof FILE_SERVICE> {
  readonly declaration = FILE_SERVICE;
  readonly #fileByPath: Table<string, FileVersionsRow>;
  /** The row `last` is the number of the last change to any file, and `purged` the time of the last `file.purge`. */
  readonly #changeCounter: Table<string, number>;
  /** Node ID -> the node's last report of which file versions it has on disk. */
  readonly #reportByNode: Table<string, ContentsReport>;
  /** Version number -> content type and metadata, for the versions that have any. */
  readonly #descriptionByVersion: Table<number, StoredDescription>;
  // `#pathByVersion`, `#purgeQueue` and `#chunkCount` are derived from the rows.
  readonly #pathByVersion: SortedIndex<number, string> = createIndex(compareNumbers);
  /** (wall-clock time at which it is purged, path) of each deleted file. */
  readonly #purgeQueue: ReadonlyIndex<readonly [number, string], FileVersionsRow>;
  readonly #chunkCount: { readonly value: number };
  readonly census: CopyCensus;
  readonly #members: () => Iterable<ClusterMember>;
  readonly #limits: FileLimits;
  readonly #onVersionDeleted: OnVersionDeleted;
  readonly #replication: ReplicationPolicy;
  readonly handlers: Handlers<typeof FILE_SERVICE> = {
    'file.put': (put, _command, at) => this.#put(put, at, this.#descriptionOf(expectedVersion(put.condition) ?? 0)),
    'file.describe': ({ put, description }, _command, at) => this.#put(PUT_PARAMS.toFields(put), at, description),
    'file.remove': (argument, _command, at) => this.#remove(argument, at),
    'file.move': (argument, _command, at) => this.#move(argument, at),
    'file.revert': (argument, _command, at) => this.#revert(argument, at),
    'file.holds': (argument) => this.#recordContentsReport(argument),
    'file.copies': (argument) => this.#correctCopies(argument),
    'file.purge': ([upTo], _command, at) => this.#purge(upTo, at),
    'file.find': (argument, _request, { date }) => result(encode(this.#find(argument, date) ?? null)),
    'file.look': (argument, _request, { date }) => {
      const found = this.#find(argument, date);
      const [number] = found ?? [];
      return result(encode(number === undefined ? null : [found, this.#descriptionOf(number)]));
    },
    'file.list': (argument, _request, now) => this.#list(argument, now),
    'file.list_scoped': ([patterns, argument], _request, now) =>
      this.#list(argument, now, new PermittedNames(patterns)),
    'file.versions': (argument, _request, { date }) => this.#listVersions(argument, date),
  };

  /** `members` returns the cluster's current members, including those that are leaving. */
  constructor(
    tables: Tables,
    members: () => Iterable<ClusterMember>,
    limits: FileLimits = FILE_LIMITS,
    onVersionDeleted: OnVersionDeleted = () => {},
    replication: ReplicationPolicy = { replicas: REPLICAS_DEFAULT, zoneOf: NO_ZONES },
  ) {
    this.#replication = replication;
    const since = 3;
    this.#fileByPath = tables.open('files', stringKey, FILE_ROW);
    this.#fileByPath.observe((path, previous, file) => {
      for (const { number } of previous?.versions ?? []) this.#pathByVersion.delete(number);
      for (const { number } of file?.versions ?? []) this.#pathByVersion.put(number, path);
    });
    this.#purgeQueue = indexBy(this.#fileByPath, tupleKey('number', 'string'), (path, { deletionNumber, removedAt }) =>
      deletionNumber > 0 ? [removedAt + limits.deletedRetention_ms, path] : undefined,
    );
    this.#chunkCount = totalOf(this.#fileByPath, ({ versions }) =>
      versions.reduce((count, { size }) => count + countChunks(size), 0),
    );
    this.#changeCounter = tables.open('files.changes', stringKey, { ...numberRow, since });
    this.#reportByNode = tables.open('files.holders', stringKey, CONTENTS_REPORT_ROW);
    this.#descriptionByVersion = tables.open('files.descriptions', numberKey, DESCRIPTION_ROW);
    this.#members = members;
    this.#limits = limits;
    this.#onVersionDeleted = onVersionDeleted;
    this.census = new CopyCensus({
      reportByMember: () => new Map([...members()].map(({ id }) => [id, this.reportOf(id)])),
      versionsAfter: (number) => this.versionsAfter(number),
      isNewest: (number) => this.isNewest(number),
      zoneOf: (id) => replication.zoneOf(id),
    });
    this.#fileByPath.observe((_, previous, file) => this.census.onFileChanged(previous, file));
  }

  // ---- queries for the chunk storage of nodes

  /** Total number of chunks in all file versions. A chunk that several versions share counts once for each. */
  get totalChunks(): number {
    return this.#chunkCount.value;
  }

  get lastChangeNumber(): number {
    return this.#changeCounter.get(LAST_CHANGE_KEY) ?? 0;
  }

  /** The cluster time of the last `file.purge`, or 0. Nodes may have deleted the chunks that were staged earlier. */
  get purgedAt(): number {
    return this.#changeCounter.get(PURGED_AT_KEY) ?? 0;
  }

  /** Yields the retained file versions whose numbers are greater than `number`, oldest first. */
  *versionsAfter(number: number): IterableIterator<VersionRow> {
    for (const [next] of this.#pathByVersion.scan(number + 1)) {
      const version = this.findVersion(next);
      if (version !== undefined) yield version;
    }
  }

  findVersion(number: number): VersionRow | undefined {
    return this.#fileByPath
      .get(this.#pathByVersion.get(number) ?? '')
      ?.versions.find((version) => version.number === number);
  }

  /** Returns the next file in path order, including deleted files that can still be restored. */
  fileAfter(after: string): [path: string, file: FileVersionsRow] | undefined {
    for (const [path, file] of this.#fileByPath.scan(after)) if (path !== after) return [path, file];
    return undefined;
  }

  /** Returns the newest version of a file, or undefined if the file does not exist or was deleted. */
  newest(path: string): VersionRow | undefined {
    return this.#findExisting(path)?.versions[0];
  }

  /** True if the version is the newest one of a file that exists. */
  isNewest(number: number): boolean {
    return this.newest(this.#pathByVersion.get(number) ?? '')?.number === number;
  }

  /** Returns the retained versions of a file, even of a deleted file that can still be restored. */
  versionsOf(path: string): readonly VersionRow[] | undefined {
    return this.#fileByPath.get(path)?.versions;
  }

  reportOf(node: string): ContentsReport | undefined {
    return this.#reportByNode.get(node);
  }

  /** True if the node is known to have the complete contents of the file version. */
  hasContents(node: string, version: VersionRow): boolean {
    return isHeldBy(node, this.#reportByNode.get(node), version);
  }

  nodesWith(version: VersionRow): string[] {
    const nodes: string[] = [];
    for (const { id } of this.#members()) if (this.hasContents(id, version)) nodes.push(id);
    return nodes;
  }

  /** Returns the copies that a file needs. Without zones (always, before `RULES_V4`), a majority of `members`. */
  quorumOf(members: readonly string[]): CopyQuorum {
    const { replicas, zoneOf } = this.#replication;
    const quorum = fileQuorumOf(members, zoneOf, replicas);
    const zones = members.some((id) => zoneOf(id) !== '') ? quorum.domains : 1;
    return { nodes: quorum.nodes, zones, isMetBy: (holders) => isFileQuorum(holders, zoneOf, quorum) };
  }

  recentFiles(): RecentFile[] {
    const files: RecentFile[] = [];
    const { lastChangeNumber } = this;
    for (
      let number = lastChangeNumber;
      number > Math.max(0, lastChangeNumber - SCANNED_CHANGES_MAX) && files.length < RECENT_FILES_MAX;
      number--
    ) {
      const path = this.#pathByVersion.get(number);
      const newest = path === undefined ? undefined : this.newest(path);
      if (path === undefined || newest?.number !== number) continue;
      const on = this.nodesWith(newest);
      files.push({ path, version: number, size: newest.size, on, missing: this.#membersExcept(on) });
    }
    return files;
  }

  // ---- commands

  #put(argument: FieldsOf<'file.put'>, at: Position, description: StoredDescription): Outcome {
    const { path, root, size, sha256, hash_state, staged_at, nodes, condition } = argument;
    const rejected = this.#checkWritable(path, condition);
    if (rejected !== undefined) return rejected;
    if (size > FILE_SERVICE.limits.file_bytes_max.value)
      return rejection(
        'TOO_BIG',
        `${path} is too large: ${size} bytes (maximum: ${FILE_SERVICE.limits.file_bytes_max.value})`,
      );
    const isMultiChunk = size > CHUNK_BYTES;
    if (isMultiChunk && sha256 === null)
      return rejectInvalid('a file with several chunks needs a SHA-256 of its contents in addition to its root hash');
    if (staged_at > at.time || staged_at < this.purgedAt || at.time - staged_at > this.#limits.uploadAge_ms_max)
      return rejection('RESTAGE', `the upload of ${path} expired before it was committed: upload the file again`);
    const memberIds = [...this.#members()].filter(({ state }) => state === 'member').map(({ id }) => id);
    const staged = memberIds.filter((id) => nodes.includes(id));
    if (!this.quorumOf(memberIds).isMetBy(staged))
      return rejection(
        'RESTAGE',
        `the contents of ${path} are on only ${staged.length} of ${memberIds.length} members: upload the file again`,
      );
    const { described_max } = this.#limits;
    if (hasDescription(description) && this.#descriptionByVersion.size >= described_max)
      return rejection('FILE_LIMIT', `limit reached: at most ${described_max} file versions can have a description`);
    const number = this.#nextChangeNumber();
    this.#setDescription(number, description);
    return this.#addVersion(path, {
      number,
      size,
      createdAt: at.date,
      nodes: staged.join(' '),
      root: hashToString(root),
      sha256: isMultiChunk && sha256 !== null ? hashToString(sha256) : '',
      hashState: isMultiChunk && hash_state !== null ? hashToString(hash_state) : '',
    });
  }

  #remove({ path, condition }: FieldsOf<'file.remove'>, at: Position): Outcome {
    const row = this.#findExisting(path);
    if (row === undefined) return rejectMissingFile(path);
    return this.#checkCondition(path, condition) ?? versionResult(this.#markDeleted(path, row, at));
  }

  #move({ from, to, condition }: FieldsOf<'file.move'>, at: Position): Outcome {
    const row = this.#findExisting(from);
    const [newest] = row?.versions ?? [];
    if (row === undefined || newest === undefined) return rejectMissingFile(from);
    if (from === to) return rejectInvalid(`cannot move ${from} to the same path`);
    const rejected = this.#checkWritable(to, condition);
    if (rejected !== undefined) return rejected;
    this.#markDeleted(from, row, at);
    return this.#addVersion(to, this.#copyVersion(newest, at));
  }

  #revert({ path, version: number }: FieldsOf<'file.revert'>, at: Position): Outcome {
    const row = this.#fileByPath.get(path);
    const target = row?.versions.find((version) => version.number === number);
    if (target === undefined)
      return rejection('NO_SUCH_FILE', `version ${number} of ${path} does not exist or is no longer retained`, {
        path,
        number,
      });
    return this.#addVersion(path, this.#copyVersion(target, at));
  }

  #recordContentsReport([node, upToVersion, missing]: ArgumentOf<'file.holds'>): Outcome {
    const members = new Set([...this.#members()].map(({ id }) => id));
    for (const [id] of [...this.#reportByNode.scan()]) if (!members.has(id)) this.#reportByNode.delete(id);
    if (!members.has(node) || upToVersion > this.lastChangeNumber) return result(FALSE_VALUE);
    this.#reportByNode.put(node, { upToVersion, missing: new Set(missing) });
    return result(TRUE_VALUE);
  }

  #correctCopies({ node, held, missing }: FieldsOf<'file.copies'>): Outcome {
    const members = [...this.#members()].map(({ id }) => id);
    if (!members.includes(node)) return result(FALSE_VALUE);
    const correct = (number: number, isHeld: boolean) => {
      const path = this.#pathByVersion.get(number) ?? '';
      const file = this.#fileByPath.get(path);
      if (file === undefined) return;
      const versions = file.versions.map((version) => {
        if (version.number !== number) return version;
        const nodes = members.filter((id) => (id === node ? isHeld : isHeldBy(id, undefined, version)));
        return { ...version, nodes: nodes.join(' ') };
      });
      this.#fileByPath.put(path, { ...file, versions });
    };
    for (const number of held) correct(number, true);
    for (const number of missing) correct(number, false);
    return result(TRUE_VALUE);
  }

  #purge(upTo: number, at: Position): Outcome {
    this.#changeCounter.put(PURGED_AT_KEY, at.time);
    return result(
      encode(this.#purgeOldest(at, (_, path) => (this.#fileByPath.get(path)?.deletionNumber ?? 0) <= upTo)),
    );
  }

  #checkWritable(path: string, condition: VersionCondition): Outcome | undefined {
    const problem = findPathProblem(path);
    if (problem !== undefined) return rejection('BAD_PATH', `${path} ${problem}`, { path });
    const conflict = this.#checkCondition(path, condition);
    if (conflict !== undefined) return conflict;
    const { files_max } = this.#limits;
    if (this.#fileByPath.size < files_max || this.#fileByPath.get(path) !== undefined) return undefined;
    return rejection(
      'FILE_LIMIT',
      `file limit reached (${files_max} per cluster): delete files that are no longer needed`,
    );
  }

  #checkCondition(path: string, condition: VersionCondition): Outcome | undefined {
    const current = this.newest(path)?.number ?? 0;
    if ((expectedVersion(condition) ?? current) === current) return undefined;
    const message =
      current === 0
        ? `file ${path} does not exist`
        : `${path} does not have the expected version (current version: ${current})`;
    return rejection('CONFLICT', message, { version: current });
  }

  #addVersion(path: string, newest: VersionRow): Outcome {
    const previous = this.#fileByPath.get(path);
    const versions = [newest, ...(previous?.versions ?? [])];
    const dropped = versions.splice(this.#limits.versions_max);
    this.#fileByPath.put(path, { versions, deletionNumber: 0, removedAt: 0 });
    this.#deleteVersions(dropped);
    return versionResult(newest.number);
  }

  /** Deletes a file, but retains its versions for `removed_ms`. Returns the change number of the deletion. */
  #markDeleted(path: string, row: FileVersionsRow, { date }: Position): number {
    const deletionNumber = this.#nextChangeNumber();
    this.#fileByPath.put(path, { ...row, deletionNumber, removedAt: date });
    return deletionNumber;
  }

  /** Creates a new file version with the same contents and description. */
  #copyVersion(version: VersionRow, { date: createdAt }: Position): VersionRow {
    const number = this.#nextChangeNumber();
    this.#setDescription(number, this.#descriptionOf(version.number));
    return { ...version, number, createdAt, nodes: this.nodesWith(version).join(' ') };
  }

  #descriptionOf(number: number): StoredDescription {
    return this.#descriptionByVersion.size === 0
      ? NO_DESCRIPTION
      : (this.#descriptionByVersion.get(number) ?? NO_DESCRIPTION);
  }

  #setDescription(number: number, description: StoredDescription): void {
    if (hasDescription(description)) this.#descriptionByVersion.put(number, description);
  }

  #deleteVersions(versions: readonly VersionRow[]): void {
    for (const version of versions) {
      if (this.#descriptionByVersion.size > 0) this.#descriptionByVersion.delete(version.number);
      this.#onVersionDeleted(version);
    }
  }

  #nextChangeNumber(): number {
    const number = this.lastChangeNumber + 1;
    this.#changeCounter.put(LAST_CHANGE_KEY, number);
    return number;
  }

  #findExisting(path: string): FileVersionsRow | undefined {
    const row = this.#fileByPath.get(path);
    return row === undefined || row.deletionNumber > 0 ? undefined : row;
  }

  // ---- reads

  #find({ path, version: number }: FieldsOf<'file.find'>, now: number): NonNullable<ResultOf<'file.find'>> | undefined {
    const row = number === 0 ? this.#findExisting(path) : this.#fileByPath.get(path);
    const found = number === 0 ? row?.versions[0] : row?.versions.find((version) => version.number === number);
    if (found === undefined) return undefined;
    const { size, root, hashState } = found;
    const nodes = this.nodesWith(found);
    const state = hashState === '' ? null : hashToBuffer(hashState);
    const age_ms = ageOf(found.createdAt, now);
    return [found.number, hashToBuffer(root), size, sha256Of(found), state, age_ms, nodes, this.#membersExcept(nodes)];
  }

  #membersExcept(nodes: readonly string[]): string[] {
    return [...this.#members()].map(({ id }) => id).filter((id) => !nodes.includes(id));
  }

  #list({ prefix, after, limit }: FieldsOf<'file.list'>, start: Instant, scope = PermittedNames.ALL): Outcome {
    const page = new ResponsePage(Math.min(limit, FILE_SERVICE.limits.files_per_list_max.value));
    let bytes = 0;
    const scan = new NameScan((from) => this.#fileByPath.scan(from), scope, prefix, after);
    return listInSteps(start, LISTED_FILES_PER_STEP, (files_max, { date }) => {
      for (const [path, { versions, deletionNumber }] of scan.next(files_max)) {
        if (page.isFull || bytes > LIST_BYTES_MAX) break;
        const [newest] = versions;
        if (deletionNumber > 0 || newest === undefined) continue;
        const nodes = this.nodesWith(newest);
        page.add([path, newest.number, newest.size, sha256Of(newest), ageOf(newest.createdAt, date), nodes]);
        bytes += Buffer.byteLength(path) + nodes.join(' ').length;
      }
      return scan.isPaused ? undefined : result(encode(page.rows));
    });
  }

  #listVersions({ path }: FieldsOf<'file.versions'>, now: number): Outcome {
    const { versions, deletionNumber, removedAt } = this.#fileByPath.get(path) ?? {
      versions: [],
      deletionNumber: 0,
      removedAt: 0,
    };
    const rows: unknown[] = versions.map((version) => [
      version.number,
      version.size,
      sha256Of(version),
      ageOf(version.createdAt, now),
    ]);
    if (deletionNumber > 0) rows.unshift([deletionNumber, 0, null, ageOf(removedAt, now)]);
    return result(encode(rows));
  }

  // ---- timed work

  advance(at: Position): void {
    this.#purgeOldest(at, (due) => due <= at.date);
  }

  /** Permanently deletes the oldest deleted files while `isDue` is true. Returns their number. */
  #purgeOldest(at: Position, isDue: (due: number, path: string) => boolean): number {
    for (let i = 0; i < PURGES_PER_ENTRY_MAX; i++) {
      const [next] = this.#purgeQueue.first() ?? [];
      if (next === undefined || !isDue(...next) || !hasBudget(at, i)) return i;
      const [, path] = next;
      const versions = this.#fileByPath.get(path)?.versions ?? [];
      this.#fileByPath.delete(path);
      this.#deleteVersions(versions);
      at.work?.spend(versions.length);
    }
    return PURGES_PER_ENTRY_MAX;
  }

  /** Maximum time between log entries. New chunks are stamped with the last entry's time, and must not look old. */
  get idle_ms_max(): number {
    return this.#limits.uploadAge_ms_max * LOG_IDLE_FRACTION;
  }

  dateDeadline(): number {
    return lowestKeyElement(this.#purgeQueue);
  }

  resourceUsage(): GroupResourceUsage {
    return {
      files: { held: this.#fileByPath.size, limit: this.#limits.files_max },
      file_descriptions: { held: this.#descriptionByVersion.size, limit: this.#limits.described_max },
    };
  }
}

/** Returns the number of chunks of a file, including the index chunk of a file that has several. */
function countChunks(size: number): number {
  const chunks = Math.ceil(size / CHUNK_BYTES);
  return chunks > 1 ? chunks + 1 : chunks;
}

function sha256Of({ sha256, root }: VersionRow): Buffer {
  return hashToBuffer(sha256 === '' ? root : sha256);
}

function hasDescription([type, metadata]: StoredDescription): boolean {
  return type !== '' || metadata.length > 0;
}

function ageOf(time: number, now: number): number {
  return Math.max(0, now - time);
}

function versionResult(number: number): Outcome {
  return result(encode([number]));
}

function rejectInvalid(message: string): Outcome {
  return rejection('INVALID', message);
}

function rejectMissingFile(path: string): Outcome {
  return rejection('NO_SUCH_FILE', `file ${path} does not exist`, { path });
}
