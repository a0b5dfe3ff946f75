/**
 * Shares an overloaded lane equally by bytes among the kinds of call. Each kind keeps its order. A call also stays
 * behind the earlier calls with its shard key, on whose effects it can depend, unless it is urgent and they are not.
 */
import { hashedPart } from '../../../schema/shards.js';
import { FairShare, type Flow } from '../../../util/fair-share.js';
import { getOrInsert } from '../../../util/maps.js';
import { BatchCall } from '../calls/batch-call.js';
import type { Call, CallKind } from '../calls/call.js';

/** The shard key of a call without a name, which can affect every queue and key. */
const ANY_KEY = '';

interface Place {
  readonly call: Call;
  readonly number: number;
  /** The call waits until each of these queues has sent its calls up to the given number. */
  readonly predecessors: readonly (readonly [KindQueue, number])[];
}

class KindQueue implements Flow {
  paidAt = 0;
  readonly isUrgent: boolean;
  readonly places = new Map<Call, Place>();
  /** The number of the newest call with each shard key, in ascending order. */
  readonly newestByKey = new Map<string, number>();

  constructor(isUrgent: boolean) {
    this.isUrgent = isUrgent;
  }

  get first(): Place | undefined {
    return this.places.values().next().value;
  }

  hasPassed(number: number): boolean {
    return (this.first?.number ?? Number.POSITIVE_INFINITY) > number;
  }
}

export class CallShares {
  readonly #queues = new Map<CallKind, KindQueue>();
  readonly #fairShare = new FairShare();
  #count = 0;

  constructor(calls: readonly Call[]) {
    for (const call of calls) this.push(call);
  }

  push(call: Call): void {
    const number = ++this.#count;
    const own = this.#queueOf(call);
    const keys = shardKeysOf(call);
    const newestRelatedIn = ({ newestByKey }: KindQueue) =>
      keys.includes(ANY_KEY) ? number : Math.max(...[ANY_KEY, ...keys].map((key) => newestByKey.get(key) ?? 0));
    const others = [...this.#queues.values()].filter((queue) => queue !== own && (queue.isUrgent || !own.isUrgent));
    own.places.set(call, { call, number, predecessors: others.map((queue) => [queue, newestRelatedIn(queue)]) });
    for (const key of keys) {
      own.newestByKey.delete(key);
      own.newestByKey.set(key, number);
    }
  }

  peek(): Call | undefined {
    const isReady = ({ first }: KindQueue) =>
      first?.predecessors.every(([queue, number]) => queue.hasPassed(number)) === true;
    return this.#fairShare.next(this.#queues.values(), isReady)?.first?.call;
  }

  /** `sentBytes` is 0 for a call that was dropped. */
  remove(call: Call, sentBytes: number): void {
    const queue = this.#queueOf(call);
    if (sentBytes > 0) this.#fairShare.charge(queue, sentBytes);
    queue.places.delete(call);
    for (const [key, number] of queue.newestByKey) {
      if (!queue.hasPassed(number)) break;
      queue.newestByKey.delete(key);
    }
  }

  #queueOf({ kind, isUrgent }: Call): KindQueue {
    return getOrInsert(this.#queues, kind, () => new KindQueue(isUrgent));
  }
}

/** An urgent call without a name only confirms responses. */
function shardKeysOf(call: Call): string[] {
  const members = call instanceof BatchCall ? call.members : [call];
  const ordered = members.filter(({ isIndependent, isUrgent, name }) => !isIndependent && (name !== '' || !isUrgent));
  return [...new Set(ordered.map(({ name }) => hashedPart(name)))];
}
