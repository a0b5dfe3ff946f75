/** Tests the scheduling priority of the thread that writes the state store. */
import { expect } from 'chai';
import { lowerThreadPriority } from '../../../../node/storage/writer-messages.js';
import { describeIf, LINUX } from '../../../support/conditional-tests.js';

describeIf(LINUX, "priority of the state store's writer thread", () => {
  /** Simulates a non-root process, which can only raise its niceness. Returns the thread's final niceness. */
  function finalNiceness(niceness: number, allowed = true): number {
    lowerThreadPriority({
      getPriority: () => niceness,
      setPriority: (wanted: number) => {
        if (!allowed || wanted < niceness) throw new Error('EACCES');
        niceness = wanted;
      },
    });
    return niceness;
  }

  it('lowers its priority to niceness 10', () => {
    expect(finalNiceness(0)).to.equal(10);
  });

  it('keeps a niceness of 19, and continues unchanged if it may not set its priority', () => {
    expect(finalNiceness(19)).to.equal(19);
    expect(finalNiceness(0, false)).to.equal(0);
  });
});
