/** Property test of exactly-once execution while clients randomly retry, reorder, cancel and confirm commands. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../node/state-machine/group-machine.js';
import { encodedValue, responseOf, TestReplica } from '../../../support/services/test-replica.js';

/** A received response. The wrapper distinguishes `null` (from an empty queue) from no response. */
type RecordedResponse = { readonly response: unknown };

/** Models one client session: the response to each sequence number, and which responses the client has confirmed. */
class ClientModel {
  readonly session: number;
  /** The highest sequence number that has taken effect. */
  lastSequence = 0;
  readonly #responseBySequence = new Map<number, RecordedResponse>();
  readonly #cancelledSequences = new Set<number>();
  readonly #sequencesThatWaited = new Set<number>();
  readonly #confirmedSequences = new Set<number>();
  #confirmedUpTo = 0;

  constructor(session: number) {
    this.session = session;
  }

  /** Records that a command confirmed all responses up to sequence number `number`. */
  confirmUpTo(number: number): void {
    this.#confirmedUpTo = Math.max(this.#confirmedUpTo, Math.min(number, this.lastSequence));
  }

  /** Records that `lane.confirm` confirmed the outcomes of these waiting commands. */
  confirmOutcomes(lanes: readonly number[]): void {
    for (const lane of lanes)
      if (this.#sequencesThatWaited.has(lane) && !this.isWaiting(lane)) this.#confirmedSequences.add(lane);
  }

  recordCancellation(lane: number): void {
    this.#cancelledSequences.add(lane);
  }

  isWaiting(lane: number): boolean {
    return this.#responseBySequence.get(lane)?.response === 'PENDING';
  }

  /**
   * Checks a response against earlier responses to the same sequence number. Returns true for the first final outcome.
   */
  checkResponse(lane: number, response: unknown): boolean {
    if (response === 'LANE_GAP') {
      expect(lane, 'LANE_GAP only if a sequence number was skipped').to.be.above(this.lastSequence + 1);
      return false;
    }
    expect(lane, 'commands run in sequence order').to.be.at.most(this.lastSequence + 1);
    this.lastSequence = Math.max(this.lastSequence, lane);
    const forgotten = this.#sequencesThatWaited.has(lane)
      ? this.#confirmedSequences.has(lane)
      : lane <= this.#confirmedUpTo;
    expect(response === 'LANE_FORGOTTEN', 'LANE_FORGOTTEN if and only if the response was confirmed').to.equal(
      forgotten,
    );
    if (forgotten) return false;
    if (response === 'VOID') expect(this.#cancelledSequences.has(lane), 'VOID only after a lane.void').to.equal(true);
    const before = this.#responseBySequence.get(lane);
    if (before !== undefined && before.response !== 'PENDING') {
      expect(response, 'a retry gets the same response').to.deep.equal(before.response);
      return false;
    }
    if (response === 'PENDING') this.#sequencesThatWaited.add(lane);
    this.#responseBySequence.set(lane, { response });
    return response !== 'PENDING';
  }
}

/** Tracks which messages were enqueued and which were dequeued. */
class MessageTracker {
  readonly clients = [21, 22, 23].map((session) => new ClientModel(session));
  readonly #enqueuedIds = new Set<number>();
  readonly #dequeuedIds = new Set<number>();

  /** Records an applied entry: first the outcomes of waiting commands that it settled, then its own response. */
  recordEntry({ session, lane, outcome, settled }: ApplyResult): void {
    for (const item of settled) this.#recordResponse(item.session, item.lane, responseOf(item.outcome));
    if (outcome !== undefined) this.#recordResponse(session, lane, responseOf(outcome));
  }

  recordDelivery(id: number): void {
    expect(this.#dequeuedIds.has(id), 'no message is delivered twice').to.equal(false);
    this.#dequeuedIds.add(id);
  }

  /** Asserts that the dequeued messages are exactly the enqueued messages. The queue must be empty. */
  expectAllDelivered(): void {
    expect([...this.#dequeuedIds].sort((a, b) => a - b)).to.deep.equal([...this.#enqueuedIds].sort((a, b) => a - b));
  }

  #recordResponse(session: number, lane: number, response: unknown): void {
    const client = this.clients.find((item) => item.session === session) as ClientModel;
    if (!client.checkResponse(lane, response)) return;
    if (typeof response === 'number') {
      expect(this.#enqueuedIds.has(response), 'no message ID is assigned twice').to.equal(false);
      this.#enqueuedIds.add(response);
    }
    if (Array.isArray(response)) this.recordDelivery(response[0]);
  }
}

type ClientStep =
  | { readonly do: 'send'; readonly client: number; readonly ahead: number; readonly received: number }
  | { readonly do: 'void'; readonly client: number; readonly ahead: number }
  | { readonly do: 'confirm'; readonly client: number; readonly back: number }
  | { readonly do: 'pass'; readonly ms: number };

const anyClientIndex = fc.nat(2);
const anyClientSteps = fc.array(
  fc.oneof(
    {
      weight: 8,
      arbitrary: anyClientIndex.map((sender): ClientStep => ({ do: 'send', client: sender, ahead: 1, received: 0 })),
    },
    {
      weight: 8,
      arbitrary: fc
        .tuple(anyClientIndex, fc.integer({ min: -4, max: 2 }), fc.constantFrom(0, 0, 2, 5))
        .map(([sender, ahead, received]): ClientStep => ({ do: 'send', client: sender, ahead, received })),
    },
    {
      weight: 3,
      arbitrary: fc
        .tuple(anyClientIndex, fc.integer({ min: -4, max: 2 }))
        .map(([sender, ahead]): ClientStep => ({ do: 'void', client: sender, ahead })),
    },
    {
      weight: 2,
      arbitrary: fc
        .tuple(anyClientIndex, fc.nat(4))
        .map(([sender, back]): ClientStep => ({ do: 'confirm', client: sender, back })),
    },
    { weight: 2, arbitrary: fc.nat(8).map((ms): ClientStep => ({ do: 'pass', ms })) },
  ),
  { maxLength: 200, size: 'max' },
);
/** Generates the operations that a client runs in a repeating cycle, indexed by sequence number. */
const anyOperationCycle = fc.array(fc.constantFrom('enqueue', 'dequeue', 'wait'), { minLength: 1, maxLength: 7 });

describe('a shard whose clients randomly retry, reorder, cancel and confirm commands', () => {
  it('runs each command at most once and in order, repeats its response, and neither loses nor duplicates a message', async () => {
    await fc.assert(
      fc.property(anyClientSteps, anyOperationCycle, (list, kinds) => {
        const s0 = new TestReplica(createShardMachine('s0'));
        const tracker = new MessageTracker();
        for (const step of list) {
          if (step.do === 'pass') {
            tracker.recordEntry(s0.advance(step.ms));
            continue;
          }
          const sender = tracker.clients[step.client] as ClientModel;
          if (step.do === 'confirm') {
            const lanes = [sender.lastSequence - step.back, sender.lastSequence - step.back - 1].filter(
              (lane) => lane > 0,
            );
            const applied = s0.run(sender.session, sender.lastSequence + 1, 'lane.confirm', [lanes]);
            sender.confirmOutcomes(lanes);
            tracker.recordEntry(applied);
            continue;
          }
          const lane = Math.max(1, sender.lastSequence + step.ahead);
          if (step.do === 'void') {
            sender.recordCancellation(lane);
            tracker.recordEntry(s0.run(sender.session, lane, 'lane.void', []));
            continue;
          }
          const confirmed = Math.max(0, lane - 1 - step.received) * Math.sign(step.received);
          sender.confirmUpTo(confirmed);
          const kind = kinds[(lane + step.client) % kinds.length];
          tracker.recordEntry(
            kind === 'enqueue'
              ? s0.run(sender.session, lane, 'queue.enqueue', [encodedValue(lane)], { confirmed })
              : s0.run(sender.session, lane, 'queue.dequeue', [kind === 'wait' ? 10 : 0], { confirmed }),
          );
        }
        // Another session drains the remaining messages.
        for (let lane = 1; ; lane++) {
          const response = s0.execute(99, lane, 'queue.dequeue', [0], { confirmed: lane - 1 });
          if (response === null) break;
          tracker.recordDelivery((response as [number, Buffer])[0]);
        }
        tracker.expectAllDelivered();
      }),
      { numRuns: 250 },
    );
  });
});
