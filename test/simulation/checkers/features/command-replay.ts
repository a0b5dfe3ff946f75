/**
 * Replays the committed log of a Raft group and lists its successful commands, as the reference for the feature checks.
 */

import { decodeEntry } from '../../../../node/engine/log-entries.js';
import type { Outcome } from '../../../../node/engine/service.js';
import {
  createCoordinationMachine,
  createShardMachine,
  type MachineLimits,
} from '../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import {
  type ArgumentOf,
  findOperation,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { toMemberSequence } from '../../../../protocol/schema/services/key-batches.js';
import type { Envelope } from '../../../../protocol/wire/envelope.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CommittedEntry } from '../log-replay.js';
import { acksOfWork, workAsConsume } from './work-command.js';

/** Log entries with a lower kind number belong to the Raft core. */
const FIRST_APPLICATION_KIND = 16;

/** The index and timestamps of a log entry. */
export interface LogPoint {
  readonly index: number;
  /** Cluster time, ms. */
  readonly time: number;
  /** The Raft group's wall-clock time, in ms. */
  readonly wallTime: number;
  /** The true wall-clock time at which the leader created the entry, in ms since 1970. Undefined if not observed. */
  readonly createdAt: number | undefined;
  /** The version of the state machine rules that was active for the entry. Undefined means the newest version. */
  readonly rules?: number;
}

/**
 * A command that succeeded. `at` is the log entry that produced its result, which for a blocking command can be a later
 * entry.
 */
export type CompletedCommand = {
  [N in OperationName]: {
    readonly operation: N;
    /** The name of the queue or key. */
    readonly name: string;
    readonly session: number;
    readonly argument: ArgumentOf<N>;
    readonly result: ResultOf<N>;
    readonly at: LogPoint;
  };
}[OperationName];

/** Called after each log entry with the commands that succeeded in that entry. */
export type ReplayVisitor = (at: LogPoint, completed: readonly CompletedCommand[], machine: GroupMachine) => void;

/** Returns each successful command once, in log order, however often it was retried. */
export function replayCommands(
  group: string,
  entries: readonly CommittedEntry[],
  limits: MachineLimits,
  visit?: ReplayVisitor,
): CompletedCommand[] {
  const machine =
    group === COORDINATION_GROUP
      ? createCoordinationMachine(undefined, limits).machine
      : createShardMachine(group, undefined, limits);
  const commands = new Map<string, Envelope>();
  const completedKeys = new Set<string>();
  const allCompleted: CompletedCommand[] = [];
  for (const { entry, at: position, createdAt } of entries) {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) continue;
    const applied = machine.applyEntry(entry, position);
    const { index, time } = position;
    const at = { index, time, wallTime: machine.timeline.dateAt(time), createdAt, rules: machine.rules.version };
    const decoded = decodeEntry(entry);
    const entryKey = `${applied.session}/${applied.lane}`;
    // A `lane.void` reuses the sequence number of the command that it cancels, and can return that command's result.
    if (decoded !== undefined && 'envelope' in decoded && !(commands.has(entryKey) && isVoid(decoded.envelope)))
      commands.set(entryKey, decoded.envelope);
    const completed: CompletedCommand[] = [];
    const own = commands.get(entryKey);
    for (const [member, part] of own === undefined ? [] : membersOf(own, applied.outcome))
      if (part?.form === 'pending') commands.set(`${member.session}/${member.lane}`, member);
    // A `queue.work` acks its jobs when it runs, even if it then waits.
    if (own !== undefined && applied.outcome?.form !== 'rejection' && !completedKeys.has(`${entryKey} acks`)) {
      completedKeys.add(`${entryKey} acks`);
      completed.push(...acksOfWork(own, at));
    }
    for (const { session, lane, outcome } of [applied, ...applied.settled]) {
      const key = `${session}/${lane}`;
      const command = commands.get(key);
      if (command === undefined || outcome?.form !== 'result' || completedKeys.has(key)) continue;
      completedKeys.add(key);
      completed.push(...toCompletedCommands(command, outcome, at).map(workAsConsume));
    }
    visit?.(at, completed, machine);
    allCompleted.push(...completed);
  }
  return allCompleted;
}

/** A new leader can reject `queue.redrive_page` for a moment, and the library then sends `queue.redrive`. */
export function isRedrive(operation: OperationName): operation is 'queue.redrive_page' | 'queue.redrive' {
  return operation === 'queue.redrive_page' || operation === 'queue.redrive';
}

/** Runs a read of a queue on the replayed state machine. @throws InvariantViolation if it is rejected */
export function readMachine<N extends OperationName>(
  machine: GroupMachine,
  queue: string,
  name: N,
  argument: ArgumentOf<N>,
): ResultOf<N> {
  const outcome = machine.read(OPERATIONS[name].number, encode(argument), queue);
  if (outcome.form !== 'result') throw new InvariantViolation(`${name} on ${queue} was rejected`);
  return decode(outcome.bytes) as ResultOf<N>;
}

function isVoid({ operation }: Envelope): boolean {
  return findOperation(operation)?.name === 'lane.void';
}

/** Returns the command itself and, if it is a batch, each command in the batch that succeeded. */
function toCompletedCommands(
  envelope: Envelope,
  outcome: Outcome & { form: 'result' },
  at: LogPoint,
): CompletedCommand[] {
  const whole = toCompletedCommand(envelope, outcome, at);
  const parts = membersOf(envelope, outcome).flatMap(([command, part]) =>
    part?.form === 'result' ? [toCompletedCommand(command, part, at)] : [],
  );
  return [whole, ...parts];
}

/** Returns the commands of a batch that has just run, each with its outcome. */
function membersOf(batch: Envelope, outcome: Outcome | undefined): [Envelope, Outcome | undefined][] {
  const parts = outcome?.form === 'result' ? outcome.batch?.parts : undefined;
  if (parts === undefined) return [];
  const [names, commands] = decode(batch.body) as ArgumentOf<'queue.batch'>;
  return commands.map(([name, operation, body], i) => [
    { ...batch, lane: toMemberSequence(batch.lane, i), operation, name: names[name] ?? '', body },
    parts[i]?.outcome,
  ]);
}

function toCompletedCommand(
  { operation, name, session, body }: Pick<Envelope, 'operation' | 'name' | 'session' | 'body'>,
  { bytes }: Outcome & { form: 'result' },
  at: LogPoint,
): CompletedCommand {
  return {
    operation: findOperation(operation)?.name,
    name,
    session,
    argument: decode(body),
    result: decode(bytes),
    at,
  } as CompletedCommand;
}
