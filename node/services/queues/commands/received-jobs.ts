/**
 * Limits a `restricted` request, which comes from a user with only `consume`, to the jobs that workers have received.
 */
import { type Rejection, rejection } from '../../../engine/service.js';
import { STATES } from '../../messages/state-bits.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';

/**
 * A missing job passes, so that the request reports it as usual. A worker's listeners can still log after the job has
 * finished, which `acceptsFinished` allows.
 */
export function checkReceived(
  stores: QueueStores,
  queue: string,
  id: number | undefined,
  acceptsFinished = false,
): Rejection | undefined {
  if (id === undefined || !stores.hasJob(queue, id)) return undefined;
  const location = stores.locate(queue, id);
  const { bits } = location?.page.recordAt(location.slot) ?? {};
  const wasDelivered = bits === undefined || stores.deliveryNumbers.countOf(queue, id, bits) > 0;
  const isFinished = location === undefined || location.page.stateAt(location.slot) === STATES.dead;
  if (wasDelivered && (acceptsFinished || !isFinished)) return undefined;
  const reason = wasDelivered ? 'has finished' : 'has not been delivered';
  const message = `job ${id} of queue ${queue} ${reason}, so the permission \`consume\` does not cover it: use \`read\` or \`write\``;
  return rejection('FORBIDDEN', message, { queue, id });
}
