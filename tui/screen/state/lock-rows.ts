/** Selects the locks, with their holders and waiters, as the coordination group's leader reports them. Pure. */

import type { LockClient, LockState } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { ownValue } from '../../../protocol/util/records.js';
import { selectGroup } from './group-summaries.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { isLive } from './selectors.js';

const NEW_LEADER_REPORT_WAIT_MS = 2000;

export interface LockRow {
  readonly name: string;
  readonly mode: LockState['mode'];
  /** The names of the lock's holders, possibly truncated. `held` is the total number. */
  readonly holders: readonly string[];
  readonly held: number;
  readonly heldFor_ms: number;
  /** The names of the lock's waiters, possibly truncated. `waiting` is the total number. */
  readonly queue: readonly string[];
  readonly waiting: number;
  readonly isOwn: boolean;
}

export const OWN_CLIENT_LABEL = 'you';

/** Returns the locks with the most waiters first, then those of this client, then the newest. */
export function selectLocks(state: ScreenState): LockRow[] {
  const { told, locksTold } = findReportingLeader(state) ?? {};
  const clientLabel = ({ session, client }: LockClient) =>
    session === state.session.id && session !== LEASE_SESSION ? OWN_CLIENT_LABEL : client || `session ${session}`;
  return (told?.locks ?? [])
    .map((lock) => {
      const [holders, queue] = [lock.holders.map(clientLabel), lock.queue.map(clientLabel)];
      const heldFor_ms = lock.since_ms + Math.max(0, state.now - (locksTold ?? state.now));
      return {
        ...lock,
        holders,
        queue,
        heldFor_ms,
        isOwn: holders.includes(OWN_CLIENT_LABEL) || queue.includes(OWN_CLIENT_LABEL),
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
