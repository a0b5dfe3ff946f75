/** Builds the steps of a directed run. It runs no state machine, so the steps cannot depend on this build's results. */
import {
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../node/engine/log-entries.js';
import { validateArgument } from '../../node/engine/validate.js';
import { encode } from '../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { Step } from './fixture.js';

/** The wall-clock time at cluster time 0, in ms since 1970. */
export const START_WALL_MS = 1_800_000_000_000;

/** The log of a Raft group that knows the wall-clock time and has one client session. */
export class RunScript {
  readonly steps: Step[] = [];
  /** The index of the last entry. */
  index = 0;
  readonly #group: string;
  readonly #version: number;
  #session = 0;
  #sequence = 0;
  #time = 0;

  constructor(group: string, rulesVersion: number) {
    this.#group = group;
    this.#version = rulesVersion;
    this.propose(encodeTimestampEntry(START_WALL_MS, false));
    if (group === COORDINATION_GROUP)
      this.propose(encodeCommandEntry(this.#envelope('session.open', '', ['client', 60_000])));
    this.#session = this.index;
  }

  propose(bytes: Buffer): void {
    this.steps.push({ kind: 'entry', bytes, index: ++this.index, term: 1, time: this.#time, version: this.#version });
  }

  /** Sends a command or a read. `name` is the queue or key that routes it. */
  send<N extends OperationName>(operation: N, name: string, argument: ArgumentOf<N>): void {
    const { kind, number } = OPERATIONS[operation];
    if (kind === 'read') {
      this.steps.push({ kind, operation: number, name, bytes: encodeValid(operation, argument), time: this.#time });
      return;
    }
    const isFirst = ++this.#sequence === 1 && this.#group !== COORDINATION_GROUP;
    const envelope = this.#envelope(operation, name, argument);
    this.propose(isFirst ? encodeFirstCommandEntry(this.#session + 1, envelope) : encodeCommandEntry(envelope));
  }

  tickAfter(ms: number): void {
    this.#time += ms;
    this.propose(encodeTickEntry());
  }

  #envelope<N extends OperationName>(operation: N, name: string, argument: ArgumentOf<N>): Buffer {
    return encodeEnvelope({
      group: this.#group,
      session: this.#session,
      lane: this.#sequence,
      confirmed: 0,
      deadline_ms: 1000,
      name,
      fence: '',
      principal: '',
      operation: OPERATIONS[operation].number,
      body: encodeValid(operation, argument),
    });
  }
}

/** @throws if no leader would accept the argument */
function encodeValid(operation: OperationName, argument: unknown): Buffer {
  const body = encode(argument);
  const error = validateArgument(OPERATIONS[operation].number, body);
  if (error !== undefined) throw error;
  return body;
}
