/** Handles the operations that copy a queue from a backup. node/docs/design/restore.md explains their order. */

import {
  type FieldsOf,
  findOperation,
  OPERATIONS,
  type OperationName,
} from '../../../../protocol/schema/operations.js';
import {
  GENERATION_COUNT,
  QUEUE_NAMING,
  queueOrDefault,
} from '../../../../protocol/schema/services/queues/queue-model.js';
import { type MergeOutcome, QUEUE_RESTORE_SERVICE } from '../../../../protocol/schema/services/queues/queue-restore.js';
import { cliNameOf, QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { hasBudget, withinBudget } from '../../../engine/entry-budget.js';
import { NULL_VALUE, readArgument } from '../../../engine/fast-codec.js';
import { RULES_V11 } from '../../../engine/rules.js';
import {
  encodeResult,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  type ProposedCommand,
  type Rejection,
  rejection,
  result,
} from '../../../engine/service.js';
import { withQueueName } from '../commands/commands.js';
import type { RestoreMark } from '../core/restore-marks.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { NEWEST } from '../retention/finished-lists.js';
import { JobMerger } from './job-merger.js';
import { RecordApplier } from './record-applier.js';

/**
 * The commands that a queue accepts while it is restored. Consumers wait, the handlers of deleted jobs end their
 * deliveries, uploads carry the large values, and the queue can be deleted.
 */
const ALLOWED_OPERATIONS: ReadonlySet<number> = new Set(
  (
    [
      ...['queue.take', 'queue.dequeue', 'queue.consume', 'queue.work', 'bullmq.work'],
      ...['queue.start', 'queue.extend', 'queue.progress', 'queue.ack', 'queue.finish'],
      ...['queue.nack', 'queue.fail', 'queue.reject', 'queue.return'],
      ...['queue.upload', 'queue.release_value', 'queue.unschedule', 'queue.empty'],
      ...['queue.restore_begin', 'queue.restore', 'queue.restore_end'],
    ] as OperationName[]
  ).map((name) => OPERATIONS[name].number),
);

type Context = { readonly queue: string; readonly at: Position };

export class QueueRestoreService implements GroupService<typeof QUEUE_RESTORE_SERVICE> {
  readonly declaration = QUEUE_RESTORE_SERVICE;
  readonly handlers: Handlers<typeof QUEUE_RESTORE_SERVICE>;
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #applier: RecordApplier;
  readonly #merger: JobMerger;

  constructor(queues: ShardQueueService) {
    this.#queues = queues;
    this.#lifecycle = queues.lifecycle;
    this.#applier = new RecordApplier(queues);
    this.#merger = new JobMerger(queues, this.#applier);
    this.handlers = {
      'queue.restore_check': withQueueName((argument, queue) => {
        const mark = this.#findMark(queue, argument.archive);
        if (mark !== undefined) return encodeResult([mark.cursor, mark.phase === 'ended']);
        return this.#findConflict(queue, argument) ?? result(NULL_VALUE);
      }),
      'queue.restore_begin': (argument, command, at, effects) =>
        queues.runOnQueue(command, at, effects, 'marked', (context) => this.#begin(argument, context)),
      'queue.restore': (argument, command, at, effects) =>
        queues.runOnQueue(command, at, effects, 'marked', (context) => this.#apply(argument, context)),
      'queue.restore_end': (argument, command, at, effects) =>
        queues.runOnQueue(command, at, effects, 'ownFirst', (context) => this.#end(argument, context)),
      'queue.skip_ids': ({ last_id }) => {
        this.#lifecycle.ids.floor.skipIds(last_id);
        return result(NULL_VALUE);
      },
      'queue.merge_check': withQueueName(
        ({ ids }, queue) =>
          this.#lifecycle.restores.refuse(queue) ??
          encodeResult(ids.filter((id) => !this.#lifecycle.hasJob(queue, id))),
      ),
      'queue.merge': (argument, command, at, effects) =>
        queues.runOnQueue(command, at, effects, 'ownFirst', (context) => this.#merge(argument, context)),
    };
  }

  /** `QueueCapacity` refuses the jobs that a command adds to a queue which its envelope does not name. */
  screen({ operation, name, body }: ProposedCommand): Rejection | undefined {
    const refusal = this.#lifecycle.restores.refuse(queueOrDefault(name));
    if (refusal === undefined || ALLOWED_OPERATIONS.has(operation)) return undefined;
    // A BullMQ worker checks for stalled jobs while it waits. The check finds none, because no job is active.
    if (operation === OPERATIONS['bullmq.manage'].number && readArgument('bullmq.manage', body)?.action === 'stalled')
      return undefined;
    const { kind, nameRule } = findOperation(operation)?.operation ?? {};
    return kind === 'command' && nameRule === QUEUE_NAMING ? refusal : undefined;
  }

  #findMark(queue: string, archive: string): RestoreMark | undefined {
    const mark = this.#lifecycle.restores.table.get(queue);
    return mark?.archive === archive && mark.phase !== 'cancelled' ? mark : undefined;
  }

  /** An application can have set some of the backup's settings again, which is no conflict. */
  #findConflict(queue: string, { settings }: FieldsOf<'queue.restore_check'>): Rejection | undefined {
    const lifecycle = this.#lifecycle;
    const conflict = (problem: string) => rejection('CONFLICT', `queue ${queue} ${problem}`, { queue });
    if (lifecycle.restores.isRestoring(queue)) return conflict('has a part of another restore');
    if (lifecycle.messages.find(queue)?.size) return conflict('has jobs');
    if (lifecycle.retention.lists.countOf(queue, 'completed') > 0) return conflict('has completed jobs');
    if (this.#queues.schedules.countOf(queue) > 0) return conflict('has schedules');
    const restored = new Map<string, unknown>(settings);
    const [differing] =
      lifecycle.settings
        .customOf(queue)
        .find(([name, value]) => value !== (restored.get(name) ?? QUEUE_DEFAULTS[name])) ?? [];
    return differing && conflict(`has another value of the setting ${cliNameOf(differing)}`);
  }

  #begin(argument: FieldsOf<'queue.restore_begin'>, { queue, at }: Context): OutcomeOf<'queue.restore_begin'> {
    const { archive, settings, last_id } = argument;
    const { restores, limits, ids, deliveryNumbers } = this.#lifecycle;
    let mark = this.#findMark(queue, archive);
    if (mark === undefined) {
      if (restores.table.size >= limits.queues_max)
        return rejection('QUEUE_LIMIT', `at most ${limits.queues_max} queues per shard can be restored at once`);
      const refusal =
        this.#findConflict(queue, argument) ?? this.#lifecycle.settings.update(queue, Object.fromEntries(settings), at);
      if (refusal !== undefined) return refusal;
      ids.reserve(queue, last_id);
      if (at.rulesVersion >= RULES_V11) deliveryNumbers.beginGeneration(queue, at);
      mark = { archive, phase: 'preparing', cursor: 0, nextLink: ['', 0] };
    }
    if (mark.phase === 'preparing') {
      const nextLink = mark.nextLink && this.#queues.flows.unlinkOrphansOf(queue, mark.nextLink, at);
      mark = { ...mark, nextLink, phase: nextLink === null && !this.#hasRemains(queue) ? 'filling' : 'preparing' };
      restores.table.put(queue, mark);
    }
    return encodeResult(mark.phase !== 'preparing' ? 'ready' : mark.nextLink === null ? 'waiting' : 'searching');
  }

  /** True while work is pending for the queue's former jobs, which would hit the restored jobs with the same IDs. */
  #hasRemains(queue: string): boolean {
    const { jobTables, groups } = this.#lifecycle;
    const { flows, trims } = this.#queues;
    return (
      jobTables.hasRowsOf(queue) ||
      groups.hasMembers(queue) ||
      flows.children.hasRecordsOf(queue) ||
      flows.failures.hasQueued ||
      trims.deadline() === 0
    );
  }

  #apply(
    { archive, cursor: knownCursor, records }: FieldsOf<'queue.restore'>,
    { queue, at }: Context,
  ): OutcomeOf<'queue.restore'> {
    const mark = this.#findMark(queue, archive);
    if (mark === undefined || mark.phase === 'preparing' || mark.cursor < knownCursor) return rejectDeleted(queue);
    let { cursor } = mark;
    let steps = 0;
    const mode = { generation: this.#lifecycle.deliveryNumbers.lastGenerationOf(queue), end: NEWEST } as const;
    for (const [position, record] of records) {
      if (position <= cursor) continue;
      if (mark.phase === 'ended') return rejectDeleted(queue);
      // Without the time of day, the times in a record cannot be converted. The caller sends the rest again.
      if (!at.wall || !hasBudget(at, steps++)) break;
      const refusal = this.#applier.apply(queue, record, at, mode);
      if (refusal !== undefined && cursor === mark.cursor) return refusal;
      if (refusal !== undefined) break;
      cursor = position;
    }
    this.#lifecycle.restores.table.put(queue, { ...mark, cursor });
    return encodeResult(cursor);
  }

  #end({ archive, cursor, forget }: FieldsOf<'queue.restore_end'>, { queue }: Context): OutcomeOf<'queue.restore_end'> {
    const { table } = this.#lifecycle.restores;
    const mark = this.#findMark(queue, archive);
    // The deletion of a queue whose restore has ended also removes its mark.
    if (mark === undefined && forget) return result(NULL_VALUE);
    if (mark?.cursor !== cursor || (mark.phase === 'preparing' && !forget)) return rejectDeleted(queue);
    if (forget) table.delete(queue);
    else table.put(queue, { ...mark, phase: 'ended' });
    return result(NULL_VALUE);
  }

  #merge(argument: FieldsOf<'queue.merge'>, { queue, at }: Context): OutcomeOf<'queue.merge'> {
    const { restores, deliveryNumbers } = this.#lifecycle;
    const restoring = restores.refuse(queue);
    if (restoring !== undefined) return restoring;
    // Only the leader checks the bound, and a larger number would overwrite other state bits of the jobs.
    const generation = (argument.generation ?? deliveryNumbers.beginGeneration(queue, at)) % GENERATION_COUNT;
    const outcomes: MergeOutcome[] = [];
    for (const entry of at.wall ? withinBudget(at, argument.entries) : []) {
      const outcome = this.#merger.merge(queue, entry, generation, at);
      if (typeof outcome !== 'string' && outcomes.length === 0) return outcome;
      if (typeof outcome !== 'string') break;
      outcomes.push(outcome);
      // The next jobs of its message group must not overtake it.
      if (outcome === 'busy') break;
    }
    return encodeResult([generation, outcomes]);
  }
}

function rejectDeleted(queue: string): Rejection {
  return rejection('CONFLICT', `queue ${queue} was deleted or restored by another command during this restore`, {
    queue,
  });
}
