/** Changes messages without a receipt: redrives, purges, removals and the repair of invalid priorities. */
import { type MessageState, PRIORITY } from '../../../protocol/services/queues.js';
import type { Instant } from '../machine.js';
import { NEW_RECORD } from '../messages/chunk.js';
import type { MessageQueue } from '../messages/message-queue.js';
import { BLOCKED_DUE_TIME, resetFailures, STATES, withState } from '../messages/states.js';
import { RULES_V4 } from '../rules.js';
import { SHOWN, stateAt } from './state-names.js';
import type { Stock } from './stock.js';

/** The most messages, and bytes of bodies, that one call of `repairPriorities` moves. */
const REPAIRED_MAX = 1000;
const REPAIRED_BYTES_MAX = 4 << 20;

/** Requeues up to `most` dead letters with a failure count of 0, while the queue has capacity. Returns their number. */
export function redriveDeadLetters(stock: Stock, queue: string, most: number, at: Instant): number {
  const of = stock.messages.find(queue);
  if (of === undefined || of.countInState(STATES.dead) === 0) return 0;
  const ids: number[] = [];
  for (const id of firstIds(of, SHOWN.dead, most)) {
    const spot = of.find(id);
    if (spot === undefined) continue;
    const load = { messages: 1, bytes: spot.page.lengthAt(spot.slot) };
    if (at.hasTimestamp && stock.room.whyNot(queue, load, at) !== undefined) break;
    ids.push(id);
    const { bits } = spot.page.recordAt(spot.slot);
    stock.ends.forget(queue, id);
    const group = stock.groups.of(queue, id);
    const waits = group !== '' && stock.groups.isBusy(queue, group);
    if (group !== '') stock.groups.join(queue, group, id, false);
    const state = waits ? STATES.delayed : STATES.ready;
    of.setState(spot, {
      ...NEW_RECORD,
      bits: withState(resetFailures(bits), state),
      due: waits ? BLOCKED_DUE_TIME : 0,
    });
    stock.counts.times.begin(queue, id, stock.messages.time);
  }
  stock.events.noteMany(queue, ids, 'redriven', at);
  stock.counts.redriven += ids.length;
  return ids.length;
}

export function purgeMessages(stock: Stock, queue: string, ids: readonly number[], at: Instant): void {
  for (const id of ids) {
    const spot = stock.messages.find(queue)?.find(id);
    if (spot !== undefined) stock.cancel(queue, spot, at);
  }
  stock.events.noteMany(queue, ids, 'purged', at);
}

/** Returns the state that the message had. Returns undefined if it is gone, or only awaits a confirmation to go. */
export function removeMessage(stock: Stock, queue: string, id: number, at: Instant): MessageState | undefined {
  const spot = stock.messages.find(queue)?.find(id);
  if (spot === undefined || spot.page.stateAt(spot.slot) === STATES.reserved) return undefined;
  const state = stateAt(spot);
  stock.events.noteV4(queue, id, 'removed', at);
  stock.cancel(queue, spot, at);
  return state;
}

/**
 * Makes messages deliverable that a schedule produced before the switch with a priority above the highest. They get
 * the highest priority and new IDs, since no client has seen the old ones. Each call moves a bounded part of them.
 */
export function repairPriorities(stock: Stock, queue: MessageQueue | undefined, { rules }: Instant): void {
  if (queue?.hasInvalidPriorities !== true || rules < RULES_V4) return;
  for (let count = 0, bytes = 0; count < REPAIRED_MAX && bytes < REPAIRED_BYTES_MAX; count++) {
    const body = queue.shiftInvalidPriority();
    if (body === undefined) return;
    queue.append(stock.ids.next(queue.name), body, PRIORITY.highest);
    bytes += body.length;
  }
}

/** The IDs of the first `most` messages whose states are in the bit mask `states`, in delivery order. */
export function firstIds(queue: MessageQueue | undefined, states: number, most: number): number[] {
  const ids: number[] = [];
  for (const [{ id }] of queue?.messagesAfter(Number.POSITIVE_INFINITY, 0, states) ?? []) {
    if (ids.length >= most) break;
    ids.push(id);
  }
  return ids;
}
