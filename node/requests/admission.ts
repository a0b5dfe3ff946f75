/**
 * Makes commands wait on the leader while its log is full or its disk needs a checkpoint. A refusal would make the
 * client upload the command again, together with all that it has sent since.
 */
import { ConcordError } from '../../protocol/errors.js';
import { OPERATIONS, traitsOf } from '../../protocol/schema/operations.js';
import { type BatchedCommand, decodeBatch, VOID_COMMAND } from '../../protocol/schema/services/queues/queue-batches.js';
import { decodeEnvelope } from '../../protocol/wire/envelope.js';
import type { Requester } from '../network/client.js';
import type { Replica } from '../replication/replicas/replica.js';
import { AdmissionQueue, type Turn } from './admission-queue.js';

/**
 * A client is told to send less if this fraction of the log backlog, about one commit, was admitted while its command
 * waited. Any command can wait for less. Reporting that would leave the shard to clients that ignore the reports.
 */
const REPORTED_BACKLOG_FRACTION = 1 / 2;
const DISK_POLL_INTERVAL_MS = 20;
/** Checkpoints can be blocked, and a command that waited longer would hold up the deletions of its session. */
const DISK_WAIT_MS_MAX = 5000;

export interface AdmittedCommand {
  readonly client: Requester;
  readonly correlation: number;
  readonly replica: Replica;
  readonly bytes: Buffer;
  /** Monotonic times in ms. */
  readonly arrivedAt: number;
  readonly deadline: number;
}

export interface AdmissionHost<C> {
  /** Proposes, parks or rejects the command. Returns false if `canWait` and the command must wait for the disk. */
  tryAdmit(command: C, canWait: boolean): boolean;
  /** Fails the command and consumes its sequence number, so that the later commands of its session can run. */
  cancel(command: C, error: ConcordError): void;
}

export class AdmissionControl<C extends AdmittedCommand> {
  /** The number of commands that have had to wait. */
  delayedCount = 0;
  readonly #host: AdmissionHost<C>;
  readonly #queues = new Map<Replica, AdmissionQueue<C>>();
  #unblockAt = Number.POSITIVE_INFINITY;

  constructor(host: AdmissionHost<C>) {
    this.#host = host;
  }

  /** The monotonic time at which `serve` must be called. It must also be called after entries were applied. */
  get deadline(): number {
    return this.#unblockAt;
  }

  get isIdle(): boolean {
    return this.#queues.size === 0 && this.#unblockAt === Number.POSITIVE_INFINITY;
  }

  mustWait({ replica, client }: C): boolean {
    return replica.isLogFull || (this.#queues.get(replica)?.precedes(client) ?? false);
  }

  add(command: C, end?: 'front'): void {
    const { replica, client, correlation, bytes } = command;
    const queue = this.#queues.get(replica) ?? new AdmissionQueue<C>();
    this.#queues.set(replica, queue);
    queue.add(command, end);
    this.delayedCount++;
    client.chargeWaiting?.(correlation, bytes.length);
  }

  /** Removes and returns the commands of a connection. */
  removeAll(client: Requester): C[] {
    return [...this.#queues.values()].flatMap((queue) => queue.removeAll(client));
  }

  serve(now: number): void {
    if (this.#queues.size === 0 && this.#unblockAt > now) return;
    const isUnblockDue = now >= this.#unblockAt;
    if (isUnblockDue) this.#unblockAt = Number.POSITIVE_INFINITY;
    const admit = (command: C, waitedBytes: number) => this.#admit(command, waitedBytes, now);
    for (const [replica, queue] of this.#queues) {
      if (isUnblockDue) queue.unblock();
      while (!replica.isLogFull && queue.serveNext(admit));
      if (queue.hasBlocked) this.#unblockAt = Math.min(this.#unblockAt, now + DISK_POLL_INTERVAL_MS);
      if (queue.size === 0) this.#queues.delete(replica);
    }
  }

  #admit(command: C, waitedBytes: number, now: number): Turn {
    const { client, correlation, replica, bytes, arrivedAt, deadline } = command;
    const waited_ms = now - arrivedAt;
    // A command that would be applied after its caller has given up only delays those whose callers still wait.
    const isLate = deadline - now < Math.min(waited_ms, replica.backlog.latency_ms);
    if (isLate && replica.raft.isLeader && onlyAddsJobs(decodeEnvelope(bytes))) {
      client.reportDelay?.(correlation);
      this.#host.cancel(command, lateError(replica, waited_ms));
      return 'dropped';
    }
    const canWait = waited_ms < DISK_WAIT_MS_MAX && now < deadline;
    if (!this.#host.tryAdmit({ ...command, deadline: deadline + waited_ms }, canWait)) return 'blocked';
    if (waitedBytes >= REPORTED_BACKLOG_FRACTION * replica.backlogBytes_max) client.reportDelay?.(correlation);
    return 'admitted';
  }
}

/** Clients repeat other commands, such as acks, until they have run, so dropping those would only multiply them. */
function onlyAddsJobs({ operation, body }: BatchedCommand): boolean {
  if (operation !== OPERATIONS['queue.batch'].number) return traitsOf(operation).addsJobs === true;
  const { commands = [] } = decodeBatch(body) ?? {};
  return commands.every(([, member]) => traitsOf(member).addsJobs || member === VOID_COMMAND.operation);
}

function lateError({ raft }: Replica, waited_ms: number): ConcordError {
  return new ConcordError(
    'DEADLINE',
    `Raft group ${raft.id} is overloaded: the command waited ${Math.round(waited_ms)} ms for its turn and did not take effect; lower the rate, or raise the timeout`,
  );
}
