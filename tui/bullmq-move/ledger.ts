/**
 * The ledger lists the items that a copy has put on both sides, and what each looked like. It is an unordered set of
 * lines that only grows, so each line has the number of its round of writes, and an entry's highest round counts.
 */
import { GENERATED_ID } from '../../protocol/schema/services/queues/bullmq.js';
import { type ItemType, SETTING_KINDS } from './contents.js';
import type { RecordedFingerprint } from './fingerprints.js';
import type { BySide, Child, CopyRecord, Side } from './queue-ends.js';
import { LIMIT_NAMES, otherSide, swapSides } from './queue-ends.js';

export interface Entry extends ItemType {
  readonly key: string;
  /** True if the line deletes the entry with its key. */
  readonly isDeleted?: boolean;
  readonly ids: BySide<string>;
  /** Each side's version after the copy. */
  readonly fingerprints: BySide<RecordedFingerprint>;
  /** The side from which the item was copied. */
  readonly origin: Side;
  /** False for an intent, which precedes each change of the target. The copy can then be missing or incomplete. */
  readonly isSettled: boolean;
  /** In an intent, the outcomes of children that only the replaced parent had. Releases before 0.9.0 ignore them. */
  readonly outcomes?: readonly Child[] | undefined;
}

/** The stored format, as release 0.7.0 writes it. A digest follows the marks `pending` and `finished`. */
const MARKS = { pending: '+', finished: '-', unrecorded: '?', unmatched: '' };
const DELETED_TYPE = '';

/** The target has generated the ids up to `issuedId` itself, so another job can have such an id or have had it. */
export const toTargetId = (id: string, issuedId: number) =>
  GENERATED_ID.test(id) && Number(id) <= issuedId ? `redis-${id}` : id;

export function encodeEntry(entry: Entry, round: number): string {
  const { key, kind, timestamp, ids, fingerprints, origin, isSettled, isDeleted, outcomes } = entry;
  const type = isDeleted ? DELETED_TYPE : String(timestamp ?? kind);
  const versions = [fingerprints.source, fingerprints.target].map(encodeFingerprint);
  const flags = [Number(origin === 'target'), Number(isSettled)];
  const renamed = ids.target === ids.source ? [] : [ids.target];
  const optional = outcomes?.length ? [ids.target, outcomes] : renamed;
  return JSON.stringify([round, key, type, ...flags, ...versions, ids.source, ...optional]);
}

/** True for a line of release 0.5.0 or 0.6.0. */
export const isReleasedLine = (line: string) => !line.startsWith('[');

/** A settled entry counts only if the record names its round, so that one write completes a copy. */
export function decodeLedger(lines: readonly string[], { rounds = [], issuedId = 0 }: Partial<CopyRecord>) {
  const latest = new Map<string, { round: number; entry: Entry }>();
  let lastRound = Math.max(0, ...rounds);
  for (const line of lines)
    for (const { round, entry } of isReleasedLine(line) ? decodeReleasedLine(line, issuedId) : [decodeLine(line)]) {
      lastRound = Math.max(lastRound, round);
      const counts = round === 0 || !entry.isSettled || rounds.includes(round);
      if (counts && round >= (latest.get(entry.key)?.round ?? 0)) latest.set(entry.key, { round, entry });
    }
  return { lastRound, entries: [...latest.values()].flatMap(({ entry }) => (entry.isDeleted ? [] : [entry])) };
}

/** Returns the entry as a copy in the other direction sees it. */
export function reverseEntry(entry: Entry): Entry {
  const { ids, fingerprints, origin } = entry;
  return { ...entry, ids: swapSides(ids), fingerprints: swapSides(fingerprints), origin: otherSide(origin) };
}

function encodeFingerprint(recorded: RecordedFingerprint): string {
  if (typeof recorded === 'string') return MARKS[recorded];
  return (recorded.isPending ? MARKS.pending : MARKS.finished) + recorded.digest;
}

function decodeFingerprint(text: string): RecordedFingerprint {
  if (text === MARKS.unmatched) return 'unmatched';
  if (text === MARKS.unrecorded) return 'unrecorded';
  return { isPending: text.startsWith(MARKS.pending), digest: text.slice(1) };
}

function decodeType(text: string): ItemType & Pick<Entry, 'isDeleted'> {
  if (text === DELETED_TYPE) return { kind: 'job', isDeleted: true };
  const kind = SETTING_KINDS.find((name) => name === text);
  return kind ? { kind } : { kind: 'job', timestamp: Number(text) };
}

function decodeLine(line: string): { round: number; entry: Entry } {
  const [round, key, type, isReturn, isSettled, source, target, id, targetId = id, outcomes] = JSON.parse(line);
  const origin = isReturn ? 'target' : 'source';
  const ids = { source: id, target: targetId };
  const fingerprints = { source: decodeFingerprint(source), target: decodeFingerprint(target) };
  const entry: Entry = { key, ...decodeType(type), ids, fingerprints, origin, isSettled: Boolean(isSettled) };
  return { round, entry: outcomes ? { ...entry, outcomes } : entry };
}

/** Releases 0.5.0 and 0.6.0 wrote `<timestamp> <job id>`, `scheduler <id>` and `limits`. */
function decodeReleasedLine(line: string, issuedId: number): { round: number; entry: Entry }[] {
  return (line === 'limits' ? LIMIT_NAMES.map((name) => `limit ${name}`) : [line]).map((key) => {
    const [type, id] = [decodeType(key.slice(0, key.indexOf(' '))), key.slice(key.indexOf(' ') + 1)];
    const ids = { source: id, target: type.kind === 'scheduler' ? id : toTargetId(id, issuedId) };
    const fingerprints = { source: 'unrecorded', target: 'unmatched' } as const;
    return { round: 0, entry: { key, ...type, ids, fingerprints, origin: 'source', isSettled: true } };
  });
}
