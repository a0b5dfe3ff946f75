/**
 * The names and versions of files. Contents are stored outside the Raft log; this service records which nodes have
 * them. Each change is one atomic log entry, and the contents of every visible version are on a quorum of members.
 */

import { findPathProblem } from '../../../protocol/schema/file-path.js';
import type { RecentFile } from '../../../protocol/schema/node-state.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import {
  type AccessRequirement,
  formatRequirement,
  readAccess,
  writeAccess,
} from '../../../protocol/schema/primitives/permissions.js';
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
import { RULES_V9, RULES_V10, RULES_V11, StateMachineRules } from '../../engine/rules.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  type Rejection,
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
import { FileDates } from './file-dates.js';
import { createFileReads } from './file-reads.js';
import { type MovedVersion, MovedVersions } from './moved-versions.js';
import {
  CONTENTS_REPORT_ROW,
  type ContentsReport,
  DESCRIPTION_ROW,
  decodeDescription,
  encodeDescription,
  FILE_ROW,
  type FileVersionsRow,
  hashToString,
  isHeldBy,
  type VersionRow,
} from './rows.js';

export interface FileLimits {
  readonly files_max: number;
  readonly paths_max: number;
  readonly versions_max: number;
  readonly description_bytes_max: number;
  /** Before `RULES_V9`: maximum number of file versions that have a content type or metadata. */
  readonly described_max: number;
  /** How long a deleted file can be restored, including cluster downtime. */
  readonly deletedRetention_ms: number;
  /** Maximum cluster time between the upload of a file's contents and its `file.put`. */
  readonly uploadAge_ms_max: number;
}

export const FILE_LIMITS: FileLimits = {
  files_max: FILE_SERVICE.limits.files_max.value,
  paths_max: FILE_SERVICE.limits.paths_max.value,
  versions_max: FILE_SERVICE.limits.versions_max.value,
  description_bytes_max: FILE_SERVICE.limits.description_bytes_max.value,
  described_max: FILE_SERVICE.limits.described_max.value,
  deletedRetention_ms: 86_400_000,
  uploadAge_ms_max: FILE_SERVICE.limits.staged_ms_max.value,
};

/** The longest time without a log entry, as a fraction of the time limit for committing an upload. */
const LOG_IDLE_FRACTION = 1 / 4;
/** Maximum number of deleted files, and of expired files, that are purged per log entry. The next entry continues. */
const PURGES_PER_ENTRY_MAX = 1000;

/** The dashboard shows up to this many files, which are taken from the last `SCANNED_CHANGES_MAX` changes. */
const RECENT_FILES_MAX = 8;
const SCANNED_CHANGES_MAX = 64;

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const MOVED_VERSIONS_MAX = FILE_SERVICE.limits.moved_versions_max.value;
const LAST_CHANGE_KEY = 'last';
const PURGED_AT_KEY = 'purged';
const ERASED_AT_KEY = 'erased';
const EXPIRED_UP_TO_KEY = 'expired';
const PURGE_ADVICE = 'with `rm PATH --purge` or `remove(path, { purge: true })`';

/** Files by (wall-clock time at which the file is purged, path). */
type FileQueue = ReadonlyIndex<readonly [number, string], FileVersionsRow>;

/** Called for each file version that is permanently deleted, so that its contents can be freed. */
export type OnVersionDeleted = (version: VersionRow, path: string) => void;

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
  /** Checks the access that follows from the state. Nodes check only the access that a command's argument shows. */
  isPermitted: (session: number, requirement: AccessRequirement) => boolean = () => true;
  readonly #fileByPath: Table<string, FileVersionsRow>;
  /** The row `last` is the number of the last change to any file. The other rows are times. */
  readonly #changeCounter: Table<string, number>;
  /** Node ID -> the node's last report of which file versions it has on disk. */
  readonly #reportByNode: Table<string, ContentsReport>;
  /** Version number -> content type and metadata, for the versions that have any. */
  readonly #descriptionByVersion: Table<number, string>;
  readonly #dates: FileDates;
  readonly #moved: MovedVersions;
  // `#pathByVersion`, the queues and the totals are derived from the rows.
  readonly #pathByVersion: SortedIndex<number, string> = createIndex(compareNumbers);
  /** The deleted files. */
  readonly #purgeQueue: FileQueue;
  readonly #expiryQueue: FileQueue;
  readonly #existingCount: { readonly value: number };
  readonly #descriptionBytes: { readonly value: number };
  readonly #rules: StateMachineRules;
  readonly #chunkCount: { readonly value: number };
  readonly census: CopyCensus;
  readonly #members: () => Iterable<ClusterMember>;
  readonly #limits: FileLimits;
  readonly #onVersionDeleted: OnVersionDeleted;
  readonly #replication: ReplicationPolicy;
  readonly handlers: Handlers<typeof FILE_SERVICE> = {
    'file.put': (put, _command, at) => this.#put(put, at, this.descriptionOf(expectedVersion(put.condition) ?? 0)),
    'file.describe': ({ put, description }, _command, at) =>
      this.#put(PUT_PARAMS.toFields(put), at, encodeDescription(description)),
    'file.remove': (argument, { session }, at) => this.#remove(argument, session, at),
    'file.move': (argument, _command, at) => this.#move(argument, at),
    'file.revert': (argument, _command, at) => this.#revert(argument, at),
    'file.holds': (argument) => this.#recordContentsReport(argument),
    'file.copies': (argument) => this.#correctCopies(argument),
    'file.purge': ({ up_to }, _command, at) => this.#purge(up_to, at),
    ...createFileReads({
      fileAt: (path) => this.#fileAt(path),
      scan: (from) => this.#fileByPath.scan(from),
      hasExpired: (file) => this.#hasExpired(file),
      descriptionOf: (number) => decodeDescription(this.descriptionOf(number)),
      nodesWith: (version) => this.nodesWith(version),
      membersExcept: (nodes) => this.#membersExcept(nodes),
    }),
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
    this.#expiryQueue = indexBy(this.#fileByPath, tupleKey('number', 'string'), (path, { expiresAt }) =>
      expiresAt > 0 ? [expiresAt, path] : undefined,
    );
    this.#existingCount = totalOf(this.#fileByPath, ({ deletionNumber }) => Number(deletionNumber === 0));
    this.#chunkCount = totalOf(this.#fileByPath, ({ versions }) =>
      versions.reduce((count, { size }) => count + countChunks(size), 0),
    );
    this.#changeCounter = tables.open('files.changes', stringKey, { ...numberRow, since });
    this.#reportByNode = tables.open('files.holders', stringKey, CONTENTS_REPORT_ROW);
    this.#descriptionByVersion = tables.open('files.descriptions', numberKey, DESCRIPTION_ROW);
    this.#descriptionBytes = totalOf(this.#descriptionByVersion, ({ length }) => length);
    this.#rules = new StateMachineRules(tables);
    this.#dates = new FileDates(tables);
    this.#moved = new MovedVersions(this.#fileByPath);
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

  /** The cluster time at which a `file.remove` last purged a path, or 0. */
  get erasedAt(): number {
    return this.#changeCounter.get(ERASED_AT_KEY) ?? 0;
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

  /** True if the version is the newest one of a file that is neither deleted nor purged. */
  isNewest(number: number): boolean {
    const file = this.#fileByPath.get(this.#pathByVersion.get(number) ?? '');
    return file?.deletionNumber === 0 && file.versions[0]?.number === number;
  }

  /** Returns the retained versions of a file, even of a deleted file that can still be restored. */
  versionsOf(path: string): readonly VersionRow[] | undefined {
    return this.#fileAt(path)?.versions;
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

  #put(argument: FieldsOf<'file.put'>, at: Position, description: string): OutcomeOf<'file.put'> {
    const { path, root, size, sha256, hash_state, staged_at, nodes, condition, expire_ms } = argument;
    const rejected =
      this.#checkWritable(path, condition) ?? this.#checkFileRoom(path, at) ?? this.#checkPathRoom(path, at);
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
    const full = this.#checkDescriptionRoom(path, description, at);
    if (full !== undefined) return full;
    const keptExpiry = condition === null ? 0 : (this.#findExisting(path)?.expiresAt ?? 0);
    const number = this.#nextChangeNumber();
    this.#setDescription(number, description);
    return this.#addVersion(path, expiryOf(expire_ms, at) ?? keptExpiry, {
      number,
      size,
      createdAt: at.date,
      modifiedAt: this.#nextDateOf(path, at),
      nodes: staged.join(' '),
      root: hashToString(root),
      sha256: isMultiChunk && sha256 !== null ? hashToString(sha256) : '',
      hashState: isMultiChunk && hash_state !== null ? hashToString(hash_state) : '',
      fileId: this.newest(path)?.fileId ?? (this.#fileAt(path) === undefined ? 0 : newFileId(number, at)),
      isLeftBehind: false,
    });
  }

  #remove(
    { path, condition, purge }: FieldsOf<'file.remove'>,
    session: number,
    at: Position,
  ): OutcomeOf<'file.remove'> {
    if (purge) return this.#erase(path, condition, session, at);
    const row = this.#findExisting(path);
    if (row === undefined) return rejectMissingFile(path);
    return this.#checkCondition(path, condition) ?? versionResult(this.#markDeleted(path, row, at));
  }

  /** Starts an erasure even if the path has no versions, because those that have expired can still be on the disks. */
  #erase(path: string, condition: VersionCondition, session: number, at: Position): OutcomeOf<'file.remove'> {
    const row = this.#fileAt(path);
    const conflict = this.#checkCondition(path, condition);
    if (conflict !== undefined) return row === undefined ? rejectMissingFile(path) : conflict;
    const forbidden = row && this.#checkFormerPaths(path, row, session);
    if (forbidden !== undefined) return forbidden;
    this.#changeCounter.put(ERASED_AT_KEY, at.time);
    if (row === undefined) return versionResult(0);
    this.#deleteFile(path, row);
    this.#deleteMovedVersions(this.#moved.ofRow(row));
    return versionResult(this.#nextChangeNumber());
  }

  #checkFormerPaths(path: string, row: FileVersionsRow, session: number): Rejection | undefined {
    const formerPaths = new Set(this.#moved.ofRow(row).map((version) => version.path));
    const denied = [...formerPaths].find((former) => !this.isPermitted(session, writeAccess('file', former)));
    if (denied === undefined) return undefined;
    // A path can identify a customer, so only a user who can read it learns it.
    const shown = this.isPermitted(session, readAccess('file', denied)) ? denied : undefined;
    return rejection(
      'FORBIDDEN',
      `cannot purge ${path}: it was moved, and the user cannot write ${shown ?? 'its former path'}, where earlier versions remain. Nothing was deleted: purge the file as a user who can write both paths`,
      shown === undefined ? { path } : { path, needs: formatRequirement(writeAccess('file', shown)) },
    );
  }

  /** The versions of other files at the same paths stay. */
  #deleteMovedVersions(moved: readonly MovedVersion[]): void {
    for (const [path, items] of Map.groupBy(moved, (version) => version.path))
      this.#deleteVersionsAt(path, (version) => items.some(({ number }) => number === version.number));
  }

  #move({ from, to, condition, expire_ms }: FieldsOf<'file.move'>, at: Position): OutcomeOf<'file.move'> {
    const row = this.#findExisting(from);
    const [newest] = row?.versions ?? [];
    if (row === undefined || newest === undefined) return rejectMissingFile(from);
    if (from === to) return rejectInvalid(`cannot move ${from} to the same path`);
    const rejected =
      this.#checkWritable(to, condition) ?? this.#checkPathRoom(to, at) ?? this.#checkCopyRoom(to, newest, at);
    if (rejected !== undefined) return rejected;
    // The expiry would also delete the destination's earlier versions, including those of a removed file.
    if (at.rulesVersion >= RULES_V10 && expire_ms === null && row.expiresAt > 0 && this.#fileAt(to)?.expiresAt === 0)
      return rejectInvalid(
        `\`expire_ms\` is required, because ${from} expires and ${to} has permanent versions, so nothing was moved: pass a lifetime, or for no expiry Infinity (in a command, \`never\`)`,
      );
    const fileId = newest.fileId || newFileId(newest.number, at);
    const versions = row.versions.map((version) =>
      fileId > 0 && version.fileId === newest.fileId ? { ...version, fileId, isLeftBehind: true } : version,
    );
    this.#markDeleted(from, { ...row, versions }, at);
    const moved = { ...this.#copyVersion(newest, to, at), fileId };
    const outcome = this.#addVersion(to, expiryOf(expire_ms, at) ?? row.expiresAt, moved);
    // The moved version must not stay readable at its old path.
    if (at.rulesVersion >= RULES_V10) this.#deleteVersionsAt(from, ({ number }) => number === newest.number);
    // The limit bounds the work of a purge.
    this.#deleteMovedVersions(this.#moved.ofFile(fileId).slice(0, -MOVED_VERSIONS_MAX));
    return outcome;
  }

  /** `isDeleted` must not select the newest version of an existing file. */
  #deleteVersionsAt(path: string, isDeleted: (version: VersionRow) => boolean): void {
    const row = this.#fileByPath.get(path) as FileVersionsRow;
    const [deleted, kept] = [row.versions.filter(isDeleted), row.versions.filter((version) => !isDeleted(version))];
    this.#dates.onPathDeleted(path, deleted);
    if (kept.length === 0) this.#fileByPath.delete(path);
    else this.#fileByPath.put(path, { ...row, versions: kept });
    this.#deleteVersions(path, deleted);
  }

  #revert({ path, version: number }: FieldsOf<'file.revert'>, at: Position): OutcomeOf<'file.revert'> {
    const row = this.#fileAt(path);
    const target = row?.versions.find((version) => version.number === number);
    if (row === undefined || target === undefined)
      return rejection('NO_SUCH_FILE', `version ${number} of ${path} does not exist or is no longer retained`, {
        path,
        number,
      });
    if (at.rulesVersion >= RULES_V10 && target.size > 0 && this.nodesWith(target).length === 0)
      return rejection(
        'NO_COPY',
        `no node has the contents of version ${number} of ${path}, so the file is unchanged: revert to another version`,
      );
    const rejected = this.#checkFileRoom(path, at) ?? this.#checkCopyRoom(path, target, at);
    if (rejected !== undefined) return rejected;
    const copy = this.#copyVersion(target, path, at);
    // The file of a version that was left behind continues at another path, so its copy here is another file.
    const fileId = this.newest(path)?.fileId ?? (target.isLeftBehind ? copy.number : target.fileId);
    return this.#addVersion(path, row.expiresAt, { ...copy, fileId, isLeftBehind: false });
  }

  #recordContentsReport({ node, up_to: upToVersion, missing }: FieldsOf<'file.holds'>): OutcomeOf<'file.holds'> {
    const members = new Set([...this.#members()].map(({ id }) => id));
    for (const [id] of [...this.#reportByNode.scan()]) if (!members.has(id)) this.#reportByNode.delete(id);
    if (!members.has(node) || upToVersion > this.lastChangeNumber) return result(FALSE_VALUE);
    this.#reportByNode.put(node, { upToVersion, missing: new Set(missing) });
    return result(TRUE_VALUE);
  }

  #correctCopies({ node, held, missing }: FieldsOf<'file.copies'>): OutcomeOf<'file.copies'> {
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

  #purge(upTo: number, at: Position): OutcomeOf<'file.purge'> {
    this.#changeCounter.put(PURGED_AT_KEY, at.time);
    return encodeResult(this.#purgeFirst(this.#purgeQueue, at, (_, { deletionNumber }) => deletionNumber <= upTo));
  }

  #checkWritable(path: string, condition: VersionCondition): Rejection | undefined {
    const problem = findPathProblem(path);
    if (problem !== undefined) return rejection('BAD_PATH', `${path} ${problem}`, { path });
    return this.#checkCondition(path, condition);
  }

  #checkFileRoom(path: string, { rulesVersion }: Position): Rejection | undefined {
    const { files_max } = this.#limits;
    if (rulesVersion < RULES_V9 || this.#existingCount.value < files_max) return undefined;
    if (this.#fileByPath.get(path)?.deletionNumber === 0) return undefined;
    return rejectAtLimit(`${files_max} files per cluster`, 'remove files that are no longer needed');
  }

  #checkPathRoom(path: string, { rulesVersion }: Position): Rejection | undefined {
    const paths_max = rulesVersion >= RULES_V9 ? this.#limits.paths_max : this.#limits.files_max;
    if (this.#fileByPath.size < paths_max || this.#fileByPath.get(path) !== undefined) return undefined;
    return rejectAtLimit(
      `${paths_max} files per cluster, including those removed within 24 hours`,
      `delete all removed files with \`compact --purge\`${rulesVersion >= RULES_V9 ? `, or single files ${PURGE_ADVICE}` : ''}`,
    );
  }

  /** A version that takes no more room than the versions which it displaces is always accepted. */
  #checkDescriptionRoom(path: string, description: string, { rulesVersion }: Position): Rejection | undefined {
    if (description === '') return undefined;
    const { described_max, description_bytes_max, versions_max } = this.#limits;
    if (rulesVersion < RULES_V9)
      return this.#descriptionByVersion.size < described_max
        ? undefined
        : rejectAtLimit(`${described_max} file versions with a content type or metadata`, 'upgrade all nodes');
    const displaced = this.#fileByPath.get(path)?.versions.slice(versions_max - 1) ?? [];
    const growth = displaced.reduce((sum, { number }) => sum - this.descriptionOf(number).length, description.length);
    if (growth <= 0 || this.#descriptionBytes.value + growth <= description_bytes_max) return undefined;
    return rejectAtLimit(
      `${description_bytes_max} bytes of content types and metadata in all file versions`,
      `delete files ${PURGE_ADVICE}`,
    );
  }

  /** Before `RULES_V9`, the description of a copied version is accepted even at the limit. */
  #checkCopyRoom(path: string, version: VersionRow, at: Position): Rejection | undefined {
    if (at.rulesVersion < RULES_V9) return undefined;
    return this.#checkDescriptionRoom(path, this.descriptionOf(version.number), at);
  }

  #checkCondition(path: string, condition: VersionCondition): Rejection | undefined {
    const current = this.newest(path)?.number ?? 0;
    if ((expectedVersion(condition) ?? current) === current) return undefined;
    const message =
      current === 0
        ? `file ${path} does not exist`
        : `${path} does not have the expected version (current version: ${current})`;
    return rejection('CONFLICT', message, { version: current });
  }

  #addVersion(path: string, expiresAt: number, newest: VersionRow): OutcomeOf<'file.put'> {
    const previous = this.#fileByPath.get(path);
    const versions = [newest, ...(previous?.versions ?? [])];
    const dropped = versions.splice(previous && this.#hasExpired(previous) ? 1 : this.#limits.versions_max);
    this.#fileByPath.put(path, { versions, deletionNumber: 0, removedAt: 0, expiresAt });
    this.#deleteVersions(path, dropped);
    return versionResult(newest.number);
  }

  /** Deletes a file, but retains its versions for `removed_ms`. Returns the change number of the deletion. */
  #markDeleted(path: string, row: FileVersionsRow, { date }: Position): number {
    const deletionNumber = this.#nextChangeNumber();
    this.#fileByPath.put(path, { ...row, deletionNumber, removedAt: date });
    return deletionNumber;
  }

  /** Creates a new file version with the same contents and description. */
  #copyVersion(version: VersionRow, path: string, at: Position): VersionRow {
    const number = this.#nextChangeNumber();
    this.#setDescription(number, this.descriptionOf(version.number));
    const nodes = this.nodesWith(version).join(' ');
    return { ...version, number, createdAt: at.date, modifiedAt: this.#nextDateOf(path, at), nodes };
  }

  #nextDateOf(path: string, at: Position): number {
    const row = this.#fileByPath.get(path);
    return this.#dates.next(path, row?.versions[0], row !== undefined && !this.#hasExpired(row), at);
  }

  /** Returns a version's encoded description, or '' if it has none. */
  descriptionOf(number: number): string {
    return this.#descriptionByVersion.get(number) ?? '';
  }

  #setDescription(number: number, description: string): void {
    if (description !== '') this.#descriptionByVersion.put(number, description);
  }

  #deleteFile(path: string, { versions }: FileVersionsRow): void {
    if (this.#rules.version >= RULES_V10) this.#dates.onPathDeleted(path, versions);
    this.#fileByPath.delete(path);
    this.#deleteVersions(path, versions);
  }

  #deleteVersions(path: string, versions: readonly VersionRow[]): void {
    for (const version of versions) {
      if (this.#descriptionByVersion.size > 0) this.#descriptionByVersion.delete(version.number);
      this.#onVersionDeleted(version, path);
    }
  }

  #nextChangeNumber(): number {
    const number = this.lastChangeNumber + 1;
    this.#changeCounter.put(LAST_CHANGE_KEY, number);
    return number;
  }

  /** Files that expire together disappear in one log entry, although it can take many entries to delete their rows. */
  #hasExpired({ expiresAt }: FileVersionsRow): boolean {
    return expiresAt > 0 && expiresAt <= (this.#changeCounter.get(EXPIRED_UP_TO_KEY) ?? 0);
  }

  /** Returns a file, or a deleted file that can still be restored. */
  #fileAt(path: string): FileVersionsRow | undefined {
    const row = this.#fileByPath.get(path);
    return row === undefined || this.#hasExpired(row) ? undefined : row;
  }

  #findExisting(path: string): FileVersionsRow | undefined {
    const row = this.#fileAt(path);
    return row === undefined || row.deletionNumber > 0 ? undefined : row;
  }

  #membersExcept(nodes: readonly string[]): string[] {
    return [...this.#members()].map(({ id }) => id).filter((id) => !nodes.includes(id));
  }

  // ---- timed work

  advance(at: Position): void {
    if (lowestKeyElement(this.#expiryQueue) <= at.date) this.#changeCounter.put(EXPIRED_UP_TO_KEY, at.date);
    for (const queue of [this.#purgeQueue, this.#expiryQueue]) this.#purgeFirst(queue, at, (due) => due <= at.date);
  }

  /** Permanently deletes the first files of `queue` while `isDue` is true. Returns their number. */
  #purgeFirst(queue: FileQueue, at: Position, isDue: (due: number, file: FileVersionsRow) => boolean): number {
    for (let i = 0; i < PURGES_PER_ENTRY_MAX; i++) {
      const next = queue.first();
      if (next === undefined) return i;
      const [[due, path], file] = next;
      if (!isDue(due, file) || !hasBudget(at, i)) return i;
      this.#deleteFile(path, file);
      // A user who can write only this path could otherwise use a short expiry to delete versions at other paths.
      if (queue === this.#purgeQueue) this.#deleteMovedVersions(this.#moved.ofRow(file));
      at.work?.spend(file.versions.length);
    }
    return PURGES_PER_ENTRY_MAX;
  }

  /** Maximum time between log entries. New chunks are stamped with the last entry's time, and must not look old. */
  get idle_ms_max(): number {
    return this.#limits.uploadAge_ms_max * LOG_IDLE_FRACTION;
  }

  dateDeadline(): number {
    return Math.min(lowestKeyElement(this.#purgeQueue), lowestKeyElement(this.#expiryQueue));
  }

  resourceUsage(): GroupResourceUsage {
    const { files_max, paths_max, versions_max, described_max, description_bytes_max } = this.#limits;
    const isCurrent = this.#rules.version >= RULES_V9;
    return {
      files: { held: isCurrent ? this.#existingCount.value : this.#fileByPath.size, limit: files_max },
      file_paths: { held: this.#fileByPath.size, limit: paths_max },
      file_descriptions: {
        held: this.#descriptionByVersion.size,
        limit: isCurrent ? paths_max * versions_max : described_max,
      },
      file_description_bytes: { held: this.#descriptionBytes.value, limit: description_bytes_max },
    };
  }
}

/** Returns the number of chunks of a file, including the index chunk of a file that has several. */
function countChunks(size: number): number {
  const chunks = Math.ceil(size / CHUNK_BYTES);
  return chunks > 1 ? chunks + 1 : chunks;
}

/** Returns the `fileId` of a file that has, or gets, the version `number`. */
function newFileId(number: number, { rulesVersion }: Position): number {
  return rulesVersion >= RULES_V11 ? number : 0;
}

/** Returns the `expiresAt` of a row, or null if the command leaves it unchanged. */
function expiryOf(expire_ms: number | null, { date }: Position): number | null {
  return expire_ms && Math.min(date + expire_ms, Number.MAX_SAFE_INTEGER);
}

function rejectAtLimit(limit: string, remedy: string): Rejection {
  return rejection('FILE_LIMIT', `file limit reached (${limit}): ${remedy}`);
}

function versionResult(number: number): OutcomeOf<'file.put'> {
  return encodeResult([number]);
}

function rejectInvalid(message: string): Rejection {
  return rejection('INVALID', message);
}

function rejectMissingFile(path: string): Rejection {
  return rejection('NO_SUCH_FILE', `file ${path} does not exist`, { path });
}
