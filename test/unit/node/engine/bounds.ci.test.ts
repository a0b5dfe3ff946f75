/**
 * Tests the argument bounds that operations declare, and the validator that enforces them before a command is proposed.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { compileFastValidator } from '../../../../node/engine/fast-validator.js';
import { keyPrefixOf } from '../../../../node/engine/tables/checkpoint-view.js';
import { stringKey } from '../../../../node/engine/tables/table-keys.js';
import { findViolation, validateArgument } from '../../../../node/engine/validate.js';
import { FAILURES_MAX } from '../../../../node/services/messages/state-bits.js';
import { UserService } from '../../../../node/services/users/users.js';
import { createCoordinationMachine } from '../../../../node/state-machine/create-machines.js';
import { decodeBody } from '../../../../protocol/encoding/body-value.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { type Field, FieldError, list, orNull, tuple, u32 } from '../../../../protocol/encoding/fields.js';
import { encodeValue } from '../../../../protocol/encoding/user-value.js';
import { MsgpackWriter } from '../../../../protocol/encoding/writer.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { tryOr } from '../../../../tui/platform/control-flow.js';
import { TestReplica } from '../../../support/services/test-replica.js';

const SAMPLE_BODY = Buffer.from([1]);
const SAMPLE_HASH = Buffer.alloc(32);
const U32_MAX = 0xffff_ffff;
const U53_MAX = Number.MAX_SAFE_INTEGER;

/** Lists the types inside a field that have no bound. */
function findUnboundedTypes({ typeName, shape, bound }: Field<unknown>): string[] {
  switch (shape?.kind) {
    case undefined:
    case 'any':
      return [typeName];
    case 'integer':
    case 'bytes':
      return bound === undefined ? [typeName] : [];
    case 'text':
      return shape.max <= LIMITS.body_bytes_max ? [] : [typeName];
    case 'list':
      return shape.max <= LIMITS.window_max ? findUnboundedTypes(shape.item) : [typeName];
    case 'orNull':
      return findUnboundedTypes(shape.field);
    case 'tuple':
    case 'either':
      return shape.items.flatMap(findUnboundedTypes);
    default:
      return [];
  }
}

/** Generates values for a field, mostly at the limits of its type and bound, and sometimes just beyond. */
function arbitraryNearLimits({ shape, bound }: Field<unknown>): fc.Arbitrary<unknown> {
  const edges = (...limits: number[]) =>
    fc.constantFrom(1, ...[...limits, ...(bound?.kind === 'range' ? [bound.min, bound.max] : [])].flatMap(around));
  const around = (limit: number) => [limit, limit, limit, Math.max(0, limit - 1), limit + 1];
  switch (shape?.kind) {
    case 'integer':
      return edges(shape.min, shape.max);
    case 'text':
      return fc.tuple(fc.constantFrom('a', '€'), edges(0, shape.max)).map(([unit, length]) => unit.repeat(length));
    case 'bytes':
      return fc
        .tuple(fc.constantFrom(1, 0xc1), edges(shape.min ?? 0, Math.min(shape.max, 300)))
        .map(([fill, length]) => Buffer.alloc(length, fill));
    case 'oneOf':
      return fc.constantFrom(...shape.choices);
    case 'orNull':
      return fc.option(arbitraryNearLimits(shape.field));
    case 'list':
      return fc.array(arbitraryNearLimits(shape.item), { maxLength: 2 });
    case 'tuple':
      return fc.tuple(...shape.items.map(arbitraryNearLimits));
    case 'either':
      return fc.oneof(...shape.items.map(arbitraryNearLimits));
    default:
      return fc.boolean();
  }
}

/** Counts the instances of a direct subclass of `Error` that `run` constructs, by replacing the class's parent. */
function countConstructed(errorClass: object, run: () => unknown): number {
  let count = 0;
  const construct = (...call: Parameters<typeof Reflect.construct>) => {
    count++;
    return Reflect.construct(...call) as object;
  };
  Object.setPrototypeOf(errorClass, new Proxy(Error, { construct }));
  try {
    run();
  } finally {
    Object.setPrototypeOf(errorClass, Error);
  }
  return count;
}

const validateOperationArgument = (name: OperationName, argument: unknown) =>
  validateArgument(OPERATIONS[name].number, encode(argument));

describe('declared argument bounds', () => {
  it('covers every number, size and encoded value of every operation', () => {
    const unboundedFields = Object.entries(OPERATIONS).flatMap(([name, { argument }]) =>
      findUnboundedTypes(argument).map((holds) => `${name}: ${holds}`),
    );
    expect(unboundedFields, 'declare these with a function of protocol/schema/primitives/bounds.ts').to.deep.equal([]);
    expect(findUnboundedTypes(tuple(list(orNull(u32), 1)))).to.deep.equal(['u32']);
  });

  it('limits `max_deliver` to the number of failures that a message can record', () => {
    expect(QUEUE_SERVICE.limits.max_deliver_max.value).to.equal(FAILURES_MAX);
  });

  const rejected: readonly (readonly [OperationName, unknown, string, string?])[] = [
    ['queue.schedule', ['a', SAMPLE_BODY, 10, '', '', 1000, false], 'priority must be 0 to 9, got 10'],
    ['queue.schedule', ['', SAMPLE_BODY, 4, '', '', 1000, false], 'name must be 1 to 255 characters, got 0'],
    ['queue.ack', [[], [['q', SAMPLE_BODY, 0, 10]]], 'priority must be 0 to 9, got 10'],
    ['queue.progress', [1, 1, Buffer.from([0xc1])], 'progress must be one MessagePack value'],
    ['queue.progress', [1, 1, Buffer.alloc(0)], 'progress must be one MessagePack value'],
    ['user.set', ['ann', [], 0, null, U53_MAX], 'ttl_ms must be 0 to'],
    ['line.give', [['k', 1, 0, 0, [SAMPLE_BODY, U53_MAX, 0, []]]], 'version must be 0 to'],
    ['file.put', ['a', SAMPLE_HASH, 2 ** 33, SAMPLE_HASH, null, 0, [], null], 'size must be 0 to', 'TOO_BIG'],
  ];
  for (const [name, argument, message, code = 'INVALID'] of rejected)
    it(`rejects a new ${name} with "${message}", but accepts an already committed one`, () => {
      expect(validateOperationArgument(name, argument)?.message).to.contain(`${name}: ${message}`);
      expect(validateOperationArgument(name, argument)?.code).to.equal(code);
      expect(() => OPERATIONS[name].argument.check(argument)).to.not.throw();
    });

  it('keeps the existing error codes for malformed arguments', () => {
    expect(validateOperationArgument('queue.enqueue', [1])?.code).to.equal('INVALID');
    expect(validateOperationArgument('queue.finish', [1, 1, Buffer.alloc(65_537)])?.code).to.equal('TOO_BIG');
    expect(validateOperationArgument('file.find', ['a'.repeat(1025), 0])?.code).to.equal('BAD_PATH');
  });

  it('accepts arguments that were valid in earlier releases', () => {
    const accepted: readonly (readonly [OperationName, unknown])[] = [
      ['queue.consume', [U32_MAX, U32_MAX, 0, false]],
      ['queue.listen', [0, U32_MAX, U32_MAX]],
      ['queue.produce', [[[Buffer.alloc(10, 0xc1), U53_MAX, 9, '', U53_MAX]], U53_MAX]],
      ['queue.progress', [1, 1, Buffer.from('d7ff0000000000000000', 'hex')]],
      ['line.find', 'never read'],
      ['lane.void', 'never read'],
    ];
    for (const [name, argument] of accepted)
      expect(validateOperationArgument(name, argument), name).to.equal(undefined);
  });

  it('accepts the commands that flush the largest write that a cache can acknowledge', () => {
    const [key, value] = ['€'.repeat(255), Buffer.alloc(900_000, 0xc1)];
    const record = [value, 2 ** 52 + 1, U53_MAX, []];
    expect(validateOperationArgument('line.write', [value, U53_MAX, null])).to.equal(undefined);
    expect(validateOperationArgument('line.give', [[key, U53_MAX, 2, U53_MAX, record]])).to.equal(undefined);
    expect(validateOperationArgument('line.save', [1, [[key, record]]])).to.equal(undefined);
    expect(validateOperationArgument('line.recover', [1, true, [[key, record]]])).to.equal(undefined);
  });
});

describe('the checks of fields', () => {
  it('construct no error for a valid argument or result of any operation', async () => {
    const throwing = new Set<string>();
    let validCount = 0;
    for (const [name, { number, argument, result }] of Object.entries(OPERATIONS))
      for (const field of [argument, result] as Field<unknown>[])
        for (const value of await fc.sample(arbitraryNearLimits(field), { numRuns: 30, seed: 1 })) {
          const isValid = tryOr(() => findViolation(field, field.check(value)) === undefined, false);
          if (!isValid) continue;
          validCount++;
          const check = () => (field === argument && validateArgument(number, encode(value))) || field.check(value);
          if (countConstructed(FieldError, check) > 0) throwing.add(name);
        }
    expect([...throwing]).to.deep.equal([]);
    expect(validCount).to.be.above(3000);
  });

  it('reject a value that fits no alternative with the names of all, and with the code of an oversized one', () => {
    expect(validateOperationArgument('queue.extend', [1, 1, 0, 7])?.message).to.match(
      /: expected \[.+\] or \[.+flag\]$/,
    );
    const acks = [[1, 1, Buffer.alloc(65_537)]];
    expect(validateOperationArgument('queue.work', [acks, 1, 0, 0, true, true])?.code).to.equal('TOO_BIG');
  });

  it('construct no error for a body with a date or a 64-bit integer', () => {
    const bodies = [encodeValue({ at: new Date(5) }), Buffer.from('91cfffffffffffffffff', 'hex')];
    expect(bodies.map(decodeBody)).to.deep.equal([{ at: new Date(5) }, [2n ** 64n - 1n]]);
    expect(countConstructed(ConcordError, () => bodies.map(decodeBody))).to.equal(0);
  });
});

describe('a committed user.set with a TTL beyond its bound', () => {
  it('writes a readable row that equals the row written by release 0.2.0', () => {
    const replica = new TestReplica(createCoordinationMachine().machine);
    replica.time = 1000;
    const session = replica.execute(0, 0, 'session.open', ['test', 10_000]) as number;
    replica.execute(session, 1, 'user.set', ['ann', [], 0, null, U53_MAX]);
    const restored = createCoordinationMachine();
    restored.machine.loadRow(
      Buffer.concat([keyPrefixOf('users'), stringKey.encode('ann')]),
      encode([[], [], U53_MAX + 1000]),
    );
    expect(restored.users.find('ann')?.expiresAt).to.equal(U53_MAX);
    expect(replica.machine.service(UserService)?.find('ann')).to.deep.equal(restored.users.find('ann'));
  });
});

describe("the argument validator's fast path", () => {
  it('accepts the commands of producers and workers', () => {
    const messages = new Array(1000).fill([Buffer.alloc(300), 2 ** 33, 4, 'order-1', 0]);
    for (const [name, argument] of [
      ['queue.enqueue', [Buffer.alloc(70_000)]],
      ['queue.produce', [messages, 0]],
      ['queue.add', [[[SAMPLE_BODY, Object.entries({ name: 'mail', keep_completed: 0, on_duplicate: 'replace' })]]]],
      ['queue.consume', [100, 30_000, 0, false]],
      ['queue.ack', [[[2 ** 40, 1]], []]],
      ['queue.work', [[[1, 1, null]], 1, 30_000, 0, false]],
      ['queue.work', [[], 1, 30_000, 0, true, true]],
      ['queue.extend', [1, 1, 0, true]],
      ['bullmq.add', [1, [[SAMPLE_BODY, 'mail', '', Object.entries({ priority: 5, dedup: 'order-1' })]], []]],
      ['bullmq.work', [1, [[7, 'complete', Object.entries({ delivery: 1, result: SAMPLE_BODY })]], [['most', 1]]]],
      ['bullmq.change', ['order-1', 'extend', [['value', 30_000]]]],
      ['lane.confirm', [[1, 200, 70_000]]],
    ] as const)
      expect(compileFastValidator(OPERATIONS[name].argument)(encode(argument)), name).to.equal(true);
  });

  it('rejects jobs whose options together have more items than the decoder accepts', () => {
    const job = encode([SAMPLE_BODY, new Array(32).fill(['priority', 1])]);
    const validateJobs = (count: number) => {
      const out = new MsgpackWriter(Buffer.alloc(8)).array(1).array(count);
      for (let i = 0; i < count; i++) out.encoded(job);
      return validateArgument(OPERATIONS['queue.add'].number, out.view());
    };
    // The argument has 2 items, and each job 99.
    const jobs_max = Math.floor((LIMITS.items_max - 2) / 99);
    expect(validateJobs(jobs_max + 1)?.code).to.equal('INVALID');
    expect(validateJobs(jobs_max)).to.equal(undefined);
  });

  it('never accepts a body that the slow path rejects', async () => {
    let accepted = 0;
    for (const [name, { argument }] of Object.entries<{ argument: Field<unknown> }>(OPERATIONS)) {
      const accepts = compileFastValidator(argument);
      const cases = await fc.sample(fc.tuple(arbitraryNearLimits(argument), fc.nat(), fc.nat(255)), {
        numRuns: 80,
        seed: 1,
      });
      for (const [value, offset, byte] of cases) {
        const body = encode(value);
        const changed = Buffer.from(body).fill(byte, offset % body.length, (offset % body.length) + 1);
        for (const candidate of [
          body,
          changed,
          body.subarray(0, offset % body.length),
          Buffer.concat([body, SAMPLE_BODY]),
        ]) {
          if (!accepts(candidate)) continue;
          accepted++;
          expect(findViolation(argument, argument.check(decode(candidate))), name).to.equal(undefined);
        }
      }
    }
    expect(accepted).to.be.above(1000);
  });
});
