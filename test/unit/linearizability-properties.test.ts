/** The checker against chance: what an atomic object did is right, and on small histories trying everything agrees. */
import { expect } from 'chai';
import fc from 'fast-check';
import { checkLinearizable } from '../simulation/history/check.js';
import {
  type HistoryOperation,
  HistoryRecorder,
  isOk,
  type OkOperation,
  UNKNOWN_ENDING,
} from '../simulation/history/history.js';
import { createLockModel, type LockInput, type LockOutput } from '../simulation/history/lock.js';
import type { SequentialModel } from '../simulation/history/model.js';
import { atMostOnceQueueModel, redeliveringQueueModel } from '../simulation/history/queue.js';
import type { QueueInput, QueueOutput } from '../simulation/history/queue-facts.js';
import { type RegisterInput, type RegisterOutput, registerModel } from '../simulation/history/register.js';
import { createSetModel, type SetInput, type SetOutput } from '../simulation/history/set.js';
import { type VersionedKeyInput, type VersionedValue, versionedKeyModel } from '../simulation/history/versions.js';
import {
  type Atomic,
  atomicLendingQueue,
  atomicLock,
  atomicQueue,
  atomicRegister,
  atomicSet,
  atomicVersions,
  explainable,
  replays,
} from './atomic-objects.js';
import { moves, played } from './played-history.js';

/** A model, the object it is a model of, and what clients ask that for and may be told. */
interface Kind<S, A, I, O> {
  readonly name: string;
  model(): SequentialModel<S, I, O>;
  readonly atomic: Atomic<A, I, O>;
  readonly input: fc.Arbitrary<I>;
  /** The input of the n-th call; `answers` came before. */
  inputOf(input: I, n: number, answers: readonly O[]): I;
  /** An answer, right or wrong. */
  output(input: I): fc.Arbitrary<O>;
  /** Longer ones take long to replay, 300 unless told otherwise. */
  readonly moves_max?: number;
  /** What is written down of a history. */
  recorded?(operations: readonly HistoryOperation<I, O>[]): readonly HistoryOperation<I, O>[];
  /** False when the model does not check such histories. */
  fits?(operations: readonly HistoryOperation<I, O>[]): boolean;
}

function keepsItsPromises<S, A, I, O>(kind: Kind<S, A, I, O>): void {
  const { name, model, atomic, input, recorded = (operations) => operations } = kind;
  it(`finds a linearization for every history of an atomic ${name}`, () => {
    const play = moves(input, { clients: 6, moves_min: 0, moves_max: kind.moves_max ?? 300, trouble: 20 });
    fc.assert(
      fc.property(play, (moves) => {
        const found = checkLinearizable(model(), recorded(played(atomic, moves, 6, kind.inputOf)));
        expect(found.verdict, found.explanation).to.equal('ok');
        expect(replays(atomic, found.longest), 'the linearization replays on the atomic object').to.equal(true);
      }),
      { numRuns: 200 },
    );
  });

  it(`agrees with a brute-force search on small valid and invalid histories of a ${name}`, () => {
    const play = moves(input, { clients: 3, moves_min: 4, moves_max: 16, trouble: 30 });
    const history = play.map((moves) => played(atomic, moves, 3, kind.inputOf));
    const tampered = history.chain((operations) => {
      const answers = operations.map((operation) =>
        isOk(operation) ? fc.option(kind.output(operation.input), { freq: 2 }) : fc.constant(null),
      );
      const changed = fc.tuple(...answers).map((outputs) => operations.map((one, i) => retold(one, outputs[i])));
      return fc.oneof(fc.constant(operations), changed).map(recorded);
    });
    const seen = { ok: 0, violation: 0, undecided: 0 };
    fc.assert(
      fc.property(tampered, (operations) => {
        fc.pre(kind.fits?.(operations) ?? true);
        const found = checkLinearizable(model(), operations);
        expect(found.verdict).to.equal(explainable(atomic, operations) ? 'ok' : 'violation');
        seen[found.verdict]++;
      }),
      { numRuns: 1500 },
    );
    expect(Math.min(seen.ok, seen.violation), 'both verdicts occur').to.be.above(20);
  });
}

function retold<I, O>(operation: HistoryOperation<I, O>, output: O | null | undefined): HistoryOperation<I, O> {
  return isOk(operation) && output !== null && output !== undefined ? { ...operation, output } : operation;
}

const value = fc.constantFrom('x', 'y', 'z');
const token = fc.integer({ min: 1, max: 4 });

const enqueues: Pick<Kind<unknown, unknown, QueueInput, QueueOutput>, 'input' | 'inputOf'> = {
  input: fc.constantFrom<QueueInput>(
    { op: 'enqueue', body: '' },
    { op: 'enqueue', body: '' },
    { op: 'dequeue' },
    { op: 'dequeue', wait_ms: 5 },
    { op: 'size' },
  ),
  inputOf: (input, n) => (input.op === 'enqueue' ? { op: 'enqueue', body: `b${n}` } : input),
};

describe('linearizability checker on generated histories', () => {
  keepsItsPromises({
    ...enqueues,
    name: 'queue',
    model: () => atMostOnceQueueModel,
    atomic: atomicQueue,
    output: ({ op }): fc.Arbitrary<QueueOutput> => {
      const id = fc.integer({ min: 1, max: 4 });
      if (op === 'enqueue') return id;
      return op === 'size'
        ? fc.nat(3)
        : fc.record({ id, body: fc.nat(5).map((n) => `b${n}`) }, { noNullPrototype: true });
    },
  });

  keepsItsPromises({
    ...enqueues,
    name: 'queue with unconfirmed deliveries',
    model: () => redeliveringQueueModel,
    atomic: atomicLendingQueue,
    moves_max: 80,
    recorded: lostUnlessKept,
    output: ({ op }): fc.Arbitrary<QueueOutput> => {
      const id = fc.integer({ min: 1, max: 4 });
      if (op === 'enqueue') return id;
      if (op === 'size') return fc.nat(3);
      const message = { id, body: fc.nat(5).map((n) => `b${n}`) };
      const ended = fc.record({ ...message, ended: fc.constant<true>(true) }, { noNullPrototype: true });
      return fc.oneof(fc.record(message, { noNullPrototype: true }), ended);
    },
  });

  keepsItsPromises({
    name: 'register',
    model: () => registerModel,
    atomic: atomicRegister,
    input: fc.oneof(
      fc.constant<RegisterInput>({ op: 'read' }),
      fc.record({ op: fc.constant<'write'>('write'), value }),
      fc.record({ op: fc.constant<'cas'>('cas'), expected: fc.option(value, { freq: 2 }), value }),
    ),
    inputOf: (input) => input,
    output: ({ op }): fc.Arbitrary<RegisterOutput> => (op === 'cas' ? fc.boolean() : value),
  });

  const versionsInput = fc.constantFrom<VersionedKeyInput>(
    { op: 'read' },
    { op: 'write', value: null },
    { op: 'write', value: '' },
    { op: 'cas', expected: null, value: null },
    { op: 'cas', expected: null, value: '' },
  );
  keepsItsPromises({
    name: 'key with versions',
    model: () => versionedKeyModel,
    atomic: atomicVersions,
    input: versionsInput,
    inputOf: (input, n, answers) => {
      const value = 'value' in input && input.value !== null ? `v${n}` : null;
      if (input.op === 'cas') return { ...input, expected: answers.at(-1)?.value ?? null, value };
      return input.op === 'write' ? { ...input, value } : input;
    },
    output: (): fc.Arbitrary<VersionedValue> =>
      fc.record({ value: fc.option(fc.nat(5).map((n) => `v${n}`)), version: fc.nat(4) }, { noNullPrototype: true }),
  });

  for (const may_expire of [false, true]) {
    keepsItsPromises({
      name: may_expire ? 'lock that may expire' : 'lock',
      model: () => createLockModel({ may_expire }),
      atomic: atomicLock(may_expire),
      input: fc.oneof(
        fc.constant<LockInput>({ op: 'acquire' }),
        fc.record({ op: fc.constantFrom('release', 'check'), token }),
      ),
      inputOf: (input, _, answers) => (input.op === 'release' ? release(input.token, answers) : input),
      output: ({ op }): fc.Arbitrary<LockOutput> => (op === 'acquire' ? token : fc.boolean()),
      fits: (operations) => {
        const given = operations.filter(isOk).map(({ output }) => output);
        return operations.every(({ input }) => input.op !== 'release' || given.includes(input.token));
      },
    });
  }

  keepsItsPromises({
    name: 'set',
    model: createSetModel,
    atomic: atomicSet,
    input: fc.oneof(
      fc.constant<SetInput>({ op: 'members' }),
      fc.record({ op: fc.constantFrom('add', 'remove', 'contains'), member: value }),
    ),
    inputOf: (input) => input,
    output: ({ op }): fc.Arbitrary<SetOutput> => (op === 'members' ? fc.subarray(['x', 'y', 'z']) : fc.boolean()),
  });

  it('detects two swapped dequeue results anywhere in a history', () => {
    const play = moves(enqueues.input, { clients: 6, moves_min: 100, moves_max: 600, trouble: 20 });
    fc.assert(
      fc.property(play, fc.nat(), fc.nat(), (moves, i, j) => {
        const history = played(atomicQueue, moves, 6, enqueues.inputOf);
        const messages = history.filter(isOk).filter(({ output }) => typeof output === 'object' && output !== null);
        const first = messages[i % Math.max(1, messages.length)];
        const later = messages.filter(({ called }) => first !== undefined && called > first.returned);
        const second = later[j % Math.max(1, later.length)];
        fc.pre(first !== undefined && second !== undefined);
        expect(checkLinearizable(atMostOnceQueueModel, swapped(history, first, second)).verdict).to.equal('violation');
      }),
      { numRuns: 200 },
    );
  });

  it('checks thousands of operations with almost no backtracking', () => {
    const options = { clients: 16, moves_min: 15_000, moves_max: 15_000, trouble: 10 };
    const [play = []] = fc.sample(moves(enqueues.input, options), { seed: 1, numRuns: 1 });
    const history = played(atomicQueue, play, options.clients, enqueues.inputOf);
    expect(history).to.have.length.above(4500);
    const { verdict, steps } = checkLinearizable(atMostOnceQueueModel, history);
    expect(verdict).to.equal('ok');
    expect(steps).to.be.below(options.clients * history.length);
  });

  it('stays fast with hundreds of operations whose outcome is unknown', () => {
    const recorder = new HistoryRecorder<QueueInput, QueueOutput>();
    for (let i = 0; i < 300; i++) {
      recorder.call('w', 'it', { op: 'enqueue', body: `lost ${i}` }, 0);
      recorder.call('r', 'it', { op: 'dequeue' }, 0);
    }
    const answers: [QueueInput, QueueOutput][] = [
      [{ op: 'enqueue', body: 'a' }, 151],
      [{ op: 'enqueue', body: 'b' }, 152],
      [{ op: 'dequeue' }, { id: 152, body: 'b' }],
      [{ op: 'dequeue' }, null],
      [{ op: 'size' }, 40],
    ];
    for (const [input, output] of answers) recorder.ok(recorder.call('c', 'it', input, 1), output, 1);
    const right = checkLinearizable(atMostOnceQueueModel, recorder.history());
    expect(right.verdict).to.equal('ok');
    expect(right.steps).to.be.below(300 * 300);
    recorder.ok(recorder.call('c', 'it', { op: 'size' }, 1), 151, 1);
    expect(checkLinearizable(atMostOnceQueueModel, recorder.history()).verdict).to.equal('violation');
  });
});

// Nobody releases a lock with a token that nobody was given.
function release(pick: number, answers: readonly LockOutput[]): LockInput {
  const given = answers.filter((answer) => typeof answer === 'number');
  const token = given[pick % Math.max(1, given.length)];
  return token === undefined ? { op: 'acquire' } : { op: 'release', token };
}

// A run ends when all messages are with somebody who keeps them. Without that, who had one for a while may as well have heard nothing; and who was
// refused may have had one too.
function lostUnlessKept(
  operations: readonly HistoryOperation<QueueInput, QueueOutput>[],
): readonly HistoryOperation<QueueInput, QueueOutput>[] {
  const messageOf = (one: HistoryOperation<QueueInput, QueueOutput>) =>
    isOk(one) && typeof one.output === 'object' ? one.output : null;
  const kept = operations.map(messageOf).filter((message) => message !== null && !message.ended);
  const isLost = (one: HistoryOperation<QueueInput, QueueOutput>) => {
    const message = messageOf(one);
    if (one.ending === 'refused') return one.input.op === 'dequeue';
    return message?.ended === true && !kept.some((other) => other?.id === message.id);
  };
  return operations.map((one) => {
    const { client, object, input, call, called } = one;
    return isLost(one) ? { client, object, input, call, called, ...UNKNOWN_ENDING } : one;
  });
}

function swapped<I, O>(
  history: readonly HistoryOperation<I, O>[],
  first: OkOperation<I, O>,
  second: OkOperation<I, O>,
): readonly HistoryOperation<I, O>[] {
  return history.map((operation) => {
    if (operation === first) return { ...first, output: second.output };
    return operation === second ? { ...second, output: first.output } : operation;
  });
}
