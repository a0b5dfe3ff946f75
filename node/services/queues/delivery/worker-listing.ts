/** Serves `queue.workers`. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { ResultRow } from '../../../engine/encoded.js';
import { fillPage } from '../../../engine/paging.js';
import { encodeResult, type OutcomeOf } from '../../../engine/service.js';
import type { MessageQueue } from '../../messages/message-queue.js';

export function listWorkers(
  messages: MessageQueue | undefined,
  waiters: Iterable<{ readonly session: number }>,
  { after, most }: FieldsOf<'queue.workers'>,
): OutcomeOf<'queue.workers'> {
  const inFlight = messages?.inFlightBySession() ?? new Map<number, number>();
  const waiting = new Set(Array.from(waiters, ({ session }) => session));
  const rows = [...new Set([...inFlight.keys(), ...waiting])]
    .filter((session) => session > after)
    .sort((a, b) => a - b)
    .map((session): ResultRow<'queue.workers'> => [session, inFlight.get(session) ?? 0, waiting.has(session)]);
  return encodeResult(fillPage(rows, Math.min(most, QUEUE_SERVICE.limits.messages_per_command_max.value)).rows);
}
