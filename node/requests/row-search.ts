/**
 * Searches the stored rows of a Raft group, and names the record of each row that contains a text. Every table is
 * searched: what this file knows about single tables only joins the pieces of a value, and improves the names.
 */
import { decode, encode } from '../../protocol/encoding/codec.js';
import type { ChunkedValue } from '../../protocol/schema/chunked-values.js';
import type { Finding } from '../../protocol/schema/compaction.js';
import type { TableCodec } from '../engine/tables/tables.js';
import type { StoredRow } from '../environment/state-store.js';
import { splitStoredValue } from '../services/cache/key-store.js';
import type { FileVersionsRow, VersionRow } from '../services/files/rows.js';
import { parseBacklogName } from '../services/messages/message-queue.js';
import { MESSAGES_TABLE, VALUES_TABLE } from '../services/messages/message-store.js';
import { isPageRow } from '../services/messages/removed-bodies.js';
import { BodiesRow, PAGE_KEY, ROW_KIND } from '../services/messages/row-formats.js';
import type { StoredValue } from '../services/queues/chunks/chunked-values.js';
import { JOBS_PER_BLOCK } from '../services/queues/core/job-row-blocks.js';
import type { StoredEvent } from '../services/queues/events/event-log.js';
import type { TextMatcher } from './text-matcher.js';

type Key = readonly (string | number)[];
type Steps = Generator<undefined, void>;

/** What the first string of a row's key names, by the first word of the table's name. */
const KIND_BY_SERVICE: Readonly<Record<string, Finding['kind']>> = {
  queues: 'queue',
  bullmq: 'queue',
  [MESSAGES_TABLE]: 'queue',
  cache: 'key',
  files: 'file',
  locks: 'lock',
  fences: 'lock',
  semaphores: 'semaphore',
  users: 'user',
};
/** The tables with an application's data whose keys begin with a queue and a job's ID. */
const JOB_TABLE =
  /^(bullmq\.tokens|queues\.(dead_errors|flows\.(children|failures|links)|groups|headers|logs|partitions\.jobs|reasons|results|retained|retry_errors|stacks|states|successors|unique)(\.large|\.stacks|\.holds)?)$/;
/** The tables with an application's data that store the rows of consecutive jobs together, and what a row has. */
const PART_BY_BLOCK_TABLE: Readonly<Record<string, string>> = {
  'queues.identities': 'name or key',
  'queues.unique.blocks': 'unique key',
};
/** The tables whose keys begin with a session's ID. */
const SESSION_TABLE =
  /^(lanes|outcomes|sessions|transactions|bullmq\.uploads|cache\.watches|locks\.(news|owners|requests))\b/;

export class RowSearch {
  /** The file versions of the rows so far, whose contents the caller must search. */
  readonly versions = new Map<number, { readonly path: string; readonly version: VersionRow }>();
  readonly #matcher: TextMatcher;
  readonly #codecOf: (table: string) => TableCodec | undefined;
  readonly #report: (finding: Finding) => void;
  #largeValue: { readonly id: string; readonly search: TextMatcher['search'] } | undefined;
  /** The large values that contain a text, and whether a job that holds the value has been reported. */
  readonly #isReportedByLargeValue = new Map<string, boolean>();

  constructor(
    matcher: TextMatcher,
    codecOf: (table: string) => TableCodec | undefined,
    report: (finding: Finding) => void,
  ) {
    this.#matcher = matcher;
    this.#codecOf = codecOf;
    this.#report = report;
  }

  /** Rows must arrive in key order, without the bodies of removed messages. Yields like `TextMatcher.search`. */
  *add({ key: storedKey, value }: StoredRow): Steps {
    const end = storedKey.indexOf(0);
    const [table, keyBytes] = [storedKey.toString('utf8', 0, end), storedKey.subarray(end + 1)];
    // The empty key has the table's row count.
    if (keyBytes.length === 0 || isPageRow(storedKey, ROW_KIND.states)) return;
    if (isPageRow(storedKey, ROW_KIND.bodies)) return yield* this.#addPage(table, keyBytes, new BodiesRow(value));
    const codec = this.#codecOf(table);
    const decodedKey = codec?.key.decode(keyBytes) ?? keyBytes.toString();
    const key = (Array.isArray(decodedKey) ? decodedKey : [decodedKey]) as Key;
    const unpack = <V>() => codec?.row.unpack(decode(value), decodedKey) as V;
    if (table === 'queues.chunks') return yield* this.#addPiece(key[0] as string, unpack());
    if (table === 'queues.chunks.holds') this.#addHolder(key, unpack());
    if (table === 'files')
      for (const version of unpack<FileVersionsRow>().versions)
        this.versions.set(version.number, { path: key[0] as string, version });

    const [name = '', ...details] = key.filter((element) => typeof element === 'string');
    const record = describeRow(table, key, name, details);
    // If the name itself matches, the jobs of a queue need not be listed.
    if (yield* this.#matcher.search(Buffer.from(name))) return this.#report({ ...record, ...ownerOf(table, name) });
    const hasText = (yield* this.#matcher.search(value)) || (yield* this.#matcher.search(Buffer.from(details.join())));
    if (table === 'queues.chunks.values' && (hasText || this.#isReportedByLargeValue.get(name) === false))
      this.#report({ kind: 'queue', name: unpack<StoredValue>().queue, id: null, part: 'large value without a job' });
    else if (!hasText) return;
    else if (table === 'queues.events') this.#report({ ...record, kind: 'job', id: unpack<StoredEvent>().jobId });
    else if (table in PART_BY_BLOCK_TABLE) yield* this.#addBlock(table, name, key[1] as number, value);
    else if (table === 'files.descriptions')
      this.#report({ kind: 'file', name: this.versions.get(key[0] as number)?.path ?? '', id: null, part: 'metadata' });
    else this.#report(record);
  }

  *#addPage(table: string, key: Buffer, page: BodiesRow): Steps {
    const [backlog, baseId] = PAGE_KEY.decode(key);
    const { queue } = parseBacklogName(backlog);
    const part = table === MESSAGES_TABLE ? 'body' : 'dedup ID';
    if (yield* this.#matcher.search(Buffer.from(queue)))
      return this.#report({ kind: 'queue', name: queue, id: null, part: 'name' });
    for (let slot = 0, offset = 0; slot < page.count; offset += page.bodyLengthAt(slot++)) {
      const body = page.bodies.subarray(offset, offset + page.bodyLengthAt(slot));
      if (!(yield* this.#matcher.search(body))) continue;
      if (table === VALUES_TABLE) this.#report(describeKey(splitStoredValue(body)[0]));
      else this.#report({ kind: 'job', name: queue, id: baseId + page.idOffsetAt(slot), part });
    }
  }

  *#addPiece(id: string, piece: Buffer): Steps {
    if (this.#largeValue?.id !== id) this.#largeValue = { id, search: this.#matcher.createPieceSearch() };
    if (yield* this.#largeValue.search(piece)) this.#isReportedByLargeValue.set(id, false);
  }

  #addHolder([queue, id, slot]: Key, value: ChunkedValue): void {
    if (!this.#isReportedByLargeValue.has(value.id)) return;
    this.#isReportedByLargeValue.set(value.id, true);
    this.#report({ kind: 'job', name: queue as string, id: id as number, part: slot as string });
  }

  *#addBlock(table: string, queue: string, block: number, value: Buffer): Steps {
    const part = PART_BY_BLOCK_TABLE[table] as string;
    let isReported = false;
    for (const [slot, row] of (decode(value) as unknown[]).entries())
      if (yield* this.#matcher.search(encode(row))) {
        this.#report({ kind: 'job', name: queue, id: block * JOBS_PER_BLOCK + slot, part });
        isReported = true;
      }
    if (!isReported) this.#report({ kind: 'queue', name: queue, id: null, part: table });
  }
}

export function describeKey(name: string): Finding {
  return { kind: 'key', name, id: null, part: 'name or value' };
}

function ownerOf(table: string, name: string): Pick<Finding, 'kind' | 'name' | 'id'> {
  return { kind: KIND_BY_SERVICE[table.split('.')[0] ?? ''] ?? 'record', name, id: null };
}

function describeRow(table: string, key: Key, name: string, details: readonly string[]): Finding {
  const part = [table, ...details.filter((detail) => detail !== '')].join(' ');
  const id = key.find((element) => typeof element === 'number') ?? null;
  if (JOB_TABLE.test(table)) return { kind: 'job', name, id, part };
  if (name !== '') return { ...ownerOf(table, name), part };
  return { kind: SESSION_TABLE.test(table) ? 'session' : 'record', name, id, part };
}
