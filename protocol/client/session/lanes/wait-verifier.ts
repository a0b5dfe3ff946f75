/**
 * The safety net for waits. An idle client sends nothing, so a wait that a bug has lost would never end. The client
 * therefore asks each node periodically whether it still has the client's waits. That needs no log entry and no quorum.
 */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { getOrInsert } from '../../../util/maps.js';
import { type MessageOf, VERIFIED_WAITS_MAX } from '../../../wire/messages.js';
import type { Link, NodeResponse } from '../../links/link.js';
import type { LinksWatcher } from '../../links/links.js';

const INTERVAL_MS = 60_000;

/** Something for which the client expects a push from the node at `link`, without any further request. */
export interface Wait extends Pick<MessageOf<'waits_verify'>, 'group' | 'session' | 'type'> {
  readonly link: Link;
  readonly id: number;
  /** False once the wait has ended, or the client has learned that it must resend it. */
  isUnchanged(): boolean;
}

/**
 * Called when the cluster has put a command in a wait queue. `isStillWaiting` costs a round trip, after which the client
 * has the outcome of any earlier log entry that has ended the wait.
 */
export type CommandWaitListener = (isStillWaiting: () => Promise<boolean>) => void;

export class WaitVerifier implements LinksWatcher {
  readonly #timers: TimerHeap;
  readonly #listWaits: () => Iterable<Wait>;
  readonly #interval_ms: number;
  readonly #timer = new CallbackTimer(() => this.#verifyAll());

  constructor(timers: TimerHeap, listWaits: () => Iterable<Wait>, interval_ms = INTERVAL_MS) {
    this.#timers = timers;
    this.#listWaits = listWaits;
    this.#interval_ms = interval_ms;
  }

  onLinkUp(): void {
    if (this.#timer.slot === UNSET_SLOT) this.#timers.set(this.#timer, this.#interval_ms);
  }

  #verifyAll(): void {
    this.#timers.set(this.#timer, this.#interval_ms);
    const batches = new Map<string, Wait[]>();
    for (const wait of this.#listWaits()) {
      const { link, group, session, type } = wait;
      if (link.isUp && wait.isUnchanged())
        getOrInsert(batches, `${link.node} ${group} ${session} ${type}`, () => []).push(wait);
    }
    for (const waits of batches.values()) while (waits.length > 0) verify(waits.splice(0, VERIFIED_WAITS_MAX));
  }
}

/** Resolves when the node's earlier messages about the wait have arrived, or when the link is down. */
export function awaitPushes({ link, group, session, type, id }: Omit<Wait, 'isUnchanged'>): Promise<void> {
  if (!link.isUp) return Promise.resolve();
  return new Promise((resolve) => {
    const correlation = link.register({ onResponse: () => resolve(), onLost: () => resolve() });
    link.send({ kind: 'waits_verify', correlation, group, session, type, ids: [id] });
  });
}

/** The waits must differ only in their IDs. After a failure, the next interval repeats the request. */
function verify(waits: readonly Wait[]): void {
  const { link, group, session, type } = waits[0] as Wait;
  // Any message that has ended a wait precedes the response on the connection.
  const onResponse = (response: NodeResponse) => {
    if (response.kind === 'answer' && waits.find(({ id }) => id === response.value)?.isUnchanged())
      link.send({ kind: 'waits_lost' });
  };
  const correlation = link.register({ onResponse, onLost() {} });
  link.send({ kind: 'waits_verify', correlation, group, session, type, ids: waits.map(({ id }) => id) });
}
