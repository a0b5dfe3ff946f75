/**
 * Lets Raft groups discard old fencing tokens. For each lock that guards something in a group, the group stores the
 * highest token that it has seen. Once there are many such locks, the group's leader proposes a low-water mark. The
 * group then rejects all lower tokens and no longer stores them. A lock can be held for months, so the mark can pass
 * its token. The entry then exempts that token from the mark, whether or not the group has seen it.
 *
 * The mark never rejects the token of a current lock holder. Suppose that it is computed at index i of this node's
 * replica of `c`: it is the lowest token that is held at i and not exempt, or i + 1 if there is none. Take a client
 * that holds a lock with token t at index i or later. If the lock got t by index i, it has been held ever since,
 * because a free lock gets a new token when it is next acquired. So t is exempt, or the mark is at most t. Otherwise
 * t >= i + 1, because a token is the index of the entry that issues it, and the mark is at most i + 1. For the same
 * reason, a token up to i that is not held at i is never held again, and its exemption can end. It therefore does not
 * matter how far the replica of `c` lags, which node leads the group, or when and in which order entries are applied.
 */

import type { Fence } from '../../../protocol/schema/fence.js';
import { firstItems } from '../../engine/entry-budget.js';
import type { FencingTokens } from '../../engine/fences.js';
import { EXEMPTIONS_PER_ENTRY_MAX, type ExemptionChanges, encodeTokenFloorEntry } from '../../engine/log-entries.js';
import { RULES_V9 } from '../../engine/rules.js';
import type { HeldTokens } from '../../services/locks/token-tracker.js';
import { type Replica, toProposal } from '../replicas/replica.js';

/** The number of locks for which a Raft group can store fencing tokens before its leader prunes them. */
export const FENCE_PRUNE_THRESHOLD = 1000;
const PRUNE_INTERVAL_MS = 250;
/** The exempt tokens that one plan examines. The next plan continues behind them. */
const EXAMINED_EXEMPTIONS_MAX = 2000;
/** The tokens that one plan exempts. With one entry per commit, new locks would fill a busy group's table first. */
const ADDED_EXEMPTIONS_MAX = 10 * EXEMPTIONS_PER_ENTRY_MAX;

/** The held tokens after the entry `index` of the coordination group. */
export interface HeldTokenView {
  readonly index: number;
  readonly held: HeldTokens;
}

export interface PrunePlan extends ExemptionChanges {
  readonly floor: number;
}

/** Computes the low-water mark and the exemptions for one Raft group. */
export class PrunePlanner {
  #nextExaminedLock = '';

  /** `groupIndex` is the index of the group's next entry. The plan exempts at most `added_max` tokens. */
  plan(fences: FencingTokens, groupIndex: number, view: HeldTokenView, added_max: number): PrunePlan {
    const released = this.findReleased(fences, view);
    const oldFloor = fences.floor(groupIndex);
    const held: Fence[] = [];
    for (const fence of view.held.from(oldFloor)) {
      if (fences.exemptTokens.get(fence.lock) === fence.token) continue;
      if (held.length >= added_max) return { floor: fence.token, held, released };
      held.push(fence);
    }
    return { floor: Math.max(oldFloor, view.index + 1), held, released };
  }

  /** True if the next search for released tokens begins at the first exemption. */
  get isAtStart(): boolean {
    return this.#nextExaminedLock === '';
  }

  findReleased({ exemptTokens }: FencingTokens, { index, held }: HeldTokenView): Fence[] {
    const released: Fence[] = [];
    const rows = firstItems(exemptTokens.scan(this.#nextExaminedLock), EXAMINED_EXEMPTIONS_MAX);
    for (const [lock, token] of rows) {
      this.#nextExaminedLock = lock;
      if (released.length === EXEMPTIONS_PER_ENTRY_MAX) return released;
      // An earlier leader's replica of `c` can have been ahead of this one, which does not know the token yet.
      if (token <= index && !held.has({ lock, token })) released.push({ lock, token });
    }
    if (rows.length < EXAMINED_EXEMPTIONS_MAX) this.#nextExaminedLock = '';
    return released;
  }
}

/** Splits a plan into entries. Any entry can be lost, so a mark passes only the tokens that its own entry exempts. */
function splitPlan({ floor, held, released }: PrunePlan): PrunePlan[] {
  const size = EXEMPTIONS_PER_ENTRY_MAX;
  const parts = [{ floor: held[size]?.token ?? floor, held: held.slice(0, size), released }];
  for (let start = size; start < held.length; start += size)
    parts.push({ floor: 0, held: held.slice(start, start + size), released: [] });
  return parts;
}

export class FencePruner {
  readonly #replica: Replica;
  /** Returns undefined while this node's replica of the coordination group is suspended. */
  readonly #viewLocks: () => HeldTokenView | undefined;
  readonly #planner = new PrunePlanner();
  #nextPruneAt = Number.NEGATIVE_INFINITY;
  /** If the last plan filled an entry, the next one follows as soon as this log index is applied. */
  #continueAfterIndex = Number.POSITIVE_INFINITY;

  constructor(replica: Replica, viewLocks: () => HeldTokenView | undefined) {
    this.#replica = replica;
    this.#viewLocks = viewLocks;
  }

  onIterationEnd(now: number): void {
    const { applied, raft, machine } = this.#replica;
    const isContinuing = applied >= this.#continueAfterIndex && raft.isEstablishedLeader;
    if (!isContinuing && (now < this.#nextPruneAt || !this.#shouldPrune())) return;
    this.#nextPruneAt = now + PRUNE_INTERVAL_MS;
    this.#continueAfterIndex = Number.POSITIVE_INFINITY;
    const view = this.#viewLocks();
    if (view === undefined) return;
    const { fences } = machine;
    const plan = this.#planner.plan(fences, applied + 1, view, this.#exemptionCapacity(view));
    const listed = Math.max(plan.held.length, plan.released.length);
    if (listed === 0 && fences.lowestToken >= plan.floor) return;
    const entryCount = this.#propose(plan);
    if (listed >= EXEMPTIONS_PER_ENTRY_MAX) this.#continueAfterIndex = raft.log.last + entryCount;
  }

  /**
   * Discards every token that is not held at the first step, however few there are, because each names its lock. The
   * caller must let the event loop run between steps, and take none while this replica or that of `c` is suspended.
   */
  *pruneAll(): Generator<void, void, void> {
    const replica = this.#replica;
    const viewLocks = () => this.#viewLocks() as HeldTokenView;
    const { index } = viewLocks();
    while (replica.machine.fences.lowestToken <= index) {
      const { fences } = replica.machine;
      const added_max = Math.min(ADDED_EXEMPTIONS_MAX, fences.locks_max - fences.exemptTokens.size);
      yield* this.#commit(this.#planner.plan(fences, replica.applied + 1, viewLocks(), added_max));
    }
    // Any entry can be lost, so only a pass that finds nothing proves that the released exemptions are gone.
    const planner = new PrunePlanner();
    for (let isClean = false; !isClean;) {
      isClean = true;
      do {
        const released = planner.findReleased(replica.machine.fences, viewLocks());
        isClean &&= released.length === 0;
        if (released.length > 0) yield* this.#commit({ floor: 0, held: [], released });
        else yield;
      } while (!planner.isAtStart);
    }
  }

  *#commit(plan: PrunePlan): Generator<void, void, void> {
    this.#propose(plan);
    yield;
    const { last } = this.#replica.raft.log;
    while (this.#replica.applied < last) yield;
  }

  /** Returns the number of entries. */
  #propose(plan: PrunePlan): number {
    const parts = splitPlan(plan);
    for (const part of parts)
      this.#replica.propose(toProposal(encodeTokenFloorEntry(part.floor, part), RULES_V9), null);
    return parts.length;
  }

  deadline(): number {
    return this.#shouldPrune() ? this.#nextPruneAt : Number.POSITIVE_INFINITY;
  }

  #shouldPrune(): boolean {
    const { size, exemptTokens } = this.#replica.machine.fences;
    if (size + exemptTokens.size <= FENCE_PRUNE_THRESHOLD || !this.#replica.raft.isEstablishedLeader) return false;
    if (size > FENCE_PRUNE_THRESHOLD) return true;
    return exemptTokens.size > FENCE_PRUNE_THRESHOLD + (this.#viewLocks()?.held.count ?? Number.POSITIVE_INFINITY);
  }

  /** An exemption costs a row too, so the leader adds none until more rows can be deleted than it may have to add. */
  #exemptionCapacity({ held }: HeldTokenView): number {
    const { size, exemptTokens, locks_max } = this.#replica.machine.fences;
    const missingCount = Math.max(0, held.count - exemptTokens.size);
    if (size <= FENCE_PRUNE_THRESHOLD + Math.min(missingCount, locks_max / 2)) return 0;
    return Math.min(ADDED_EXEMPTIONS_MAX, locks_max - exemptTokens.size);
  }
}
