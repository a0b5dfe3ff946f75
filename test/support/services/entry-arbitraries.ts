/** fast-check generators for log entries: well-formed entries, corrupt entries and random bytes. */
import * as fc from 'fast-check';
import {
  ENTRY_KINDS,
  encodeCommandEntry,
  encodeExpireEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
  encodeTokenFloorEntry,
} from '../../../node/engine/log-entries.js';
import type { OPERATIONS } from '../../../protocol/schema/operations.js';
import { anyValue, commandEnvelope, encodedValue } from './test-replica.js';

const anySessionId = fc.constantFrom(1, 2, 3, 4, 5);
const anySequenceNumber = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 1, max: 6 }) },
  { weight: 1, arbitrary: fc.maxSafeNat() },
);
const anyOperation: fc.Arbitrary<[keyof typeof OPERATIONS, unknown]> = fc.oneof(
  fc.tuple(
    fc.constant('queue.enqueue' as const),
    fc.uint8Array({ maxLength: 40 }).map((bytes) => [Buffer.from(bytes)]),
  ),
  fc.tuple(fc.constant('queue.dequeue' as const), fc.constantFrom([0], [5], [4_294_967_295])),
  fc.tuple(fc.constantFrom('lane.void', 'queue.size', 'session.list'), fc.constant([])),
  fc.tuple(
    fc.constant('lane.confirm' as const),
    fc.array(fc.nat(6)).map((lanes) => [lanes]),
  ),
  fc.tuple(
    fc.constant('session.close' as const),
    anySessionId.map((id) => [id]),
  ),
  fc.tuple(fc.constant('line.take' as const), fc.tuple(fc.integer({ min: 1, max: 3 }), fc.constantFrom(0, 1, 2))),
  fc.tuple(
    fc.constant('line.write' as const),
    fc.tuple(
      fc.constantFrom(null, encodedValue(1), encodedValue('x'.repeat(99))),
      fc.constantFrom(0, 5),
      fc.constant(null),
    ),
  ),
  fc.tuple(
    fc.constant('line.give' as const),
    fc
      .tuple(fc.nat(30), fc.nat(2), fc.constantFrom(null, [encodedValue(2), 7, 0, [[1, 2, 7]]]))
      .map(([grant, keep, record]) => [['city', grant, keep, 0, record]]),
  ),
  fc.tuple(
    fc.constantFrom('queue.enqueue', 'session.open', 'session.list', 'lane.confirm'),
    anyValue.map((value) => [value]),
  ),
);
const anyFence = fc.oneof(
  { weight: 3, arbitrary: fc.constant('') },
  {
    weight: 2,
    arbitrary: fc.tuple(fc.constantFrom('a', 'b:c'), fc.nat(9)).map(([lock, token]) => `${lock}:${token}`),
  },
);
const anyCommand = (group: 'c' | 's0') =>
  fc
    .tuple(anySessionId, anySequenceNumber, fc.nat(6), anyOperation, anyFence, fc.constantFrom('', 'city'))
    .map(([sessionId, number, confirmed, [operation, value], fenceText, name]) =>
      commandEnvelope(group, sessionId, number, operation as 'lane.void', value as [], {
        confirmed,
        fence: fenceText,
        name,
      }),
    );
/** Encodes a log entry that opens a session. */
export const openSessionEntry = (client: string, ttl_ms: number): Buffer =>
  encodeCommandEntry(commandEnvelope('c', 0, 0, 'session.open', [client, ttl_ms]));
const anyOpenEntry = fc
  .tuple(fc.string({ maxLength: 5 }), fc.constantFrom(0, 1000, 10_000))
  .map(([client, ttl_ms]) => openSessionEntry(client, ttl_ms));
/** Generates timestamp entries with arbitrary wall-clock times. */
export const anyTimestampEntry = fc
  .tuple(fc.constantFrom(0, 1, 1_700_000_000_000, 1_700_000_005_000, 1_800_000_000_000), fc.boolean())
  .map(([wall, set]) => encodeTimestampEntry(wall, set));
const anyValidEntry = (group: 'c' | 's0') =>
  fc.oneof(
    { weight: 6, arbitrary: anyCommand(group).map(encodeCommandEntry) },
    {
      weight: 6,
      arbitrary: fc.tuple(fc.nat(30), anyCommand(group)).map(([alive, bytes]) => encodeFirstCommandEntry(alive, bytes)),
    },
    { weight: 3, arbitrary: anyOpenEntry },
    {
      weight: 1,
      arbitrary: fc.tuple(fc.nat(20), fc.array(anySessionId)).map(([horizon, ids]) => encodeSweepEntry(horizon, ids)),
    },
    { weight: 1, arbitrary: fc.array(anySessionId).map(encodeExpireEntry) },
    { weight: 1, arbitrary: fc.constant(encodeTickEntry()) },
    { weight: 1, arbitrary: fc.nat(9).map(encodeTokenFloorEntry) },
    { weight: 1, arbitrary: anyTimestampEntry },
  );
/** Generates log entries that are valid, have one wrong byte, are truncated, or are random bytes. */
export const anyEntry = (group: 'c' | 's0') =>
  fc.oneof(
    { weight: 8, arbitrary: anyValidEntry(group) },
    {
      weight: 2,
      arbitrary: fc.tuple(anyValidEntry(group), fc.nat(200), fc.nat(255)).map(([valid, at, byte]) => {
        const corrupt = Buffer.from(valid);
        corrupt[at % corrupt.length] = byte;
        return corrupt;
      }),
    },
    {
      weight: 1,
      arbitrary: fc.tuple(anyValidEntry(group), fc.nat(200)).map(([valid, at]) => valid.subarray(0, at % valid.length)),
    },
    { weight: 1, arbitrary: fc.uint8Array({ maxLength: 40 }).map((randomBytes) => Buffer.from(randomBytes)) },
    {
      weight: 1,
      arbitrary: fc
        .tuple(fc.constantFrom(...Object.values(ENTRY_KINDS)), fc.uint8Array({ maxLength: 40 }))
        .map(([kind, randomBytes]) => Buffer.from([kind, ...randomBytes])),
    },
  );
