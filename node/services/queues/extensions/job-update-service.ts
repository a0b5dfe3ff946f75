/** Handles `queue.update`, and the reads of a job's saved state and log. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { JOB_UPDATE_SERVICE, type JobUpdate } from '../../../../protocol/schema/services/queues/job-updates.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V6 } from '../../../engine/rules.js';
import {
  encodeResult,
  type GroupService,
  type Handlers,
  type Instant,
  type OutcomeOf,
  type Rejection,
  rejection,
} from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { isUnconfirmed, STATES, stateOf } from '../../messages/state-bits.js';
import { checkAndCountReceipt, type QueueCommandContext, receiptError, withQueueName } from '../commands/commands.js';
import { rejectChange, rejectMissingJob } from '../commands/job-errors.js';
import { releaseJob } from '../consumers/settlement.js';
import { queueFullError } from '../core/capacity.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { SMALL_BLOB_BYTES_MAX } from '../state/job-blobs.js';
import type { JobRecords, RecordChange } from '../state/job-records.js';

export class JobUpdateService implements GroupService<typeof JOB_UPDATE_SERVICE> {
  readonly declaration = JOB_UPDATE_SERVICE;
  readonly handlers: Handlers<typeof JOB_UPDATE_SERVICE>;
  readonly #lifecycle: MessageLifecycle;
  readonly #records: JobRecords;
  readonly #flows: ShardQueueService['flows'];

  constructor(queues: ShardQueueService) {
    this.#lifecycle = queues.lifecycle;
    this.#records = queues.records;
    this.#flows = queues.flows;
    this.handlers = {
      'queue.update': queues.wrapHandler((fields, context) => this.#update(fields, context)),
      'queue.state': withQueueName(
        ({ id = 0, delivery }, queue, now) =>
          this.#checkJobExists('read the state of', queue, id, now) ??
          this.#checkReceipt(queue, id, { delivery }) ??
          encodeResult(this.#records.stateOf(queue, id)),
      ),
      'queue.logs': withQueueName((fields, queue, now) => this.#readLog(fields, queue, now)),
    };
  }

  #checkJobExists(verb: string, queue: string, id: number, at: Instant): Rejection | undefined {
    if (id === 0) return rejection('INVALID', `cannot ${verb} a job of queue ${queue}: \`id\` is missing`);
    const location = this.#lifecycle.locate(queue, id);
    const exists =
      location === undefined
        ? this.#lifecycle.retention.isCompleted(queue, id)
        : location.page.stateAt(location.slot) !== STATES.reserved;
    return exists ? undefined : rejectMissingJob(this.#lifecycle, verb, queue, id, at);
  }

  #readLog(fields: FieldsOf<'queue.logs'>, queue: string, now: Instant): OutcomeOf<'queue.logs'> {
    const { id = 0, offset = 0, most = Number.POSITIVE_INFINITY, reverse } = fields;
    const missing = this.#checkJobExists('read the log of', queue, id, now);
    if (missing !== undefined) return missing;
    const lines = this.#records.linesOf(queue, id);
    if (reverse) lines.reverse();
    return encodeResult([
      ['lines', lines.slice(offset, offset + most)],
      ['total', lines.length],
    ]);
  }

  #update(update: JobUpdate, context: QueueCommandContext): OutcomeOf<'queue.update'> {
    const applied = this.apply(update, context);
    return typeof applied === 'object' ? applied : encodeResult(toPairs({ log_lines: applied }));
  }

  /** Returns an error response, or the number of log lines if the log has changed. */
  apply(update: JobUpdate, { queue, at }: QueueCommandContext): Rejection | number | undefined {
    const { id = 0, delivery = 0 } = update;
    const problem = describeConflict(update);
    if (problem !== undefined) return rejection('INVALID', `cannot update job ${id} of queue ${queue}: ${problem}`);
    if (endsDelivery(update)) this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
    const invalid =
      this.#checkJobExists('update', queue, id, at) ??
      this.#checkReceipt(queue, id, update) ??
      this.#lifecycle.chunks.check(queue, update.body);
    if (invalid !== undefined) return invalid;
    const location = this.#lifecycle.locate(queue, id);
    // BullMQ saves the counters of a dead letter in order to retry it.
    const canOverdraw =
      isExemptFromCapacity(location, update, at) || location?.page.stateAt(location.slot) === STATES.dead;
    const change = this.#records.prepare(queue, id, update, canOverdraw, at);
    if ('form' in change) return change;
    if (location !== undefined) {
      const full =
        this.#checkCapacity(queue, location, update, at) ?? this.#checkDeliverySize(queue, location, update, change);
      if (full !== undefined) return full;
    } else if (update.priority !== undefined)
      return rejectChange(this.#lifecycle, 'change the priority of', queue, id, at);
    else if (update.body !== undefined) {
      this.#lifecycle.retention.completed.change(queue, id, { body: update.body });
      this.#lifecycle.chunks.replace(queue, id, 'body', update.body, 'completed');
    }
    // The state comes first, because ending the delivery can delete the job or deliver it again.
    this.#lifecycle.deadLetterReasons.preserveStack(queue, id, () => this.#records.apply(queue, id, change));
    this.#lifecycle.counts.droppedLogLines += change.droppedLineCount ?? 0;
    if (location !== undefined && update.free_unique) this.#lifecycle.uniqueJobs.freeKey(queue, id);
    if (update.detach) this.#flows.detach(queue, id, at);
    if (location !== undefined) this.#changeMessage(queue, location, update, at);
    return change.lineCount;
  }

  /** A worker can write until the job is redelivered, so that a step that ends after its attempt is still stored. */
  #checkReceipt(queue: string, id: number, update: JobUpdate): Rejection | undefined {
    const { delivery } = update;
    if (delivery === undefined) return undefined;
    const status = checkAndCountReceipt(this.#lifecycle, queue, id, delivery);
    const isInFlight = status.location?.page.stateAt(status.location.slot) === STATES.taken;
    const invalid = receiptError(queue, id, status);
    if (invalid !== undefined || isInFlight || (status.location !== undefined && !endsDelivery(update))) return invalid;
    const message = `stale receipt: delivery ${delivery} of message ${id} of queue ${queue} is no longer in flight`;
    return rejection('STALE_RECEIPT', message, { queue, id, delivery });
  }

  #checkCapacity(queue: string, location: MessageLocation, update: JobUpdate, at: Instant): Rejection | undefined {
    const { page, slot } = location;
    const { capacity } = this.#lifecycle;
    const { body, reject } = update;
    const tooBig = body && capacity.checkBodySize(body);
    if (tooBig !== undefined || isExemptFromCapacity(location, update, at)) return tooBig;
    const length = body?.length ?? page.lengthAt(slot);
    const growth = length - this.#lifecycle.bodyBytesAt(queue, location);
    if (reject === undefined && growth <= 0) return undefined;
    if (reject === undefined && page.stateAt(slot) !== STATES.dead)
      return capacity.checkAdd(queue, { messages: 0, bytes: growth }, at);
    const fits =
      reject === undefined ? capacity.canGrowDeadLetter(queue, growth, at) : capacity.canDeadLetter(queue, length, at);
    if (fits) return undefined;
    return queueFullError(queue, `the dead-letter queue of ${queue} is full: redrive or purge its messages first`);
  }

  /**
   * Until a worker confirms a response, a retry rebuilds it from the current jobs. A response starts with at most half
   * a frame, so the worker's changed jobs can share the other half. A receipt proves that the response has arrived.
   */
  #checkDeliverySize(
    queue: string,
    { id, page, slot }: MessageLocation,
    { delivery, body }: JobUpdate,
    { state }: RecordChange,
  ): Rejection | undefined {
    const { bits, holder } = page.recordAt(slot);
    if (delivery !== undefined || !(body || state) || !isUnconfirmed(bits) || stateOf(bits) !== STATES.taken)
      return undefined;
    const size = (body?.length ?? 0) + Math.min(state?.length ?? 0, SMALL_BLOB_BYTES_MAX);
    const fits = size * this.#lifecycle.messages.inFlight.countOf(holder) <= RESPONSE_BYTES_MAX;
    if (fits && this.#lifecycle.chunks.canReceive(holder, body)) return undefined;
    const message = `cannot update job ${id} of queue ${queue}: it is being delivered to a worker; retry in a few seconds`;
    return rejection('WRONG_STATE', message, { queue, id, state: 'taken' });
  }

  #changeMessage(queue: string, current: MessageLocation, update: JobUpdate, at: Instant): void {
    const lifecycle = this.#lifecycle;
    const { delivery, body, priority, release_ms, reject } = update;
    const change = { ...(body && { body }), ...(priority !== undefined && { priority }) };
    const location = (body ?? priority) === undefined ? current : lifecycle.rewrite(queue, current, change);
    const { bits } = location.page.recordAt(location.slot);
    if (release_ms !== undefined) releaseJob(lifecycle, queue, location, release_ms, at, { wasStarted: true });
    else if (reject !== undefined) lifecycle.deadLetter(queue, location, { reason: reject[0], stack: reject[1] }, at);
    // A rebuilt response also contains the jobs that were requeued unconfirmed. This takes the job out of it.
    else if (delivery === undefined && stateOf(bits) === STATES.ready && isUnconfirmed(bits))
      lifecycle.requeue(queue, location, 'unstarted', 0, at);
  }
}

/**
 * No limit of a queue or shard stops a running job: the limits per job bound its data, and new jobs are rejected
 * instead. The job's state also counts, because BullMQ's handlers write without a receipt.
 */
function isExemptFromCapacity(location: MessageLocation | undefined, { delivery }: JobUpdate, at: Instant): boolean {
  return (
    at.rulesVersion >= RULES_V6 && (delivery !== undefined || location?.page.stateAt(location.slot) === STATES.taken)
  );
}

function endsDelivery({ release_ms, reject }: JobUpdate): boolean {
  return (release_ms ?? reject) !== undefined;
}

function describeConflict(update: JobUpdate): string | undefined {
  const { delivery, priority = PRIORITY.normal, release_ms, sleeps, reject } = update;
  if (priority > PRIORITY.highest) return `\`priority\` must be ${PRIORITY.lowest} to ${PRIORITY.highest}`;
  if (release_ms !== undefined && reject !== undefined) return 'set only one of `release_ms` and `reject`';
  if (sleeps !== undefined && release_ms === undefined) return '`sleeps` needs `release_ms`';
  return endsDelivery(update) && delivery === undefined ? '`release_ms` and `reject` need `delivery`' : undefined;
}
