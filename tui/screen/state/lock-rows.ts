/** Selects the locks, with their holders and waiters, as the coordination group's leader reports them. Pure. */

import type { LockClient } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { LEASE_SESSION, LOCK_MODE_WORDS, type LockModeWord } from '../../../protocol/schema/services/locks.js';
import { ownValue } from '../../../protocol/util/records.js';
import { selectGroup } from './group-summaries.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { isLive } from './selectors.js';

const NEW_LEADER_REPORT_WAIT_MS = 2000;

export interface LockPartyView {
  readonly label: string;
  /** Undefined for a node or a recording of release 0.6.0 or earlier. */
  readonly mode: LockModeWord | undefined;
}

export interface LockRow {
  readonly name: string;
  /** The strongest mode in which the lock is held, or null if it has no holder. */
  readonly mode: LockModeWord | null;
  /** The lock's holders, possibly truncated. `held` is the total number. */
  readonly holders: readonly LockPartyView[];
  readonly held: number;
  readonly heldFor_ms: number;
  /** The lock's waiters, possibly truncated. `waiting` is the total number. */
  readonly queue: readonly LockPartyView[];
  readonly waiting: number;
  readonly isOwn: boolean;
}

export const OWN_CLIENT_LABEL = 'you';

export function clientLabel(state: ScreenState, { session, client }: LockClient): string {
  return session === state.session.id && session !== LEASE_SESSION ? OWN_CLIENT_LABEL : client || `session ${session}`;
}

export function hasOwnClient(parties: readonly LockPartyView[]): boolean {
  return parties.some(({ label }) => label === OWN_CLIENT_LABEL);
}

/** Returns `ann (shared)`. Omits the mode if it is unknown or equals `impliedMode`. */
export function describeParty({ label, mode }: LockPartyView, impliedMode: LockModeWord | null = null): string {
  return mode === undefined || mode === impliedMode ? label : `${label} (${mode})`;
}

/** Returns the locks with the most waiters first, then those of this client, then the newest. */
export function selectLocks(state: ScreenState): LockRow[] {
  const { told, locksTold } = findReportingLeader(state) ?? {};
  const toView = (party: LockClient): LockPartyView => ({
    label: clientLabel(state, party),
    mode: party.mode && LOCK_MODE_WORDS[party.mode],
  });
  return (told?.locks ?? [])
    .map((lock) => {
      const [holders, queue] = [lock.holders.map(toView), lock.queue.map(toView)];
      const heldFor_ms = lock.since_ms + Math.max(0, state.now - (locksTold ?? state.now));
      return {
        ...lock,
        mode: lock.mode && LOCK_MODE_WORDS[lock.mode],
        holders,
        queue,
        heldFor_ms,
        isOwn: hasOwnClient(holders) || hasOwnClient(queue),
      };
    })
    .sort((a, b) => b.waiting - a.waiting || Number(b.isOwn) - Number(a.isOwn) || a.heldFor_ms - b.heldFor_ms);
}

/** Returns the coordination group's leader, or its failed predecessor until the new leader reports `topic`. */
export function findReportingLeader(state: ScreenState, topic: 'locks' | 'files' = 'locks'): NodeView | undefined {
  const leader = ownValue(state.nodes, selectGroup(state, COORDINATION_GROUP)?.leader ?? '');
  if (leader?.told[topic]?.length) return leader;
  const hasLiveNode = Object.values(state.nodes).some((node) => isLive(state, node));
  const formerLeader = Object.values(state.nodes).find(({ id, told }) => {
    const outage = ownValue(state.outages, id);
    const isDownLeader = outage !== undefined && outage.back === null && outage.led.includes(COORDINATION_GROUP);
    return (
      isDownLeader &&
      told[topic]?.length &&
      (leader === undefined ? hasLiveNode : state.now - outage.at < NEW_LEADER_REPORT_WAIT_MS)
    );
  });
  return formerLeader ?? leader;
}
