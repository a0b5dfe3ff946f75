/** Serves reads and session keepalives. They need no log entry, only a read index that a majority has confirmed. */
import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import { findOperation, OPERATIONS } from '../../protocol/schema/operations.js';
import { CACHE_SERVICE } from '../../protocol/schema/services/cache.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { ReadStep } from '../engine/service.js';
import { isLargeValue, type Requester, sendFailure } from '../network/client.js';
import { serveAgain } from '../network/serve-again.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import type { GroupMachine } from '../state-machine/group-machine.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';
import { screenReply } from './chunk-screening.js';
import { withLeaderHint } from './redirects.js';
import { checkRetired } from './version-check.js';
import { WorkBudget } from './work-budget.js';

const LINE_WATCH = CACHE_SERVICE.operations['line.watch'].number;

/** How long a keepalive can wait for a majority to confirm the leader. */
const KEEPALIVE_WAIT_MS_MAX = 5000;

/** Longest time that the node spends on consecutive reads of one operation before it rejects further ones. */
const READ_BURST_MS = 100;

export interface ReadHost {
  now(): number;
  notLeaderError(replica: Replica): ConcordError;
  /** Reports an exception, and returns the error for the request that caused it. */
  reportException(what: string, error: unknown): ConcordError;
}

interface ActiveRead {
  readonly client: Requester;
  readonly message: MessageOf<'read'>;
  readonly startedAt: number;
  /** The next step of a long listing, and the state machine that the step reads. */
  next?: { readonly resume: ReadStep; readonly machine: GroupMachine };
}

export class ReadHandler {
  keepaliveCount = 0;
  /** Number of requests that reached no Raft group, because the group is unknown here or the node is not ready. */
  misdirectedCount = 0;
  readonly #groups: Groups;
  readonly #host: ReadHost;
  readonly #scheduler: Pick<Scheduler, 'after'>;
  /** One work budget per operation, so that a flood of expensive listings does not delay cheap reads. */
  readonly #budgetByOperation: ReadonlyMap<number, WorkBudget>;

  constructor(groups: Groups, host: ReadHost, scheduler: Pick<Scheduler, 'after'>) {
    this.#groups = groups;
    this.#host = host;
    this.#scheduler = scheduler;
    const now = () => host.now();
    this.#budgetByOperation = new Map(
      Object.values(OPERATIONS).map(({ number }) => [number, new WorkBudget(now, READ_BURST_MS)]),
    );
  }

  /** Always responds to the client, immediately or later. */
  read(client: Requester, message: MessageOf<'read'>): void {
    this.#confirmAndServe({ client, message, startedAt: this.#host.now() });
  }

  /** Runs for each step of a read, because the replica can stop, move or load a snapshot between two steps. */
  #confirmAndServe(read: ActiveRead): void {
    const { client, message, startedAt } = read;
    const { correlation, operation, group } = message;
    const replica = this.#groups.replica(group);
    if (replica === undefined) {
      this.misdirectedCount++;
      sendFailure(client, correlation, new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`));
      return;
    }
    const reject = (error: ConcordError) => {
      this.#groups.readCounts.increment(operation, REQUEST_OUTCOMES.failed);
      sendFailure(client, correlation, error);
    };
    const invalid = this.#checkRead(replica, message);
    if (invalid !== undefined) {
      reject(invalid);
      return;
    }
    screenReply(client, correlation, message, replica);
    replica.confirmRead(startedAt + message.deadline_ms, (error) => {
      const traced = client.traceOf(correlation);
      // The member whose confirmation the read waited for: on a leader, the follower that responded last.
      if (traced !== undefined)
        traced.awaitedMember = replica.raft.isLeader ? this.#groups.multiRaft.lastResponder : replica.raft.leader;
      const status = error === null ? this.#serveWithinBudget(replica, read) : this.#toReadError(replica, error);
      if (status === 'unfinished') {
        // Paying off the work first leaves the budget's burst to new reads.
        this.#scheduler.after(this.#budgetByOperation.get(operation)?.debt_ms ?? 0, () => this.#confirmAndServe(read));
        return;
      }
      if (status !== 'sent') reject(status);
      replica.counts.readLatency.recordMs(this.#host.now() - startedAt);
    });
  }

  /** Runs the read's next step, or returns the error that the caller must send instead. */
  #serveWithinBudget(replica: Replica, read: ActiveRead): ConcordError | 'sent' | 'unfinished' {
    const { operation, deadline_ms } = read.message;
    const budget = this.#budgetByOperation.get(operation);
    if (read.next !== undefined && this.#host.now() >= read.startedAt + deadline_ms)
      return new ConcordError('DEADLINE', 'the listing timed out: use a longer prefix or a longer timeout');
    if (budget?.isExhausted)
      return read.next === undefined
        ? new ConcordError('OVERLOADED', 'too many concurrent expensive reads: retry shortly')
        : 'unfinished';
    const runStep = () => this.#runStep(replica, read);
    try {
      return budget?.spend(runStep) ?? runStep();
    } catch (error) {
      const { code, message: text } = this.#host.reportException(findOperation(operation)?.name ?? 'a read', error);
      return new ConcordError(code, text, { definite: true });
    }
  }

  #runStep(replica: Replica, read: ActiveRead): 'sent' | 'unfinished' {
    const { client, message, next } = read;
    const { machine } = replica;
    // If a snapshot has replaced the state machine, the read starts again.
    const outcome = replica.readState(message, next?.machine === machine ? next.resume : undefined);
    if (outcome.form === 'rejection' && outcome.resume !== undefined) {
      read.next = { resume: outcome.resume, machine };
      return 'unfinished';
    }
    // The connection that reads `line.watch` receives the cache's recalls, so a wrapper must not replace it.
    const canDefer = outcome.form === 'result' && isLargeValue(outcome.bytes) && message.operation !== LINE_WATCH;
    if (canDefer && client.mustDefer?.(outcome.bytes)) {
      this.#readAgain(read);
      return 'sent';
    }
    const isDone = replica.respondToRead(client, message, outcome);
    this.#groups.readCounts.increment(message.operation, isDone ? REQUEST_OUTCOMES.done : REQUEST_OUTCOMES.refused);
    return 'sent';
  }

  #readAgain({ client, message, startedAt }: ActiveRead): void {
    serveAgain(client, (paced) => this.#confirmAndServe({ client: paced, message, startedAt }));
  }

  keepalive(client: Requester, { correlation, session }: MessageOf<'keepalive'>): void {
    this.keepaliveCount++;
    const { coordination, sessionExpirer } = this.#groups;
    sessionExpirer.keepalive(session, this.#host.now() + KEEPALIVE_WAIT_MS_MAX, (error) => {
      if (error === null) client.respond({ kind: 'answer', correlation, value: true });
      else
        sendFailure(
          client,
          correlation,
          withLeaderHint(error, () => this.#host.notLeaderError(coordination)),
        );
    });
  }

  #checkRead(replica: Replica, message: MessageOf<'read'>): ConcordError | undefined {
    if (!this.#groups.isMemberOf(replica)) return this.#host.notLeaderError(replica);
    const error = checkRetired(message.operation) ?? this.#groups.checkRouting(message);
    if (error !== undefined) return error;
    // Only the leader pushes later recalls to a cache, so `line.watch` must go to the leader.
    if (message.operation === LINE_WATCH && !replica.raft.isLeader) return this.#host.notLeaderError(replica);
    // A read with a fencing token must be a log entry, so that all later commands see the token.
    return message.fence === ''
      ? undefined
      : new ConcordError('INVALID', 'a read with a fencing token must be sent as a command in a session');
  }

  /** Any replica can serve the read once there is a leader again, so the client is not redirected. */
  #toReadError(replica: Replica, error: ConcordError): ConcordError {
    if (error.code !== 'NOT_LEADER') return error;
    const redirect = this.#host.notLeaderError(replica);
    return redirect.code === 'NO_LEADER'
      ? redirect
      : new ConcordError('RETRY', 'the leader changed while the read was waiting: retry the read');
  }
}
