/** Clusters of which one replica lost part of what it held: it is filled again, and nothing that was committed is lost. */
import { expect } from 'chai';
import { Cluster } from './raft-cluster.js';
import { DAMAGES } from './raft-disk.js';
import { Core, checkpoint, GROUP } from './raft-harness.js';

describe('Raft group with a replica that lost data', () => {
  for (const damage of DAMAGES)
    it(`resyncs the replica after it has lost ${damage === 'all' ? 'everything' : `its ${damage}`}`, () => {
      const cluster = new Cluster().start();
      cluster.until(() => cluster.agrees());
      const [one = ''] = cluster.followers();
      for (let i = 0; i < 30; i++) {
        cluster.propose(cluster.leader(), `${i}`);
        cluster.pass(5);
        if (i === 15) for (const id of cluster.ids) cluster.checkpoint(id, 3);
      }
      cluster.until(() => cluster.agrees());
      cluster.crash(one);
      expect(cluster.damage(one, damage, 22)).to.equal(true);
      cluster.start(one);
      expect(cluster.group(one).isRepairing).to.equal(true);
      cluster.until(() => cluster.start().agrees());
      expect(cluster.repairs).to.equal(1);
      expect(cluster.machine(one).state(GROUP)).to.deep.equal(cluster.machine(cluster.leader()).state(GROUP));
    });

  // Of three, an entry on the leader and the damaged replica is on the leader alone; of five, on two.
  for (const size of [3, 5])
    it(`elects no leader that lacks an entry committed with the help of that replica (${size} nodes)`, () => {
      for (let seed = 1; seed <= 20; seed++) {
        const ids = ['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, size);
        const cluster = new Cluster({ ids, seed }).start();
        cluster.until(() => cluster.agrees());
        const before = cluster.leader();
        const [one = '', ...rest] = cluster.followers();
        const behind = rest.slice(0, size >> 1);
        for (const id of behind) cluster.block(before, id);
        cluster.propose(before, 'acknowledged');
        cluster.until(() => cluster.group(before).commit === cluster.group(before).log.last);
        cluster.crash(one);
        cluster.damage(one, 'all');
        cluster.start(one);
        cluster.until(() => cluster.group(one).term > 0);
        cluster.crash(before);
        cluster.pass(3000);
        expect(rest.filter((id) => !behind.includes(id))).to.include.members(
          cluster.leader() === '' ? [] : [cluster.leader()],
        );
        cluster.heal();
        cluster.start(before);
        cluster.until(() => cluster.start().agrees());
        expect(cluster.machine(one).state(GROUP).join()).to.include(
          Buffer.from('\u0010acknowledged').toString('base64'),
        );
      }
    });

  it('keeps the replica from following a leader until all peers have reported their terms', () => {
    const cluster = new Cluster().start();
    cluster.until(() => cluster.agrees());
    const [one = '', other = ''] = cluster.followers();
    cluster.crash(one);
    cluster.crash(other);
    cluster.damage(one, 'log');
    cluster.start(one);
    cluster.pass(5000);
    expect(cluster.group(one).view()).to.include({ repairing: true, leader: '', last: 0 });
    cluster.until(() => cluster.start().agrees());
    expect(cluster.repairs).to.equal(1);
  });

  it("keeps the replica's checkpoint if it is intact", () => {
    const core = new Core({ repairing: true, start: checkpoint(4, 1), hardState: { term: 1, vote: '' } });
    expect(core.raft.view()).to.include({ commit: 4, first: 5, repairing: true });
  });
});
