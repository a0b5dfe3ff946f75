/** Lists what sessions wait for and hold in queues, so that it can be revoked if their user loses a permission. */

import { type AccessRequirement, readAccess } from '../../../../protocol/schema/primitives/permissions.js';
import { queueAccess } from '../../../../protocol/schema/services/queues/queue-access.js';
import type { ClaimPosition, HoldClaim, HoldScan } from '../../../engine/claims.js';
import type { CommandId, Effects, Position } from '../../../engine/service.js';
import type { WaitQueues } from '../../../engine/wait-queues.js';
import type { MessageStore } from '../../messages/message-store.js';
import { ENDED_HOLDS_PER_ENTRY_MAX } from '../delivery/group-holds.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { releaseJob } from './settlement.js';

/** The position of all in-flight messages. They follow the message groups, whose position is a job's ID and queue. */
const IN_FLIGHT: ClaimPosition = [1, ''];

export function queueWaitClaims(
  { session, lane }: CommandId,
  waiters: WaitQueues,
  lifecycle: MessageLifecycle,
): AccessRequirement[] {
  const consumer = waiters.find(session, lane);
  if (consumer !== undefined) return [queueAccess(consumer.name, 'consume')];
  const listener = lifecycle.events.findListener(session, lane);
  return listener === undefined ? [] : [readAccess('queue', listener.name)];
}

/**
 * Yields in-flight messages, and message groups that wait for the handler of a removed job. A message from `queue.take`
 * is not a hold, because its caller may already have it and must remain its only recipient.
 */
export function* queueHoldClaims(
  sessions: ReadonlySet<number>,
  { from: [fromId, fromQueue], count_max, isForbidden }: HoldScan,
  messages: MessageStore,
  lifecycle: MessageLifecycle,
  serveWaiters: (queue: string, at: Position, effects: Effects) => void,
): Iterable<HoldClaim> {
  const createClaim = (
    session: number,
    queue: string,
    position: ClaimPosition,
    release: (at: Position) => void,
    perEntry_max = Number.POSITIVE_INFINITY,
  ): HoldClaim => ({
    session,
    position,
    perEntry_max,
    requirement: queueAccess(queue, 'consume'),
    end(at, effects) {
      messages.setTime(at.time);
      release(at);
      serveWaiters(queue, at, effects);
    },
  });
  const areGroupsListed = fromId > 0 && fromQueue === '';
  for (const session of areGroupsListed ? [] : sessions)
    for (const [queue, id] of lifecycle.groupHolds.jobsOfSession(session, [fromQueue, fromId]))
      yield createClaim(
        session,
        queue,
        [id, queue],
        () => lifecycle.endGroupHold(queue, id),
        ENDED_HOLDS_PER_ENTRY_MAX,
      );
  const isWanted = (queue: string, session: number) =>
    isForbidden({ session, requirement: queueAccess(queue, 'consume') });
  for (const [queue, id, session] of messages.inFlightMessagesOf(sessions, count_max, isWanted))
    yield createClaim(session, queue, IN_FLIGHT, (at) => {
      const location = messages.find(queue)?.find(id);
      if (location !== undefined) releaseJob(lifecycle, queue, location, 0, at);
    });
}
