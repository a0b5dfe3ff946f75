/** Searches all data of this node for the texts of `compact --purge --absent`, in slices that let other work run. */
import type { Scheduler } from '../../protocol/platform/env.js';
import { FINDINGS_MAX, type Finding, type SearchReport } from '../../protocol/schema/compaction.js';
import { HASH_BYTES } from '../../protocol/schema/services/files.js';
import { type ChunkHash, hasIndex } from '../files/chunks.js';
import { FingerprintSet } from '../files/fingerprint-set.js';
import type { Replica } from '../replication/replicas/replica.js';
import type { VersionRow } from '../services/files/rows.js';
import { withoutRemovedBodies } from '../services/messages/removed-bodies.js';
import type { LongReaders } from '../storage/long-readers.js';
import { describeKey, RowSearch } from './row-search.js';
import { TextMatcher } from './text-matcher.js';

const ROW_BATCH_BYTES = 64 << 10;

export interface DataSearchHost {
  readonly scheduler: Pick<Scheduler, 'defer'>;
  readonly longReaders: Pick<LongReaders, 'open'>;
  /** The key space of a Raft group's newest checkpoint, if it has one. */
  spaceOf(group: string): number | undefined;
  /** The keys and values in this node's cache, which can be newer than those of their shards. */
  cachedValues(): Iterable<readonly [key: string, value: Buffer | null]>;
  status(): object;
  localChunks(): Iterable<ChunkHash>;
  hasChunk(chunk: ChunkHash): boolean;
  hasVersion(number: number): boolean;
  /** Reads a chunk from this node or, if it has no intact copy, from another. `done` receives null if that fails. */
  readChunk(chunk: ChunkHash, done: (data: Buffer | null) => void): void;
}

/** Yields undefined to let other work run, or the hash of a chunk to receive its bytes. */
type Steps<R = void> = Generator<ChunkHash | undefined, R, Buffer | null>;

export class DataSearch {
  readonly #host: DataSearchHost;
  readonly #matcher: TextMatcher;
  readonly #findings = new Map<string, Finding>();
  readonly #searchedChunks = new FingerprintSet();
  readonly #groups: string[] = [];
  #isTruncated = false;

  constructor(host: DataSearchHost, texts: readonly string[]) {
    this.#host = host;
    this.#matcher = new TextMatcher(texts);
  }

  /** Searches the newest checkpoints of `replicas`. After an error, the report has what was found until then. */
  run(replicas: readonly Replica[], done: (error: Error | null, report: SearchReport) => void): void {
    const steps = this.#searchAll(replicas);
    const finish = (error: Error | null) =>
      done(error, { groups: this.#groups, findings: [...this.#findings.values()], truncated: this.#isTruncated });
    const resume = (data: Buffer | null): void => {
      let step: IteratorResult<ChunkHash | undefined>;
      try {
        step = steps.next(data);
      } catch (error) {
        finish(error as Error);
        return;
      }
      const resumeLater = (chunk: Buffer | null) => this.#host.scheduler.defer(() => resume(chunk));
      if (step.done) finish(null);
      else if (step.value === undefined) resumeLater(null);
      else this.#host.readChunk(step.value, resumeLater);
    };
    resume(null);
  }

  readonly #report = (finding: Finding): void => {
    const identity = JSON.stringify([finding.kind, finding.name, finding.id, finding.part]);
    if (this.#findings.size < FINDINGS_MAX) this.#findings.set(identity, finding);
    else this.#isTruncated ||= !this.#findings.has(identity);
  };

  *#searchAll(replicas: readonly Replica[]): Steps {
    for (const [key, value] of this.#host.cachedValues())
      if ((yield* this.#matcher.search(Buffer.from(key))) || (value !== null && (yield* this.#matcher.search(value))))
        this.#report(describeKey(key));
    for (const replica of replicas) yield* this.#searchGroup(replica);
    for (const chunk of [...this.#host.localChunks()]) {
      if (this.#searchedChunks.has(chunk) || !this.#host.hasChunk(chunk)) continue;
      const data = yield chunk;
      if (data === null ? this.#host.hasChunk(chunk) : yield* this.#matcher.search(data))
        this.#report({ kind: 'record', name: '', id: null, part: 'file contents of a running transfer or backup' });
    }
    for (const [field, value] of Object.entries(this.#host.status()))
      if (yield* this.#matcher.search(Buffer.from(listStrings(value).join('\n'))))
        this.#report({ kind: 'record', name: '', id: null, part: `status ${field}` });
  }

  *#searchGroup({ raft: { id: group }, machine, suspended }: Replica): Steps {
    const space = this.#host.spaceOf(group);
    // The rows of a replica that is receiving a snapshot can be gone.
    if (space === undefined || suspended) return;
    const rows = new RowSearch(this.#matcher, (table) => machine.codecOf(table), this.#report);
    const snapshot = this.#host.longReaders.open({ task: 'search', group, space, onAborted: () => {} });
    try {
      const reader = withoutRemovedBodies(snapshot.read(null));
      for (let batch = reader.next(ROW_BATCH_BYTES); batch.length > 0; batch = reader.next(ROW_BATCH_BYTES)) {
        for (const row of batch) yield* rows.add(row);
        yield;
      }
    } finally {
      snapshot.close();
    }
    for (const { path, version } of rows.versions.values()) {
      const hasText = yield* this.#searchVersion(version);
      if (hasText ?? this.#host.hasVersion(version.number))
        this.#report({ kind: 'file', name: path, id: null, part: hasText ? 'contents' : 'unreadable contents' });
    }
    this.#groups.push(group);
  }

  /** Returns null if no text was found, but a chunk could not be read. */
  *#searchVersion({ root, size }: VersionRow): Steps<boolean | null> {
    if (size === 0) return false;
    this.#searchedChunks.add(root);
    const index = hasIndex(size) ? (yield root)?.toString('latin1') : root;
    if (index === undefined) return null;
    const searchPiece = this.#matcher.createPieceSearch();
    let hasText: boolean | null = false;
    for (let offset = 0; offset < index.length; offset += HASH_BYTES) {
      const chunk = index.slice(offset, offset + HASH_BYTES);
      this.#searchedChunks.add(chunk);
      if (hasText === true) continue;
      const data = yield chunk;
      if (data === null) hasText = null;
      else if (yield* searchPiece(data)) hasText = true;
    }
    return hasText;
  }
}

function listStrings(value: unknown): string[] {
  if (typeof value === 'string') return [value];
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(listStrings) : [];
}
