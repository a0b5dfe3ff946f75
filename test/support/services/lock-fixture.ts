/**
 * Fixture for lock tests: a coordination group whose sessions number their own commands and track each command's
 * outcome.
 */
import { encodeCommandEntry, encodeExpireEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import type { Outcome } from '../../../node/engine/service.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { LOCK_LIMITS, type LockLimits } from '../../../node/services/locks/model.js';
import {
  type CoordinationMachine,
  createCoordinationMachine,
  type MachineLimits,
} from '../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import type { ErrorDetails } from '../../../protocol/errors.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import {
  ACQUIRE_PARAMS,
  LOCK_MODES,
  type LockMode,
  lockModeName,
  RELEASE_PARAMS,
  REVOKE_PARAMS,
} from '../../../protocol/schema/services/locks.js';
import { commandEnvelope, responseOf, TestReplica } from './test-replica.js';

/** A lock to request: 'k' for exclusive mode, or 'k:s' with an explicit mode. */
export type LockNameAndMode = string;

export interface AcquireTestOptions {
  readonly owner?: number;
  readonly wait?: number;
  readonly hold?: number;
  readonly delay?: number;
  readonly minHold?: number;
  readonly birth?: number;
  readonly note?: string;
}

/** The state machine of the coordination group `c`. */
export class LockGroup {
  readonly tables: Tables;
  readonly coordination: CoordinationMachine;
  readonly replica: TestReplica;
  /** Outcomes of commands that had to wait, by 'session/sequence number'. */
  readonly waiterOutcomes = new Map<string, Outcome>();
  /** The keys of `settled`, in the order in which the commands settled. */
  readonly settleOrder: string[] = [];

  constructor(limits: Partial<LockLimits> = {}, machineLimits: MachineLimits = {}, version = NEWEST_ENTRY_VERSION) {
    this.tables = new Tables();
    this.coordination = createCoordinationMachine(this.tables, {
      locks: { ...LOCK_LIMITS, ...limits },
      ...machineLimits,
    });
    this.replica = new TestReplica(this.coordination.machine, version);
  }

  get locks() {
    return this.coordination.locks;
  }

  openSession(client = 'cli'): LockSession {
    const applied = this.recordOutcomes(this.replica.run(0, 0, 'session.open', [client, 10_000]));
    return new LockSession(this, responseOf(applied.outcome) as number);
  }

  /** Advances cluster time. */
  wait(ms: number): void {
    this.recordOutcomes(this.replica.advance(ms));
  }

  /** Advances only the wall clock, as an outage does. The first call logs the time from which later calls count. */
  addDowntime(ms: number, isClockReset = false): void {
    const { machine, time } = this.replica;
    const wall = machine.timeline.wallAt(time) || Date.UTC(2026, 0);
    this.recordOutcomes(this.replica.apply(encodeTimestampEntry(wall + ms, isClockReset)));
  }

  /** Expires the sessions, as the leader does when their TTL has passed. */
  expire(...sessions: LockSession[]): void {
    this.recordOutcomes(this.replica.apply(encodeExpireEntry(sessions.map(({ session }) => session))));
  }

  recordOutcomes(applied: ApplyResult): ApplyResult {
    for (const { session, lane, outcome } of applied.settled) {
      this.waiterOutcomes.set(`${session}/${lane}`, outcome);
      this.settleOrder.push(`${session}/${lane}`);
    }
    return applied;
  }

  /** Returns the result of `lock.find`, with holders and waiters formatted as 'session/owner mode'. */
  findLock(name: string): { token: number; holders: string[]; queue: string[] } | null {
    const found = this.replica.query('lock.find', [name]) as unknown[] | null;
    if (found === null) return null;
    const [, token, holders, queue] = found as [string, number, unknown[][], unknown[][]];
    return {
      token,
      holders: holders.map(([session, , owner, mode]) => `${session}/${owner} ${modeLetter(mode)}`),
      queue: queue.map(([session, , owner, mode]) => `${session}/${owner} ${modeLetter(mode)}`),
    };
  }

  /** Returns the non-zero resource usage of locks and semaphores, by the name of the limit. */
  resourceUsage(): Record<string, number> {
    const holdings = Object.entries(this.coordination.machine.resourceUsage());
    const lockUsage = holdings.filter(([name]) => name.startsWith('lock') || name.startsWith('sema'));
    return Object.fromEntries(lockUsage.flatMap(([name, { held }]) => (held > 0 ? [[name, held]] : [])));
  }
}

/** Creates a coordination group with three sessions. */
export function createThreeSessions(version = NEWEST_ENTRY_VERSION): {
  group: LockGroup;
  a: LockSession;
  b: LockSession;
  c: LockSession;
} {
  const group = new LockGroup({}, {}, version);
  return { group, a: group.openSession('anna'), b: group.openSession('bert'), c: group.openSession('cleo') };
}

export class CommandHandle {
  readonly outcome: Outcome | undefined;
  readonly key: string;
  readonly #group: LockGroup;

  constructor(group: LockGroup, applied: ApplyResult) {
    this.#group = group;
    this.outcome = applied.outcome;
    this.key = `${applied.session}/${applied.lane}`;
  }

  /** The command's current outcome: its result value, an error code or 'PENDING'. */
  get status(): unknown {
    return responseOf(this.#currentOutcome);
  }

  /** The fencing token of the first granted lock. */
  get token(): number {
    const grants = this.status as [string, number, number][];
    return grants[0]?.[2] ?? 0;
  }

  get details(): ErrorDetails {
    return this.#currentOutcome?.form === 'rejection' ? this.#currentOutcome.details : {};
  }

  get message(): string {
    return this.#currentOutcome?.form === 'rejection' ? this.#currentOutcome.message : '';
  }

  get #currentOutcome(): Outcome | undefined {
    return this.#group.waiterOutcomes.get(this.key) ?? this.outcome;
  }
}

/** A session that sends commands directly to the state machine. */
export class LockSession {
  readonly session: number;
  lane = 0;
  principal = '';
  readonly #group: LockGroup;

  constructor(group: LockGroup, session: number) {
    this.#group = group;
    this.session = session;
  }

  run<N extends OperationName>(name: N, argument: ArgumentOf<N>): CommandHandle {
    this.lane++;
    const options = { confirmed: this.lane - 1, principal: this.principal };
    const envelope = commandEnvelope('c', this.session, this.lane, name, argument, options);
    return new CommandHandle(
      this.#group,
      this.#group.recordOutcomes(this.#group.replica.apply(encodeCommandEntry(envelope))),
    );
  }

  /** Usage: `acquire('a', 'b:s', {wait: 100})`. Defaults: owner 1, exclusive mode, no waiting. */
  acquire(...spec: (LockNameAndMode | AcquireTestOptions)[]): CommandHandle {
    const options = spec.find((argument): argument is AcquireTestOptions => typeof argument !== 'string') ?? {};
    const { owner = 1, wait = 0, hold = 0, delay = 0, minHold = 0, birth = 0, note = '' } = options;
    const locks = spec
      .filter((argument): argument is LockNameAndMode => typeof argument === 'string')
      .map(parseLockSpec);
    const times = { wait_ms: wait, hold_ms: hold, delay_ms: delay, min_hold_ms: minHold };
    return this.run('lock.acquire', ACQUIRE_PARAMS.toTuple({ owner, locks, birth, note, ...times }));
  }

  release(lock: string, { owner = 1, token = 0, count = 0, unused = false } = {}): CommandHandle {
    return this.run('lock.release', RELEASE_PARAMS.toTuple({ owner, lock, token, times: count, unused }));
  }

  convert(spec: LockNameAndMode, { owner = 1, wait = 0, birth = 0 } = {}): CommandHandle {
    const [lock, mode] = parseLockSpec(spec);
    return this.run('lock.convert', [owner, lock, mode, wait, birth]);
  }

  revoke(lock: string, after = 0, { ignoreDelay = false } = {}): CommandHandle {
    return this.run('lock.revoke', REVOKE_PARAMS.toTuple({ lock, after_ms: after, ignore_delay: ignoreDelay }));
  }

  pollEvents(confirmed = 0, wait = 0): CommandHandle {
    return this.run('lock.news', [confirmed, wait]);
  }

  close(): CommandHandle {
    return this.run('session.close', [this.session]);
  }

  /** Cancels a pending command. */
  cancel({ key }: CommandHandle): unknown {
    const lane = Number(key.split('/')[1]);
    const envelope = commandEnvelope('c', this.session, lane, 'lane.void', []);
    return responseOf(this.#group.recordOutcomes(this.#group.replica.apply(encodeCommandEntry(envelope))).outcome);
  }
}

/** Returns the mode's letter, or '-' for an unknown mode. */
export function modeLetter(mode: unknown): string {
  return lockModeName(mode) ?? '-';
}

function parseLockSpec(spec: LockNameAndMode): [string, number] {
  const [lock = '', mode = 'x'] = spec.split(':');
  return [lock, LOCK_MODES[mode as LockMode]];
}
