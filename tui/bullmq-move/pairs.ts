/** Pairs the items of a queue's two sides, and decides for each pair what the target must end up with. */
import { type Contents, type Item, type ItemType, identityOf, isPending } from './contents.js';
import { hasSameData } from './job-values.js';
import { type Entry, toTargetId } from './ledger.js';
import { type BySide, SIDES, type Side } from './queue-ends.js';
import { chooseSide, hasFinishedSince, isDisputed, isUnchanged, type Versions } from './versions.js';

export interface Pair extends Versions {
  readonly entry: Entry | undefined;
  /** `source` replaces or deletes the target's version, and `target` keeps it. Undefined postpones the decision. */
  winner: Side | undefined;
  /** The id that the source's version has or gets on the target. */
  targetId: string;
  isDisputed?: boolean;
  /** Why the job's flow cannot be merged. The text follows the job's key in the refusal. */
  conflict?: string | undefined;
  /** True if the target's version is the work of an interrupted copy, which only has to be completed. */
  isPartial?: boolean;
  /** For a scheduler, the side whose next run and iteration count continue. */
  position?: Side;
}

export interface History {
  readonly entries: readonly Entry[];
  readonly ran: BySide<boolean>;
  readonly issuedId: number;
  /** The side that the last copy came from. */
  readonly lastOrigin: Side;
}

export const itemOf = ({ source, target }: Pair) => source ?? target;

/** Returns the id of the scheduler if the item is one of its runs that has not started. */
export const schedulerOfRun = (item: Item | undefined) =>
  item?.job && isPending(item) && item.started === 0 ? /^repeat:(.*):\d+$/s.exec(item.id)?.[1] : undefined;

/** Returns the pairs in the order of the source's items, and the sides that have been resumed since the last copy. */
export function pairItems(contents: BySide<Contents>, history: History) {
  const find = (side: Side, type: ItemType, id: string) => contents[side].items.get(identityOf(type, id));
  const known = history.entries.map((entry): Pair & { entry: Entry } => {
    const [source, target] = SIDES.map((side) => find(side, entry, entry.ids[side]));
    return { entry, source, target, winner: undefined, targetId: entry.ids.target };
  });
  const hasRun = (side: Side) => history.ran[side] || known.some((pair) => hasFinishedSince(pair.entry, pair, side));
  const ran = { source: hasRun('source'), target: hasRun('target') };
  const pairByItem = new Map<Item | undefined, Pair>();
  for (const pair of known) {
    const { entry, source, target } = pair;
    pairByItem.set(source, pair).set(target, pair);
    if (SIDES.some((side) => !pair[side] && contents[side].busyIds.has(entry.ids[side]))) continue;
    pair.winner = chooseSide(entry, pair, ran);
    // An upsert replaces a scheduler's run, so a missing run says nothing.
    pair.isDisputed = isDisputed(entry, pair, ran) && schedulerOfRun(itemOf(pair)) === undefined;
    pair.isPartial = !entry.isSettled && entry.origin === 'source' && isUnchanged(entry, pair, 'source');
    // The application has since used the id that a renamed job got.
    if (source && pair.winner === 'source' && entry.origin === 'target' && ran.source) pair.targetId = source.id;
  }

  function pairUnknown(source: Item): Pair {
    const targetId = source.job ? toTargetId(source.id, history.issuedId) : source.id;
    const found = find('target', source, targetId);
    const isSame = !pairByItem.has(found) && hasSameData(found?.job, source.job);
    const target = isSame ? found : undefined;
    const pair = { entry: undefined, source, target, targetId, winner: chooseWithoutEntry(source, target) };
    pairByItem.set(target, pair);
    return pair;
  }

  /** An earlier release wrote its ledger after the jobs, so its killed copy leaves jobs without an entry. */
  function chooseWithoutEntry(source: Item, target: Item | undefined): Side {
    if (target === undefined) return 'source';
    if (source.job === undefined) return ran.source && !ran.target ? 'source' : 'target';
    if (source.started === target.started) return history.lastOrigin;
    return source.started > target.started ? 'source' : 'target';
  }

  const pairs = Array.from(contents.source.items.values(), (item) => pairByItem.get(item) ?? pairUnknown(item));
  for (const pair of known) if (pair.source === undefined) pairs.push(pair);
  for (const target of contents.target.items.values())
    if (!pairByItem.has(target))
      pairs.push({ entry: undefined, source: undefined, target, winner: 'target', targetId: target.id });
  return { pairs, ran };
}
