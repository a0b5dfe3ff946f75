/**
 * Replays a Raft group's committed log on a fresh state machine, and checks the service invariants after every entry.
 * The final state must equal that of the real replicas.
 */
import { decodeEntry, ENTRY_KINDS } from '../../../node/engine/log-entries.js';
import type { CommandPart, LogPosition, Outcome } from '../../../node/engine/service.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import type { WaitQueues } from '../../../node/engine/wait-queues.js';
import { openQueueWaiters } from '../../../node/services/queues/consumers/consumers.js';
import {
  createCoordinationMachine,
  createShardMachine,
  type MachineLimits,
} from '../../../node/state-machine/create-machines.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { COORDINATION_GROUP, routeQueue } from '../../../protocol/schema/routing.js';
import { decodeBatch } from '../../../protocol/schema/services/queues/queue-batches.js';
import type { Envelope } from '../../../protocol/wire/envelope.js';
import { QueueInvariantChecker } from '../../support/services/queue-invariants.js';
import { findExcessWork } from '../../support/services/work-check.js';
import { CacheSessionChecker } from './cache-session-checker.js';
import { FenceChecker } from './fence-checker.js';
import { InvariantViolation } from './invariant-violation.js';
import { type LaneCommand, LaneModel } from './lane-model.js';
import { LockChecker } from './lock-checker.js';
import { RebuildChecker } from './rebuild-checker.js';
import { SemaphoreChecker } from './semaphore-checker.js';
import { WallTimeChecker } from './wall-time-checker.js';

export interface CommittedEntry {
  readonly entry: Buffer;
  readonly at: LogPosition;
  /**
   * True wall-clock time at which the leader created the entry, in ms since 1970, or undefined if it was not observed.
   */
  readonly createdAt: number | undefined;
}

type EntryCheck = (entry: Buffer, at: LogPosition, applied: ApplyResult, commands: readonly LaneCommand[]) => void;

/** Log entries with a lower kind byte belong to the Raft core, not to the state machine. */
const FIRST_APPLICATION_KIND = 16;
const ENQUEUE_OP = OPERATIONS['queue.enqueue'].number;
const TAKE_OP = OPERATIONS['queue.take'].number;
const SIZE_OP = OPERATIONS['queue.size'].number;
const PURGE_OPS: readonly number[] = (['queue.purge', 'queue.clear', 'queue.empty'] as const).map(
  (name) => OPERATIONS[name].number,
);
const VOID_OP = OPERATIONS['lane.void'].number;
const CONFIRM_OP = OPERATIONS['lane.confirm'].number;

/**
 * Applies `entries` to a fresh state machine, and returns its state hash. `shards` is the cluster's shard count.
 * @throws InvariantViolation
 */
export function replayLog(
  group: string,
  entries: readonly CommittedEntry[],
  shards: number,
  limits: MachineLimits = {},
): string {
  const tables = new Tables();
  const fences = new FenceChecker();
  const wallTimes = new WallTimeChecker();
  const queues = new QueueInvariantChecker();
  const endedSessions = new Set<number>();
  let machine: GroupMachine;
  let checkEntry: EntryCheck;
  let checkEnd = () => {};
  if (group === COORDINATION_GROUP) {
    const coordination = createCoordinationMachine(tables, limits);
    const { sessions } = coordination;
    machine = coordination.machine;
    const locks = new LockChecker(tables, machine, sessions);
    const semaphores = new SemaphoreChecker(tables, machine, sessions);
    const cacheSessions = new CacheSessionChecker(sessions);
    let [time, date] = [0, 0];
    checkEntry = (entry, position, applied, commands) => {
      // The timestamp before a revocation runs no timed work, so deadlines are due only as of the previous entry.
      if (entry[0] !== ENTRY_KINDS.deferredDate) [time, date] = [position.time, machine.timeline.dateAt(position.time)];
      const at = { ...position, time, date };
      cacheSessions.onApplied(at, applied);
      locks.onApplied(commands, at, applied);
      semaphores.onApplied(commands, at);
    };
  } else {
    machine = createShardMachine(group, tables, limits);
    const messages = new MessageChecker(tables, machine, (queue) => routeQueue(queue, shards).group === group);
    checkEntry = messages.onApplied;
    checkEnd = () => messages.checkTotals();
  }
  const rebuildChecker = new RebuildChecker(machine, () => {
    return group === COORDINATION_GROUP
      ? createCoordinationMachine(undefined, limits).machine
      : createShardMachine(group, undefined, limits);
  });
  const lanes = new LaneModel(machine);
  for (const { entry, at, createdAt } of entries) {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) continue;
    const applied = machine.applyEntry(entry, at);
    try {
      const excess = findExcessWork(machine, entry, applied);
      if (excess !== undefined) throw new InvariantViolation(excess);
      checkEntry(entry, at, applied, lanes.onApplied(entry, applied));
      queues.onApplied(machine);
      fences.onApplied(entry, applied);
      wallTimes.onApplied(decodeEntry(entry), machine.timeline.dateAt(at.time), createdAt);
      rebuildChecker.onApplied(entry, at);
      const { session, outcome, ended, settled } = applied;
      for (const served of [{ session, outcome }, ...settled])
        if (endedSessions.has(served.session) && served.outcome?.form !== 'rejection')
          throw new InvariantViolation(`a command of session ${served.session} was executed after the session ended`);
      for (const id of ended) endedSessions.add(id);
    } catch (error) {
      if (error instanceof InvariantViolation) error.message = `${error.message} (${group}, entry ${at.index})`;
      throw error;
    }
  }
  checkEnd();
  queues.check(machine);
  return machine.fingerprint();
}

/** The command to which a message was delivered. */
interface MessageRecipient {
  readonly session: number;
  readonly lane: number;
  /** True if the command had to wait. The client must then confirm the delivery explicitly, by its sequence number. */
  readonly waited: boolean;
  confirmed: boolean;
}

/**
 * Checks that every message is either delivered to one command or still queued, and is never redelivered once
 * confirmed.
 */
class MessageChecker {
  readonly #machine: GroupMachine;
  readonly #ownsQueue: (queue: string) => boolean;
  readonly #waiters: WaitQueues;
  /** IDs of the enqueued messages, by queue. */
  readonly #enqueuedIdsByQueue = new Map<string, Set<number>>();
  /**
   * Queues that were purged, so that their messages cannot be counted. Workloads that purge a queue never use
   * `queue.take` on it.
   */
  readonly #purgedQueues = new Set<string>();
  /** The command that received each message. The key includes the body, because IDs are unique only within a queue. */
  readonly #recipientByMessage = new Map<string, MessageRecipient>();

  /** `ownsQueue` returns true if the queue belongs to the shard that is being checked. */
  constructor(tables: Tables, machine: GroupMachine, ownsQueue: (queue: string) => boolean) {
    this.#machine = machine;
    this.#ownsQueue = ownsQueue;
    this.#waiters = openQueueWaiters(tables);
  }

  readonly onApplied = (
    entry: Buffer,
    _at: LogPosition,
    { session, lane, outcome, settled, ended }: ApplyResult,
    commands: readonly LaneCommand[],
  ): void => {
    const command = decodeCommand(entry);
    const { operation, name } = command;
    const isVoid = operation === VOID_OP && outcome?.form === 'rejection' && outcome.code === 'VOID';
    for (const admitted of commands) this.#recordConfirmations(admitted);
    this.#requeueUnconfirmed(
      (item) => ended.includes(item.session) || (isVoid && item.session === session && item.lane === lane),
    );
    if (operation === ENQUEUE_OP && outcome?.form === 'result')
      this.#recordEnqueue(name, Number(decode(outcome.bytes)));
    if (outcome?.form === 'result' && outcome.batch !== undefined) this.#recordBatch(command, outcome.batch.parts);
    if (PURGE_OPS.includes(operation) && outcome?.form === 'result') this.#purgedQueues.add(name);
    // A retry can arrive in the entry that settles the waiting original.
    const waited = settled.some((item) => item.session === session && item.lane === lane);
    if (operation === TAKE_OP) this.#recordDelivery(outcome, { session, lane, waited, confirmed: false });
    for (const item of settled)
      this.#recordDelivery(item.outcome, { session: item.session, lane: item.lane, waited: true, confirmed: false });
    if (ended.length === 0) return;
    for (const { session: waiting } of this.#waiters.all())
      if (ended.includes(waiting))
        throw new InvariantViolation(`session ${waiting} has ended but still waits for a message`);
  };

  /** Checks that every enqueued message was delivered or is still queued. @throws InvariantViolation */
  checkTotals(): void {
    let [enqueued, remaining] = [0, 0];
    for (const [queue, ids] of this.#enqueuedIdsByQueue) {
      if (this.#purgedQueues.has(queue)) continue;
      const size = this.#machine.read(SIZE_OP, encode([]), queue);
      enqueued += ids.size;
      remaining += size.form === 'result' ? Number(decode(size.bytes)) : Number.NaN;
    }
    const delivered = this.#recipientByMessage.size;
    if (enqueued - delivered !== remaining)
      throw new InvariantViolation(
        `${enqueued} messages were enqueued, but ${delivered} were delivered and ${remaining} remain`,
      );
  }

  #recordBatch({ body }: CommandFields, parts: readonly CommandPart[]): void {
    const { queues = [], commands = [] } = decodeBatch(body) ?? {};
    for (const [i, [queue, operation]] of commands.entries()) {
      const outcome = parts[i]?.outcome;
      if (operation === ENQUEUE_OP && outcome?.form === 'result')
        this.#recordEnqueue(queues[queue] ?? '', Number(decode(outcome.bytes)));
    }
  }

  #recordEnqueue(queue: string, id: number): void {
    if (!this.#ownsQueue(queue))
      throw new InvariantViolation(`message ${id} of ${queue || 'default'} was stored in the wrong shard`);
    const ids = this.#enqueuedIdsByQueue.get(queue) ?? new Set();
    this.#enqueuedIdsByQueue.set(queue, ids.add(id));
  }

  #recordConfirmations({ session, confirmed, operation, body, hasSucceeded }: LaneCommand): void {
    const named = operation === CONFIRM_OP && hasSucceeded ? (decode(body) as [number[]])[0] : [];
    for (const item of this.#recipientByMessage.values())
      if (item.session === session && (named.includes(item.lane) || (!item.waited && item.lane <= confirmed)))
        item.confirmed = true;
  }

  #requeueUnconfirmed(shouldRequeue: (recipient: MessageRecipient) => boolean): void {
    for (const [message, recipient] of this.#recipientByMessage)
      if (!recipient.confirmed && shouldRequeue(recipient)) this.#recipientByMessage.delete(message);
  }

  #recordDelivery(outcome: Outcome | undefined, to: MessageRecipient): void {
    const message: unknown = outcome?.form === 'result' ? decode(outcome.bytes) : null;
    if (!Array.isArray(message)) return;
    const [id, body] = message as unknown[];
    // Cache commands also wait in this shard, but their results are not messages.
    if (!Buffer.isBuffer(body)) return;
    const key = `${id} ${body.toString('latin1')}`;
    const other = this.#recipientByMessage.get(key);
    if (other === undefined) this.#recipientByMessage.set(key, to);
    else if (other.session !== to.session || other.lane !== to.lane)
      throw new InvariantViolation(
        `message ${id} was delivered to both ${other.session}/${other.lane} and ${to.session}/${to.lane}`,
      );
  }
}

type CommandFields = Pick<Envelope, 'operation' | 'body' | 'name'>;

const NO_COMMAND: CommandFields = { operation: 0, body: Buffer.alloc(0), name: '' };

function decodeCommand(entry: Buffer): CommandFields {
  const decoded = decodeEntry(entry);
  return decoded !== undefined && 'envelope' in decoded ? decoded.envelope : NO_COMMAND;
}
