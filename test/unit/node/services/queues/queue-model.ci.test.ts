/** Compares the queues of a shard with a minimal reference model under random operations. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { OperationDispatcher } from '../../../../../node/engine/operation-dispatcher.js';
import type { Command, Effects, Position } from '../../../../../node/engine/service.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { MessageStore } from '../../../../../node/services/messages/message-store.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { type ArgumentOf, OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { encodeArgument, positionAt, responseOf } from '../../../../support/services/test-replica.js';

describe('queues of a shard under random operations', () => {
  type QueueStep =
    | { do: 'enqueue'; queue: string; bytes: number }
    | { do: 'dequeue'; queue: string; session: number; wait_ms: number }
    | { do: 'abandon'; which: number }
    | { do: 'pass'; ms: number }
    | { do: 'end'; session: number }
    | { do: 'restart' | 'end of turn' }
    | { do: 'stuff' | 'free'; session: number };

  const session = fc.integer({ min: 1, max: 4 });
  const queue = fc.constantFrom('', '', 'default', 'default', 'a', 'b', 'c');
  const steps = fc.array(
    fc.oneof(
      {
        weight: 6,
        arbitrary: fc.tuple(queue, fc.nat(30)).map(([to, bytes]): QueueStep => ({ do: 'enqueue', queue: to, bytes })),
      },
      {
        weight: 6,
        arbitrary: fc
          .tuple(queue, session, fc.constantFrom(0, 0, 5, 10, 50))
          .map(([from, of, wait_ms]): QueueStep => ({ do: 'dequeue', queue: from, session: of, wait_ms })),
      },
      { weight: 2, arbitrary: fc.nat(20).map((which): QueueStep => ({ do: 'abandon', which })) },
      { weight: 2, arbitrary: fc.nat(20).map((ms): QueueStep => ({ do: 'pass', ms })) },
      { weight: 1, arbitrary: session.map((of): QueueStep => ({ do: 'end', session: of })) },
      { weight: 2, arbitrary: fc.constantFrom<QueueStep>({ do: 'restart' }, { do: 'end of turn' }) },
      {
        weight: 1,
        arbitrary: fc
          .tuple(session, fc.constantFrom('stuff' as const, 'free' as const))
          .map(([of, value]): QueueStep => ({ do: value, session: of })),
      },
    ),
    { maxLength: 150, size: 'max' },
  );

  const limits: QueueLimits = {
    ...QUEUE_LIMITS,
    body_bytes_max: 28,
    messages_max: 6,
    bytes_max: 100,
    waiters_max: 5,
    queues_max: 3,
    full_queues_max: 2,
  };

  interface Waiter {
    readonly session: number;
    readonly lane: number;
    readonly deadline: number;
  }

  /** Reference model of one queue: a list of messages and a list of waiters. It defines the expected responses. */
  class QueueModel {
    nextId = 1;
    messages: { id: number; body: Buffer }[] = [];
    waiters: Waiter[] = [];

    get bytes(): number {
      return this.messages.reduce((sum, { body }) => sum + body.length, 0);
    }

    enqueue(
      others: ShardModel,
      body: Buffer,
      hasRoom: (session: number) => boolean,
      settle: (lane: number, value: unknown) => void,
    ): unknown {
      if (body.length > limits.body_bytes_max) return 'TOO_BIG';
      if (this.messages.length >= limits.messages_max) return 'QUEUE_FULL';
      if (this.bytes + body.length > limits.bytes_max) return 'QUEUE_FULL';
      if (others.sumOverQueues(({ messages }) => messages.length) >= 2 * limits.messages_max) return 'QUEUE_FULL';
      if (others.sumOverQueues(({ bytes }) => bytes) + body.length > 2 * limits.bytes_max) return 'QUEUE_FULL';
      if (this.isUnused && others.isAtQueueLimit) return 'QUEUE_LIMIT';
      const id = this.nextId++;
      for (let first = this.waiters.shift(); first !== undefined; first = this.waiters.shift()) {
        if (hasRoom(first.session)) {
          settle(first.lane, [id, body]);
          return id;
        }
        settle(first.lane, 'WAIT_LIMIT');
      }
      this.messages.push({ id, body });
      return id;
    }

    dequeue(others: ShardModel, of: number, lane: number, wait_ms: number, time: number): unknown {
      const first = this.messages.shift();
      if (first !== undefined) return [first.id, first.body];
      if (wait_ms === 0) return null;
      if (this.waiters.length >= limits.waiters_max) return 'WAIT_LIMIT';
      if (others.sumOverQueues(({ waiters }) => waiters.length) >= 2 * limits.waiters_max) return 'WAIT_LIMIT';
      if (this.isUnused && others.isAtQueueLimit) return 'QUEUE_LIMIT';
      this.waiters.push({ session: of, lane, deadline: time + wait_ms });
      return 'PENDING';
    }

    removeWaiters(shouldRemove: (waiter: Waiter) => boolean): Waiter[] {
      const removed = this.waiters.filter(shouldRemove);
      this.waiters = this.waiters.filter((waiter) => !shouldRemove(waiter));
      return removed;
    }

    get isUnused(): boolean {
      return this.messages.length === 0 && this.waiters.length === 0;
    }
  }

  /** The reference models of all queues in the shard, by name. */
  class ShardModel {
    readonly queueByName = new Map(['default', 'a', 'b', 'c'].map((name) => [name, new QueueModel()]));

    queueNamed(name: string): QueueModel {
      return this.queueByName.get(name || 'default') as QueueModel;
    }

    get queues(): QueueModel[] {
      return [...this.queueByName.values()];
    }

    sumOverQueues(value: (model: QueueModel) => number): number {
      return this.queues.reduce((sum, model) => sum + value(model), 0);
    }

    get usedQueueCount(): number {
      return this.sumOverQueues(({ isUnused }) => (isUnused ? 0 : 1));
    }

    get isAtQueueLimit(): boolean {
      return this.usedQueueCount >= limits.queues_max;
    }

    /** Removes the matching waiters from all queues, and returns them sorted by deadline, then by arrival. */
    removeWaiters(shouldRemove: (waiter: Waiter) => boolean): Waiter[] {
      const removed = this.queues.flatMap((model) => model.removeWaiters(shouldRemove));
      return removed.sort((a, b) => a.deadline - b.deadline || a.lane - b.lane);
    }
  }

  /** The real queue service of a shard. A command's sequence number is the index of its log entry. */
  class RealShard {
    readonly messages = new MessageStore();
    readonly #tables = new Tables();
    readonly service = new ShardQueueService(this.#tables, this.messages, limits);
    readonly #operations = new OperationDispatcher([this.service]);

    constructor() {
      this.service.lifecycle.rules.advance(positionAt(0));
    }

    run<N extends 'queue.enqueue' | 'queue.dequeue'>(
      name: N,
      argument: ArgumentOf<N>,
      { queue, session }: { queue: string; session: number },
      at: Position,
      effects: Effects,
    ): unknown {
      const { number: operation } = OPERATIONS[name];
      const command: Command = {
        session,
        lane: at.index,
        operation,
        name: queue,
        body: encodeArgument(name, argument),
      };
      return responseOf(this.#operations.run('command', command, at, effects, at.hasTimestamp));
    }

    restoredCopy(): RealShard {
      const other = new RealShard();
      for (const [key, value] of this.#tables.rows()) other.#tables.loadRow(key, value);
      other.service.onRestored(0);
      return other;
    }
  }

  it('matches the reference model, and neither loses nor duplicates a message', async () => {
    await fc.assert(
      fc.property(steps, (list) => {
        let shard = new RealShard();
        const models = new ShardModel();
        const fullSessions = new Set<number>();
        const hasCapacity = (of: number): boolean => !fullSessions.has(of);
        let real: unknown[] = [];
        let expected: unknown[] = [];
        const effects: Effects = {
          settle: (_session, lane, outcome) => real.push([lane, responseOf(outcome)]),
          endSession: () => expect.fail('a queue must not end a session'),
          notify: () => expect.fail('a queue must not send a notification'),
          canWait: () => true,
          isWaitSuspended: () => false,
          hasUnfinishedCleanup: () => false,
          hasCapacity,
        };
        const delivered: string[] = [];
        const accepted: string[] = [];
        // Each body contains the queue name and the log index, and so identifies its message.
        const recordDelivery = (value: unknown): void => {
          if (Array.isArray(value)) delivered.push(String(value[1]));
        };
        let time = 0;
        list.forEach((step, i) => {
          const index = i + 1;
          const at: Position = {
            index,
            term: 1,
            time,
            date: time,
            hasTimestamp: true,
            lastJumpIndex: 0,
            rulesVersion: NEWEST_ENTRY_VERSION,
          };
          real = [];
          expected = [];
          switch (step.do) {
            case 'enqueue': {
              const model = models.queueNamed(step.queue);
              const body = Buffer.from(`${step.queue || 'default'} ${index} `.padEnd(step.bytes, '.'));
              const response = shard.run('queue.enqueue', [body], { queue: step.queue, session: 1 }, at, effects);
              expect(response).to.equal(
                model.enqueue(models, body, hasCapacity, (lane, value) => expected.push([lane, value])),
              );
              if (typeof response === 'number') accepted.push(String(body));
              break;
            }
            case 'dequeue': {
              const response = shard.run('queue.dequeue', [step.wait_ms], step, at, effects);
              const model = models.queueNamed(step.queue);
              expect(response).to.deep.equal(model.dequeue(models, step.session, index, step.wait_ms, time));
              recordDelivery(response);
              break;
            }
            case 'abandon': {
              const waiter = models.queues.flatMap(({ waiters }) => waiters)[step.which];
              if (waiter === undefined) {
                shard.service.cancelWaits([{ session: 1, lane: 100_000 + index }]);
              } else {
                models.removeWaiters(({ lane }) => lane === waiter.lane);
                for (const _ of [1, 2]) shard.service.cancelWaits([waiter]);
              }
              break;
            }
            case 'pass':
              time += step.ms;
              for (const { lane } of models.removeWaiters(({ deadline }) => deadline <= time))
                expected.push([lane, null]);
              shard.service.advance({ ...at, time }, effects);
              break;
            case 'end':
              models.removeWaiters((waiter) => waiter.session === step.session);
              shard.service.onSessionsEnded([step.session], at, effects);
              break;
            case 'restart':
              shard = shard.restoredCopy();
              break;
            case 'end of turn':
              shard.messages.prefetch(1000);
              break;
            case 'stuff':
              fullSessions.add(step.session);
              break;
            case 'free':
              fullSessions.delete(step.session);
              break;
          }
          expect(real).to.deep.equal(expected);
          for (const waiter of real) recordDelivery((waiter as unknown[])[1]);
          const { queues, queue_messages, queue_bytes, queue_waiters } = shard.service.resourceUsage(0);
          expect(queues?.held).to.equal(models.usedQueueCount);
          expect(queue_messages?.held).to.equal(models.sumOverQueues(({ messages }) => messages.length));
          expect(queue_bytes?.held).to.equal(models.sumOverQueues(({ bytes }) => bytes));
          expect(queue_waiters?.held).to.equal(models.sumOverQueues(({ waiters }) => waiters.length));
          expect(shard.service.deadline()).to.equal(
            Math.min(
              Number.POSITIVE_INFINITY,
              ...models.queues.flatMap(({ waiters }) => waiters.map((waiter) => waiter.deadline)),
            ),
          );
        });
        for (const [name, model] of models.queueByName) {
          const ofThisQueue = (bodies: readonly string[]) => bodies.filter((body) => body.startsWith(`${name} `));
          const remaining = model.messages.map(({ body }) => String(body));
          expect(
            [...ofThisQueue(delivered), ...remaining],
            'FIFO order, with no lost or duplicate message',
          ).to.deep.equal(ofThisQueue(accepted));
        }
      }),
      { numRuns: 70 },
    );
  });
});
