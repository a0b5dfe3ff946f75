/** Tests how a Raft follower accepts, truncates and acknowledges entries. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeConfiguration } from '../../../../node/raft/configuration.js';
import { type EntryBatch, EntryBatchError, encodeEntryBatch } from '../../../../node/raft/entry-batch.js';
import { CONFIGURATION_ENTRY, InvariantError, LostEntriesError, NOOP_ENTRY } from '../../../../node/raft/types.js';
import {
  ack,
  append,
  createFollower,
  entryBatch,
  GROUP,
  logOf,
  RaftHarness,
  reject,
} from '../../../support/raft/raft-harness.js';

describe('Raft follower', () => {
  it('acknowledges entries only after they are durable', () => {
    const core = createFollower('n2').receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a', 'b'])]));
    expect(core.take('append_reply')).to.deep.equal([]);
    core.startWrite();
    expect(core.take('append_reply')).to.deep.equal([]);
    expect(core.finishWrite().takeOne('append_reply', 'n2')).to.deep.equal(ack(1, 2));
  });

  it('copies entry batches instead of referencing the frame that contained them', () => {
    const runs = () => [entryBatch(1, 1, ['one'.repeat(100)]), entryBatch(1, 2, ['two'.repeat(3000)])];
    const message = append(1, 0, 0, runs());
    const frame = Buffer.concat(message.runs);
    const splitAt = message.runs[0]?.length;
    const core = createFollower('n2').receive('n2', {
      ...message,
      runs: [frame.subarray(0, splitAt), frame.subarray(splitAt)],
    });
    frame.fill(0);
    expect([1, 2].map((index) => core.raft.log.batchAt(index)?.bytes)).to.deep.equal(runs().map(({ bytes }) => bytes));
  });

  it('acknowledges nothing in a new term until the term is durable', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    core.startWrite().receive('n3', append(2, 2, 1));
    expect(core.take('append_reply')).to.deep.equal([]);
    expect(core.completeAllWrites().takeOne('append_reply', 'n3')).to.deep.equal(ack(2, 2));
  });

  it('immediately acknowledges entries that it already has', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    expect(core.receive('n2', append(1, 0, 0, logOf([1, 1]))).takeOne('append_reply')).to.deep.equal(ack(1, 2));
  });

  it("acknowledges only entries that are verified to match the current leader's log", () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1, 1] });
    expect(core.receive('n2', append(1, 2, 1)).takeOne('append_reply')).to.deep.equal(ack(1, 2));
    expect(
      core
        .receive('n3', append(2, 1, 1))
        .completeAllWrites()
        .takeOne('append_reply', 'n3'),
    ).to.deep.equal(ack(2, 1));
  });

  it('acknowledges each write as it becomes durable', () => {
    const core = createFollower('n2')
      .receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a'])]))
      .startWrite();
    core.receive('n2', append(1, 1, 1, [entryBatch(1, 2, ['b'])])).startWrite();
    expect(core.finishWrite().takeOne('append_reply')).to.deep.equal(ack(1, 1));
    expect(core.finishWrite().takeOne('append_reply')).to.deep.equal(ack(1, 2));
  });

  it('sends no acknowledgement to the leader of a past term', () => {
    const core = createFollower('n2')
      .receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a'])]))
      .startWrite();
    core.heartbeat('n3', 2);
    expect(core.completeAllWrites().take('append_reply')).to.deep.equal([]);
  });

  it('rejects a leader of an earlier term, and reports its own term', () => {
    const core = createFollower('n2', { hardState: { term: 5, vote: '' } });
    expect(core.receive('n3', append(4, 7, 4)).takeOne('append_reply', 'n3')).to.deep.equal(reject(5, 7, 0, 0));
    expect(core.raft.leader).to.equal('n2');
    expect(core.heartbeat('n3', 4)).to.equal(5);
  });

  it('resets its election timer on an append or a heartbeat', () => {
    const core = createFollower('n2')
      .advance(900)
      .receive('n2', append(1, 0, 0));
    expect(core.raft.deadline() - core.now).to.be.at.least(1000);
    core.advance(900).heartbeat('n2', 1);
    expect(core.raft.deadline() - core.now).to.be.at.least(1000);
  });

  it('throws if two nodes act as leader in the same term', () => {
    const core = createFollower('n2');
    expect(() => core.receive('n3', append(1, 0, 0))).to.throw(InvariantError, 'two leaders');
  });
});

describe("Raft follower whose log does not match the leader's", () => {
  it('rejects the append with its last index as a retry hint if its log is too short', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    expect(core.receive('n2', append(1, 9, 1)).takeOne('append_reply')).to.deep.equal(reject(1, 9, 2, 1));
  });

  it("rejects the append with a retry hint: its last entry whose term is at most the append's previous term", () => {
    const core = createFollower('n2', { logTerms: [1, 1, 4, 4, 4], hardState: { term: 4, vote: '' } });
    core.receive('n3', append(5, 5, 2)).completeAllWrites();
    expect(core.takeOne('append_reply', 'n3')).to.deep.equal(reject(5, 5, 2, 1));
  });

  it('ignores the entries and the commit index of a rejected append', () => {
    const core = createFollower('n2', { logTerms: [1, 1] }).receive(
      'n2',
      append(1, 5, 1, [entryBatch(1, 6, ['x'])], 2),
    );
    expect(core.logTerms).to.deep.equal([1, 1]);
    expect(core.raft.commit).to.equal(0);
  });

  it('truncates a conflicting entry and all entries after it', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1, 1] });
    core.receive('n3', append(2, 2, 1, [entryBatch(2, 3, ['x'])])).completeAllWrites();
    expect(core.logTerms).to.deep.equal([1, 1, 2]);
    expect(core.takeOne('append_reply', 'n3')).to.deep.equal(ack(2, 3));
  });

  it('truncates in the middle of an entry batch', () => {
    const core = createFollower('n2', { batches: [entryBatch(1, 1, ['a', 'b', 'c', 'd'])] });
    core.receive('n3', append(2, 2, 1, [entryBatch(2, 3, ['x', 'y', 'z'])])).completeAllWrites();
    expect(core.logTerms).to.deep.equal([1, 1, 2, 2, 2]);
  });

  it('throws instead of truncating a committed entry', () => {
    const core = createFollower('n2', { logTerms: [1, 1] }).receive('n2', append(1, 2, 1, [], 2));
    expect(core.raft.commit).to.equal(2);
    expect(() => core.receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['x'])]))).to.throw(InvariantError, 'committed');
  });

  it('throws instead of truncating an entry already verified against the current leader', () => {
    const core = createFollower('n2').receive(
      'n2',
      append(2, 0, 0, [entryBatch(1, 1, ['a']), entryBatch(2, 2, ['b'])]),
    );
    expect(() => core.receive('n2', append(2, 0, 0, [entryBatch(2, 1, ['x'])]))).to.throw(
      InvariantError,
      "matches the leader's log",
    );
  });
});

describe('delayed, duplicated or reordered Raft appends', () => {
  it('never cause the follower to truncate matching entries', () => {
    const core = createFollower('n2');
    const first = append(1, 0, 0, [entryBatch(1, 1, ['a', 'b'])]);
    core
      .receive('n2', first)
      .receive('n2', append(1, 2, 1, [entryBatch(1, 3, ['c'])]))
      .completeAllWrites();
    core
      .receive('n2', first)
      .receive('n2', append(1, 0, 0))
      .receive('n2', append(1, 1, 1, [entryBatch(1, 2, ['b'])]));
    expect(core.logTerms).to.deep.equal([1, 1, 1]);
    expect(core.startWrite().pendingWrites, 'nothing is rewritten').to.deep.equal([]);
  });

  it("make the follower converge on the leader's log in any order, and commit only what the leader committed", async () => {
    const terms = fc.array(fc.nat(1), { minLength: 1, maxLength: 8 });
    const order = fc.array(fc.tuple(fc.nat(), fc.nat(3), fc.nat()), { maxLength: 40 });
    await fc.assert(
      fc.property(terms, order, fc.nat(8), fc.nat(), (steps, messages, commit, other) => {
        let term = 1;
        const log = steps.map((step) => (term += step));
        const committed = Math.min(commit, log.length);
        const sharedPrefix = log.slice(0, other % (log.length + 1));
        // The follower has a prefix of the leader's log, plus one entry left by an earlier leader.
        const core = new RaftHarness({
          batches: logOf([...sharedPrefix, ...(sharedPrefix.length < log.length ? [log.at(-1) as number] : [])]),
          hardState: { term: term + 1, vote: '' },
        });
        const entries = logOf(log);
        for (const [start, count, commitSeed] of messages) {
          const from = start % (log.length + 1);
          const runs = entries.slice(from, from + count);
          core
            .receive('n2', append(term + 1, from, log[from - 1] ?? 0, runs, commitSeed % (committed + 1)))
            .completeAllWrites();
          for (const { rejected, match } of core.take('append_reply'))
            if (!rejected) expect(core.logTerms.slice(0, match)).to.deep.equal(log.slice(0, match));
          expect(core.raft.commit).to.be.at.most(committed);
          expect(core.logTerms.slice(0, core.raft.commit)).to.deep.equal(log.slice(0, core.raft.commit));
        }
        core.receive('n2', append(term + 1, 0, 0, entries, committed)).completeAllWrites();
        expect(core.logTerms).to.deep.equal(log);
        expect(core.raft.commit).to.equal(committed);
      }),
      { numRuns: 300 },
    );
  });
});

describe('commit index of a Raft follower', () => {
  it('does not exceed the last entry that the append verified', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1, 1] }).receive('n2', append(1, 2, 1, [], 4));
    expect(core.raft.commit).to.equal(2);
    core.receive('n2', append(1, 2, 1, [entryBatch(1, 3, ['c'])], 9));
    expect(core.raft.commit).to.equal(3);
  });

  it('never decreases', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1] })
      .receive('n2', append(1, 3, 1, [], 3))
      .receive('n2', append(1, 1, 1, [], 1));
    core.heartbeat('n2', 1, 2);
    expect(core.raft.commit).to.equal(3);
  });

  it('advances on a heartbeat, and throws if the heartbeat commits entries that the follower lacks', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1] });
    core.heartbeat('n2', 1, 2);
    expect(core.raft.commit).to.equal(2);
    expect(() => core.heartbeat('n2', 1, 4), 'the follower has lost acknowledged entries').to.throw(LostEntriesError);
  });
});

describe('Raft log truncation during a pending write', () => {
  it('does not mark truncated entries as durable when the write completes', () => {
    const core = createFollower('n2')
      .receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a', 'b', 'c'])]))
      .startWrite();
    core.receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['x', 'y', 'z'])]));
    core.finishWrite();
    expect(core.raft.log.durable).to.equal(1);
    expect(core.take('append_reply', 'n3')).to.deep.equal([]);
    expect(core.completeAllWrites().take('append_reply', 'n3').at(-1)).to.deep.equal(ack(2, 4));
  });

  it('does not mark entries as durable from an earlier write of the same entries (ABA)', () => {
    const core = createFollower('n2')
      .receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a', 'b'])]))
      .startWrite();
    core.receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['x'])])).startWrite();
    core.receive('n2', append(3, 0, 0, [entryBatch(1, 1, ['a', 'b'])])).startWrite();
    expect(core.finishWrite().raft.log.durable, 'the first write').to.equal(1);
    expect(core.finishWrite().raft.log.durable, 'the second write, which was also truncated').to.equal(1);
    expect(core.finishWrite().raft.log.durable).to.equal(2);
    expect(core.take('append_reply', 'n2').at(-1)).to.deep.equal(ack(3, 2));
  });

  it('omits truncated entries from the next write', () => {
    const core = createFollower('n2').receive(
      'n2',
      append(1, 0, 0, [entryBatch(1, 1, ['a', 'b']), entryBatch(1, 3, ['c'])]),
    );
    core.receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['x'])])).startWrite();
    const [save] = core.pendingWrites;
    expect(save?.batches.map(({ first, count, term }) => [first, count, term])).to.deep.equal([
      [1, 1, 1],
      [2, 1, 2],
    ]);
    expect(save?.hardState?.term).to.equal(2);
  });
});

describe('malformed Raft append', () => {
  const bytes = (batch: EntryBatch) => batch.bytes ?? Buffer.alloc(0);
  const malformedCases: [string, Buffer[]][] = [
    ['an undecodable entry batch', [Buffer.from('nonsense')]],
    [
      'an entry batch of another Raft group',
      [bytes(encodeEntryBatch('other', 1, 2, 0, [{ kind: NOOP_ENTRY, payload: Buffer.alloc(0) }]))],
    ],
    ['a gap', [bytes(entryBatch(1, 3, ['x']))]],
    ['a gap between two entry batches', [bytes(entryBatch(1, 2, ['x'])), bytes(entryBatch(1, 4, ['x']))]],
    ['entries of a higher term than the append', [bytes(entryBatch(4, 2, ['x']))]],
    ['decreasing terms', [bytes(entryBatch(3, 2, ['x'])), bytes(entryBatch(2, 3, ['x']))]],
    [
      'an unparsable configuration',
      [
        bytes(entryBatch(1, 2, ['x'])),
        bytes(encodeEntryBatch(GROUP, 1, 3, 0, [{ kind: CONFIGURATION_ENTRY, payload: Buffer.from('{') }])),
      ],
    ],
    [
      'a configuration without voters',
      [
        bytes(
          encodeEntryBatch(GROUP, 1, 2, 0, [
            { kind: CONFIGURATION_ENTRY, payload: encodeConfiguration({ voters: [], outgoing: [], learners: [] }) },
          ]),
        ),
      ],
    ],
    [
      'a configuration with numeric node IDs',
      [
        bytes(
          encodeEntryBatch(GROUP, 1, 2, 0, [
            { kind: CONFIGURATION_ENTRY, payload: Buffer.from('{"voters":[1],"outgoing":[],"learners":[]}') },
          ]),
        ),
      ],
    ],
  ];
  for (const [defect, runs] of malformedCases)
    it(`is rejected without changing state if it has ${defect}`, () => {
      const core = createFollower('n2', { logTerms: [1] });
      const before = core.raft.view();
      expect(() => core.receive('n2', { ...append(3, 1, 1), runs })).to.throw(EntryBatchError);
      expect(core.raft.view()).to.deep.equal(before);
    });
});
