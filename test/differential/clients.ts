/**
 * Simulated client sessions for the differential test. They number their commands, check each response, and report
 * successful requests.
 */
import {
  encodeChunkReaderEntry,
  encodeCombinedCommandEntry,
  encodeCommandEntry,
  encodeFirstCommandEntry,
} from '../../node/engine/log-entries.js';
import { RULES_V4 } from '../../node/engine/rules.js';
import type { Outcome } from '../../node/engine/service.js';
import { validateArgument } from '../../node/engine/validate.js';
import { checkArgumentVersion } from '../../node/requests/version-check.js';
import type { ApplyResult } from '../../node/state-machine/group-machine.js';
import { encode } from '../../protocol/encoding/codec.js';
import { LIMITS } from '../../protocol/limits.js';
import {
  type DeclaredOperation,
  findOperation,
  OPERATIONS,
  type OperationName,
} from '../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { encodeEnvelope } from '../../protocol/wire/envelope.js';
import { checkDeclaredResult, checkOutcomeIsSendable, formatValue } from './checks.js';
import type { ReplicaPair } from './replica-pair.js';

export interface ClientRequest {
  readonly declared: DeclaredOperation;
  readonly session: number;
  readonly name: string;
  readonly argument: unknown;
  /** The lock name and fencing token, if any. A fenced read goes through the Raft log. */
  readonly fence?: string;
}

/** A request that succeeded, with its decoded result. */
export interface Exchange extends ClientRequest {
  readonly result: unknown;
}

export interface ClientSession {
  readonly id: number;
  /** The highest sequence number that the state machine has consumed. */
  lastSequence: number;
  confirmedSequence: number;
  /** The commands that can still be retried or completed, by sequence number. */
  readonly sent: Map<number, ClientRequest>;
  /** Sequence numbers of blocking commands whose outcome has arrived but is not yet confirmed. */
  readonly unconfirmedSequences: number[];
  /** The envelopes of unsequenced commands that will share a log entry with the session's next command. */
  readonly heldEnvelopes: Buffer[];
}

const HELD_COMMANDS_MAX = 4;
const HELD_BYTES_MAX = 2048;

export function declarationOf(name: OperationName): DeclaredOperation {
  return findOperation(OPERATIONS[name].number) as DeclaredOperation;
}

export class SimulatedClients {
  /** The open sessions. */
  readonly sessions: ClientSession[] = [];
  /**
   * The last session that got a queue message and has not confirmed receiving it. Ending that session is likely to
   * affect other sessions.
   */
  lastRecipientSession = 0;
  /** Decides whether the leader marks the session as able to download chunked values. */
  readsChunks = (_session: number) => false;
  readonly #pair: ReplicaPair;
  readonly #onSuccess: (exchange: Exchange) => void;
  /** When testing a shard, the simulated log index of the coordination group, from which session IDs are taken. */
  #coordinationIndex = 0;

  constructor(pair: ReplicaPair, onSuccess: (exchange: Exchange) => void) {
    this.#pair = pair;
    this.#onSuccess = onSuccess;
  }

  /** A log index of the coordination group that is higher than all session IDs. */
  get sessionIdBound(): number {
    return this.#coordinationIndex + 1;
  }

  /** Opens a session with typical arguments. */
  openSession(): void {
    if (this.#pair.group !== COORDINATION_GROUP) this.#addSession(++this.#coordinationIndex);
    else this.send({ declared: declarationOf('session.open'), session: 0, name: '', argument: ['client', 10_000] });
  }

  findSession(id: number): ClientSession | undefined {
    return this.sessions.find((session) => session.id === id);
  }

  /**
   * Sends a request, by default with the session's next sequence number. If `confirms` is true, the request confirms
   * all earlier responses. A `lane` of `held` sends an unsequenced command, which the leader holds for the session's next
   * command. Returns undefined if the request is held, is too large to send, or does not reach the log.
   */
  send(request: ClientRequest, confirms = true, lane?: number | 'held'): Outcome | undefined {
    const { declared, name, argument, fence = '' } = request;
    const body = encodeArgument(argument);
    if (body === undefined || this.isRefusedByLeader(declared, body)) return undefined;
    const describe = () => `${declared.name} ${formatValue(name)} ${formatValue(argument)} ${fence}`;
    if (declared.operation.kind === 'read' && fence === '') {
      const outcome = this.#pair.read(declared, name, body, describe);
      this.#receiveOutcome(request, outcome, false);
      return outcome;
    }
    const isOpen = declared.name === 'session.open';
    const session = isOpen ? undefined : this.findSession(request.session);
    if (session !== undefined && confirms) session.confirmedSequence = session.lastSequence;
    const sequence = isOpen || lane === 'held' ? 0 : (lane ?? (session?.lastSequence ?? 0) + 1);
    const { group } = this.#pair;
    const id = isOpen ? 0 : request.session;
    const confirmed = session?.confirmedSequence ?? 0;
    const envelope = encodeEnvelope({
      group,
      session: id,
      lane: sequence,
      confirmed,
      deadline_ms: 1000,
      name,
      fence,
      principal: this.#pair.index % 3 === 0 ? 'a' : '',
      operation: declared.operation.number,
      body,
    });
    const isFirst = group !== COORDINATION_GROUP && session?.lastSequence === 0;
    if (lane === 'held') {
      if (!isFirst && envelope.length <= HELD_BYTES_MAX) session?.heldEnvelopes.push(envelope);
      return undefined;
    }
    const held = this.#pair.rulesVersion < RULES_V4 ? [] : (session?.heldEnvelopes.splice(0, HELD_COMMANDS_MAX) ?? []);
    const laterEntry = held.length > 0 ? encodeCombinedCommandEntry([...held, envelope]) : encodeCommandEntry(envelope);
    const entry = isFirst ? encodeFirstCommandEntry(this.sessionIdBound, envelope) : laterEntry;
    const applied = this.#pair.apply(
      this.readsChunks(id) ? encodeChunkReaderEntry(entry) : entry,
      () => `${id}.${sequence}/${confirmed} ${describe()}${' after a held command'.repeat(held.length)}`,
    );
    if (session !== undefined) this.#recordSent(session, sequence, request);
    const originalRequest = session?.sent.get(sequence) ?? request;
    if (applied.outcome !== undefined) this.#receiveOutcome(originalRequest, applied.outcome, true);
    if (declared.name === 'lane.void' && applied.outcome?.form === 'rejection' && applied.outcome.code === 'VOID')
      this.#onSuccess({ ...request, result: null });
    if (isOpen && applied.outcome?.form === 'result') this.#addSession(this.#pair.index);
    this.#dispatchCompletions(applied);
    return applied.outcome;
  }

  /** True if a leader keeps the command out of the log, because a member does not know one of its options. */
  isRefusedByLeader({ operation }: DeclaredOperation, body: Buffer): boolean {
    if (operation.kind === 'read' || operation.argumentSince === undefined) return false;
    const findOutdatedMember = (version: number) => (version > this.#pair.rulesVersion ? 'n2' : '');
    return (
      validateArgument(operation.number, body) === undefined &&
      checkArgumentVersion({ findOutdatedMember }, operation.number, body) !== undefined
    );
  }

  /** Applies a log entry that comes from the leader instead of a client. */
  propose(entry: Buffer, describe: () => string): void {
    this.#dispatchCompletions(this.#pair.apply(entry, describe));
  }

  /** Removes sessions from the list of open sessions. */
  forgetSessions(ids: readonly number[]): void {
    for (const id of ids) {
      const index = this.sessions.findIndex((session) => session.id === id);
      if (index !== -1) this.sessions.splice(index, 1);
    }
  }

  #addSession(id: number): void {
    this.sessions.push({
      id,
      lastSequence: 0,
      confirmedSequence: 0,
      sent: new Map(),
      unconfirmedSequences: [],
      heldEnvelopes: [],
    });
  }

  #recordSent(session: ClientSession, number: number, request: ClientRequest): void {
    if (number !== session.lastSequence + 1 || this.#pair.machine.cachedResponse(session.id, number) === undefined)
      return;
    session.lastSequence = number;
    session.sent.set(number, request);
  }

  #dispatchCompletions({ settled, ended }: ApplyResult): void {
    for (const { session: id, lane, outcome } of settled) {
      const session = this.findSession(id);
      const request = session?.sent.get(lane);
      session?.unconfirmedSequences.push(lane);
      if (request !== undefined) this.#receiveOutcome(request, outcome, true);
    }
    this.forgetSessions(ended);
  }

  #receiveOutcome(request: ClientRequest, outcome: Outcome, isLogged: boolean): void {
    const { declared } = request;
    const result = checkOutcomeIsSendable(declared.name, outcome);
    if (result === undefined) return;
    if (outcome.form === 'result' && outcome.isReserved) this.lastRecipientSession = request.session;
    try {
      checkDeclaredResult(declared, result);
    } catch (error) {
      // An entry from before the switch to version 4 rules keeps its 0.2.0 result, even if that is out of range.
      if (isLogged && this.#pair.rulesVersion < RULES_V4) return;
      throw error;
    }
    this.#onSuccess({ ...request, result });
  }
}

/** Returns the encoded request body, or undefined if the argument is too large or cannot be encoded. */
export function encodeArgument(argument: unknown): Buffer | undefined {
  try {
    const body = encode(argument);
    return body.length <= LIMITS.body_bytes_max ? body : undefined;
  } catch {
    return undefined;
  }
}
