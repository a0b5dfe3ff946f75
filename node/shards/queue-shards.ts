/** Checks that a request goes to the shard to which the name of its queue or key hashes: nobody would find what another shard stored under that name. */
import { decode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { type Destination, routeQueue } from '../../protocol/groups.js';
import { findOperation } from '../../protocol/operations.js';
import { hasFollowUps, QUEUE_SERVICE } from '../../protocol/services/queues.js';

/** Operations that put messages into a queue. */
const PRODUCE_OPERATIONS: ReadonlySet<number> = new Set([
  QUEUE_SERVICE.operations['queue.enqueue'].number,
  QUEUE_SERVICE.operations['queue.produce'].number,
  QUEUE_SERVICE.operations['queue.batch'].number,
]);
/** Listings are about all queues of a shard. */
const LIST_OPERATIONS: ReadonlySet<number> = new Set([
  QUEUE_SERVICE.operations['queue.list'].number,
  QUEUE_SERVICE.operations['queue.list_scoped'].number,
]);
const ACK_OPERATION = QUEUE_SERVICE.operations['queue.ack'];

/** The parts of a request that matter here. */
interface RoutedRequest {
  readonly group: string;
  readonly operation: number;
  readonly name: string;
  readonly body?: Buffer;
}

/**
 * Why a group does not serve the queue or the key that a request names; undefined when it does. `shards`: their number. `held`: how many messages of a queue
 * the group has. Messages that got into a wrong shard without this check can still be taken out there.
 */
export function checkShard(
  { group, operation, name, body }: RoutedRequest,
  shardCount: number,
  messageCountOf: (queue: string) => number,
): ConcordError | undefined {
  const service = findOperation(operation)?.service;
  if (LIST_OPERATIONS.has(operation)) return undefined;
  if (service !== QUEUE_SERVICE) {
    // A request without a name is about the shard itself.
    if (name === '' || service?.home !== 'shard') return undefined;
    const homeShard = routeQueue(name, shardCount).group;
    const details = { key: name, group: homeShard };
    return homeShard === group
      ? undefined
      : new ConcordError('INVALID', `key ${name} belongs to shard ${homeShard}, not ${group}`, { details });
  }
  const destination = routeQueue(name, shardCount);
  if (destination.group === group && operation === ACK_OPERATION.number && body !== undefined)
    return checkFollowUpShards(destination, body, shardCount);
  if (destination.group === group || (!PRODUCE_OPERATIONS.has(operation) && messageCountOf(destination.name) > 0))
    return undefined;
  const details = { queue: destination.name, group: destination.group };
  return new ConcordError('INVALID', `queue ${destination.name} belongs to shard ${destination.group}, not ${group}`, {
    details,
  });
}

/** Why an acknowledgement cannot produce further messages in the same entry; undefined when all their queues are in the same shard. */
function checkFollowUpShards({ group, name }: Destination, body: Buffer, shardCount: number): ConcordError | undefined {
  if (!hasFollowUps(body)) return undefined;
  for (const [queue] of decodeFollowUps(body)) {
    const destination = routeQueue(queue, shardCount);
    if (destination.group === group) continue;
    const message = `queue ${destination.name} is in shard ${destination.group}, but ${name} is in ${group}: put the same {tag} in both names to keep them in one shard`;
    return new ConcordError('INVALID', message, { details: { queue: destination.name, group: destination.group } });
  }
  return undefined;
}

/** The messages that an acknowledgement produces. Empty for a malformed argument, which the shard refuses itself. */
function decodeFollowUps(body: Buffer) {
  try {
    const [, followUps] = ACK_OPERATION.argument.check(decode(body));
    return followUps;
  } catch {
    return [];
  }
}
