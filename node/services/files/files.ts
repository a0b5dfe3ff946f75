/**
 * The names and versions of files. Their bytes are stored beside the log (node/files); here is only which nodes have them. Every change is one entry, so a
 * reader sees a file either before or after it, and every visible version has all its bytes on a majority of the members.
 */

import { encode } from '../../../protocol/codec.js';
import { findPathProblem } from '../../../protocol/file-path.js';
import type { RecentFile } from '../../../protocol/node-state.js';
import type { ArgumentOf, ResultOf } from '../../../protocol/operations.js';
import {
  fileQuorumOf,
  isFileQuorum,
  NO_ZONES,
  REPLICAS_DEFAULT,
  type ZoneLookup,
} from '../../../protocol/replication.js';
import { expectedVersion, FILE_SERVICE } from '../../../protocol/services/files.js';
import type { Member } from '../cluster/members.js';
import { compareNumbers, numberKey, stringKey, tupleKey } from '../keys.js';
import {
  type Handlers,
  type Outcome,
  type Position,
  type ResourceUsage,
  rejection,
  result,
  type Service,
} from '../machine.js';
import { ResponsePage } from '../paging.js';
import { ListingScope } from '../scope.js';
import { numberRow } from '../stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { FALSE_VALUE, TRUE_VALUE } from '../values.js';
import {
  CONTENTS_REPORT_ROW,
  type ContentsReport,
  DESCRIPTION_ROW,
  FILE_ROW,
  type FileDescription,
  type FileRow,
  hashToBuffer,
  hashToString,
  type VersionRow,
} from './rows.js';

/** Limits. Tests may set lower ones. */
export interface FileLimits {
  readonly files_max: number;
  readonly versions_max: number;
  /** Versions with a content type or metadata. */
  readonly described_max: number;
  /** How long a removed file can be restored, ms, including time in which the cluster does not run. */
  readonly removed_ms: number;
  /** How long before a `file.put` the bytes may have been sent, in cluster time, ms. */
  readonly staged_ms: number;
}

export const FILE_LIMITS: FileLimits = {
  files_max: FILE_SERVICE.limits.files_max.value,
  versions_max: FILE_SERVICE.limits.versions_max.value,
  described_max: FILE_SERVICE.limits.described_max.value,
  removed_ms: 86_400_000,
  staged_ms: FILE_SERVICE.limits.staged_ms_max.value,
};

/** Bytes of paths and node names after which a `file.list` page ends. Fenced reads in old logs depend on it. */
const LIST_BYTES_MAX = 700_000;
/** An entry comes at least this often, as a share of the time in which a file has to be put. */
const IDLE_FRACTION = 1 / 4;
/** Most removed files that are forgotten before one entry; the others are forgotten before the next. */
const PURGES_PER_ENTRY_MAX = 1000;

/** Files that the dashboard shows, and the number of last changes among which they are looked for. */
const RECENT_FILES_MAX = 8;
const RECENT_CHANGES_MAX = 64;

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const NO_DESCRIPTION: FileDescription = ['', []];
const LAST_CHANGE_KEY = 'last';

const BY_PURGE_TIME = tupleKey('number', 'string').compare;

/** Called with each version that is forgotten. Its bytes need not be kept any more. */
export type OnVersionDeleted = (version: VersionRow) => void;

/** The part of the cluster map that decides where the copies of a file must be. */
export interface ReplicationPolicy {
  readonly replicas: number;
  readonly zoneOf: ZoneLookup;
}

/** The copies that a file needs before it is committed. */
export interface CopyQuorum {
  readonly nodes: number;
  /** The number of zones that the nodes must span; 1 if zones do not matter. */
  readonly zones: number;
  isMetBy(holders: readonly string[]): boolean;
}

export class FileService implements Service<typeof FILE_SERVICE> {
  readonly declaration = FILE_SERVICE;
  readonly #rows: Table<string, FileRow>;
  /** `last` -> number of the last change. */
  readonly #changes: Table<string, number>;
  /** What each node has reported, by its name. */
  readonly #reports: Table<string, ContentsReport>;
  /** By number of the version, of those that somebody has described. */
  readonly #descriptions: Table<number, FileDescription>;
  // The following fields are derived from the rows.
  /** Number of each version -> path of its file. */
  readonly #pathByVersion: SortedIndex<number, string> = createIndex(compareNumbers);
  /** (date at which it is forgotten, path) of each removed file. */
  readonly #purgeQueue: SortedIndex<readonly [number, string], null> = createIndex(BY_PURGE_TIME);
  #chunkCount = 0;
  readonly #members: () => Iterable<Member>;
  readonly #limits: FileLimits;
  readonly #onVersionDeleted: OnVersionDeleted;
  readonly #replication: ReplicationPolicy;
  readonly handlers: Handlers<typeof FILE_SERVICE> = {
    'file.put': (argument, _command, at) => {
      const [, , , , , , , condition] = argument;
      return this.#put(argument, at, this.#descriptionOf(expectedVersion(condition) ?? 0));
    },
    'file.describe': ([argument, description], _command, at) => this.#put(argument, at, description),
    'file.remove': (argument, _command, at) => this.#remove(argument, at),
    'file.move': (argument, _command, at) => this.#move(argument, at),
    'file.revert': (argument, _command, at) => this.#revert(argument, at),
    'file.holds': (argument) => this.#recordReport(argument),
    'file.find': (argument, _request, { date }) => result(encode(this.#find(argument, date) ?? null)),
    'file.look': (argument, _request, { date }) => {
      const found = this.#find(argument, date);
      const [number] = found ?? [];
      return result(encode(number === undefined ? null : [found, this.#descriptionOf(number)]));
    },
    'file.list': (argument, _request, { date }) => this.#list(argument, date),
    'file.list_scoped': ([patterns, argument], _request, { date }) =>
      this.#list(argument, date, new ListingScope(patterns)),
    'file.versions': (argument, _request, { date }) => this.#listVersions(argument, date),
  };

  /** `members`: the present members, including those that are leaving. */
  constructor(
    tables: Tables,
    members: () => Iterable<Member>,
    limits: FileLimits = FILE_LIMITS,
    onVersionDeleted: OnVersionDeleted = () => {},
    replication: ReplicationPolicy = { replicas: REPLICAS_DEFAULT, zoneOf: NO_ZONES },
  ) {
    this.#replication = replication;
    const since = 3;
    this.#rows = tables.open('files', stringKey, FILE_ROW);
    this.#changes = tables.open('files.changes', stringKey, { ...numberRow, since });
    this.#reports = tables.open('files.holders', stringKey, CONTENTS_REPORT_ROW);
    this.#descriptions = tables.open('files.descriptions', numberKey, DESCRIPTION_ROW);
    this.#members = members;
    this.#limits = limits;
    this.#onVersionDeleted = onVersionDeleted;
  }

  onRestored(): void {
    for (const [path, { versions, removed, removedAt }] of this.#rows.scan()) {
      for (const version of versions) this.#indexVersion(path, version);
      if (removed > 0) this.#purgeQueue.put([removedAt + this.#limits.removed_ms, path], null);
    }
  }

  // ---- for the nodes that store the bytes

  /** Chunks of all versions. A chunk that several versions have counts several times. */
  get totalChunks(): number {
    return this.#chunkCount;
  }

  /** Number of the last change. */
  get lastChange(): number {
    return this.#changes.get(LAST_CHANGE_KEY) ?? 0;
  }

  /** The stored versions with greater numbers than that, oldest first. */
  *versionsAfter(number: number): IterableIterator<VersionRow> {
    for (const [next] of this.#pathByVersion.scan(number + 1)) {
      const version = this.findVersion(next);
      if (version !== undefined) yield version;
    }
  }

  /** The version with that number, if it is still stored. */
  findVersion(number: number): VersionRow | undefined {
    return this.#rows.get(this.#pathByVersion.get(number) ?? '')?.versions.find((version) => version.number === number);
  }

  /** The next file behind that path, including files that were removed lately. */
  fileAfter(after: string): [path: string, file: FileRow] | undefined {
    for (const [path, file] of this.#rows.scan(after)) if (path !== after) return [path, file];
    return undefined;
  }

  /** The newest version of a file; undefined when there is none. */
  newest(path: string): VersionRow | undefined {
    return this.#findExisting(path)?.versions[0];
  }

  /** The stored versions of a file, also of one that was removed lately; undefined when there is none. */
  versionsOf(path: string): readonly VersionRow[] | undefined {
    return this.#rows.get(path)?.versions;
  }

  /** What the node has reported last about its bytes. */
  reportOf(node: string): ContentsReport | undefined {
    return this.#reports.get(node);
  }

  /** True when the node has reported that it has all bytes of the version. */
  hasContents(node: string, { number, nodes }: VersionRow): boolean {
    const report = this.#reports.get(node);
    if (report !== undefined && number <= report.upTo) return !report.missing.has(number);
    return nodes.split(' ').includes(node);
  }

  /** The members that have reported to have all bytes of a version. */
  nodesWith(version: VersionRow): string[] {
    const nodes: string[] = [];
    for (const { id } of this.#members()) if (this.hasContents(id, version)) nodes.push(id);
    return nodes;
  }

  /** Without zones this is a majority of `members`, as in release 0.2.0. Zones exist only after the switch to RULES_V4. */
  quorumOf(members: readonly string[]): CopyQuorum {
    const { replicas, zoneOf } = this.#replication;
    const quorum = fileQuorumOf(members, zoneOf, replicas);
    const zones = members.some((id) => zoneOf(id) !== '') ? quorum.domains : 1;
    return { nodes: quorum.nodes, zones, isMetBy: (holders) => isFileQuorum(holders, zoneOf, quorum) };
  }

  /** The files that were changed last, newest first, for people who watch. */
  recentFiles(): RecentFile[] {
    const files: RecentFile[] = [];
    const { lastChange } = this;
    for (
      let number = lastChange;
      number > Math.max(0, lastChange - RECENT_CHANGES_MAX) && files.length < RECENT_FILES_MAX;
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

  #put(argument: ArgumentOf<'file.put'>, at: Position, description: FileDescription): Outcome {
    const [path, root, size, sha256, hashState, staged_at, nodes, condition] = argument;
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
    if (staged_at > at.time || at.time - staged_at > this.#limits.staged_ms)
      return rejection('RESTAGE', `the upload of ${path} expired before it was committed: upload the file again`);
    const memberIds = [...this.#members()].filter(({ state }) => state === 'member').map(({ id }) => id);
    const staged = memberIds.filter((id) => nodes.includes(id));
    if (!this.quorumOf(memberIds).isMetBy(staged))
      return rejection(
        'RESTAGE',
        `the contents of ${path} are on only ${staged.length} of ${memberIds.length} members: upload the file again`,
      );
    const { described_max } = this.#limits;
    if (hasDescription(description) && this.#descriptions.size >= described_max)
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
      hashState: isMultiChunk && hashState !== null ? hashToString(hashState) : '',
    });
  }

  #remove([path, condition]: ArgumentOf<'file.remove'>, at: Position): Outcome {
    const row = this.#findExisting(path);
    if (row === undefined) return rejectMissingFile(path);
    return this.#checkCondition(path, condition) ?? versionResult(this.#markDeleted(path, row, at));
  }

  #move([from, to, condition]: ArgumentOf<'file.move'>, at: Position): Outcome {
    const row = this.#findExisting(from);
    const [newest] = row?.versions ?? [];
    if (row === undefined || newest === undefined) return rejectMissingFile(from);
    if (from === to) return rejectInvalid(`cannot move ${from} to the same path`);
    const rejected = this.#checkWritable(to, condition);
    if (rejected !== undefined) return rejected;
    this.#markDeleted(from, row, at);
    return this.#addVersion(to, this.#copyVersion(newest, at));
  }

  #revert([path, number]: ArgumentOf<'file.revert'>, at: Position): Outcome {
    const row = this.#rows.get(path);
    const target = row?.versions.find((version) => version.number === number);
    if (target === undefined)
      return rejection('NO_SUCH_FILE', `version ${number} of ${path} does not exist or is no longer retained`, {
        path,
        number,
      });
    return this.#addVersion(path, this.#copyVersion(target, at));
  }

  #recordReport([node, upTo, missing]: ArgumentOf<'file.holds'>): Outcome {
    const members = new Set([...this.#members()].map(({ id }) => id));
    for (const [id] of [...this.#reports.scan()]) if (!members.has(id)) this.#reports.delete(id);
    if (!members.has(node) || upTo > this.lastChange) return result(FALSE_VALUE);
    this.#reports.put(node, { upTo, missing: new Set(missing) });
    return result(TRUE_VALUE);
  }

  /** Why nothing can be written to that path; undefined when it is possible. */
  #checkWritable(path: string, condition: ArgumentOf<'file.remove'>[1]): Outcome | undefined {
    const problem = findPathProblem(path);
    if (problem !== undefined) return rejection('BAD_PATH', `${path} ${problem}`, { path });
    const conflict = this.#checkCondition(path, condition);
    if (conflict !== undefined) return conflict;
    const { files_max } = this.#limits;
    if (this.#rows.size < files_max || this.#rows.get(path) !== undefined) return undefined;
    return rejection(
      'FILE_LIMIT',
      `file limit reached (${files_max} per cluster): delete files that are no longer needed`,
    );
  }

  #checkCondition(path: string, condition: ArgumentOf<'file.remove'>[1]): Outcome | undefined {
    const current = this.newest(path)?.number ?? 0;
    if ((expectedVersion(condition) ?? current) === current) return undefined;
    const message =
      current === 0
        ? `file ${path} does not exist`
        : `${path} does not have the expected version (current version: ${current})`;
    return rejection('CONFLICT', message, { version: current });
  }

  #addVersion(path: string, newest: VersionRow): Outcome {
    const previous = this.#rows.get(path);
    const { versions_max, removed_ms } = this.#limits;
    const versions = [newest, ...(previous?.versions ?? [])];
    const dropped = versions.splice(versions_max);
    if (previous !== undefined && previous.removed > 0)
      this.#purgeQueue.delete([previous.removedAt + removed_ms, path]);
    this.#rows.put(path, { versions, removed: 0, removedAt: 0 });
    this.#indexVersion(path, newest);
    this.#deleteVersions(dropped);
    return versionResult(newest.number);
  }

  /** Removes a file; its versions can still be read for a while. Returns the number of the removal. */
  #markDeleted(path: string, row: FileRow, { date }: Position): number {
    const removed = this.#nextChangeNumber();
    this.#rows.put(path, { ...row, removed, removedAt: date });
    this.#purgeQueue.put([date + this.#limits.removed_ms, path], null);
    return removed;
  }

  /** A new version with the same bytes. */
  #copyVersion(version: VersionRow, { date: createdAt }: Position): VersionRow {
    const number = this.#nextChangeNumber();
    this.#setDescription(number, this.#descriptionOf(version.number));
    return { ...version, number, createdAt, nodes: this.nodesWith(version).join(' ') };
  }

  #descriptionOf(number: number): FileDescription {
    return this.#descriptions.size === 0 ? NO_DESCRIPTION : (this.#descriptions.get(number) ?? NO_DESCRIPTION);
  }

  #setDescription(number: number, description: FileDescription): void {
    if (hasDescription(description)) this.#descriptions.put(number, description);
  }

  #indexVersion(path: string, { number, size }: VersionRow): void {
    this.#pathByVersion.put(number, path);
    this.#chunkCount += countChunks(size);
  }

  #deleteVersions(versions: readonly VersionRow[]): void {
    for (const version of versions) {
      this.#pathByVersion.delete(version.number);
      if (this.#descriptions.size > 0) this.#descriptions.delete(version.number);
      this.#chunkCount -= countChunks(version.size);
      this.#onVersionDeleted(version);
    }
  }

  #nextChangeNumber(): number {
    const number = this.lastChange + 1;
    this.#changes.put(LAST_CHANGE_KEY, number);
    return number;
  }

  #findExisting(path: string): FileRow | undefined {
    const row = this.#rows.get(path);
    return row === undefined || row.removed > 0 ? undefined : row;
  }

  // ---- reads

  #find([path, number]: ArgumentOf<'file.find'>, now: number): NonNullable<ResultOf<'file.find'>> | undefined {
    const row = number === 0 ? this.#findExisting(path) : this.#rows.get(path);
    const found = number === 0 ? row?.versions[0] : row?.versions.find((version) => version.number === number);
    if (found === undefined) return undefined;
    const { size, root, hashState } = found;
    const nodes = this.nodesWith(found);
    const state = hashState === '' ? null : hashToBuffer(hashState);
    const age_ms = ageOf(found.createdAt, now);
    return [found.number, hashToBuffer(root), size, sha256Of(found), state, age_ms, nodes, this.#membersExcept(nodes)];
  }

  /** The members that are not among `nodes`. */
  #membersExcept(nodes: readonly string[]): string[] {
    return [...this.#members()].map(({ id }) => id).filter((id) => !nodes.includes(id));
  }

  #list([prefix, after, limit]: ArgumentOf<'file.list'>, now: number, scope = ListingScope.ALL): Outcome {
    const page = new ResponsePage(Math.min(limit, FILE_SERVICE.limits.files_per_list_max.value));
    let bytes = 0;
    for (const [path, { versions, removed }] of scope.rows((from) => this.#rows.scan(from), prefix, after)) {
      if (page.isFull || bytes > LIST_BYTES_MAX) break;
      const [newest] = versions;
      if (removed > 0 || newest === undefined) continue;
      const nodes = this.nodesWith(newest);
      page.add([path, newest.number, newest.size, sha256Of(newest), ageOf(newest.createdAt, now), nodes]);
      bytes += Buffer.byteLength(path) + nodes.join(' ').length;
    }
    return result(encode(page.rows));
  }

  #listVersions([path]: ArgumentOf<'file.versions'>, now: number): Outcome {
    const { versions, removed, removedAt } = this.#rows.get(path) ?? { versions: [], removed: 0, removedAt: 0 };
    const rows: unknown[] = versions.map((version) => [
      version.number,
      version.size,
      sha256Of(version),
      ageOf(version.createdAt, now),
    ]);
    if (removed > 0) rows.unshift([removed, 0, null, ageOf(removedAt, now)]);
    return result(encode(rows));
  }

  // ---- time

  advance({ date }: Position): void {
    for (let i = 0; i < PURGES_PER_ENTRY_MAX; i++) {
      const [next] = this.#purgeQueue.first() ?? [];
      if (next === undefined) return;
      const [due, path] = next;
      if (due > date) return;
      this.#purgeQueue.delete(next);
      const versions = this.#rows.get(path)?.versions ?? [];
      this.#rows.delete(path);
      this.#deleteVersions(versions);
    }
  }

  /** Nodes date the bytes that they are sent by the last entry. Without entries for a long time, new bytes would look old. */
  get idle_ms_max(): number {
    return this.#limits.staged_ms * IDLE_FRACTION;
  }

  dateDeadline(): number {
    return earliest(this.#purgeQueue);
  }

  resourceUsage(): ResourceUsage {
    return { files: { held: this.#rows.size, limit: this.#limits.files_max } };
  }
}

/** Number of chunks of a file, its index among them. */
function countChunks(size: number): number {
  const chunks = Math.ceil(size / CHUNK_BYTES);
  return chunks > 1 ? chunks + 1 : chunks;
}

function sha256Of({ sha256, root }: VersionRow): Buffer {
  return hashToBuffer(sha256 === '' ? root : sha256);
}

function hasDescription([type, metadata]: FileDescription): boolean {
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
