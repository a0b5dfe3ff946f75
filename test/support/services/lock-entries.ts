/**
 * Generates random log entries for the locks and semaphores of the coordination group, biased so that most have an
 * effect.
 */
import * as fc from 'fast-check';
import { encodeCommandEntry, encodeExpireEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { openSessionEntry } from './entry-arbitraries.js';
import { commandEnvelope } from './test-replica.js';

/** The sessions that are opened first. A session's ID is the index of the entry that opens it. */
const SESSION_IDS = [1, 2, 3, 4];
const anySession = fc.constantFrom(...SESSION_IDS);
const anyOwner = fc.constantFrom(1, 2);
const anyLock = fc.constantFrom('a', 'b', 'c', '');
const anyMode = fc.constantFrom(1, 2, 3, 3, 4);
const anyWait_ms = fc.constantFrom(0, 5, 40, 1000);

/** Generates a session's command. The sequence number is assigned later. */
const anySessionCommand = <N extends OperationName>(name: N, argument: fc.Arbitrary<ArgumentOf<N>>) =>
  fc.tuple(anySession, argument, anyFence).map(([sessionId, value, fenceText]) => ({
    sessionId,
    name: name as OperationName,
    value: value as unknown,
    fence: fenceText,
  }));
/**
 * Generates an optional fence. Fencing tokens are log indexes, so a random token can be current, stale or not yet
 * issued.
 */
const anyFence = fc.oneof(
  { weight: 9, arbitrary: fc.constant('') },
  {
    weight: 1,
    arbitrary: fc
      .tuple(fc.constantFrom('a', 'b'), fc.integer({ min: 1, max: 90 }))
      .map((sessionId) => sessionId.join(':')),
  },
);
const anyLockCommand = fc.oneof(
  {
    weight: 8,
    arbitrary: anySessionCommand(
      'lock.acquire',
      fc.tuple(
        anyOwner,
        fc.array(fc.tuple(anyLock, anyMode), { maxLength: 3 }),
        anyWait_ms,
        fc.constantFrom(0, 0, 8),
        fc.constantFrom(0, 6),
        fc.constantFrom(0, 3),
        fc.constantFrom('', 'note'),
      ),
    ),
  },
  {
    weight: 4,
    arbitrary: anySessionCommand('lock.release', fc.tuple(anyOwner, anyLock, fc.constantFrom(0, 0, 9), fc.nat(2))),
  },
  {
    weight: 3,
    arbitrary: anySessionCommand('lock.convert', fc.tuple(anyOwner, anyLock, anyMode, anyWait_ms, fc.constant(0))),
  },
  { weight: 2, arbitrary: anySessionCommand('lock.revoke', fc.tuple(anyLock, fc.constantFrom(0, 5))) },
  { weight: 2, arbitrary: anySessionCommand('lock.news', fc.tuple(fc.constantFrom(0, 0, 1, 2, 5), anyWait_ms)) },
  { weight: 1, arbitrary: anySessionCommand('lane.void', fc.constant([] as [])) },
  {
    weight: 1,
    arbitrary: anySessionCommand('lane.confirm', fc.tuple(fc.array(fc.integer({ min: 1, max: 12 }), { maxLength: 9 }))),
  },
  { weight: 1, arbitrary: anySessionCommand('session.close', fc.tuple(anySession)) },
  { weight: 2, arbitrary: anySessionCommand('sem.set', fc.tuple(anyLock, fc.nat(4))) },
  { weight: 3, arbitrary: anySessionCommand('sem.acquire', fc.tuple(anyOwner, anyLock, fc.nat(3), anyWait_ms)) },
  {
    weight: 2,
    arbitrary: anySessionCommand('sem.acquire', fc.tuple(anyOwner, anyLock, fc.nat(3), anyWait_ms, fc.nat(4))),
  },
  { weight: 2, arbitrary: anySessionCommand('sem.release', fc.tuple(anyOwner, anyLock, fc.nat(3))) },
);
/** A command, an expiry of sessions, or a tick (null). */
export type LockStep =
  | { readonly sessionId: number; readonly name: OperationName; readonly value: unknown; readonly fence: string }
  | { readonly ids: number[] }
  | null;
const anyLockStep: fc.Arbitrary<LockStep> = fc.oneof(
  { weight: 20, arbitrary: anyLockCommand as fc.Arbitrary<LockStep> },
  { weight: 1, arbitrary: fc.array(anySession, { maxLength: 2 }).map((ids) => ({ ids })) },
  { weight: 1, arbitrary: fc.constant(null) },
);
/**
 * Generates [step, preceding delay in ms, lag]. The lag sets how far back a step cancels commands or confirms
 * responses.
 */
export const anyLockSteps = fc.array(fc.tuple(anyLockStep, fc.constantFrom(0, 0, 0, 3, 9), fc.nat(4)), {
  maxLength: 120,
  size: 'max',
});

/**
 * Converts steps to log entries, after entries that open the sessions. Sequence numbers are consecutive, except that
 * `lane.void` can target an earlier one.
 */
export function lockEntries(steps: readonly [LockStep, number, number][]): [Buffer, number][] {
  const lanes = new Map<number, number>();
  const opened = SESSION_IDS.map((): [Buffer, number] => [openSessionEntry('cli', 10_000), 0]);
  const entries = steps.map(([action, ms, lag]): [Buffer, number] => {
    if (action === null) return [encodeTickEntry(), ms];
    if ('ids' in action) return [encodeExpireEntry(action.ids), ms];
    const last = lanes.get(action.sessionId) ?? 0;
    const lane = action.name === 'lane.void' && last > 0 ? Math.max(1, last - lag) : last + 1;
    lanes.set(action.sessionId, Math.max(last, lane));
    const options = { confirmed: Math.max(0, lane - 1 - 4 * lag), fence: action.fence };
    return [
      encodeCommandEntry(commandEnvelope('c', action.sessionId, lane, action.name, action.value as never, options)),
      ms,
    ];
  });
  return [...opened, ...entries];
}
