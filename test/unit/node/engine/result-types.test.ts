/** Type tests of handlers' results. `npx tsc` fails if a line under `@ts-expect-error` compiles. */
import { expect } from 'chai';
import { encodeTyped } from '../../../../node/engine/encoded.js';
import { NULL_VALUE, writeInteger } from '../../../../node/engine/fast-codec.js';
import { listInSteps } from '../../../../node/engine/listing-steps.js';
import { listAllOrReject } from '../../../../node/engine/paging.js';
import {
  changeResult,
  type Effects,
  encodeResult,
  type Handlers,
  type Instant,
  type Outcome,
  type OutcomeOf,
  PENDING,
  rejection,
  result,
} from '../../../../node/engine/service.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import type { QUEUE_THROTTLE_SERVICE } from '../../../../protocol/schema/services/queues/queue-throttles.js';

type ThrottleHandlers = Handlers<typeof QUEUE_THROTTLE_SERVICE>;

/** Never called: only the compiler checks it. `queue.throttling` returns two numbers. */
function checkHandlers(pause: OutcomeOf<'queue.pause'>, untyped: Outcome): ThrottleHandlers['queue.throttling'][] {
  const invalid = rejection('INVALID');
  return [
    () => encodeResult([1, 2]),
    () => changeResult(encodeTyped([1, 2]), false),
    () => invalid,
    () => PENDING,
    (_, __, now) => listInSteps(now, 1, () => encodeResult([1, 2])),
    // @ts-expect-error The result is an object.
    () => encodeResult({ paused_ms: 1, rate_limited_ms: 2 }),
    // @ts-expect-error A position is missing.
    () => encodeResult([1]),
    // @ts-expect-error A position is surplus.
    () => encodeResult([1, 2, 3]),
    // @ts-expect-error A position would be encoded as nil.
    () => encodeResult([1, undefined]),
    // @ts-expect-error The result belongs to another operation.
    () => pause,
    // @ts-expect-error The outcome has no result type.
    () => untyped,
    // @ts-expect-error The bytes have no type, although they are right.
    () => result(encode([1, 2])),
    // @ts-expect-error The fast encoder writes one number.
    () => result(writeInteger(1)),
    // @ts-expect-error The constant is nil.
    () => changeResult(NULL_VALUE, false),
    // @ts-expect-error A step of the listing returns one number.
    (_, __, now) => listInSteps(now, 1, () => encodeResult(1)),
    // @ts-expect-error The resumed read returns one number.
    () => ({ ...invalid, resume: (_: Instant) => encodeResult(1) }),
  ];
}

/** Never called: only the compiler checks it. */
function checkOtherOutcomes(effects: Effects): [OutcomeOf<'queue.stacks'>, OutcomeOf<'queue.resume_group'>] {
  effects.settle(1, 1, rejection('INVALID'));
  effects.settle<'sem.acquire'>(1, 1, encodeResult([1, 2, 3]));
  // @ts-expect-error A result needs the name of its operation.
  effects.settle(1, 1, encodeResult([1, 2, 3]));
  // @ts-expect-error A position is missing.
  effects.settle<'sem.acquire'>(1, 1, encodeResult([1, 2]));
  return [
    // @ts-expect-error The rows are strings.
    listAllOrReject([1], 1, ''),
    // @ts-expect-error The result is nil.
    encodeResult(0),
  ];
}

void [checkHandlers, checkOtherOutcomes];

describe('typed results', () => {
  it('are encoded by the general codec, and carry nothing else at run time', () => {
    expect(encodeResult([1, 'a', null])).to.eql({ form: 'result', bytes: Buffer.from([0x93, 1, 0xa1, 0x61, 0xc0]) });
  });

  it('have a declared shape for every operation that returns its own result', () => {
    const accepts = ({ result: field }: { result: { check(value: unknown): unknown } }) => {
      try {
        return field.check({}) !== undefined;
      } catch {
        return false;
      }
    };
    const shapeless = Object.entries(OPERATIONS).filter(([, operation]) => accepts(operation));
    expect(shapeless.map(([name]) => name)).to.eql(['lane.void']);
  });
});
