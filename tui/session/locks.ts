/** The locks that the leader of `c` tells of: who has them, and who waits. Pure. */

import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { LockClient, LockState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { selectGroup } from './groups.js';
import { isLive } from './selectors.js';
import type { NodeView, ScreenState } from './state.js';

/** The next leader of a group may take so long to tell what is in it, ms. */
const FIRST_REPORT_MS = 2000;

/** A lock as the screen shows it. */
export interface LockRow {
  readonly name: string;
  readonly mode: LockState['mode'];
  /** The first holders by name, and how many there are. */
  readonly holders: readonly string[];
  readonly held: number;
  /** For how long somebody has had it, ms. */
  readonly age: number;
  /** The first in line by name, and how many there are. */
  readonly queue: readonly string[];
  readonly waiting: number;
  /** This terminal holds it or waits for it. */
  readonly isOwn: boolean;
}

/** What this terminal is called among others. */
export const OWN_CLIENT_LABEL = 'you';

/** Those that somebody waits for first, then those of this terminal, then the newest. */
export function selectLocks(state: ScreenState): LockRow[] {
  const { told, locksTold } = findReportingLeader(state) ?? {};
  const clientLabel = ({ session, client }: LockClient) =>
    session === state.session.id ? OWN_CLIENT_LABEL : client || `session ${session}`;
  return (told?.locks ?? [])
    .map((lock) => {
      const [holders, queue] = [lock.holders.map(clientLabel), lock.queue.map(clientLabel)];
      const age = lock.since_ms + Math.max(0, state.now - (locksTold ?? state.now));
      return {
        ...lock,
        holders,
        queue,
        age,
        isOwn: holders.includes(OWN_CLIENT_LABEL) || queue.includes(OWN_CLIENT_LABEL),
      };
    })
    .sort((a, b) => b.waiting - a.waiting || Number(b.isOwn) - Number(a.isOwn) || a.age - b.age);
}

/** The leader of `c`, who tells of locks and files. What one told that is gone stands until the next one has spoken. */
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
      (leader === undefined ? hasLiveNode : state.now - outage.at < FIRST_REPORT_MS)
    );
  });
  return formerLeader ?? leader;
}
