/** What time alone makes due: a wait runs out although nobody sends anything, and whatever its leader is about just then. */
import { expect } from 'chai';
import { toProposal } from '../../node/replicas/replica.js';
import { encodeFirstCommandEntry } from '../../node/services/entry.js';
import { decode } from '../../protocol/codec.js';
import { GroupsWorld, Listener } from './groups-world.js';
import { envelopeOf } from './replica.js';

const WAIT_MS = 500;

describe('a waiting dequeue in an idle shard', () => {
  let world: GroupsWorld;
  let client: Listener;
  /** Sends the command, or repeats it. */
  let ask: (from: Listener) => void;

  beforeEach(() => {
    world = new GroupsWorld(['n1', 'n2', 'n3']);
    world.lead('n1', 's0');
    world.lead('n1', 'c');
    client = new Listener();
    const session = world.open('n1', 100_000);
    const envelope = envelopeOf('s0', session, 1, 'queue.dequeue', [WAIT_MS]);
    ask = (from) => {
      const waiter = world.waiter(from, 1, session);
      world.replica('n1', 's0').propose(toProposal(encodeFirstCommandEntry(session, envelope)), waiter);
      world.turn();
      expect(from.said).to.deep.equal({ 1: 'pending' });
    };
    ask(client);
  });

  const outcomes = (of = client) =>
    of.pushes.flatMap((message) => (message.kind === 'outcome' ? [[message.lane, decode(message.result)]] : []));

  it('times out automatically with a single log entry', () => {
    const { last } = world.replica('n1', 's0').raft.log;
    world.pass(WAIT_MS - 200);
    expect(outcomes()).to.deep.equal([]);
    world.pass(400);
    expect(outcomes()).to.deep.equal([[1, null]]);
    world.pass(2000);
    expect(world.replica('n1', 's0').raft.log.last).to.equal(last + 1);
  });

  it("gives the replica a deadline for the node's timer", () => {
    const { replica, deadline } = {
      replica: world.replica('n1', 's0'),
      deadline: world.replica('n1', 's0').deadline(),
    };
    expect(deadline - world.now).to.be.within(WAIT_MS - 100, WAIT_MS);
    world.stalled.add('n2/s0').add('n3/s0');
    world.pass(WAIT_MS + 200);
    expect(replica.deadline(), 'no deadline remains after the tick is proposed').to.equal(Number.POSITIVE_INFINITY);
  });

  it('times out even if a leadership transfer blocked proposals when it was due', () => {
    const { raft } = world.replica('n1', 's0');
    world.pass(WAIT_MS - 200);
    world.unreached.add('n2/s0');
    expect(raft.transferLeadership('n2', world.now)).to.equal(true);
    world.pass(600);
    expect(outcomes(), 'the leader proposes nothing during the transfer').to.deep.equal([]);
    world.until(() => outcomes().length > 0, 2000);
    expect([outcomes(), raft.isLeader]).to.deep.equal([[[1, null]], true]);
  });

  it('sends its outcome on the newest connection, even if a request and the close of an older connection arrive later', () => {
    const next = new Listener();
    ask(next);
    ask(client);
    world.replica('n1', 's0').detach(client);
    world.pass(WAIT_MS + 200);
    expect([outcomes(next), outcomes()]).to.deep.equal([[[1, null]], []]);
  });
});
