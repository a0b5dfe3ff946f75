/** Tests which message receipts the TUI offers for Tab completion. */
import { expect } from 'chai';
import { complete } from '../../../../../tui/commands/parser/complete.js';
import { findUnsettledReceipts } from '../../../../../tui/screen/state/receipts.js';
import type { OutputEntry } from '../../../../../tui/screen/state/screen-state.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';

/** Builds the TUI's output entries from commands and their results. */
const outputEntriesFor = (...commands: [command: string, result: unknown][]) =>
  commands.map(
    ([line, result], id): OutputEntry => ({ form: 'done', id, line, reply: okReply(line, result), weight: 0 }),
  );

const [firstMessage, secondMessage, thirdMessage] = ['s7.jobs.1.1', 's7.jobs.2.1', 's7.jobs.3.1'].map((receipt) => ({
  receipt,
}));

describe('Tab completion of message receipts', () => {
  it('lists the receipts of consumed messages that are not yet acked or nacked, newest first', () => {
    const consumed = outputEntriesFor(
      ['consume jobs --n 2', [firstMessage, secondMessage]],
      ['consume jobs', [thirdMessage]],
    );
    expect(findUnsettledReceipts(consumed)).to.deep.equal(['s7.jobs.3.1', 's7.jobs.2.1', 's7.jobs.1.1']);
    const ended = outputEntriesFor(
      ['ack s7.jobs.1.1', [firstMessage]],
      ['extend s7.jobs.2.1', {}],
      ['nack s7.jobs.3.1', {}],
    );
    expect(findUnsettledReceipts([...consumed, ...ended])).to.deep.equal(['s7.jobs.2.1']);
  });

  it('omits messages consumed with --auto-ack', () => {
    expect(findUnsettledReceipts(outputEntriesFor(['consume jobs --auto-ack', [{ receipt: null }]]))).to.deep.equal([]);
  });

  it('offers receipts for ack, nack, extend and reject', () => {
    const pendingReceipts = ['s7.jobs.2.1', 's7.jobs.1.1'];
    const names = { nodes: [], groups: [], heldLocks: [], pendingReceipts };
    for (const line of ['ack ', 'nack s', 'extend ', 'reject '])
      expect(complete(line, line.length, names).candidates.map(({ text }) => text)).to.deep.equal(pendingReceipts);
  });
});
