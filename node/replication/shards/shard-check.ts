/** Checks that a request goes to the shard to which its queue or key hashes, because no other shard is searched. */
import { decode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { findOperation } from '../../../protocol/schema/operations.js';
import { type RequestDestination, routeQueue } from '../../../protocol/schema/routing.js';
import { JOB_SERVICE } from '../../../protocol/schema/services/queues/jobs.js';
import { hasFollowUps } from '../../../protocol/schema/services/queues/queue-delivery.js';
import { QUEUE_NAMING } from '../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';

const ACK_OPERATION = QUEUE_SERVICE.operations['queue.ack'];
const COMMIT_OPERATION = JOB_SERVICE.operations['queue.commit'];

interface RoutedRequest {
  readonly group: string;
  readonly operation: number;
  readonly name: string;
  readonly body?: Buffer;
}

/**
 * Returns an error if the request's queue or key belongs to another shard. Messages that reached the wrong shard before
 * this check existed can still be consumed there, so `messageCountOf` counts those in this shard.
 */
export function checkShard(
  { group, operation, name, body }: RoutedRequest,
  shardCount: number,
  messageCountOf: (queue: string) => number,
): ConcordError | undefined {
  const { service, operation: declared } = findOperation(operation) ?? {};
  if (declared?.listsShard) return undefined;
  if (service !== QUEUE_SERVICE && declared?.nameRule !== QUEUE_NAMING) {
    // A request without a name refers to the shard itself.
    if (name === '' || service?.home !== 'shard') return undefined;
    const homeShard = routeQueue(name, shardCount).group;
    const details = { key: name, group: homeShard };
    return homeShard === group
      ? undefined
      : new ConcordError('INVALID', `key ${name} belongs to shard ${homeShard}, not ${group}`, { details });
  }
  const destination = routeQueue(name, shardCount);
  if (destination.group === group) return body && checkFollowUps(destination, operation, body, shardCount);
  if (service === QUEUE_SERVICE && !declared?.addsJobs && messageCountOf(destination.name) > 0) return undefined;
  const details = { queue: destination.name, group: destination.group };
  return new ConcordError('INVALID', `queue ${destination.name} belongs to shard ${destination.group}, not ${group}`, {
    details,
  });
}

/** Returns an error if a command adds a job to a queue in another shard. */
function checkFollowUps(
  { group, name }: RequestDestination,
  operation: number,
  body: Buffer,
  shards: number,
): ConcordError | undefined {
  for (const [queue] of decodeFollowUps(operation, body)) {
    const destination = routeQueue(queue, shards);
    if (destination.group === group) continue;
    const message = `queue ${destination.name} is in shard ${destination.group}, but ${name} is in ${group}: put the same {tag} in both names to keep them in one shard`;
    return new ConcordError('INVALID', message, { details: { queue: destination.name, group: destination.group } });
  }
  return undefined;
}

/** Returns the jobs that name their own queue, or none if the argument is malformed, which the shard rejects itself. */
function decodeFollowUps(operation: number, body: Buffer) {
  try {
    if (operation === COMMIT_OPERATION.number) return COMMIT_OPERATION.argument.check(decode(body))[1];
    if (operation === ACK_OPERATION.number && hasFollowUps(body)) return ACK_OPERATION.argument.check(decode(body))[1];
    return [];
  } catch {
    return [];
  }
}
