/**
 * Helpers for state machine tests: a replica that applies one entry at a time, encoded as clients and leaders would.
 */
import * as fc from 'fast-check';

import {
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../node/engine/log-entries.js';
import type { LogPosition, Outcome, ReadStep } from '../../../node/engine/service.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../protocol/wire/envelope.js';

/** The entry version of release 0.1.0, whose logs have no timestamp entries. */
export const VERSION_OF_0_1_0 = 2;

/** Optional envelope fields of a test command. */
export interface EnvelopeOptions {
  readonly principal?: string;
  readonly confirmed?: number;
  readonly name?: string;
  readonly fence?: string;
  readonly group?: string;
}

/** Encodes the argument of an operation. The operation name only selects the argument's type. */
export function encodeArgument<N extends OperationName>(_name: N, argument: ArgumentOf<N>): Buffer {
  return encode(argument);
}

export function commandEnvelope<N extends OperationName>(
  group: string,
  session: number,
  lane: number,
  name: N,
  argument: ArgumentOf<N>,
  options: EnvelopeOptions = {},
): Buffer {
  return encodeEnvelope({
    group: options.group ?? group,
    session,
    lane,
    confirmed: options.confirmed ?? 0,
    deadline_ms: 5000,
    name: options.name ?? '',
    fence: options.fence ?? '',
    principal: options.principal ?? '',
    operation: OPERATIONS[name].number,
    body: encodeArgument(name, argument),
  });
}

/** Returns the decoded value of a result, the code of an error, 'PENDING', or undefined if there is no outcome. */
export function responseOf(outcome: Outcome | undefined): unknown {
  switch (outcome?.form) {
    case 'result':
      return decode(outcome.bytes);
    case 'rejection':
      return outcome.code;
    case 'pending':
      return 'PENDING';
    case undefined:
      return undefined;
  }
}

export function encodedValue(value: unknown): Buffer {
  return encode(value);
}

/** Generates any value that a client can send. */
export const anyValue: fc.Arbitrary<unknown> = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, true, false),
    fc.maxSafeInteger(),
    fc.nat(300),
    fc.double({ min: -1, max: 1 }),
    fc.string(),
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    fc.array(tie('value')),
    fc.dictionary(fc.constantFrom('a', 'b', 'key'), tie('value')),
  ),
})).value;

/** Returns the position of an entry of term 1. */
export function positionAt(index: number, time = 0, version = NEWEST_ENTRY_VERSION): LogPosition {
  return { index, term: 1, time, version };
}

/**
 * Applies the timestamp entry with which a leader switches a new Raft group to the rules `version`. The entry has
 * index 0 and no clock reading, so it shifts neither session IDs nor times.
 */
export function startMachine(machine: GroupMachine, version = NEWEST_ENTRY_VERSION): GroupMachine {
  machine.applyEntry(encodeTimestampEntry(0, false), positionAt(0, machine.time, version));
  return machine;
}

/** A state machine with its last applied index and cluster time. */
export class TestReplica {
  readonly machine: GroupMachine;
  index = 0;
  term = 1;
  time = 0;
  #version: number;

  constructor(machine: GroupMachine, version = NEWEST_ENTRY_VERSION) {
    this.machine = machine;
    this.#version = version;
  }

  /** The format version of the next entries, which selects their rules. */
  get version(): number {
    return this.#version;
  }

  set version(version: number) {
    const active = this.machine.rules.version;
    if (version < active) throw new Error(`cannot return from rules ${active} to ${version}: pass them to the fixture`);
    this.#version = version;
  }

  apply(entry: Buffer): ApplyResult {
    this.#startIfNew();
    this.index++;
    const { index, term, time, version } = this;
    return this.machine.applyEntry(entry, { index, term, time, version });
  }

  /** Switches to newer rules with a tick entry. */
  switchRules(version = NEWEST_ENTRY_VERSION): ApplyResult {
    this.version = version;
    return this.advance(0);
  }

  /** Applies a command, encoded as a leader would after confirming that the session is alive. */
  run<N extends OperationName>(
    session: number,
    lane: number,
    name: N,
    argument: ArgumentOf<N>,
    options: EnvelopeOptions = {},
  ): ApplyResult {
    const envelope = commandEnvelope(this.machine.group, session, lane, name, argument, options);
    const known = this.machine.hasLane(session) || this.machine.group === 'c';
    return this.apply(
      known ? encodeCommandEntry(envelope) : encodeFirstCommandEntry(this.machine.sessionSweepIndex, envelope),
    );
  }

  /** Applies a command and returns its decoded response. */
  execute<N extends OperationName>(
    session: number,
    lane: number,
    name: N,
    argument: ArgumentOf<N>,
    options: EnvelopeOptions = {},
  ): unknown {
    return responseOf(this.run(session, lane, name, argument, options).outcome);
  }

  /** Advances cluster time by `ms`, and applies a tick entry. */
  advance(ms: number): ApplyResult {
    this.time += ms;
    return this.apply(encodeTickEntry());
  }

  /** Runs all steps of a read-only operation, and returns its decoded response. */
  query<N extends OperationName>(name: N, argument: ArgumentOf<N>, target = ''): unknown {
    this.#startIfNew();
    const body = encodeArgument(name, argument);
    const read = (resume?: ReadStep) =>
      this.machine.read(OPERATIONS[name].number, body, target, undefined, 0, 0, resume);
    let outcome = read();
    while (outcome.form === 'rejection' && outcome.resume !== undefined) outcome = read(outcome.resume);
    return responseOf(outcome);
  }

  /** The constructor cannot do this, because a test can still load the rows of a checkpoint. */
  #startIfNew(): void {
    if (this.#version > VERSION_OF_0_1_0 && !this.machine.timeline.hasTimestamp)
      startMachine(this.machine, this.#version);
  }
}
