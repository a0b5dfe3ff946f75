/** Checks that a request goes to the shard to which the name of its queue or key hashes: nobody would find what another shard stored under that name. */
import { decode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { type Destination, routeQueue } from '../../protocol/groups.js';
import { findOperation } from '../../protocol/operations.js';
import { hasFollowUps, QUEUE_SERVICE } from '../../protocol/services/queues.js';

/** Operations that put messages into a queue. */
const FILLS: ReadonlySet<number> = new Set([
  QUEUE_SERVICE.operations['queue.enqueue'].number,
  QUEUE_SERVICE.operations['queue.produce'].number,
  QUEUE_SERVICE.operations['queue.batch'].number,
]);
/** Listings are about all queues of a shard. */
const LISTINGS: ReadonlySet<number> = new Set([
  QUEUE_SERVICE.operations['queue.list'].number,
  QUEUE_SERVICE.operations['queue.list_scoped'].number,
]);
const ACK = QUEUE_SERVICE.operations['queue.ack'];

/** The parts of a request that matter here. */
interface Asked {
  readonly group: string;
  readonly operation: number;
  readonly name: string;
  readonly body?: Buffer;
}

/**
 * Why a group does not serve the queue or the key that a request names; undefined when it does. `shards`: their number. `held`: how many messages of a queue
 * the group has. Messages that got into a wrong shard without this check can still be taken out there.
 */
export function whyElsewhere(
  { group, operation, name, body }: Asked,
  shards: number,
  held: (queue: string) => number,
): ConcordError | undefined {
  const service = findOperation(operation)?.service;
  if (LISTINGS.has(operation)) return undefined;
  if (service !== QUEUE_SERVICE) {
    // A request without a name is about the shard itself.
    if (name === '' || service?.home !== 'shard') return undefined;
    const home = routeQueue(name, shards).group;
    const details = { key: name, group: home };
    return home === group
      ? undefined
      : new ConcordError('INVALID', `key ${name} belongs to shard ${home}, not ${group}`, { details });
  }
  const place = routeQueue(name, shards);
  if (place.group === group && operation === ACK.number && body !== undefined) return whyApart(place, body, shards);
  if (place.group === group || (!FILLS.has(operation) && held(place.name) > 0)) return undefined;
  const details = { queue: place.name, group: place.group };
  return new ConcordError('INVALID', `queue ${place.name} belongs to shard ${place.group}, not ${group}`, { details });
}

/** Why an acknowledgement cannot produce further messages in the same entry; undefined when all their queues are in the same shard. */
function whyApart({ group, name }: Destination, body: Buffer, shards: number): ConcordError | undefined {
  if (!hasFollowUps(body)) return undefined;
  for (const [to] of productsIn(body)) {
    const place = routeQueue(to, shards);
    if (place.group === group) continue;
    const message = `queue ${place.name} is in shard ${place.group}, but ${name} is in ${group}: put the same {tag} in both names to keep them in one shard`;
    return new ConcordError('INVALID', message, { details: { queue: place.name, group: place.group } });
  }
  return undefined;
}

/** The messages that an acknowledgement produces. Empty for a malformed argument, which the shard refuses itself. */
function productsIn(body: Buffer) {
  try {
    const [, products] = ACK.argument.check(decode(body));
    return products;
  } catch {
    return [];
  }
}
