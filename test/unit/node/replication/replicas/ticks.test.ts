/**
 * Tests that the leader's tick entries, which only advance time, expire a wait in an idle Raft group, even during a
 * leadership transfer.
 */
import { expect } from 'chai';
import { encodeFirstCommandEntry } from '../../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { decode } from '../../../../../protocol/encoding/codec.js';
import { GroupsFixture, RecordingClient } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const DEQUEUE_WAIT_MS = 500;

describe('a waiting dequeue in an idle shard', () => {
  let fixture: GroupsFixture;
  let client: RecordingClient;
  /** Sends or resends the dequeue command from a client. */
  let sendDequeue: (from: RecordingClient) => void;

  beforeEach(() => {
    fixture = new GroupsFixture(['n1', 'n2', 'n3']);
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader('n1', 'c');
    client = new RecordingClient();
    const session = fixture.openSession('n1', 100_000);
    const envelope = commandEnvelope('s0', session, 1, 'queue.dequeue', [DEQUEUE_WAIT_MS]);
    sendDequeue = (from) => {
      const waiter = fixture.createWaiter(from, 1, session);
      fixture.replica('n1', 's0').propose(toProposal(encodeFirstCommandEntry(session, envelope)), waiter);
      fixture.runUntilIdle();
      expect(from.outcomes).to.deep.equal({ 1: 'pending' });
    };
    sendDequeue(client);
  });

  const outcomes = (recipient = client) =>
    recipient.pushes.flatMap((message) => (message.kind === 'outcome' ? [[message.lane, decode(message.result)]] : []));

  it('times out automatically with a single log entry', () => {
    const { last } = fixture.replica('n1', 's0').raft.log;
    fixture.advance(DEQUEUE_WAIT_MS - 200);
    expect(outcomes()).to.deep.equal([]);
    fixture.advance(400);
    expect(outcomes()).to.deep.equal([[1, null]]);
    fixture.advance(2000);
    expect(fixture.replica('n1', 's0').raft.log.last).to.equal(last + 1);
  });

  it("makes the replica report the wait's timeout as its next timer deadline", () => {
    const { replica, deadline } = {
      replica: fixture.replica('n1', 's0'),
      deadline: fixture.replica('n1', 's0').deadline(),
    };
    expect(deadline - fixture.now).to.be.within(DEQUEUE_WAIT_MS - 100, DEQUEUE_WAIT_MS);
    fixture.stalledReplicas.add('n2/s0').add('n3/s0');
    fixture.advance(DEQUEUE_WAIT_MS + 200);
    expect(replica.deadline(), 'no deadline remains after the tick is proposed').to.equal(Number.POSITIVE_INFINITY);
  });

  it('times out even if a leadership transfer blocked proposals when it was due', () => {
    const { raft } = fixture.replica('n1', 's0');
    fixture.advance(DEQUEUE_WAIT_MS - 200);
    fixture.unreachableReplicas.add('n2/s0');
    expect(raft.transferLeadership('n2', fixture.now)).to.equal(true);
    fixture.advance(600);
    expect(outcomes(), 'the leader proposes nothing during the transfer').to.deep.equal([]);
    fixture.runUntil(() => outcomes().length > 0, 2000);
    expect([outcomes(), raft.isLeader]).to.deep.equal([[[1, null]], true]);
  });

  it('sends its outcome on the newest connection, even if a request and the close of an older connection arrive later', () => {
    const next = new RecordingClient();
    sendDequeue(next);
    sendDequeue(client);
    fixture.replica('n1', 's0').detach(client);
    fixture.advance(DEQUEUE_WAIT_MS + 200);
    expect([outcomes(next), outcomes()]).to.deep.equal([[[1, null]], []]);
  });
});
