/** Gives a message a delivery count that no test could reach by delivering it. */
import { DELIVERIES_MAX, markDelivered, STATES, withState } from '../../../node/services/messages/state-bits.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import type { StateMachineGroup } from './machine-group.js';

/** Counts `count` deliveries of a ready message with the queue service's own counters, and leaves the message ready. */
export function addDeliveries(shard: StateMachineGroup, queue: string, id: number, count: number): void {
  const lifecycle = shard.machine.service(ShardQueueService)?.lifecycle;
  const messages = lifecycle?.messages.find(queue);
  const location = messages?.find(id);
  if (lifecycle === undefined || messages === undefined || location === undefined)
    throw new Error(`queue ${queue} has no message ${id}`);
  const record = location.page.recordAt(location.slot);
  const afterDeliveries = (deliveries: number) => {
    let { bits } = record;
    for (let i = 0; i < deliveries; i++) bits = markDelivered(bits, STATES.taken);
    return withState(bits, STATES.ready);
  };
  const at = { time: 0, date: 0, hasTimestamp: true, rulesVersion: shard.machine.rules.version };
  const fullCounter = afterDeliveries(DELIVERIES_MAX);
  for (let wraps = Math.floor(count / DELIVERIES_MAX); wraps > 0; wraps--)
    lifecycle.deliveryNumbers.prepareDelivery(queue, id, fullCounter, at);
  messages.setState(location, { ...record, bits: afterDeliveries(count % DELIVERIES_MAX) });
}
