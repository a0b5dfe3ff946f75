/** The service of the BullMQ backend: it applies BullMQ's rules to native jobs and cache keys, one call per command. */
import { decodeViews } from '../../../../protocol/encoding/codec.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { BULLMQ_JOB, BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { readArgument } from '../../../engine/fast-codec.js';
import type {
  ArgumentReaders,
  Command,
  Effects,
  GroupService,
  Handlers,
  OutcomeOf,
  Position,
  ProposalIndexes,
  ProposedCommand,
  Wakeup,
} from '../../../engine/service.js';
import { encodeResult, rejection, result } from '../../../engine/service.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import type { TransactionService } from '../../transactions/transaction-service.js';
import { withQueueName } from '../commands/commands.js';
import { checkReceived } from '../commands/received-jobs.js';
import { ENCODED_NO_MESSAGES } from '../consumers/consumers.js';
import type { JobUpdateService } from '../extensions/job-update-service.js';
import type { ShardQueueService } from '../queues.js';
import { adoptQueue } from '../successors/new-jobs.js';
import { Attempts } from './attempts.js';
import { BulkCalls } from './bulk-calls.js';
import { JobChanges } from './job-changes.js';
import { readChildren, readExpiring, readJob, readList, readStatus } from './job-reads.js';
import { JobSchedulers } from './job-schedulers.js';
import { JobUploads } from './job-uploads.js';
import { KeyListings } from './key-listings.js';
import { isQueueKey } from './queue-keys.js';
import { readInventory, reserve } from './queue-moves.js';
import type { BullMQContext, JobReference } from './stored-jobs.js';
import { StoredJobs } from './stored-jobs.js';

type KeyedOperation = 'bullmq.add' | 'bullmq.change' | 'bullmq.manage' | 'bullmq.schedule';

const KEY_STILL_BLOCKED = rejection('CONFLICT', 'a cache holds another key that the command must write: send it again');

/** A job's body is copied to its message page, so it needs no memory of its own before that. */
const readAdditions = (body: Buffer) => readArgument('bullmq.add', body, decodeViews);

export class BullMQService implements GroupService<typeof BULLMQ_SERVICE> {
  readonly declaration = BULLMQ_SERVICE;
  readonly handlers: Handlers<typeof BULLMQ_SERVICE>;
  readonly readers: ArgumentReaders<typeof BULLMQ_SERVICE> = { 'bullmq.add': readAdditions };
  readonly jobs: StoredJobs;
  readonly #transactions: TransactionService;
  readonly #uploads: JobUploads;
  readonly #attempts: Attempts;

  constructor(tables: Tables, queues: ShardQueueService, updates: JobUpdateService, transactions: TransactionService) {
    const jobs = new StoredJobs(queues, transactions.keys);
    this.jobs = jobs;
    jobs.keys.identifyQueueKeys((key, value) => isQueueKey(jobs, key, value));
    this.#transactions = transactions;
    this.#uploads = new JobUploads(tables, jobs);
    this.#attempts = new Attempts(jobs);
    const changes = new JobChanges(jobs, this.#attempts, updates);
    const bulkCalls = new BulkCalls(jobs, changes);
    const schedulers = new JobSchedulers(jobs);
    const listings = new KeyListings(jobs.keys);
    queues.flows.open.hasOldWorker = (queue, at) => jobs.readKey(queue, 'meta', '', at)?.['worker'] !== undefined;
    const checkJob = (restricted: boolean, queue: string, job: JobReference, acceptsFinished = false) =>
      restricted ? checkReceived(jobs.lifecycle, queue, jobs.find(queue, job), acceptsFinished) : undefined;
    this.handlers = {
      'bullmq.add': this.#withKeys('bullmq.add', (argument, context) => this.#uploads.add(argument, context)),
      'bullmq.stage': (argument, command, at, effects) =>
        this.#run(command, at, effects, (context) => this.#uploads.stage(argument, context)),
      'bullmq.work': (argument, command, at, effects) => this.#work(argument, command, at, effects),
      'bullmq.close': (_, { session }) => {
        queues.consumers.endedSessions.markClosing(session);
        return encodeResult(true);
      },
      'bullmq.change': this.#withKeys('bullmq.change', (argument, context) => {
        const { restricted, job, action } = argument;
        return (
          checkJob(restricted, context.queue, job, action === 'log' || action === 'progress') ??
          changes.change(argument, context)
        );
      }),
      'bullmq.manage': this.#withKeys('bullmq.manage', (argument, context) => bulkCalls.manage(argument, context)),
      'bullmq.schedule': this.#withKeys(
        'bullmq.schedule',
        (argument, context) =>
          checkJob(argument.restricted, context.queue, fromPairs(argument.fields).producer ?? '', true) ??
          schedulers.schedule(argument, context),
      ),
      'bullmq.reserve': (argument, command, at, effects) =>
        this.#run(command, at, effects, (context) => reserve(jobs, argument, context)),
      'bullmq.inventory': withQueueName((argument, queue, now) => readInventory(jobs, queue, argument, now)),
      'bullmq.job': withQueueName(
        (argument, queue, now) =>
          checkJob(argument.restricted, queue, argument.job) ?? readJob(jobs, queue, argument, now),
      ),
      'bullmq.list': withQueueName((argument, queue) => readList(jobs, queue, argument)),
      'bullmq.status': withQueueName((argument, queue, now) => readStatus(jobs, queue, argument, now)),
      'bullmq.expiring': (argument, _query, now) => readExpiring(jobs, argument, now),
      'bullmq.schedulers': withQueueName((argument, queue, now) => listings.listSchedulers(queue, argument, now)),
      'bullmq.values': withQueueName((argument, queue) => listings.listValues(queue, argument)),
      'bullmq.children': withQueueName(
        (argument, queue, now) =>
          checkJob(argument.restricted, queue, argument.job, true) ?? readChildren(jobs, queue, argument, now),
      ),
    };
  }

  predictWakeup(
    { operation, name, body }: ProposedCommand,
    { applied, expected }: ProposalIndexes,
  ): Wakeup | undefined {
    if (operation !== OPERATIONS['bullmq.add'].number) return undefined;
    const { consumers } = this.jobs.queues;
    const waiter = consumers.findNextNotified(name, applied);
    if (waiter === undefined) return undefined;
    const isReady = ({ id, fields }: ReturnType<typeof BULLMQ_JOB.toFields>) => {
      const { queue = name, due, children, dedup } = fromPairs(fields);
      return queue === name && (due ?? children ?? dedup ?? this.jobs.find(name, id)) === undefined;
    };
    if (!readAdditions(body)?.jobs.some((job) => isReady(BULLMQ_JOB.toFields(job)))) return undefined;
    consumers.wokenEarly.set(waiter, expected);
    return { session: waiter.session, lane: waiter.lane, others: consumers.waiterCountOf(name) > 1 };
  }

  watchedSessions(): Iterable<number> {
    return this.#uploads.sessions();
  }

  onSessionsEnded(sessions: readonly number[]): void {
    for (const session of sessions) this.#uploads.onSessionEnded(session);
  }

  deadline(): number {
    return this.#uploads.hasWork ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Position, effects: Effects): void {
    if (this.#uploads.hasWork)
      this.jobs.queues.runOnQueue({ name: '', session: 0 }, at, effects, 'marked', () => this.#uploads.advance(at));
  }

  #work(argument: FieldsOf<'bullmq.work'>, command: Command, at: Position, effects: Effects): OutcomeOf<'bullmq.work'> {
    const { settlements, fetch: options } = argument;
    const queue = queueOrDefault(command.name);
    const refused = this.#run(command, at, effects, (context) => {
      // At the limit of queues with settings, accepted jobs must still run.
      adoptQueue(this.jobs.lifecycle, queue, at);
      return this.#attempts.settle(argument, context);
    });
    if (refused !== undefined) return refused;
    const outcome = this.#attempts.fetch(queue, fromPairs(options), command, at, effects);
    // A rejection would claim that the settlements had no effect. The worker gets it from its next command instead.
    return outcome.form === 'rejection' && settlements.length > 0 ? result(ENCODED_NO_MESSAGES) : outcome;
  }

  #run<T>(command: Command, at: Position, effects: Effects, run: (context: BullMQContext) => T): T {
    return this.jobs.queues.runOnQueue(command, at, effects, 'ownFirst', run);
  }

  /** Returns the handler of a command that waits like a transaction if it finds a blocked key, and then runs again. */
  #withKeys<N extends KeyedOperation>(
    name: N,
    handle: (argument: FieldsOf<N>, context: BullMQContext) => OutcomeOf<N> | BlockedKey,
  ) {
    this.#transactions.onKeyAvailable(OPERATIONS[name].number, (command, at, effects) => {
      const outcome = this.#run(command, at, effects, (context) =>
        handle(readArgument(name, command.body) as FieldsOf<N>, context),
      );
      return outcome.form === 'blocked' ? KEY_STILL_BLOCKED : outcome;
    });
    return (argument: FieldsOf<N>, command: Command, at: Position, effects: Effects): OutcomeOf<N> => {
      const outcome = this.#run(command, at, effects, (context) => handle(argument, context));
      return outcome.form === 'blocked' ? this.#transactions.waitForKey(outcome.key, command, at, effects) : outcome;
    };
  }
}
