/** Lists what sessions wait for and hold in queues, so that it can be revoked if their user loses a permission. */

import { readAccess, writeAccess } from '../../../../protocol/schema/primitives/permissions.js';
import type { HoldClaim, WaitClaim } from '../../../engine/claims.js';
import type { Effects, Position } from '../../../engine/service.js';
import type { WaitQueues } from '../../../engine/wait-queues.js';
import type { MessageStore } from '../../messages/message-store.js';
import type { MessageLifecycle } from '../core/message-lifecycle.js';
import { ENDED_HOLDS_PER_ENTRY_MAX } from './group-holds.js';
import { releaseJob } from './settlement.js';

export function* queueWaitClaims(
  sessions: ReadonlySet<number>,
  waiters: WaitQueues,
  lifecycle: MessageLifecycle,
): Iterable<WaitClaim> {
  for (const session of sessions) {
    for (const { name, lane } of waiters.ofSession(session))
      yield { session, lane, requirement: writeAccess('queue', name) };
    for (const { name, lane } of lifecycle.events.listenersOf(session))
      yield { session, lane, requirement: readAccess('queue', name) };
  }
}

/**
 * Yields in-flight messages, and message groups that wait for the handler of a removed job. A message from `queue.take`
 * is not a hold, because its caller may already have it and must remain its only recipient.
 */
export function* queueHoldClaims(
  sessions: ReadonlySet<number>,
  messages: MessageStore,
  lifecycle: MessageLifecycle,
  serveWaiters: (queue: string, at: Position, effects: Effects) => void,
): Iterable<HoldClaim> {
  const createClaim = (
    session: number,
    queue: string,
    release: (at: Position) => void,
    perEntry_max = Number.POSITIVE_INFINITY,
  ): HoldClaim => ({
    session,
    perEntry_max,
    requirement: writeAccess('queue', queue),
    end(at, effects) {
      messages.setTime(at.time);
      release(at);
      serveWaiters(queue, at, effects);
    },
  });
  for (const session of sessions)
    for (const [queue, id] of lifecycle.groupHolds.jobsOfSession(session))
      yield createClaim(session, queue, () => lifecycle.endGroupHold(queue, id), ENDED_HOLDS_PER_ENTRY_MAX);
  for (const [queue, id, session] of messages.inFlightMessagesOf(sessions))
    yield createClaim(session, queue, (at) => {
      const location = messages.find(queue)?.find(id);
      if (location !== undefined) releaseJob(lifecycle, queue, location, 0, at);
    });
}
