/** Tests how commands that follow a subscription print its items. */
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { followRows } from '../../../../../tui/commands/definitions/follow-rows.js';
import type { CommandCall } from '../../../../../tui/connection/command-call.js';
import { stub } from '../../../../support/stub.js';

describe('the output of a followed subscription', () => {
  let writes: string[][];
  let takenCount: number;
  beforeEach(() => {
    writes = [];
    takenCount = 0;
  });

  async function* countTo(count: number) {
    while (takenCount < count) yield takenCount++;
  }

  function follow(items: AsyncIterableIterator<number>, flags = {}, write = () => setImmediate(true)) {
    const printLine = (...lines: string[]) => {
      writes.push(lines);
      return write();
    };
    return followRows(
      items,
      (item) => item,
      flags,
      stub<CommandCall>({ printLine, isOnScreen: false, onWait: undefined }),
    );
  }

  it('prints a backlog in order, in a few writes', async () => {
    await follow(countTo(Number.POSITIVE_INFINITY), { n: 30_000 });
    expect(writes.flat().join()).to.equal(Array.from({ length: 30_000 }, (_, i) => i).join());
    expect(writes.length).to.be.below(10);
  });

  it('prints the items that precede an error', async () => {
    async function* fail() {
      yield* countTo(3);
      throw new Error('lost');
    }
    expect(await follow(fail()).catch(String)).to.equal('Error: lost');
    expect(writes.flat()).to.deep.equal(['0', '1', '2']);
  });

  it('stops taking items while the output is not being read', async () => {
    const stalled = Promise.withResolvers<boolean>();
    const following = follow(countTo(1_000_000), {}, () => stalled.promise);
    await setImmediate();
    expect(takenCount).to.be.below(20_000);
    stalled.resolve(false);
    await following;
    expect(writes).to.have.length(1);
  });

  it('ends without a further item once the output is closed', async () => {
    const ended = Promise.withResolvers<IteratorResult<number>>();
    const items: AsyncIterableIterator<number> = {
      [Symbol.asyncIterator]: () => items,
      next: async () => (takenCount++ === 0 ? { value: 0 } : ended.promise),
      return() {
        ended.resolve({ done: true, value: undefined });
        return ended.promise;
      },
    };
    expect(await follow(items, {}, () => setImmediate(false))).to.equal(null);
  });
});
