/** Exactly once, the whole of it: clients repeat, reorder, void and confirm as they like, and an account of all messages stays right. */
import { expect } from 'chai';
import fc from 'fast-check';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { createShardMachine } from '../../node/services/machines.js';
import { encodedValue, responseOf, TestReplica } from './replica.js';

/** An answer that came; `null`, of an empty queue, is one as well. */
type RecordedResponse = { readonly response: unknown };

/** One client's numbers: what each came to, and which of them the group may have forgotten. */
class ClientModel {
  readonly session: number;
  /** The greatest number that took effect. */
  last = 0;
  readonly #responses = new Map<number, RecordedResponse>();
  readonly #voided = new Set<number>();
  readonly #waited = new Set<number>();
  readonly #confirmed = new Set<number>();
  #watermark = 0;

  constructor(session: number) {
    this.session = session;
  }

  /** Said with a command: answers up to `number` were received. */
  confirmUpTo(number: number): void {
    this.#watermark = Math.max(this.#watermark, Math.min(number, this.last));
  }

  /** Said by `lane.confirm`: outcomes of these waits were received. */
  confirmOutcomes(lanes: readonly number[]): void {
    for (const lane of lanes) if (this.#waited.has(lane) && !this.isWaiting(lane)) this.#confirmed.add(lane);
  }

  recordVoid(lane: number): void {
    this.#voided.add(lane);
  }

  isWaiting(lane: number): boolean {
    return this.#responses.get(lane)?.response === 'PENDING';
  }

  /** Holds what a number came to now against all that it came to before; true when it is the first news of an outcome. */
  checkResponse(lane: number, response: unknown): boolean {
    if (response === 'LANE_GAP') {
      expect(lane, 'LANE_GAP only if a sequence number was skipped').to.be.above(this.last + 1);
      return false;
    }
    expect(lane, 'commands run in sequence order').to.be.at.most(this.last + 1);
    this.last = Math.max(this.last, lane);
    const forgotten = this.#waited.has(lane) ? this.#confirmed.has(lane) : lane <= this.#watermark;
    expect(response === 'LANE_FORGOTTEN', 'LANE_FORGOTTEN if and only if the response was confirmed').to.equal(
      forgotten,
    );
    if (forgotten) return false;
    if (response === 'VOID') expect(this.#voided.has(lane), 'VOID only after a lane.void').to.equal(true);
    const before = this.#responses.get(lane);
    if (before !== undefined && before.response !== 'PENDING') {
      expect(response, 'a retry gets the same response').to.deep.equal(before.response);
      return false;
    }
    if (response === 'PENDING') this.#waited.add(lane);
    this.#responses.set(lane, { response });
    return response !== 'PENDING';
  }
}

/** Which messages went in, and which came out. */
class MessageTracker {
  readonly clients = [21, 22, 23].map((session) => new ClientModel(session));
  readonly #sent = new Set<number>();
  readonly #taken = new Set<number>();

  /** Books an entry: first what time or the command settled, then the command's own answer. */
  recordEntry({ session, lane, outcome, settled }: ApplyResult): void {
    for (const item of settled) this.#recordResponse(item.session, item.lane, responseOf(item.outcome));
    if (outcome !== undefined) this.#recordResponse(session, lane, responseOf(outcome));
  }

  recordDelivery(id: number): void {
    expect(this.#taken.has(id), 'no message is delivered twice').to.equal(false);
    this.#taken.add(id);
  }

  /** When the queue is empty, what went in is what came out. */
  expectAllDelivered(): void {
    expect([...this.#taken].sort((a, b) => a - b)).to.deep.equal([...this.#sent].sort((a, b) => a - b));
  }

  #recordResponse(session: number, lane: number, response: unknown): void {
    const client = this.clients.find((item) => item.session === session) as ClientModel;
    if (!client.checkResponse(lane, response)) return;
    if (typeof response === 'number') {
      expect(this.#sent.has(response), 'no message ID is assigned twice').to.equal(false);
      this.#sent.add(response);
    }
    if (Array.isArray(response)) this.recordDelivery(response[0]);
  }
}

type ClientStep =
  | { readonly do: 'send'; readonly client: number; readonly ahead: number; readonly received: number }
  | { readonly do: 'void'; readonly client: number; readonly ahead: number }
  | { readonly do: 'confirm'; readonly client: number; readonly back: number }
  | { readonly do: 'pass'; readonly ms: number };

const client = fc.nat(2);
const steps = fc.array(
  fc.oneof(
    {
      weight: 8,
      arbitrary: client.map((sender): ClientStep => ({ do: 'send', client: sender, ahead: 1, received: 0 })),
    },
    {
      weight: 8,
      arbitrary: fc
        .tuple(client, fc.integer({ min: -4, max: 2 }), fc.constantFrom(0, 0, 2, 5))
        .map(([sender, ahead, received]): ClientStep => ({ do: 'send', client: sender, ahead, received })),
    },
    {
      weight: 3,
      arbitrary: fc
        .tuple(client, fc.integer({ min: -4, max: 2 }))
        .map(([sender, ahead]): ClientStep => ({ do: 'void', client: sender, ahead })),
    },
    {
      weight: 2,
      arbitrary: fc
        .tuple(client, fc.nat(4))
        .map(([sender, back]): ClientStep => ({ do: 'confirm', client: sender, back })),
    },
    { weight: 2, arbitrary: fc.nat(8).map((ms): ClientStep => ({ do: 'pass', ms })) },
  ),
  { maxLength: 200, size: 'max' },
);
/** What a client's numbers stand for, again and again. */
const script = fc.array(fc.constantFrom('enqueue', 'dequeue', 'wait'), { minLength: 1, maxLength: 7 });

describe('clients that randomly retry, reorder, cancel and confirm commands', () => {
  it('runs each command at most once and in order, repeats its response, and neither loses nor duplicates a message', () => {
    fc.assert(
      fc.property(steps, script, (list, kinds) => {
        const s0 = new TestReplica(createShardMachine('s0'));
        const tracker = new MessageTracker();
        for (const step of list) {
          if (step.do === 'pass') {
            tracker.recordEntry(s0.advance(step.ms));
            continue;
          }
          const sender = tracker.clients[step.client] as ClientModel;
          if (step.do === 'confirm') {
            const lanes = [sender.last - step.back, sender.last - step.back - 1].filter((lane) => lane > 0);
            const applied = s0.run(sender.session, sender.last + 1, 'lane.confirm', [lanes]);
            sender.confirmOutcomes(lanes);
            tracker.recordEntry(applied);
            continue;
          }
          const lane = Math.max(1, sender.last + step.ahead);
          if (step.do === 'void') {
            sender.recordVoid(lane);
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
        // What is left is taken out by somebody else.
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
