/** A replica that is built anew from all committed entries: it has to end in the same state as the others, and no promise may be broken on the way. */
import { decodeEntry } from '../../node/services/entry.js';
import type { ApplyResult, GroupMachine } from '../../node/services/group-machine.js';
import type { LogPosition, Outcome } from '../../node/services/machine.js';
import { createCoordinationMachine, createShardMachine, type MachineLimits } from '../../node/services/machines.js';
import { openQueueWaiters } from '../../node/services/queues/queues.js';
import { Tables } from '../../node/services/tables.js';
import type { WaitQueues } from '../../node/services/waiters.js';
import { decode, encode } from '../../protocol/codec.js';
import type { Envelope } from '../../protocol/envelope.js';
import { COORDINATION_GROUP, routeQueue } from '../../protocol/groups.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { DateWatch } from './date-watch.js';
import { FenceWatch } from './fence-watch.js';
import { LivingCaches } from './living-caches.js';
import { LockWatch } from './lock-watch.js';
import { BrokenPromise } from './promise.js';
import { Rebuilt } from './rebuilt.js';
import { SemaphoreWatch } from './semaphore-watch.js';

/** A committed entry. */
export interface CommittedEntry {
  readonly entry: Buffer;
  readonly at: LogPosition;
  /** The true date at which its leader made the entry, ms since 1970; undefined if that was not seen. */
  readonly made: number | undefined;
}

type Look = (entry: Buffer, at: LogPosition, applied: ApplyResult) => void;

/** Entries of lower kinds belong to the core. */
const FIRST_APPLICATION_KIND = 16;
const ENQUEUE = OPERATIONS['queue.enqueue'].number;
const TAKE = OPERATIONS['queue.take'].number;
const SIZE = OPERATIONS['queue.size'].number;
const PURGES: readonly number[] = [OPERATIONS['queue.purge'].number, OPERATIONS['queue.clear'].number];
const VOID = OPERATIONS['lane.void'].number;
const CONFIRM = OPERATIONS['lane.confirm'].number;

/** The fingerprint of a group after it has applied `entries`, in a cluster with that many shards. @throws BrokenPromise when a promise was broken on the way */
export function replay(
  group: string,
  entries: readonly CommittedEntry[],
  shards: number,
  limits: MachineLimits = {},
): string {
  const tables = new Tables();
  const fences = new FenceWatch();
  const dates = new DateWatch();
  const over = new Set<number>();
  let machine: GroupMachine;
  let look: Look;
  let end = () => {};
  if (group === COORDINATION_GROUP) {
    const coordination = createCoordinationMachine(tables, limits);
    const { sessions } = coordination;
    machine = coordination.machine;
    const locks = new LockWatch(tables, machine, sessions);
    const semaphores = new SemaphoreWatch(tables, machine, sessions);
    const living = new LivingCaches(sessions);
    look = (entry, at, applied) => {
      living.applied(at, applied);
      locks.applied(at, applied);
      semaphores.applied(entry, at, applied);
    };
  } else {
    machine = createShardMachine(group, tables, limits);
    const messages = new MessageWatch(tables, machine, (queue) => routeQueue(queue, shards).group === group);
    look = messages.applied;
    end = () => messages.end();
  }
  const rebuilt = new Rebuilt(machine, () => {
    return group === COORDINATION_GROUP
      ? createCoordinationMachine(undefined, limits).machine
      : createShardMachine(group, undefined, limits);
  });
  for (const { entry, at, made } of entries) {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) continue;
    const applied = machine.applyEntry(entry, at);
    try {
      look(entry, at, applied);
      fences.applied(entry, applied);
      dates.applied(decodeEntry(entry), machine.timeline.dateAt(at.time), made);
      rebuilt.applied(entry, at);
      const { session, outcome, ended, settled } = applied;
      for (const served of [{ session, outcome }, ...settled])
        if (over.has(served.session) && served.outcome?.form !== 'refusal')
          throw new BrokenPromise(`a command of session ${served.session} was executed after the session ended`);
      for (const one of ended) over.add(one);
    } catch (error) {
      if (error instanceof BrokenPromise) error.message = `${error.message} (${group}, entry ${at.index})`;
      throw error;
    }
  }
  end();
  return machine.fingerprint();
}

/** The command that got a message. */
interface Holder {
  readonly session: number;
  readonly lane: number;
  /** True when the command had to wait: then the message is confirmed by the command's number. */
  readonly waited: boolean;
  confirmed: boolean;
}

/** Checks that every message is either with one command or still in its queue, and that a confirmed one is never given to another. */
class MessageWatch {
  readonly #machine: GroupMachine;
  readonly #isHere: (queue: string) => boolean;
  readonly #waiters: WaitQueues;
  /** Ids of messages, by queue. */
  readonly #enqueued = new Map<string, Set<number>>();
  /** Queues whose messages cannot be counted. Workloads that purge a queue never use `queue.take` on it. */
  readonly #purged = new Set<string>();
  /** Messages of two queues may have the same id, but not the same body. */
  readonly #holders = new Map<string, Holder>();

  /** `isHere`: true when this is the shard of that queue. */
  constructor(tables: Tables, machine: GroupMachine, isHere: (queue: string) => boolean) {
    this.#machine = machine;
    this.#isHere = isHere;
    this.#waiters = openQueueWaiters(tables);
  }

  readonly applied = (
    entry: Buffer,
    _at: LogPosition,
    { session, lane, outcome, settled, ended }: ApplyResult,
  ): void => {
    const command = commandIn(entry);
    const { operation, name } = command;
    const isVoid = operation === VOID && outcome?.form === 'refusal' && outcome.code === 'VOID';
    this.#confirm(command);
    this.#giveBack((one) => ended.includes(one.session) || (isVoid && one.session === session && one.lane === lane));
    if (operation === ENQUEUE && outcome?.form === 'result') this.#enqueue(name, Number(decode(outcome.bytes)));
    if (PURGES.includes(operation) && outcome?.form === 'result') this.#purged.add(name);
    if (operation === TAKE) this.#give(outcome, { session, lane, waited: false, confirmed: false });
    for (const one of settled)
      this.#give(one.outcome, { session: one.session, lane: one.lane, waited: true, confirmed: false });
    if (ended.length === 0) return;
    for (const { session: waiting } of this.#waiters.all())
      if (ended.includes(waiting))
        throw new BrokenPromise(`session ${waiting} has ended but still waits for a message`);
  };

  /** @throws BrokenPromise */
  end(): void {
    let [enqueued, left] = [0, 0];
    for (const [queue, ids] of this.#enqueued) {
      if (this.#purged.has(queue)) continue;
      const size = this.#machine.read(SIZE, encode([]), queue);
      enqueued += ids.size;
      left += size.form === 'result' ? Number(decode(size.bytes)) : Number.NaN;
    }
    const taken = this.#holders.size;
    if (enqueued - taken !== left)
      throw new BrokenPromise(`${enqueued} messages were enqueued, but ${taken} were delivered and ${left} remain`);
  }

  #enqueue(queue: string, id: number): void {
    if (!this.#isHere(queue))
      throw new BrokenPromise(`message ${id} of ${queue || 'default'} was stored in the wrong shard`);
    const ids = this.#enqueued.get(queue) ?? new Set();
    this.#enqueued.set(queue, ids.add(id));
  }

  #confirm({ session, confirmed, operation, body }: Confirming): void {
    const named = operation === CONFIRM ? (decode(body) as [number[]])[0] : [];
    for (const one of this.#holders.values())
      if (one.session === session && (named.includes(one.lane) || (!one.waited && one.lane <= confirmed)))
        one.confirmed = true;
  }

  #giveBack(goes: (holder: Holder) => boolean): void {
    for (const [message, holder] of this.#holders) if (!holder.confirmed && goes(holder)) this.#holders.delete(message);
  }

  #give(outcome: Outcome | undefined, to: Holder): void {
    const message: unknown = outcome?.form === 'result' ? decode(outcome.bytes) : null;
    if (!Array.isArray(message)) return;
    const [id, body] = message as unknown[];
    // Commands of caches wait in the same shard too, but they get no message.
    if (!Buffer.isBuffer(body)) return;
    const key = `${id} ${body.toString('latin1')}`;
    const other = this.#holders.get(key);
    if (other === undefined) this.#holders.set(key, to);
    else if (other.session !== to.session || other.lane !== to.lane)
      throw new BrokenPromise(
        `message ${id} was delivered to both ${other.session}/${other.lane} and ${to.session}/${to.lane}`,
      );
  }
}

type Confirming = Pick<Envelope, 'session' | 'confirmed' | 'operation' | 'body' | 'name'>;

const NO_COMMAND: Confirming = { session: 0, confirmed: 0, operation: 0, body: Buffer.alloc(0), name: '' };

function commandIn(entry: Buffer): Confirming {
  const decoded = decodeEntry(entry);
  return decoded !== undefined && 'envelope' in decoded ? decoded.envelope : NO_COMMAND;
}
