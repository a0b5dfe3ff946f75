/** The priority of the thread that writes the state. */
import { expect } from 'chai';
import { giveWay } from '../../node/storage/store-orders.js';

describe('the thread that writes the state', () => {
  if (process.platform !== 'linux') return;

  /** A system as it is for others than root. Gives the priority that the thread has at the end. */
  function priority(niceness: number, allowed = true): number {
    giveWay({
      getPriority: () => niceness,
      setPriority: (wanted: number) => {
        if (!allowed || wanted < niceness) throw new Error('EACCES');
        niceness = wanted;
      },
    });
    return niceness;
  }

  it('gives way to others', () => {
    expect(priority(0)).to.equal(10);
  });

  it('keeps what it was given by `nice -n 19`, and does without where it may not', () => {
    expect(priority(19)).to.equal(19);
    expect(priority(0, false)).to.equal(0);
  });
});
