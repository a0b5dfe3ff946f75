/** Serves `queue.children`. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { FLOW_SERVICE } from '../../../../protocol/schema/services/queues/flows.js';
import type { ResultValue } from '../../../engine/encoded.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import { fillPage } from '../../../engine/paging.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  result,
} from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { withQueueName } from '../commands/commands.js';
import { checkReceived } from '../commands/received-jobs.js';
import type { JobKey } from '../core/job-feature.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import { stateNameAt } from '../core/state-names.js';
import type { ChildRecord } from '../flows/child-records.js';
import type { Flows } from '../flows/flows.js';
import type { ShardQueueService } from '../queues.js';

export class FlowService implements GroupService<typeof FLOW_SERVICE> {
  readonly declaration = FLOW_SERVICE;
  readonly handlers: Handlers<typeof FLOW_SERVICE> = {
    'queue.children': withQueueName(
      (argument, queue) =>
        (argument.restricted ? checkReceived(this.#queues.lifecycle, queue, argument.id, true) : undefined) ??
        this.#listChildren(queue, argument),
    ),
  };
  readonly #queues: ShardQueueService;
  readonly #flows: Flows;

  constructor(queues: ShardQueueService) {
    this.#queues = queues;
    this.#flows = queues.flows;
  }

  resourceUsage(): GroupResourceUsage {
    const { limits } = this.#queues;
    const { size, resultBytes } = this.#flows.children;
    return {
      queue_flow_children: { held: size, limit: limits.flow_children_max },
      queue_flow_result_bytes: { held: resultBytes, limit: limits.flow_result_bytes_max },
    };
  }

  #listChildren(queue: string, { id, from, most: limit }: FieldsOf<'queue.children'>): OutcomeOf<'queue.children'> {
    if (!this.#queues.lifecycle.hasJob(queue, id)) return result(NULL_VALUE);
    const childCount = this.#flows.childCountOf(queue, id);
    const { rows } = fillPage(this.#childRows([queue, id], from, childCount), limit, RESPONSE_BYTES_MAX);
    return encodeResult([childCount, rows]);
  }

  *#childRows(
    parent: JobKey,
    from: number,
    childCount: number,
  ): IterableIterator<NonNullable<ResultValue<'queue.children'>>[1][number]> {
    const { messages } = this.#queues.lifecycle;
    for (let position = from; position < childCount; position++) {
      const { queue, id, status, result, error } = this.#flows.children.get(parent, position) as ChildRecord;
      const state = status === 'live' ? stateNameAt(messages.find(queue)?.find(id) as MessageLocation) : status;
      yield [queue, id, state, status === 'dead' ? null : result, error];
    }
  }
}
