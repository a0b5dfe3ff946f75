/** The queues of a shard against the plainest ones there can be, whatever is done to both. */
import { expect } from 'chai';
import fc from 'fast-check';
import type { Command, Effects, Position } from '../../node/services/machine.js';
import { MessageStore } from '../../node/services/messages/messages.js';
import { OperationDispatcher } from '../../node/services/operations.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../node/services/queues/limits.js';
import { QueueService } from '../../node/services/queues/queues.js';
import { Tables } from '../../node/services/tables.js';
import { type ArgumentOf, OPERATIONS } from '../../protocol/operations.js';
import { answer, bodyOf } from './replica.js';

describe('queues of a shard under random operations', () => {
  type Step =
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
        arbitrary: fc.tuple(queue, fc.nat(30)).map(([to, bytes]): Step => ({ do: 'enqueue', queue: to, bytes })),
      },
      {
        weight: 6,
        arbitrary: fc
          .tuple(queue, session, fc.constantFrom(0, 0, 5, 10, 50))
          .map(([from, of, wait_ms]): Step => ({ do: 'dequeue', queue: from, session: of, wait_ms })),
      },
      { weight: 2, arbitrary: fc.nat(20).map((which): Step => ({ do: 'abandon', which })) },
      { weight: 2, arbitrary: fc.nat(20).map((ms): Step => ({ do: 'pass', ms })) },
      { weight: 1, arbitrary: session.map((of): Step => ({ do: 'end', session: of })) },
      { weight: 2, arbitrary: fc.constantFrom<Step>({ do: 'restart' }, { do: 'end of turn' }) },
      {
        weight: 1,
        arbitrary: fc
          .tuple(session, fc.constantFrom('stuff' as const, 'free' as const))
          .map(([of, what]): Step => ({ do: what, session: of })),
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

  interface Waiting {
    readonly session: number;
    readonly lane: number;
    readonly deadline: number;
  }

  /** The plainest queue there can be: two lists. Its answers are those that the real one has to give. */
  class Model {
    next = 1;
    messages: { id: number; body: Buffer }[] = [];
    line: Waiting[] = [];

    get bytes(): number {
      return this.messages.reduce((sum, { body }) => sum + body.length, 0);
    }

    enqueue(
      others: Models,
      body: Buffer,
      hasRoom: (session: number) => boolean,
      settle: (lane: number, what: unknown) => void,
    ): unknown {
      if (body.length > limits.body_bytes_max) return 'TOO_BIG';
      if (this.messages.length >= limits.messages_max) return 'QUEUE_FULL';
      if (this.bytes + body.length > limits.bytes_max) return 'QUEUE_FULL';
      if (others.sum(({ messages }) => messages.length) >= 2 * limits.messages_max) return 'QUEUE_FULL';
      if (others.sum(({ bytes }) => bytes) + body.length > 2 * limits.bytes_max) return 'QUEUE_FULL';
      if (this.isNothing && others.isFull) return 'QUEUE_LIMIT';
      const id = this.next++;
      for (let first = this.line.shift(); first !== undefined; first = this.line.shift()) {
        if (hasRoom(first.session)) {
          settle(first.lane, [id, body]);
          return id;
        }
        settle(first.lane, 'WAIT_LIMIT');
      }
      this.messages.push({ id, body });
      return id;
    }

    dequeue(others: Models, of: number, lane: number, wait_ms: number, time: number): unknown {
      const first = this.messages.shift();
      if (first !== undefined) return [first.id, first.body];
      if (wait_ms === 0) return null;
      if (this.line.length >= limits.waiters_max) return 'WAIT_LIMIT';
      if (others.sum(({ line }) => line.length) >= 2 * limits.waiters_max) return 'WAIT_LIMIT';
      if (this.isNothing && others.isFull) return 'QUEUE_LIMIT';
      this.line.push({ session: of, lane, deadline: time + wait_ms });
      return 'PENDING';
    }

    leave(goes: (one: Waiting) => boolean): Waiting[] {
      const gone = this.line.filter(goes);
      this.line = this.line.filter((one) => !goes(one));
      return gone;
    }

    get isNothing(): boolean {
      return this.messages.length === 0 && this.line.length === 0;
    }
  }

  /** One for each name. */
  class Models {
    readonly byName = new Map(['default', 'a', 'b', 'c'].map((name) => [name, new Model()]));

    of(name: string): Model {
      return this.byName.get(name || 'default') as Model;
    }

    get all(): Model[] {
      return [...this.byName.values()];
    }

    sum(what: (model: Model) => number): number {
      return this.all.reduce((sum, model) => sum + what(model), 0);
    }

    get count(): number {
      return this.sum(({ isNothing }) => (isNothing ? 0 : 1));
    }

    get isFull(): boolean {
      return this.count >= limits.queues_max;
    }

    /** The earliest deadline first, and of the same one who came first. */
    leave(goes: (one: Waiting) => boolean): Waiting[] {
      const gone = this.all.flatMap((model) => model.leave(goes));
      return gone.sort((a, b) => a.deadline - b.deadline || a.lane - b.lane);
    }
  }

  /** The queues of a shard; the lane number of a command is the index of its entry. */
  class Shard {
    readonly messages = new MessageStore();
    readonly #tables = new Tables();
    readonly service = new QueueService(this.#tables, this.messages, limits);
    readonly #operations = new OperationDispatcher([this.service]);

    run<N extends 'queue.enqueue' | 'queue.dequeue'>(
      name: N,
      argument: ArgumentOf<N>,
      { queue, session }: { queue: string; session: number },
      at: Position,
      effects: Effects,
    ): unknown {
      const { number: operation } = OPERATIONS[name];
      const command: Command = { session, lane: at.index, operation, name: queue, body: bodyOf(name, argument) };
      return answer(this.#operations.run('command', command, at, effects, at.hasTimestamp));
    }

    /** One that was put together from its rows. */
    restarted(): Shard {
      const other = new Shard();
      for (const [key, value] of this.#tables.rows()) other.#tables.loadRow(key, value);
      other.service.onRestored(0);
      return other;
    }
  }

  it('matches the reference model, and neither loses nor duplicates a message', () => {
    fc.assert(
      fc.property(steps, (list) => {
        let shard = new Shard();
        const models = new Models();
        const stuffed = new Set<number>();
        const hasCapacity = (of: number): boolean => !stuffed.has(of);
        let real: unknown[] = [];
        let expected: unknown[] = [];
        const effects: Effects = {
          settle: (_session, lane, outcome) => real.push([lane, answer(outcome)]),
          endSession: () => expect.fail('a queue must not end a session'),
          notify: () => expect.fail('a queue must not send a notification'),
          canWait: () => true,
          hasCapacity,
        };
        const delivered: string[] = [];
        const accepted: string[] = [];
        // Bodies say which queue they are of, and which message.
        const note = (what: unknown): void => {
          if (Array.isArray(what)) delivered.push(String(what[1]));
        };
        let time = 0;
        list.forEach((step, i) => {
          const index = i + 1;
          const at: Position = { index, term: 1, time, date: time, hasTimestamp: false, lastJump: 0, rules: 3 };
          real = [];
          expected = [];
          switch (step.do) {
            case 'enqueue': {
              const model = models.of(step.queue);
              const body = Buffer.from(`${step.queue || 'default'} ${index} `.padEnd(step.bytes, '.'));
              const came = shard.run('queue.enqueue', [body], { queue: step.queue, session: 1 }, at, effects);
              expect(came).to.equal(
                model.enqueue(models, body, hasCapacity, (lane, what) => expected.push([lane, what])),
              );
              if (typeof came === 'number') accepted.push(String(body));
              break;
            }
            case 'dequeue': {
              const came = shard.run('queue.dequeue', [step.wait_ms], step, at, effects);
              const model = models.of(step.queue);
              expect(came).to.deep.equal(model.dequeue(models, step.session, index, step.wait_ms, time));
              note(came);
              break;
            }
            case 'abandon': {
              const one = models.all.flatMap(({ line }) => line)[step.which];
              if (one === undefined) {
                shard.service.cancelWaits([{ session: 1, lane: 100_000 + index }]);
              } else {
                models.leave(({ lane }) => lane === one.lane);
                for (const _ of [1, 2]) shard.service.cancelWaits([one]);
              }
              break;
            }
            case 'pass':
              time += step.ms;
              for (const { lane } of models.leave(({ deadline }) => deadline <= time)) expected.push([lane, null]);
              shard.service.advance({ ...at, time }, effects);
              break;
            case 'end':
              models.leave((one) => one.session === step.session);
              shard.service.onSessionsEnded([step.session], at, effects);
              break;
            case 'restart':
              shard = shard.restarted();
              break;
            case 'end of turn':
              shard.messages.prefetch(1000);
              break;
            case 'stuff':
              stuffed.add(step.session);
              break;
            case 'free':
              stuffed.delete(step.session);
              break;
          }
          expect(real).to.deep.equal(expected);
          for (const one of real) note((one as unknown[])[1]);
          const { queues, queue_messages, queue_bytes, queue_waiters } = shard.service.resourceUsage();
          expect(queues?.held).to.equal(models.count);
          expect(queue_messages?.held).to.equal(models.sum(({ messages }) => messages.length));
          expect(queue_bytes?.held).to.equal(models.sum(({ bytes }) => bytes));
          expect(queue_waiters?.held).to.equal(models.sum(({ line }) => line.length));
          expect(shard.service.deadline()).to.equal(
            Math.min(Number.POSITIVE_INFINITY, ...models.all.flatMap(({ line }) => line.map((one) => one.deadline))),
          );
        });
        for (const [name, model] of models.byName) {
          const own = (bodies: readonly string[]) => bodies.filter((body) => body.startsWith(`${name} `));
          const left = model.messages.map(({ body }) => String(body));
          expect([...own(delivered), ...left], 'FIFO order, with no lost or duplicate message').to.deep.equal(
            own(accepted),
          );
        }
      }),
      { numRuns: 70 },
    );
  });
});
