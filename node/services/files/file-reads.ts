/** Serves the reads of the file service: lookups, listings and version histories. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { FILE_SERVICE } from '../../../protocol/schema/services/files.js';
import type { Encoded, ResultRow, ResultValue } from '../../engine/encoded.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { isFencedRead, listInSteps } from '../../engine/listing-steps.js';
import { NameScan } from '../../engine/name-scan.js';
import { ResponsePage } from '../../engine/paging.js';
import { encodeResult, type Handlers, type Instant, type Outcome, rejection } from '../../engine/service.js';
import { type FileDescription, type FileVersionsRow, hashToBuffer, type VersionRow } from './rows.js';

/** Bytes of paths and node IDs at which a `file.list` page ends. Replay of logged reads depends on this value. */
const LIST_BYTES_MAX = 700_000;
const LISTED_FILES_PER_STEP = 25_000;
/** How long a read waits for the log entry that expires its file. A leader whose clock is behind logs it later. */
const EXPIRY_WAIT_MS_MAX = 1000;
const EXPIRING = rejection('RETRY', 'the file is expiring: retry the read');

export interface FileRows {
  /** Returns a file, or a deleted file that can still be restored. */
  fileAt(path: string): FileVersionsRow | undefined;
  scan(from: string): Iterable<[path: string, file: FileVersionsRow]>;
  hasExpired(file: FileVersionsRow): boolean;
  descriptionOf(number: number): FileDescription;
  nodesWith(version: VersionRow): string[];
  membersExcept(nodes: readonly string[]): string[];
}

type Lookup = FieldsOf<'file.find'>;
type Page = FieldsOf<'file.list'> & { readonly removed?: boolean };
/** Builds the result for a version from its row of `file.find` or `file.list`. */
type ResultBuilder<Row, R> = (row: Row, version: VersionRow, file: FileVersionsRow, now: Instant) => R;
type FoundRow = NonNullable<ResultValue<'file.find'>>;
type ListedRow = ResultRow<'file.list'>;

export function createFileReads(source: FileRows) {
  const plain = <Row>(row: Row) => row;
  const described: ResultBuilder<FoundRow, ResultValue<'file.look'>> = (row, { number }) => [
    row,
    source.descriptionOf(number),
  ];
  const dated: ResultBuilder<ListedRow, ResultRow<'file.scan'>> = (row, ...found) => [row, datesOf(...found)];
  const complete: ResultBuilder<FoundRow, NonNullable<ResultValue<'file.stat'>>> = (row, version, file, now) => [
    row,
    source.descriptionOf(version.number),
    datesOf(version, file, now),
  ];
  return {
    'file.find': (lookup, _request, now) => find(source, lookup, now, plain),
    'file.look': (lookup, _request, now) => find(source, lookup, now, described),
    'file.stat': (lookup, _request, now) => find(source, lookup, now, complete),
    // The node adds the contents, which are not part of the replicated state.
    'file.read': (lookup, _request, now) => find(source, lookup, now, (...found) => [complete(...found), null]),
    'file.list': (page, _request, now) => list(source, page, now, plain),
    'file.list_scoped': ({ patterns, listing }, _request, now) =>
      list(source, listing, now, plain, new PermittedNames(patterns)),
    'file.scan': (page, _request, now) => list(source, page, now, dated),
    'file.scan_scoped': ({ patterns, listing }, _request, now) =>
      list(source, listing, now, dated, new PermittedNames(patterns)),
    'file.versions': ({ path }, _request, now) => readFile(source, path, now, listVersions),
  } satisfies Partial<Handlers<typeof FILE_SERVICE>>;
}

/**
 * A file expires with a log entry, so that all commands and reads agree on the instant. If that entry is due, the read
 * waits for it.
 */
function readFile<R>(
  source: FileRows,
  path: string,
  start: Instant,
  read: (file: FileVersionsRow | undefined, now: Instant) => R,
): Outcome<Encoded<R>> {
  const resume = (now: Instant): Outcome<Encoded<R>> => {
    const file = source.fileAt(path);
    const mustWait = file !== undefined && isDue(file, now) && now.time - start.time < EXPIRY_WAIT_MS_MAX;
    return mustWait && !isFencedRead(now) ? { ...EXPIRING, resume } : encodeResult(read(file, now));
  };
  return resume(start);
}

function find<const R>(
  source: FileRows,
  { path, version: number }: Lookup,
  start: Instant,
  build: ResultBuilder<FoundRow, R>,
): Outcome<Encoded<R | null>> {
  return readFile(source, path, start, (file, now) => {
    if (file === undefined || (number === 0 && file.deletionNumber > 0)) return null;
    const found = file.versions.find((version) => number === 0 || version.number === number);
    if (found === undefined) return null;
    const { size, root, hashState } = found;
    const nodes = source.nodesWith(found);
    const state = hashState === '' ? null : hashToBuffer(hashState);
    const age_ms = ageOf(found.createdAt, now);
    const missing = source.membersExcept(nodes);
    const row: FoundRow = [found.number, hashToBuffer(root), size, sha256Of(found), state, age_ms, nodes, missing];
    return build(row, found, file, now);
  });
}

function list<Row>(
  source: FileRows,
  { prefix, after, limit, removed = false }: Page,
  start: Instant,
  build: ResultBuilder<ListedRow, Row>,
  scope = PermittedNames.ALL,
): Outcome<Encoded<Row[]>> {
  const page = new ResponsePage<Row>(Math.min(limit, FILE_SERVICE.limits.files_per_list_max.value));
  let bytes = 0;
  const scan = new NameScan((from) => source.scan(from), scope, prefix, after);
  return listInSteps(start, LISTED_FILES_PER_STEP, (files_max, now) => {
    for (const [path, file] of scan.next(files_max)) {
      if (page.isFull || bytes > LIST_BYTES_MAX) break;
      const [newest] = file.versions;
      const isRemoved = file.deletionNumber > 0;
      // A listing does not wait for the entry that expires a file, because further files can expire all the time.
      if (isRemoved !== removed || newest === undefined || isDue(file, now) || source.hasExpired(file)) continue;
      const nodes = source.nodesWith(newest);
      const row: ListedRow = [path, newest.number, newest.size, sha256Of(newest), ageOf(newest.createdAt, now), nodes];
      page.add(build(row, newest, file, now));
      bytes += Buffer.byteLength(path) + nodes.join(' ').length;
    }
    return scan.isPaused ? undefined : encodeResult(page.rows);
  });
}

function listVersions(file: FileVersionsRow | undefined, now: Instant): ResultValue<'file.versions'> {
  if (file === undefined) return [];
  const rows: ResultRow<'file.versions'>[] = file.versions.map((version) => [
    version.number,
    version.size,
    sha256Of(version),
    ageOf(version.createdAt, now),
  ]);
  if (file.deletionNumber > 0) rows.unshift([file.deletionNumber, 0, null, ageOf(file.removedAt, now)]);
  return rows;
}

function datesOf(
  { createdAt, modifiedAt }: VersionRow,
  { expiresAt }: FileVersionsRow,
  now: Instant,
): ResultRow<'file.scan'>[1] {
  const estimate = Math.max(0, Math.min((now.wall ?? 0) - ageOf(createdAt, now), Number.MAX_SAFE_INTEGER));
  return [modifiedAt || estimate, expiresAt === 0 ? null : expiresAt - createdAt];
}

function isDue({ expiresAt }: FileVersionsRow, { date }: Instant): boolean {
  return expiresAt > 0 && expiresAt <= date;
}

function sha256Of({ sha256, root }: VersionRow): Buffer {
  return hashToBuffer(sha256 === '' ? root : sha256);
}

function ageOf(time: number, { date }: Instant): number {
  return Math.max(0, date - time);
}
