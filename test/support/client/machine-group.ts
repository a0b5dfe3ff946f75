/** One Raft group of a fake cluster: the real state machine, with a log that commits every entry at once. */
import {
  encodeChunkReaderEntry,
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../node/engine/log-entries.js';
import { type Outcome, rejection } from '../../../node/engine/service.js';
import { validateArgument } from '../../../node/engine/validate.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { encodeLaneVoid } from '../../../node/requests/rejection.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ErrorCode } from '../../../protocol/errors.js';
import {
  type ArgumentOf,
  findOperation,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../protocol/schema/operations.js';
import { type Envelope, encodeEnvelope } from '../../../protocol/wire/envelope.js';

/** The Unix time at cluster time 0, in ms. */
const WALL_CLOCK_START_MS = Date.UTC(2030, 0, 1);

/** The source of a group's cluster time, and of the timers for its ticks. */
interface GroupClock {
  now(): number;
  after(delay_ms: number, task: () => void): void;
}

/** A client's command that has consumed its sequence number, whether it succeeded, failed or began to wait. */
export interface ExecutedCommand extends Envelope {
  readonly operationName: OperationName | undefined;
  readonly outcome: Outcome;
}

export class StateMachineGroup {
  readonly machine: GroupMachine;
  term = 0;
  leader = '';
  index = 0;
  /** The format version of new log entries. To imitate an older release, lower it: newer commands are then unknown. */
  entryVersion = NEWEST_ENTRY_VERSION;
  /** The commands of clients in log order. A retry that gets a cached response is not listed again. */
  readonly executedCommands: ExecutedCommand[] = [];
  /** Fault injection: returns the error with which the leader rejects a command, or undefined to run the command. */
  rejectWith: (operationName: OperationName | undefined) => ErrorCode | undefined = () => undefined;
  /** Called after each log entry. */
  onApplied: (applied: ApplyResult) => void = () => {};
  readonly #clock: GroupClock;
  #nextTickAt_ms = Number.POSITIVE_INFINITY;

  constructor(machine: GroupMachine, clock: GroupClock) {
    this.machine = machine;
    this.#clock = clock;
    // A real leader's first entry is a timestamp, which switches the group to the rules of the current release.
    this.applyEntry(encodeTimestampEntry(WALL_CLOCK_START_MS + this.time, false));
  }

  get name(): string {
    return this.machine.group;
  }

  /** The current cluster time, in ms. */
  get time(): number {
    return Math.floor(this.#clock.now());
  }

  /** The operation names of `executedCommands`. */
  get executedNames(): (OperationName | undefined)[] {
    return this.executedCommands.map(({ operationName }) => operationName);
  }

  /** The number of commands that are waiting, or that have waited and whose outcome is not yet confirmed. */
  get pendingCount(): number {
    return [...this.machine.sessions()].reduce((sum, session) => sum + this.machine.pendingCount(session), 0);
  }

  /** Returns the arguments of the executed commands of one operation in log order, optionally of one session. */
  argumentsOf<N extends OperationName>(name: N, sender?: number): ArgumentOf<N>[] {
    return this.executedCommands
      .filter(({ operationName, session }) => operationName === name && session === (sender ?? session))
      .map(({ body }) => OPERATIONS[name].argument.check(decode(body)) as ArgumentOf<N>);
  }

  /** Applies a client's command. `openAtIndex` is as in `applyCommand`. */
  submit(command: Envelope, openAtIndex: number | undefined): Outcome {
    const { session, lane, operation, body } = command;
    const operationName = findOperation(operation)?.name;
    const isExecuted = () => this.machine.cachedResponse(session, lane) !== undefined;
    const isRetry = isExecuted();
    const code = isRetry ? undefined : (this.rejectWith(operationName) ?? validateArgument(operation, body)?.code);
    // Like a real leader, replace a rejected command with `lane.void`, so that its sequence number is consumed.
    const bytes = code === undefined ? encodeEnvelope(command) : encodeLaneVoid(command);
    const applied = this.applyCommand(session, bytes, openAtIndex);
    const isVoided = code !== undefined && applied.form === 'rejection' && applied.code === 'VOID';
    const outcome = isVoided ? rejection(code) : applied;
    if (session !== 0 && !isRetry && (lane === 0 || isExecuted()))
      this.executedCommands.push(...unpackBatch({ ...command, operationName, outcome }));
    return outcome;
  }

  /** Applies an encoded envelope. `openAtIndex` is an index of group `c` at which the session is open, if it is. */
  applyCommand(session: number, envelope: Buffer, openAtIndex: number | undefined): Outcome {
    const entry =
      openAtIndex === undefined || this.machine.hasLane(session)
        ? encodeCommandEntry(envelope)
        : encodeFirstCommandEntry(openAtIndex, envelope);
    const { outcome } = this.applyEntry(encodeChunkReaderEntry(entry));
    if (outcome === undefined) throw new Error(`Raft group ${this.name} ignored a command of session ${session}`);
    return outcome;
  }

  applyEntry(entry: Buffer): ApplyResult {
    const { term, time, entryVersion: version } = this;
    const applied = this.machine.applyEntry(entry, { index: ++this.index, term, time, version });
    this.#scheduleTick();
    this.onApplied(applied);
    return applied;
  }

  serveRead({ operation, body, name }: Pick<Envelope, 'operation' | 'body' | 'name'>): Outcome {
    return this.machine.read(operation, body, name, this.time);
  }

  /** Runs a read operation and returns its result. `target` is the queue or key, if the operation has one. */
  read<N extends OperationName>(name: N, argument: ArgumentOf<N>, target = ''): ResultOf<N> {
    const operation = OPERATIONS[name].number;
    return decodeResult(name, this.serveRead({ operation, body: encode(argument), name: target }));
  }

  /** Appends a tick (an entry that only advances time) when the state machine next has due work. */
  #scheduleTick(): void {
    const due_ms = this.machine.deadline();
    if (due_ms >= this.#nextTickAt_ms) return;
    this.#nextTickAt_ms = due_ms;
    this.#clock.after(Math.max(1, Math.ceil(due_ms - this.#clock.now())), () => {
      if (this.#nextTickAt_ms !== due_ms) return;
      this.#nextTickAt_ms = Number.POSITIVE_INFINITY;
      if (this.machine.deadline() <= this.time) this.applyEntry(encodeTickEntry());
      else this.#scheduleTick();
    });
  }
}

/** Replaces a batch that has run with its members, each with the batch's outcome or with its own error. */
function unpackBatch(command: ExecutedCommand): ExecutedCommand[] {
  const { operationName, body, outcome } = command;
  if ((operationName !== 'queue.batch' && operationName !== 'line.batch') || outcome.form !== 'result')
    return [command];
  const [names, members] = OPERATIONS[operationName].argument.check(decode(body));
  const [, failures] = decodeResult(operationName, outcome);
  return members.map(([name, operation, argument], i) => {
    const [, code] = failures.find(([position]) => position === i) ?? [];
    return {
      ...command,
      name: names[name] ?? '',
      operation,
      operationName: findOperation(operation)?.name,
      body: argument,
      outcome: code === undefined ? outcome : rejection(code as ErrorCode),
    };
  });
}

/** Decodes the result of an operation, and checks it against the declaration. Throws if the outcome is no result. */
export function decodeResult<N extends OperationName>(name: N, outcome: Outcome): ResultOf<N> {
  if (outcome.form !== 'result') throw new Error(`${name} returned no result: ${JSON.stringify(outcome)}`);
  return OPERATIONS[name].result.check(decode(outcome.bytes)) as ResultOf<N>;
}
