/**
 * The ledger lists the items that a copy has put on both sides, and what each looked like. It is an unordered set of
 * lines that only grows, so each line has the number of its round of writes, and an entry's highest round counts.
 */
import { GENERATED_ID } from '../../../protocol/schema/services/bullmq.js';
import type { BySide, CopyRecord, Side } from './queue-ends.js';
import { LIMIT_NAMES, otherSide, swapSides } from './queue-ends.js';

export interface Entry {
  readonly key: string;
  /** `Item.kind`, or `''` to delete the entry. */
  readonly kind: string;
  readonly ids: BySide<string>;
  /** Each side's `Item.fingerprint` after the copy. `''` matches none, so that side counts as changed. */
  readonly fingerprints: BySide<string>;
  /** The side from which the item was copied. */
  readonly origin: Side;
  /** False for an intent, which precedes each change of the target. The copy can then be missing or incomplete. */
  readonly isSettled: boolean;
}

/** The fingerprint of an original that release 0.5.0 or 0.6.0 has copied. */
export const UNKNOWN_FINGERPRINT = '?';

/** The target has generated the ids up to `issuedId` itself, so another job can have such an id or have had it. */
export const toTargetId = (id: string, issuedId: number) =>
  GENERATED_ID.test(id) && Number(id) <= issuedId ? `redis-${id}` : id;

export function encodeEntry({ key, kind, ids, fingerprints, origin, isSettled }: Entry, round: number): string {
  const flags = [Number(origin === 'target'), Number(isSettled)];
  const renamed = ids.target === ids.source ? [] : [ids.target];
  return JSON.stringify([round, key, kind, ...flags, fingerprints.source, fingerprints.target, ids.source, ...renamed]);
}

/** A settled entry counts only if the record names its round, so that one write completes a copy. */
export function decodeLedger(lines: readonly string[], { rounds = [], issuedId = 0 }: Partial<CopyRecord>) {
  const latest = new Map<string, { round: number; entry: Entry }>();
  let lastRound = Math.max(0, ...rounds);
  for (const line of lines)
    for (const { round, entry } of line.startsWith('[') ? [decodeLine(line)] : decodeReleasedLine(line, issuedId)) {
      lastRound = Math.max(lastRound, round);
      const counts = round === 0 || !entry.isSettled || rounds.includes(round);
      if (counts && round >= (latest.get(entry.key)?.round ?? 0)) latest.set(entry.key, { round, entry });
    }
  return { lastRound, entries: [...latest.values()].flatMap(({ entry }) => (entry.kind === '' ? [] : [entry])) };
}

/** Returns the entry as a copy in the other direction sees it. */
export function reverseEntry(entry: Entry): Entry {
  const { ids, fingerprints, origin } = entry;
  return { ...entry, ids: swapSides(ids), fingerprints: swapSides(fingerprints), origin: otherSide(origin) };
}

function decodeLine(line: string): { round: number; entry: Entry } {
  const [round, key, kind, isReturn, isSettled, source, target, id, targetId = id] = JSON.parse(line);
  const origin = isReturn ? 'target' : 'source';
  const ids = { source: id, target: targetId };
  return { round, entry: { key, kind, ids, fingerprints: { source, target }, origin, isSettled: Boolean(isSettled) } };
}

/** Releases 0.5.0 and 0.6.0 wrote `<timestamp> <job id>`, `scheduler <id>` and `limits`. */
function decodeReleasedLine(line: string, issuedId: number): { round: number; entry: Entry }[] {
  return (line === 'limits' ? LIMIT_NAMES.map((name) => `limit ${name}`) : [line]).map((key) => {
    const [kind, id] = [key.slice(0, key.indexOf(' ')), key.slice(key.indexOf(' ') + 1)];
    const ids = { source: id, target: kind === 'scheduler' ? id : toTargetId(id, issuedId) };
    const fingerprints = { source: UNKNOWN_FINGERPRINT, target: '' };
    return { round: 0, entry: { key, kind, ids, fingerprints, origin: 'source', isSettled: true } };
  });
}
