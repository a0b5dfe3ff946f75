/** Builds the arguments of the BullMQ operations. */
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { toPairs } from '../../../protocol/schema/primitives/named-values.js';
import type {
  BullMQJob,
  BullMQJobFields,
  BullMQSettlement,
  SettlementFields,
} from '../../../protocol/schema/services/queues/bullmq.js';
import type { OpenChildPolicy } from '../../../protocol/schema/services/queues/flows.js';

export const STALLED_CHECK: ArgumentOf<'bullmq.manage'> = ['stalled', [['state', 'active']]];

export function bullMQJob(jobId: string, fields: BullMQJobFields = {}, data = '{}'): BullMQJob {
  const opts = JSON.stringify({ deduplication: fields.dedup && { id: fields.dedup } });
  return [encode({ name: 'job', data, opts, timestamp: 1 }), 'job', jobId, toPairs<BullMQJob[3][number]>(fields)];
}

export function settlement(
  job: number | string,
  action: BullMQSettlement[1],
  fields: SettlementFields = {},
): BullMQSettlement {
  return [job, action, toPairs<BullMQSettlement[2][number]>(fields)];
}

/** Returns the fields of a child that its parent has announced. */
export function childOf(queue: string, parentId: string, policy: OpenChildPolicy = 'wait'): BullMQJobFields {
  return { parent: [queue, parentId, policy, '{}'], expected: true };
}
