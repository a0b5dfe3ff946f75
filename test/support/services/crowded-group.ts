/** A real state machine with its declared limits, and with as many sessions as thousands of waiting commands need. */
import {
  encodeCommandEntry,
  encodeExpireEntry,
  encodeFirstCommandEntry,
  encodeRevokeEntries,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../node/engine/log-entries.js';
import type { LogPosition } from '../../../node/engine/service.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { batchSessions } from '../../../node/replication/leader/session-batches.js';
import { createCoordinationMachine, createShardMachine } from '../../../node/state-machine/create-machines.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import type { Permission } from '../../../protocol/schema/primitives/permissions.js';
import { commandEnvelope, responseOf } from './test-replica.js';

/** An index of group `c` that is above all session IDs. */
const COORDINATION_INDEX = 2 ** 40;
export const FIRST_ENTRY = encodeTimestampEntry(Date.UTC(2030, 0, 1), false);

export class CrowdedGroup {
  readonly machine: GroupMachine;
  /** Wraps the application of each log entry, for example to measure it. */
  aroundEntry = (apply: () => ApplyResult, _entry: Buffer, _position: LogPosition) => apply();
  readonly #version: number;
  #index = 0;
  #time = 0;
  readonly #lastLaneBySession = new Map<number, number>();

  constructor(name: 'c' | 's0', shardCount?: number, version = NEWEST_ENTRY_VERSION) {
    this.#version = version;
    this.machine =
      name === 'c'
        ? createCoordinationMachine().machine
        : createShardMachine(name, undefined, {}, undefined, undefined, undefined, shardCount);
    this.apply(FIRST_ENTRY);
  }

  apply(entry: Buffer): ApplyResult {
    const position = { index: ++this.#index, term: 1, time: this.#time, version: this.#version };
    return this.aroundEntry(() => this.machine.applyEntry(entry, position), entry, position);
  }

  openSession(): number {
    if (this.machine.group === 'c')
      this.apply(encodeCommandEntry(commandEnvelope('c', 0, 0, 'session.open', ['crowd', 60_000])));
    else this.#index++;
    return this.#index;
  }

  /** Runs a command, and returns its decoded result, its error code, or 'PENDING'. `name` is its queue or key. */
  run<N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = '', fence = ''): unknown {
    const lane = (this.#lastLaneBySession.get(session) ?? 0) + 1;
    this.#lastLaneBySession.set(session, lane);
    const options = { name, fence, confirmed: lane - 1 };
    const envelope = commandEnvelope(this.machine.group, session, lane, operation, argument, options);
    const isFirst = !this.machine.hasLane(session);
    const entry = isFirst ? encodeFirstCommandEntry(COORDINATION_INDEX, envelope) : encodeCommandEntry(envelope);
    return responseOf(this.apply(entry).outcome);
  }

  /** Calls `send` for `count` commands, which must all wait, in new sessions. Returns those sessions. */
  addWaiters(count: number, send: (session: number, i: number) => unknown, perSession = 500): number[] {
    const sessions = Array.from({ length: Math.ceil(count / perSession) }, () => this.openSession());
    for (let i = 0; i < count; i++) {
      const response = send(sessions[i % sessions.length] as number, i);
      if (response !== 'PENDING') throw new Error(`command ${i} did not wait: ${response}`);
    }
    return sessions;
  }

  /** Cancels each command of the sessions with its own log entry, oldest first in each session. */
  cancelAll(sessions: readonly number[]): void {
    for (const session of sessions)
      for (let lane = 1; lane <= (this.#lastLaneBySession.get(session) ?? 0); lane++)
        this.apply(encodeCommandEntry(commandEnvelope(this.machine.group, session, lane, 'lane.void', [])));
  }

  endSessions(sessions: readonly number[]): ApplyResult {
    const isShard = this.machine.group !== 'c';
    return this.apply(isShard ? encodeSweepEntry(COORDINATION_INDEX, sessions) : encodeExpireEntry(sessions));
  }

  /** Ends the sessions in as many log entries as a leader would. */
  endSessionsInBatches(sessions: readonly number[]): void {
    for (const batch of batchSessions(sessions, this.machine)) this.endSessions(batch);
  }

  revokePermissions(sessions: readonly number[], rights: readonly Permission[] = []): void {
    for (const entry of encodeRevokeEntries([{ rights, sessions }])) this.apply(entry);
  }

  /** Advances cluster time without a log entry. */
  skip(ms: number): void {
    this.#time += ms;
  }

  /** Advances cluster time, and applies ticks until nothing is due. */
  pass(ms: number): void {
    this.#time += ms;
    while (this.machine.deadline(this.#time) <= this.#time) this.apply(encodeTickEntry());
  }
}
