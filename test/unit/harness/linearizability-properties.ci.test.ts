/**
 * Property tests of the linearizability checker: it accepts every history of an atomic object, and agrees with a
 * brute-force search on small histories.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import {
  type HistoryOperation,
  HistoryRecorder,
  isOk,
  type OkOperation,
  UNKNOWN_ENDING,
} from '../../simulation/checkers/history/history.js';
import type { SequentialModel } from '../../simulation/checkers/history/model.js';
import { atMostOnceQueueModel, redeliveringQueueModel } from '../../simulation/checkers/history/queue.js';
import type { QueueInput, QueueOutput } from '../../simulation/checkers/history/queue-facts.js';
import { type RegisterInput, type RegisterOutput, registerModel } from '../../simulation/checkers/history/register.js';
import {
  type VersionedKeyInput,
  type VersionedValue,
  versionedKeyModel,
} from '../../simulation/checkers/history/versioned-key.js';
import { anyHistorySteps, generateHistory } from '../../support/history/linearizable-histories.js';
import {
  canReplay,
  isLinearizableByBruteForce,
  queueSpec,
  redeliveryQueueSpec,
  registerSpec,
  type SequentialSpec,
  versionedKeySpec,
} from '../../support/history/sequential-specs.js';

/** A model under test, with its atomic reference object and generators for inputs and outputs. */
interface ModelTestCase<S, A, I, O> {
  readonly name: string;
  model(): SequentialModel<S, I, O>;
  readonly atomicReference: SequentialSpec<A, I, O>;
  readonly anyInput: fc.Arbitrary<I>;
  /** Builds the input of the `n`-th call, given the outputs of earlier calls. */
  buildInput(input: I, n: number, results: readonly O[]): I;
  /** Generates an output for the input, which may be correct or incorrect. */
  anyOutput(input: I): fc.Arbitrary<O>;
  /** Maximum number of steps in a generated history, because long histories are slow to replay. Default: 300. */
  readonly historySteps_max?: number;
  toRecordedHistory?(operations: readonly HistoryOperation<I, O>[]): readonly HistoryOperation<I, O>[];
}

function defineModelTests<S, A, I, O>(modelCase: ModelTestCase<S, A, I, O>): void {
  const { name, model, atomicReference, anyInput, toRecordedHistory = (operations) => operations } = modelCase;
  it(`finds a linearization for every history of an atomic ${name}`, async () => {
    const schedule = anyHistorySteps(anyInput, {
      clients: 6,
      steps_min: 0,
      steps_max: modelCase.historySteps_max ?? 300,
      faultPercent: 20,
    });
    await fc.assert(
      fc.property(schedule, (moves) => {
        const result = checkLinearizable(
          model(),
          toRecordedHistory(generateHistory(atomicReference, moves, 6, modelCase.buildInput)),
        );
        expect(result.verdict, result.explanation).to.equal('ok');
        expect(canReplay(atomicReference, result.longest), 'the linearization replays on the atomic object').to.equal(
          true,
        );
      }),
      { numRuns: 200 },
    );
  });

  it(`agrees with a brute-force search on small valid and invalid histories of a ${name}`, async () => {
    const schedule = anyHistorySteps(anyInput, { clients: 3, steps_min: 4, steps_max: 16, faultPercent: 30 });
    const history = schedule.map((moves) => generateHistory(atomicReference, moves, 3, modelCase.buildInput));
    const tampered = history.chain((operations) => {
      const results = operations.map((operation) =>
        isOk(operation) ? fc.option(modelCase.anyOutput(operation.input), { freq: 2 }) : fc.constant(null),
      );
      const changed = fc.tuple(...results).map((outputs) => operations.map((item, i) => withOutput(item, outputs[i])));
      return fc.oneof(fc.constant(operations), changed).map(toRecordedHistory);
    });
    const verdictCounts = { ok: 0, violation: 0, undecided: 0 };
    await fc.assert(
      fc.property(tampered, (operations) => {
        const result = checkLinearizable(model(), operations);
        expect(result.verdict).to.equal(isLinearizableByBruteForce(atomicReference, operations) ? 'ok' : 'violation');
        verdictCounts[result.verdict]++;
      }),
      { numRuns: 1500 },
    );
    expect(Math.min(verdictCounts.ok, verdictCounts.violation), 'both verdicts occur').to.be.above(20);
  });
}

function withOutput<I, O>(operation: HistoryOperation<I, O>, output: O | null | undefined): HistoryOperation<I, O> {
  return isOk(operation) && output !== null && output !== undefined ? { ...operation, output } : operation;
}

const anyRegisterValue = fc.constantFrom('x', 'y', 'z');

const queueInputGenerators: Pick<
  ModelTestCase<unknown, unknown, QueueInput, QueueOutput>,
  'anyInput' | 'buildInput'
> = {
  anyInput: fc.constantFrom<QueueInput>(
    { op: 'enqueue', body: '' },
    { op: 'enqueue', body: '' },
    { op: 'dequeue' },
    { op: 'dequeue', wait_ms: 5 },
    { op: 'size' },
  ),
  buildInput: (input, n) => (input.op === 'enqueue' ? { op: 'enqueue', body: `b${n}` } : input),
};

describe('linearizability checker on generated histories', () => {
  defineModelTests({
    ...queueInputGenerators,
    name: 'queue',
    model: () => atMostOnceQueueModel,
    atomicReference: queueSpec,
    anyOutput: ({ op }): fc.Arbitrary<QueueOutput> => {
      const id = fc.integer({ min: 1, max: 4 });
      if (op === 'enqueue') return id;
      return op === 'size'
        ? fc.nat(3)
        : fc.record({ id, body: fc.nat(5).map((n) => `b${n}`) }, { noNullPrototype: true });
    },
  });

  defineModelTests({
    ...queueInputGenerators,
    name: 'queue with unconfirmed deliveries',
    model: () => redeliveringQueueModel,
    atomicReference: redeliveryQueueSpec,
    historySteps_max: 80,
    toRecordedHistory: markUnconfirmedAsUnknown,
    anyOutput: ({ op }): fc.Arbitrary<QueueOutput> => {
      const id = fc.integer({ min: 1, max: 4 });
      if (op === 'enqueue') return id;
      if (op === 'size') return fc.nat(3);
      const message = { id, body: fc.nat(5).map((n) => `b${n}`) };
      const ended = fc.record({ ...message, ended: fc.constant<true>(true) }, { noNullPrototype: true });
      return fc.oneof(fc.record(message, { noNullPrototype: true }), ended);
    },
  });

  defineModelTests({
    name: 'register',
    model: () => registerModel,
    atomicReference: registerSpec,
    anyInput: fc.oneof(
      fc.constant<RegisterInput>({ op: 'read' }),
      fc.record({ op: fc.constant<'write'>('write'), value: anyRegisterValue }),
      fc.record({
        op: fc.constant<'cas'>('cas'),
        expected: fc.option(anyRegisterValue, { freq: 2 }),
        value: anyRegisterValue,
      }),
    ),
    buildInput: (input) => input,
    anyOutput: ({ op }): fc.Arbitrary<RegisterOutput> => (op === 'cas' ? fc.boolean() : anyRegisterValue),
  });

  const versionsInput = fc.constantFrom<VersionedKeyInput>(
    { op: 'read' },
    { op: 'write', value: null },
    { op: 'write', value: '' },
    { op: 'cas', expected: null, value: null },
    { op: 'cas', expected: null, value: '' },
  );
  defineModelTests({
    name: 'key with versions',
    model: () => versionedKeyModel,
    atomicReference: versionedKeySpec,
    anyInput: versionsInput,
    buildInput: (input, n, results) => {
      const value = 'value' in input && input.value !== null ? `v${n}` : null;
      if (input.op === 'cas') return { ...input, expected: results.at(-1)?.value ?? null, value };
      return input.op === 'write' ? { ...input, value } : input;
    },
    anyOutput: (): fc.Arbitrary<VersionedValue> =>
      fc.record({ value: fc.option(fc.nat(5).map((n) => `v${n}`)), version: fc.nat(4) }, { noNullPrototype: true }),
  });

  it('detects two swapped dequeue results anywhere in a history', async () => {
    const schedule = anyHistorySteps(queueInputGenerators.anyInput, {
      clients: 6,
      steps_min: 100,
      steps_max: 600,
      faultPercent: 20,
    });
    await fc.assert(
      fc.property(schedule, fc.nat(), fc.nat(), (moves, i, j) => {
        const history = generateHistory(queueSpec, moves, 6, queueInputGenerators.buildInput);
        const messages = history.filter(isOk).filter(({ output }) => typeof output === 'object' && output !== null);
        const first = messages[i % Math.max(1, messages.length)];
        const later = messages.filter(({ called }) => first !== undefined && called > first.returned);
        const second = later[j % Math.max(1, later.length)];
        fc.pre(first !== undefined && second !== undefined);
        expect(checkLinearizable(atMostOnceQueueModel, swapOutputs(history, first, second)).verdict).to.equal(
          'violation',
        );
      }),
      { numRuns: 200 },
    );
  });

  it('checks thousands of operations with almost no backtracking', async () => {
    const options = { clients: 16, steps_min: 15_000, steps_max: 15_000, faultPercent: 10 };
    const [schedule = []] = await fc.sample(anyHistorySteps(queueInputGenerators.anyInput, options), {
      seed: 1,
      numRuns: 1,
    });
    const history = generateHistory(queueSpec, schedule, options.clients, queueInputGenerators.buildInput);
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
    const results: [QueueInput, QueueOutput][] = [
      [{ op: 'enqueue', body: 'a' }, 151],
      [{ op: 'enqueue', body: 'b' }, 152],
      [{ op: 'dequeue' }, { id: 152, body: 'b' }],
      [{ op: 'dequeue' }, null],
      [{ op: 'size' }, 40],
    ];
    for (const [input, output] of results) recorder.ok(recorder.call('c', 'it', input, 1), output, 1);
    const valid = checkLinearizable(atMostOnceQueueModel, recorder.history());
    expect(valid.verdict).to.equal('ok');
    expect(valid.steps).to.be.below(300 * 300);
    recorder.ok(recorder.call('c', 'it', { op: 'size' }, 1), 151, 1);
    expect(checkLinearizable(atMostOnceQueueModel, recorder.history()).verdict).to.equal('violation');
  });
});

// Marks two kinds of dequeue as having an unknown outcome: a delivery to an ended session that was never redelivered,
// and a rejected dequeue, which may have reserved a message. This is needed because a generated history, unlike a
// simulator run, can end before every message has a final receiver.
function markUnconfirmedAsUnknown(
  operations: readonly HistoryOperation<QueueInput, QueueOutput>[],
): readonly HistoryOperation<QueueInput, QueueOutput>[] {
  const messageOf = (item: HistoryOperation<QueueInput, QueueOutput>) =>
    isOk(item) && typeof item.output === 'object' ? item.output : null;
  const confirmed = operations.map(messageOf).filter((message) => message !== null && !message.ended);
  const isLost = (item: HistoryOperation<QueueInput, QueueOutput>) => {
    const message = messageOf(item);
    if (item.ending === 'refused') return item.input.op === 'dequeue';
    return message?.ended === true && !confirmed.some((other) => other?.id === message.id);
  };
  return operations.map((item) => {
    const { client, object, input, call, called } = item;
    return isLost(item) ? { client, object, input, call, called, ...UNKNOWN_ENDING } : item;
  });
}

function swapOutputs<I, O>(
  history: readonly HistoryOperation<I, O>[],
  first: OkOperation<I, O>,
  second: OkOperation<I, O>,
): readonly HistoryOperation<I, O>[] {
  return history.map((operation) => {
    if (operation === first) return { ...first, output: second.output };
    return operation === second ? { ...second, output: first.output } : operation;
  });
}
