/** What fences are for: whoever reads fenced before writing fenced never overwrites a later holder, whatever is late, lost or repeated. */
import { expect } from 'chai';
import fc from 'fast-check';
import { encodeFencesEntry } from '../../node/services/entry.js';
import { createShardMachine } from '../../node/services/machines.js';
import { decode } from '../../protocol/codec.js';
import { encodedValue, TestReplica } from './replica.js';

/** Holders of one lock, one after the other: each has a session and a token of its own, and does not hear when it loses the lock. */
const HOLDERS = 5;
const tokenOf = (holder: number) => 100 + 10 * holder;
const sessionOf = (holder: number) => 11 + holder;

/**
 * What may happen, in any order: a holder takes its next step (look how many values there are, write that number as the next value);
 * the last command of one arrives again; a dead one begins to wait for a value; those before a holder are known to hold nothing.
 */
type HolderAction = { readonly do: 'step' | 'repeat' | 'lurk' | 'floor'; readonly holder: number };

const holderActions = fc.array(
  fc.record({
    do: fc.constantFrom<HolderAction['do'][]>('step', 'step', 'step', 'step', 'repeat', 'lurk', 'floor'),
    holder: fc.nat(HOLDERS - 1),
  }),
  { maxLength: 80, size: 'max' },
);

/** The values that the holders wrote, as they stand in the queue at the end, and how many a lurker has got hold of. */
interface RunResult {
  readonly values: readonly number[];
  readonly written: number;
  readonly stolen: number;
}

/** Lets it happen to a real group; `fenced`: what the holders' commands carry. */
function runSteps(
  list: readonly HolderAction[],
  fenced: { readonly reads: boolean; readonly writes: boolean },
): RunResult {
  const s0 = new TestReplica(createShardMachine('s0'));
  const lanes = new Map<number, number>();
  const last = new Map<number, () => void>();
  /** What each holder has read and not written on; undefined: it is to read. */
  const sizesRead = new Map<number, number>();
  /** Those who wait have given up everything else. */
  const blockedHolders = new Set<number>();
  let written = 0;
  let stolen = 0;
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
      stolen += settled.filter((waiter) => waiter.outcome.form === 'result').length;
      if (outcome?.form === 'result' && s0.query('queue.size', []) !== before) written++;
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
      s0.apply(encodeFencesEntry(floor));
    }
  }
  const values: number[] = [];
  for (let lane = 1; ; lane++) {
    const message = s0.execute(99, lane, 'queue.dequeue', [0]);
    if (!Array.isArray(message)) return { values, written, stolen };
    values.push(decode(message[1] as Buffer) as number);
  }
}

/** Every value is the number of those before it: each was written by one who knew of all the others. */
function hasNoLostUpdate({ values }: RunResult): boolean {
  return values.every((value, i) => value === i);
}

describe('successive lock holders that use fencing tokens', () => {
  it('loses no update, even if commands arrive late, repeatedly or after the lock was lost', () => {
    let updates = 0;
    fc.assert(
      fc.property(holderActions, (list) => {
        const result = runSteps(list, { reads: true, writes: true });
        expect(result.values).to.deep.equal(result.values.map((_, i) => i));
        updates += result.written;
      }),
      { numRuns: 1000 },
    );
    // A run in which nobody writes shows nothing.
    expect(updates).to.be.above(1000);
  });

  for (const [name, fenced] of [
    ['no command is fenced', { reads: false, writes: false }],
    ['reads are not fenced', { reads: false, writes: true }],
  ] as const)
    it(`detects lost updates if ${name}, which validates the property test`, () => {
      const found = fc.check(
        fc.property(holderActions, (list) => hasNoLostUpdate(runSteps(list, fenced))),
        { numRuns: 1000 },
      );
      expect(found.failed).to.equal(true);
    });

  it('delivers no value to a former holder that is still blocked in a dequeue', () => {
    let writeCount = 0;
    fc.assert(
      fc.property(holderActions, (list) => {
        // Somebody waits from the start; everybody else comes later.
        const firstHolderBlocks: HolderAction = { do: 'lurk', holder: 0 };
        const result = runSteps(
          [firstHolderBlocks, ...list.filter(({ do: action, holder }) => action !== 'lurk' && holder > 0)],
          {
            reads: true,
            writes: true,
          },
        );
        expect(result.stolen).to.equal(0);
        writeCount += result.written;
      }),
      { numRuns: 300 },
    );
    expect(writeCount).to.be.above(100);
  });
});
