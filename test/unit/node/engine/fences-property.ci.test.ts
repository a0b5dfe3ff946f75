/** Property test of fencing: a holder that fences its reads and writes never overwrites a later holder's update. */
import { rejects } from 'node:assert/strict';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeTokenFloorEntry } from '../../../../node/engine/log-entries.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { encodedValue, TestReplica } from '../../../support/services/test-replica.js';

/**
 * Number of successive holders of the lock. Each has its own session and token, and is unaware when it loses the lock.
 */
const HOLDER_COUNT = 5;
const tokenOf = (holder: number) => 100 + 10 * holder;
const sessionOf = (holder: number) => 11 + holder;

/**
 * One step of a random history:
 * - step: the holder reads the queue size, or enqueues the size that it read as the next value.
 * - repeat: the holder's last command arrives again.
 * - lurk: a former holder starts a blocking dequeue.
 * - floor: the token low-water mark rises to this holder's token.
 */
type HolderAction = { readonly do: 'step' | 'repeat' | 'lurk' | 'floor'; readonly holder: number };

const anyHolderActions = fc.array(
  fc.record({
    do: fc.constantFrom<HolderAction['do'][]>('step', 'step', 'step', 'step', 'repeat', 'lurk', 'floor'),
    holder: fc.nat(HOLDER_COUNT - 1),
  }),
  { maxLength: 80, size: 'max' },
);

/** The values in the queue at the end, the number of successful writes, and how many values a blocked dequeue took. */
interface FencingRunResult {
  readonly queuedValues: readonly number[];
  readonly acceptedWriteCount: number;
  readonly staleDeliveryCount: number;
}

/** Runs the steps on a real shard state machine. `fenced` selects which commands carry a fencing token. */
function runSteps(
  list: readonly HolderAction[],
  fenced: { readonly reads: boolean; readonly writes: boolean },
): FencingRunResult {
  const s0 = new TestReplica(createShardMachine('s0'));
  const lanes = new Map<number, number>();
  const last = new Map<number, () => void>();
  /** The queue size that each holder has read but not yet written. A holder without an entry reads next. */
  const sizesRead = new Map<number, number>();
  /** Holders that are blocked in a dequeue, and therefore take no further steps. */
  const blockedHolders = new Set<number>();
  let acceptedWriteCount = 0;
  let staleDeliveryCount = 0;
  let floor = 0;

  const run = (holder: number, send: (lane: number) => void) => {
    const lane = (lanes.get(holder) ?? 0) + 1;
    lanes.set(holder, lane);
    last.set(holder, () => send(lane));
    send(lane);
  };
  const fence = (holder: number, isFenced: boolean) => (isFenced ? `lock:${tokenOf(holder)}` : '');

  const step = (holder: number) => {
    if (blockedHolders.has(holder)) return;
    const known = sizesRead.get(holder);
    run(holder, (lane) => {
      const session = sessionOf(holder);
      if (known === undefined) {
        const size = fenced.reads
          ? s0.execute(session, lane, 'queue.size', [], { fence: fence(holder, true) })
          : s0.query('queue.size', []);
        if (!fenced.reads) s0.execute(session, lane, 'lane.confirm', [[]]);
        if (typeof size === 'number') sizesRead.set(holder, size);
        return;
      }
      const before = s0.query('queue.size', []);
      const { outcome, settled } = s0.run(session, lane, 'queue.enqueue', [encodedValue(known)], {
        fence: fence(holder, fenced.writes),
      });
      staleDeliveryCount += settled.filter((waiter) => waiter.outcome.form === 'result').length;
      if (outcome?.form === 'result' && s0.query('queue.size', []) !== before) acceptedWriteCount++;
      sizesRead.delete(holder);
    });
  };
  const startBlockingDequeue = (holder: number) => {
    if (blockedHolders.has(holder) || s0.query('queue.size', []) !== 0) return;
    blockedHolders.add(holder);
    run(holder, (lane) => {
      s0.run(sessionOf(holder), lane, 'queue.dequeue', [1_000_000], { fence: fence(holder, fenced.writes) });
    });
  };

  for (const { do: action, holder } of list) {
    if (action === 'step') step(holder);
    else if (action === 'repeat') last.get(holder)?.();
    else if (action === 'lurk') startBlockingDequeue(holder);
    else {
      floor = Math.max(floor, tokenOf(holder));
      s0.apply(encodeTokenFloorEntry(floor));
    }
  }
  const queuedValues: number[] = [];
  for (let lane = 1; ; lane++) {
    const message = s0.execute(99, lane, 'queue.dequeue', [0]);
    if (!Array.isArray(message)) return { queuedValues, acceptedWriteCount, staleDeliveryCount };
    queuedValues.push(decode(message[1] as Buffer) as number);
  }
}

/** Returns true if each value equals its position, which means that every writer had seen all earlier writes. */
function hasNoLostUpdate({ queuedValues }: FencingRunResult): boolean {
  return queuedValues.every((value, i) => value === i);
}

describe('successive lock holders that use fencing tokens', () => {
  it('lose no update, even if commands arrive late, repeatedly or after the lock was lost', async () => {
    let updates = 0;
    await fc.assert(
      fc.property(anyHolderActions, (list) => {
        const result = runSteps(list, { reads: true, writes: true });
        expect(result.queuedValues).to.deep.equal(result.queuedValues.map((_, i) => i));
        updates += result.acceptedWriteCount;
      }),
      { numRuns: 1000 },
    );
    // A run without writes would prove nothing.
    expect(updates).to.be.above(1000);
  });

  for (const [name, fenced] of [
    ['no command is fenced', { reads: false, writes: false }],
    ['reads are not fenced', { reads: false, writes: true }],
  ] as const)
    it(`can lose updates if ${name}, which shows that the property test detects lost updates`, async () => {
      const property = fc.property(anyHolderActions, (list) => hasNoLostUpdate(runSteps(list, fenced)));
      await rejects(fc.assert(property, { numRuns: 1000 }), { cause: new Error('Property failed by returning false') });
    });

  it('receive no value from a blocked dequeue once they have lost the lock', async () => {
    let writeCount = 0;
    await fc.assert(
      fc.property(anyHolderActions, (list) => {
        // The first holder blocks at the start, and all other steps are by later holders.
        const firstHolderBlocks: HolderAction = { do: 'lurk', holder: 0 };
        const result = runSteps(
          [firstHolderBlocks, ...list.filter(({ do: action, holder }) => action !== 'lurk' && holder > 0)],
          {
            reads: true,
            writes: true,
          },
        );
        expect(result.staleDeliveryCount).to.equal(0);
        writeCount += result.acceptedWriteCount;
      }),
      { numRuns: 300 },
    );
    expect(writeCount).to.be.above(100);
  });
});
