/** Makes generated arguments satisfy the rules that the shape of their fields cannot express. */

import { ClusterMap } from '../../node/services/cluster/cluster-map.js';
import { BullMQService } from '../../node/services/queues/bullmq/bullmq-service.js';
import { ShardQueueService } from '../../node/services/queues/queues.js';
import type { GroupMachine } from '../../node/state-machine/group-machine.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import { PUT_PARAMS } from '../../protocol/schema/services/files.js';
import { VALUE_ID_LENGTH } from '../../protocol/schema/services/queues/job-chunks.js';
import type { RestoreRecord } from '../../protocol/schema/services/queues/queue-restore.js';
import { hashedPart } from '../../protocol/schema/shards.js';
import { listIds } from '../support/services/queue-invariants.js';
import type { RandomChoices } from './random-choices.js';

type Transaction = ArgumentOf<'transaction.commit'>;

/** The other arguments stay as generated, so that their rejection is tested too. */
const REPAIR_CHANCE = 0.8;

/** Returns a variant of `argument` that is more likely to be valid in a request with the name `name`. */
export function repairArgument(
  operation: OperationName,
  name: string,
  argument: unknown,
  random: RandomChoices,
  machine: GroupMachine,
) {
  // A list of named fields rarely contains the required job ID.
  if (/^queue\.(update|state|logs)$/.test(operation) && random.chance(REPAIR_CHANCE))
    return [['id', 1 + random.below(5)], ...random.subset(argument as unknown[], 0.5)].slice(0, 8);
  // A generated receipt is rarely in flight, and generated jobs rarely form a flow under its job.
  if (operation === 'queue.spawn' && random.chance(REPAIR_CHANCE)) {
    const [, , calls, jobs] = argument as ArgumentOf<'queue.spawn'>;
    const { jobs: stored } = machine.service(BullMQService) as BullMQService;
    const [id = 0] = listIds(stored.lifecycle, name, 'active');
    const delivery = id && stored.historyOf(name, id).deliveries;
    return [id, delivery, calls, jobs.map(([, body], i) => [name, body, [['parent', [random.below(i + 1), 'fail']]]])];
  }
  // The commands of one restore must name the same backup, and a cursor that the queue has reached.
  if (operation.startsWith('queue.restore') && random.chance(REPAIR_CHANCE)) {
    const [, second, ...rest] = argument as unknown[];
    const { cursor = 0 } = machine.service(ShardQueueService)?.lifecycle.restores.table.get(name) ?? {};
    return ['a', typeof second === 'number' ? cursor : [], ...rest];
  }
  // A merge needs IDs that the queue has issued, the same ID in all records of a job, and uploads that exist.
  if (operation === 'queue.merge' && random.chance(REPAIR_CHANCE)) {
    const [generation, entries] = argument as ArgumentOf<'queue.merge'>;
    const lastId = machine.service(ShardQueueService)?.lifecycle.ids.last(name) ?? 0;
    const repaired = entries.map(([head, details]) => {
      const id = Math.max(1, lastId - random.below(20));
      const withId = ([kind, fields]: RestoreRecord) => [kind, kind === 'schedule' ? fields : [id, ...fields.slice(1)]];
      return [withId(head), details.map(withId), []];
    });
    return [generation, repaired];
  }
  // A generated chunk rarely has the size that its position requires.
  if (operation === 'queue.upload' && random.chance(REPAIR_CHANCE)) {
    const { chunk, job } = OPERATIONS[operation].argument.toFields(argument as ArgumentOf<'queue.upload'>);
    return [String(random.below(1000)).padStart(VALUE_ID_LENGTH, '0'), chunk.length, 0, chunk, job];
  }
  // A generated upload is rarely recent and on a quorum, and rarely has an expiry that a run reaches.
  if (operation === 'file.put' && random.chance(REPAIR_CHANCE)) {
    const put = PUT_PARAMS.toFields(argument as ArgumentOf<'file.put'>);
    const nodes = [...(machine.service(ClusterMap)?.members() ?? [])].map(({ id }) => id);
    const expire_ms = put.expire_ms && random.pick([1, 500, 20_000]);
    return PUT_PARAMS.toTuple({
      ...put,
      size: put.size % 1000,
      staged_at: machine.time,
      nodes,
      condition: null,
      expire_ms,
    });
  }
  const isRepaired = operation === 'transaction.commit' && random.chance(REPAIR_CHANCE);
  return isRepaired ? repairTransaction(name, argument as Transaction, random) : argument;
}

/** Gives all names one tag, and drops repeated names. Drops most conditions and receipts, which rarely hold. */
function repairTransaction(name: string, [checks, writes, acks, jobs]: Transaction, random: RandomChoices): unknown {
  const tag = hashedPart(name);
  const withTag = (items: readonly (readonly [string, ...unknown[]])[]) => {
    const tagged = items.map(([own, ...rest]) => [
      hashedPart(own) === tag ? own : `{${tag}}${own.slice(0, 9)}`,
      ...rest,
    ]);
    return [...new Map(tagged.map((item) => [item[0], item])).values()];
  };
  return [random.subset(checks, 0.3), writes, random.subset(acks, 0.1), jobs].map(withTag);
}
