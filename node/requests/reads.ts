/** Serves reads and session keepalives. They need no log entry, only a read index that a majority has confirmed. */
import { ConcordError } from '../../protocol/errors.js';
import { findOperation, OPERATIONS } from '../../protocol/schema/operations.js';
import { CACHE_SERVICE } from '../../protocol/schema/services/cache.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { Groups } from '../groups/groups.js';
import { type Requester, sendFailure } from '../network/client.js';
import type { Replica } from '../replicas/replica.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';
import { withLeaderHint } from './redirects.js';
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

export class ReadHandler {
  keepaliveCount = 0;
  /** Number of requests that reached no Raft group, because the group is unknown here or the node is not ready. */
  misdirectedCount = 0;
  readonly #groups: Groups;
  readonly #host: ReadHost;
  /** One work budget per operation, so that a flood of expensive listings does not delay cheap reads. */
  readonly #budgetByOperation: ReadonlyMap<number, WorkBudget>;

  constructor(groups: Groups, host: ReadHost) {
    this.#groups = groups;
    this.#host = host;
    const now = () => host.now();
    this.#budgetByOperation = new Map(
      Object.values(OPERATIONS).map(({ number }) => [number, new WorkBudget(now, READ_BURST_MS)]),
    );
  }

  /** Always responds to the client, immediately or later. */
  read(client: Requester, message: MessageOf<'read'>): void {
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
    const start = this.#host.now();
    replica.confirmRead(start + message.deadline_ms, (error) => {
      const traced = client.traceOf(correlation);
      // The member whose confirmation the read waited for: on a leader, the follower that responded last.
      if (traced !== undefined)
        traced.awaitedMember = replica.raft.isLeader ? this.#groups.multiRaft.lastResponder : replica.raft.leader;
      const failure =
        error === null ? this.#serveWithinBudget(replica, client, message) : this.#toReadError(replica, error);
      if (failure !== undefined) reject(failure);
      replica.counts.readLatency.recordMs(this.#host.now() - start);
    });
  }

  /** Sends the read's response, or returns the error that the caller must send instead. */
  #serveWithinBudget(replica: Replica, client: Requester, message: MessageOf<'read'>): ConcordError | undefined {
    const { operation } = message;
    const budget = this.#budgetByOperation.get(operation);
    if (budget?.isExhausted)
      return new ConcordError('OVERLOADED', 'too many concurrent expensive reads: retry shortly');
    const respond = () => replica.serveRead(client, message);
    try {
      this.#groups.readCounts.increment(
        operation,
        (budget?.spend(respond) ?? respond()) ? REQUEST_OUTCOMES.done : REQUEST_OUTCOMES.refused,
      );
      return undefined;
    } catch (error) {
      const { code, message: text } = this.#host.reportException(findOperation(operation)?.name ?? 'a read', error);
      return new ConcordError(code, text, { definite: true });
    }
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
    const routingError = this.#groups.checkRouting(message);
    if (routingError !== undefined) return routingError;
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
