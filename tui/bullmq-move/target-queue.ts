/**
 * The stored state of one queue's move. The target has a record and a ledger, and the source has a marker with the
 * record's id. A move in the other direction takes the ledger over. BullMQ's `obliterate()` deletes a side's state.
 */
import { randomUUID } from 'node:crypto';
import { decodeLedger, type Entry, encodeEntry, isReleasedLine, reverseEntry } from './ledger.js';
import type { History } from './pairs.js';
import type { BySide, CopyRecord, Side, Target } from './queue-ends.js';
import { chunksOf, otherSide, swapSides } from './queue-ends.js';

/** The ids that stay free for the producers that still use the source. */
const ID_MARGIN = 10_000_000;
/** On Concord, each write is one cache value. A deduplication id can have 16 KiB. */
const LEDGER_WRITE_MAX = { entries: 400, bytes: 512 << 10 };
const CONCURRENT_LEDGER_WRITES = 8;
const NEITHER = { source: false, target: false };

type EndState = Awaited<ReturnType<typeof readEnd>>;

/** The queue's last move, in that move's own direction. */
interface LastMove extends ReturnType<typeof decodeLedger> {
  /** The side that was its target. */
  readonly holder: Side;
  readonly record: CopyRecord & { readonly issuedId: number };
}

const isOpen = ({ isDone, isCancelled }: CopyRecord) => !isDone && !isCancelled;

async function readEnd(end: Target) {
  const [record, marker, { isPaused }] = await Promise.all([end.readRecord(), end.readMarker(), end.readStatus()]);
  const lastId = record?.idGap === undefined ? 0 : await end.readLastId();
  // A marker is obsolete once its queue has been a target again.
  return { record, marker: marker?.follows === record?.id ? marker : undefined, isPaused, lastId };
}

async function readLastMove(ends: BySide<Target>, states: BySide<EndState>): Promise<LastMove | undefined> {
  const { source, target } = states;
  const isReturn = source.record?.id !== undefined && source.record.follows === target.record?.id;
  for (const holder of isReturn ? (['source'] as const) : (['target', 'source'] as const)) {
    const lines = await ends[holder].readLedger();
    // Release 0.5.0 deleted its record at the end, and changed all generated ids.
    const isReleased = lines.some(isReleasedLine);
    const stored = states[holder].record ?? (isReleased && { wasPaused: false, isCopying: false, isDone: true });
    if (!stored) continue;
    const issuedId =
      states[holder].record?.issuedId ??
      Math.max(await ends[otherSide(holder)].readLastId(), await ends[holder].readIssuedId());
    const record = { ...stored, issuedId };
    return { holder, record, ...decodeLedger(lines, record) };
  }
  return undefined;
}

/** True if the user has paused the queue. The move itself pauses the side that it has left, or not yet reached. */
function isPausedByUser(last: LastMove | undefined, { source, target }: BySide<EndState>, isPreparing: boolean) {
  const isOwnPause = source.isPaused && isPreparing;
  if (last === undefined)
    return (isOwnPause && (source.marker?.wasPaused ?? true)) || (target.isPaused && !target.marker);
  const { holder, record } = last;
  if (!source.isPaused)
    return holder === 'target' && target.isPaused && record.wasPaused && record.hasPausedSource === true;
  // A killed --prepare may not have paused its target yet.
  if (isOpen(record)) return record.wasPaused && (target.isPaused || record.isPreparing === true);
  return (record.isDone ? holder : otherSide(holder)) === 'source' ? isOwnPause : target.isPaused;
}

export class TargetQueue implements History {
  readonly source: Target;
  readonly target: Target;
  /** What this command has found. */
  readonly states: BySide<EndState>;
  readonly last: LastMove | undefined;
  record: CopyRecord & { readonly id: string; readonly issuedId: number };
  entries: readonly Entry[];
  /** True if the target has the record of a move in this direction that is neither finished nor cancelled. */
  isMoving: boolean;
  #lastRound: number;
  #keyCount = 0;

  private constructor(
    ends: BySide<Target>,
    states: BySide<EndState>,
    last: LastMove | undefined,
    record: TargetQueue['record'],
  ) {
    this.source = ends.source;
    this.target = ends.target;
    this.states = states;
    this.last = last;
    this.record = record;
    this.entries = last?.holder === 'source' ? last.entries.map(reverseEntry) : (last?.entries ?? []);
    this.isMoving = last?.holder === 'target' && isOpen(last.record);
    this.#lastRound = last?.lastRound ?? 0;
  }

  /** Reads what earlier copies have left on both ends, and changes nothing. */
  static async load(ends: BySide<Target>, isPreparing: boolean): Promise<TargetQueue> {
    const [source, target] = await Promise.all([readEnd(ends.source), readEnd(ends.target)]);
    const states = { source, target };
    const last = await readLastMove(ends, states);
    const repeated = last?.holder === 'target' ? last.record : undefined;
    const storedRan = repeated ? (repeated.ran ?? NEITHER) : swapSides(last?.record.ran ?? NEITHER);
    const hasRun = (side: Side) =>
      storedRan[side] ||
      (last?.holder === side && last.record.isDone === true) ||
      (!states[side].isPaused && Boolean(last?.entries.length));
    const isContinued = repeated !== undefined && isOpen(repeated);
    // A new id makes the target's own marker obsolete.
    const id = (target.marker === undefined && repeated?.id) || randomUUID();
    const follows = repeated?.follows ?? source.record?.id;
    return new TargetQueue(ends, states, last, {
      id,
      ...(follows !== undefined && { follows }),
      issuedId: repeated?.issuedId ?? (last ? 0 : await ends.target.readIssuedId()),
      wasPaused: isPausedByUser(last, states, isPreparing),
      isCopying: repeated?.isCopying ?? false,
      idGap: isContinued ? repeated.idGap : undefined,
      rounds: repeated?.rounds ?? [],
      ran: { source: hasRun('source'), target: hasRun('target') },
      isMarked: source.marker?.id === id,
      hasPausedSource: !source.isPaused || (isContinued && repeated.hasPausedSource === true),
      isPreparing: !source.isPaused || (isContinued ? repeated.isPreparing === true : isPreparing && !repeated?.isDone),
    });
  }

  get ran(): BySide<boolean> {
    return this.record.ran ?? NEITHER;
  }

  get issuedId(): number {
    return this.record.issuedId;
  }

  get lastOrigin(): Side {
    return otherSide(this.last?.holder ?? 'target');
  }

  /** The side that is not the queue which the last move came from: it was emptied, or is another server's. */
  get replacedSide(): Side | undefined {
    const { last, lastOrigin, states } = this;
    return last?.record.isMarked && states[lastOrigin].marker?.id !== last.record.id ? lastOrigin : undefined;
  }

  /** True if `side` has handed its jobs over to a queue that the other side is not, or no longer. */
  hasMovedElsewhere(side: Side): boolean {
    const { marker, isPaused } = this.states[side];
    return isPaused && marker !== undefined && marker.id !== this.states[otherSide(side)].record?.id;
  }

  /** Stores the record, with `entries` as the ledger. It disturbs no running application. */
  async begin(entries: readonly Entry[], ran: BySide<boolean>, isPreparing: boolean): Promise<void> {
    const isRepeat = this.last?.holder === 'target';
    const kept = new Set(entries);
    const dropped = this.entries.flatMap((entry) => (kept.has(entry) ? [] : [{ ...entry, isDeleted: true }]));
    // Until the target has the new record, the source's ledger counts.
    if (!isRepeat) await this.target.removeLedger();
    const issuedId = this.last ? this.issuedId : await this.target.readIssuedId();
    await this.commit(isRepeat ? dropped : entries, { ran, issuedId });
    this.entries = entries;
    // The reservation hides which ids the target has issued, so the record with that figure comes first.
    await this.target.reserveIds((await this.source.readLastId()) + ID_MARGIN);
    // Without --prepare, the source can be read-only.
    if (!isPreparing) return;
    const { id, wasPaused } = this.record;
    const follows = this.states.source.record?.id;
    await this.source.writeMarker({ id, wasPaused, ...(follows !== undefined && { follows }) });
    if (!this.record.isMarked) await this.mark({ isMarked: true });
  }

  createEntryKey(): string {
    return `${this.#lastRound + 1}.${(this.#keyCount++).toString(36)}`;
  }

  /** Writes one round of entries. */
  async append(entries: readonly Entry[]): Promise<void> {
    const round = ++this.#lastRound;
    const lines = entries.map((entry) => encodeEntry(entry, round));
    const longest = lines.reduce((bytes, line) => Math.max(bytes, Buffer.byteLength(line)), 1);
    const linesPerWrite = Math.min(LEDGER_WRITE_MAX.entries, Math.ceil(LEDGER_WRITE_MAX.bytes / longest));
    for (const chunks of chunksOf(chunksOf(lines, linesPerWrite), CONCURRENT_LEDGER_WRITES))
      await Promise.all(chunks.map((chunk) => this.target.appendToLedger(chunk)));
  }

  /** Writes settled entries, which take effect together with `change`. */
  async commit(entries: readonly Entry[], change: Partial<CopyRecord>): Promise<void> {
    await this.append(entries);
    const { rounds = [] } = this.record;
    await this.mark({ ...change, rounds: entries.length > 0 ? [...rounds, this.#lastRound] : rounds });
  }

  async mark(change: Partial<CopyRecord>): Promise<void> {
    const record = { ...this.record, ...change };
    await this.target.writeRecord(record);
    this.isMoving = isOpen(record);
    this.record = record;
  }
}
