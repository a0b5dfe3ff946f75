/** Selects the locks, with their holders and waiters, as the coordination group's leader reports them. Pure. */

import type { LockClient } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { LEASE_SESSION, LOCK_MODE_WORDS, type LockModeWord } from '../../../protocol/schema/services/locks.js';
import { ownValue } from '../../../protocol/util/records.js';
import { OWN_CLIENT_LABEL } from '../../commands/parser/client-prefix.js';
import { isCurrentSource, isHandingOver, selectGroup } from './group-summaries.js';
import type { CoordinationReport, ScreenState } from './screen-state.js';

const NEW_LEADER_REPORT_WAIT_MS = 2000;

export interface LockPartyView {
  readonly label: string;
  /** Undefined for a recording of release 0.6.0 or earlier. */
  readonly mode: LockModeWord | undefined;
}

export interface LockRow {
  readonly name: string;
  /** The strongest mode in which the lock is held, or null if it has no holder. */
  readonly mode: LockModeWord | null;
  /** The fencing token. Absent if the node or the recording is of release 0.10.0 or earlier. */
  readonly token?: number;
  /** The lock's holders, possibly truncated. `held` is the total number. */
  readonly holders: readonly LockPartyView[];
  readonly held: number;
  readonly heldFor_ms: number;
  /** The lock's waiters, possibly truncated. `waiting` is the total number. */
  readonly queue: readonly LockPartyView[];
  readonly waiting: number;
  readonly isOwn: boolean;
  readonly isLastKnown: boolean;
}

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
  const { told, locksTold, validAt, isLastKnown } = selectCoordinationReport(state, 'locks');
  const toView = (party: LockClient): LockPartyView => ({
    label: clientLabel(state, party),
    mode: party.mode && LOCK_MODE_WORDS[party.mode],
  });
  return (told.locks ?? [])
    .map((lock) => {
      const [holders, queue] = [lock.holders.map(toView), lock.queue.map(toView)];
      const heldFor_ms = lock.since_ms + Math.max(0, validAt - (locksTold ?? validAt));
      return {
        ...lock,
        mode: lock.mode && LOCK_MODE_WORDS[lock.mode],
        holders,
        queue,
        heldFor_ms,
        isLastKnown,
        isOwn: hasOwnClient(holders) || hasOwnClient(queue),
      };
    })
    .sort((a, b) => b.waiting - a.waiting || Number(b.isOwn) - Number(a.isOwn) || a.heldFor_ms - b.heldFor_ms);
}

interface DatedReport extends CoordinationReport {
  /** The last time at which the report is known to have been true. */
  readonly validAt: number;
  readonly isLastKnown: boolean;
}

/** Returns the report of the coordination group's last leader, or of its failed predecessor until it reports `topic`. */
export function selectCoordinationReport(state: ScreenState, topic: 'locks' | 'files'): DatedReport {
  const { now, nodes, outages, leaders } = state;
  const leader = ownValue(nodes, selectGroup(state, COORDINATION_GROUP)?.leader || (leaders[COORDINATION_GROUP] ?? ''));
  const predecessor = Object.values(nodes).find(({ id, told }) => {
    const outage = ownValue(outages, id);
    const isDownLeader = outage?.back === null && outage.led.includes(COORDINATION_GROUP);
    return isDownLeader && told[topic]?.length && now - outage.at < NEW_LEADER_REPORT_WAIT_MS;
  });
  const node = leader?.told[topic]?.length ? leader : (predecessor ?? leader);
  if (node === undefined) return { told: {}, locksTold: null, validAt: now, isLastKnown: false };
  const { told, locksTold } = node.formerReport ?? node;
  if (isCurrentSource(state, node, COORDINATION_GROUP) || isHandingOver(state, COORDINATION_GROUP))
    return { told, locksTold, validAt: now, isLastKnown: false };
  const validAt = Math.min(ownValue(outages, node.id)?.at ?? now, state.quorumLoss?.since[COORDINATION_GROUP] ?? now);
  return { told, locksTold, validAt, isLastKnown: true };
}
