/** A fake cluster's coordination group, backed by the real state machine for sessions, lanes, locks and semaphores. */
import { encodeCommandEntry, encodeExpireEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import type { Outcome } from '../../../node/engine/service.js';
import { createCoordinationMachine } from '../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { Scheduler } from '../../../protocol/platform/env.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { type Envelope, encodeEnvelope } from '../../../protocol/wire/envelope.js';
import { FakeGroup, type FakeOutcome } from './fake-group.js';

/** A coordination group whose cluster time is the time of the given scheduler. */
export class StateMachineGroup extends FakeGroup {
  readonly #machine = createCoordinationMachine().machine;
  readonly #scheduler: Scheduler;
  #nextTickAt_ms = Number.POSITIVE_INFINITY;

  constructor(scheduler: Scheduler) {
    super('c');
    this.#scheduler = scheduler;
  }

  override apply(command: Envelope): FakeOutcome {
    const outcome = this.#applyEntry(encodeCommandEntry(encodeEnvelope(command)));
    if (command.session === 0 && outcome !== 'pending' && outcome.ok)
      this.sessions.set(decode(outcome.result) as number, 'client');
    return outcome;
  }

  override endSession(session: number): void {
    this.#applyEntry(encodeExpireEntry([session]));
  }

  /**
   * Does nothing, because the real state machine times out waiting requests when it applies a tick (an entry that
   * advances time).
   */
  override timeOut(): void {}

  read<N extends OperationName>(name: N, argument: ArgumentOf<N>): unknown {
    const outcome = this.#machine.read(OPERATIONS[name].number, encode(argument));
    if (outcome.form !== 'result') throw new Error(`${name}: ${JSON.stringify(outcome)}`);
    return decode(outcome.bytes);
  }

  #applyEntry(entry: Buffer): FakeOutcome {
    const { outcome, settled, ended } = this.#machine.applyEntry(entry, {
      index: ++this.index,
      term: this.term,
      time: Math.floor(this.#scheduler.now()),
    });
    for (const session of ended) this.sessions.delete(session);
    for (const command of settled) this.onWaiterSettled(command.session, command.lane, toFakeOutcome(command.outcome));
    this.#scheduleTick();
    return outcome === undefined ? { ok: true, result: encode(null) } : toFakeOutcome(outcome);
  }

  #scheduleTick(): void {
    const due_ms = this.#machine.deadline();
    if (due_ms >= this.#nextTickAt_ms) return;
    this.#nextTickAt_ms = due_ms;
    this.#scheduler.after(Math.max(1, Math.ceil(due_ms - this.#scheduler.now())), () => {
      if (this.#nextTickAt_ms !== due_ms) return;
      this.#nextTickAt_ms = Number.POSITIVE_INFINITY;
      this.#applyEntry(encodeTickEntry());
    });
  }
}

function toFakeOutcome(outcome: Outcome): FakeOutcome {
  switch (outcome.form) {
    case 'result':
      return { ok: true, result: Buffer.from(outcome.bytes) };
    case 'rejection':
      return { ok: false, result: encode([outcome.code, outcome.message, outcome.details]) };
    case 'pending':
      return 'pending';
  }
}
