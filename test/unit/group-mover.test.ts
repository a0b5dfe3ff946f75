/** Who leads a shard takes it where the map wants it, and says so when it is there, though nothing else happens meanwhile. */
import { expect } from 'chai';
import { ShardMover } from '../../node/placement/group-mover.js';
import type { Configuration, Members } from '../../node/raft/types.js';
import type { Replica } from '../../node/replicas/replica.js';
import { MapGroup } from './map-words.js';

const voting = (...voters: string[]): Configuration => ({ voters, outgoing: [], learners: [] });

describe("shard move on the shard's leader", () => {
  it('detects the committed final configuration by polling, and reports it until the cluster map records the move', () => {
    const c = new MapGroup().found(1);
    c.join('n4');
    c.place(['s0', 1, ['n1', 'n2', 'n4'], '']);
    let committed = voting('n1', 'n2', 'n3');
    const aims: Members[] = [];
    const raft = {
      id: 's0',
      isLeader: true,
      commit: 9,
      log: { last: 9 },
      configurationAt: () => committed,
      setTargetMembers: (to: Members) => aims.push(to),
    };
    const told: (readonly (readonly [string, number])[])[] = [];
    const mover = new ShardMover({
      self: 'n1',
      now: () => 0,
      map: () => c.map,
      shards: () => [{ raft } as unknown as Replica],
      timeInRole: () => 0,
      canLead: () => true,
      refreshMap: (done) => done(true),
      reportSettled: (shards) => told.push(shards),
    });
    /** Turns come when they are due, and for no other reason. */
    const next = () => {
      const due = mover.deadline();
      if (due < Number.POSITIVE_INFINITY) mover.onIterationEnd(due);
      return due;
    };

    next();
    expect([aims.at(-1), told]).to.deep.equal([{ voters: ['n1', 'n2', 'n4'], learners: [] }, []]);
    committed = voting('n1', 'n2', 'n4');
    next();
    expect(told).to.deep.equal([[['s0', 2]]]);
    next();
    expect(told, 'the first report may have been lost').to.have.length(2);
    c.settle('s0', 2);
    next();
    expect([next(), told.length]).to.deep.equal([Number.POSITIVE_INFINITY, 2]);
  });
});
