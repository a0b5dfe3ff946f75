/** A shard's real state machine, as the caches of a simulation see it. The simulation delivers the messages. */
import { encodeSweepEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import type { CacheNotice, Outcome } from '../../../node/engine/service.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import { CACHE_LINE_LIMITS } from '../../../node/services/cache/limits.js';
import { createShardMachine } from '../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import type { GiveAction, LineGrant, TakeMode } from '../../../protocol/coherence/actions.js';
import type { LineRecord } from '../../../protocol/coherence/cache-line.js';
import { decodeGrant, encodeGive, encodeRecover, encodeTake } from '../../../protocol/coherence/wire.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { HELD_LINE_STATE } from '../../../protocol/schema/services/cache.js';
import { encodeEnvelope } from '../../../protocol/wire/envelope.js';
import { decodeResult, StateMachineGroup } from '../client/machine-group.js';

/** The log index of group `c` that the shard's leader has seen. It is above every session ID of a simulation. */
const COORDINATION_INDEX = 1_000_000;
/** The session that reads keys for the simulation's checks. */
const OBSERVER_SESSION = COORDINATION_INDEX - 1;

/** A message from the shard to a session. Delivery order is not guaranteed. */
export type ShardMessage =
  | { readonly kind: 'grant'; readonly key: string; readonly grant: LineGrant }
  | { readonly kind: 'recall'; readonly key: string; readonly grant: number; readonly to: 'S' | 'I' }
  | {
      readonly kind: 'flushed';
      readonly key: string;
      readonly grant: number;
      readonly version: number;
      readonly backup: number;
    }
  /** The shard rejected the request, or the request timed out. */
  | { readonly kind: 'refused' | 'unanswered'; readonly key: string };

interface WaitingTake {
  readonly session: number;
  readonly lane: number;
  readonly key: string;
}

export class CacheShard {
  readonly #group: StateMachineGroup;
  readonly #notify: (session: number, message: ShardMessage) => void;
  readonly #lastSequenceBySession = new Map<number, number>();
  readonly #endedSessions = new Set<number>();
  #waitingTakes: WaitingTake[] = [];
  /** The backup replicas that the shard has asked to recover cache lines, and that may not have finished. */
  readonly #recoveringBackups = new Set<number>();
  #now_ms = 0;

  /** `sharers_max` is the maximum number of caches that can share one cache line. */
  constructor(notify: (session: number, message: ShardMessage) => void, sharers_max = CACHE_LINE_LIMITS.sharers_max) {
    this.#notify = notify;
    const machine = createShardMachine('s0', new Tables(), { cacheLines: { ...CACHE_LINE_LIMITS, sharers_max } });
    // The simulation has no timers: `advanceTo` appends the ticks.
    this.#group = new StateMachineGroup(machine, { now: () => this.#now_ms, after: () => {} });
    this.#group.onApplied = (applied) => this.#onApplied(applied);
  }

  advanceTo(now_ms: number): void {
    this.#now_ms = now_ms;
    if (this.#group.machine.deadline() <= now_ms) this.#group.applyEntry(encodeTickEntry());
  }

  take(session: number, key: string, mode: TakeMode, backup: number): void {
    if (this.#endedSessions.has(session)) return;
    const { lane, outcome } = this.#run(session, 'line.take', key, encodeTake(mode, backup));
    if (outcome.form === 'pending') this.#waitingTakes.push({ session, lane, key });
    else this.#sendGrant(session, key, outcome);
  }

  /** `sentAt_ms` is the time on the cache's clock at which the cache sent the command. */
  give(session: number, action: GiveAction, sentAt_ms: number): void {
    if (this.#endedSessions.has(session)) return;
    const { key, grant, keep, backupSession: backup, record } = action;
    const { outcome } = this.#run(session, 'line.give', key, encodeGive([action], sentAt_ms));
    const [isAccepted] = decodeResult('line.give', outcome);
    if (isAccepted && keep === 'E')
      this.#notify(session, { kind: 'flushed', key, grant, version: record?.version ?? 0, backup });
  }

  /** Sends the recalls for a request early, before the request is committed to the log. */
  recallEarly(session: number, key: string, mode: TakeMode): void {
    const command = { session, operation: OPERATIONS['line.take'].number, name: key, body: encodeTake(mode, 0) };
    this.#sendNotices(this.#group.machine.predictNotices(command));
  }

  /** A backup replica recovers the cache lines of a failed owner from its records. */
  recover(backup: number, owner: number, records: readonly (readonly [key: string, record: LineRecord])[]): void {
    if (!this.#endedSessions.has(backup))
      this.#run(backup, 'line.recover', '', encodeRecover(owner, true, records, this.#now_ms));
  }

  /** Removes the state of an ended session. */
  sweep(session: number): void {
    this.#endedSessions.add(session);
    this.#waitingTakes = this.#waitingTakes.filter((take) => take.session !== session);
    // Removing an owner can make the shard wait for a backup replica that ended earlier, so a leader checks again.
    for (;;) {
      const ended = [...this.#group.machine.sessions()].filter((known) => this.#endedSessions.has(known));
      if (ended.length === 0) return;
      this.#group.applyEntry(encodeSweepEntry(COORDINATION_INDEX, ended));
    }
  }

  /** Returns the cache lines whose owners have ended, each with the backup replica that must recover it. */
  orphanedLines(): { key: string; owner: number; backup: number }[] {
    return [...this.#recoveringBackups].flatMap((backup) => {
      const [, orphans] = this.#group.read('line.watch', [backup]);
      if (orphans.length === 0) this.#recoveringBackups.delete(backup);
      return orphans.map(([owner, key]) => ({ key, owner, backup }));
    });
  }

  /** Returns the version of a key that the shard has stored. */
  versionOf(key: string): number {
    const [stored] = this.#group.read('line.find', [], key) ?? [];
    if (stored !== undefined) return stored;
    // The shard has no row for a key without a value or a holder. A read through the log does not wait for such a key.
    const [, version] = decodeResult('line.read', this.#run(OBSERVER_SESSION, 'line.read', key, encode([])).outcome);
    return version;
  }

  /** Returns the sessions that own or share a key. */
  holdersOf(key: string): readonly number[] {
    const [, , owner = 0, , sharers = []] = this.#group.read('line.find', [], key) ?? [];
    return owner === 0 ? sharers : [owner];
  }

  /** Returns the sessions that a key depends on: its holders, its waiters and its backup replica (0 for none). */
  sessionsOf(key: string): number[] {
    const [, , , backup = 0] = this.#group.read('line.find', [], key) ?? [];
    const waiters = this.#waitingTakes.filter((take) => take.key === key).map(({ session }) => session);
    return [backup, ...this.holdersOf(key), ...waiters];
  }

  #run(session: number, operationName: OperationName, key: string, body: Buffer): { lane: number; outcome: Outcome } {
    const lane = (this.#lastSequenceBySession.get(session) ?? 0) + 1;
    this.#lastSequenceBySession.set(session, lane);
    const envelope = encodeEnvelope({
      group: this.#group.name,
      session,
      lane,
      confirmed: lane - 1,
      deadline_ms: 5000,
      name: key,
      fence: '',
      principal: '',
      operation: OPERATIONS[operationName].number,
      body,
    });
    return { lane, outcome: this.#group.applyCommand(session, envelope, COORDINATION_INDEX) };
  }

  #onApplied({ settled, notices }: ApplyResult): void {
    for (const { session, lane, outcome } of settled) {
      const take = this.#waitingTakes.find((waiting) => waiting.session === session && waiting.lane === lane);
      this.#waitingTakes = this.#waitingTakes.filter((waiting) => waiting !== take);
      if (take !== undefined) this.#sendGrant(session, take.key, outcome);
    }
    this.#sendNotices(notices);
  }

  #sendGrant(session: number, key: string, outcome: Outcome): void {
    this.#notify(session, { kind: 'grant', key, grant: decodeGrant(decodeResult('line.take', outcome)) });
  }

  #sendNotices(notices: readonly CacheNotice[]): void {
    for (const notice of notices) {
      if ('orphan' in notice) {
        this.#recoveringBackups.add(notice.session);
        continue;
      }
      const [key, grant, keep] = notice.recall;
      this.#notify(notice.session, { kind: 'recall', key, grant, to: keep === HELD_LINE_STATE.I ? 'I' : 'S' });
    }
  }
}
