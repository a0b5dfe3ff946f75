/** Tests that the cluster map is bootstrapped once, is identical on all replicas and keeps its invariants. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeShardsSettledEntry,
} from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import {
  type CoordinationMachine,
  createCoordinationMachine,
  createShardMachine,
} from '../../../../../node/state-machine/create-machines.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { ClusterMapFixture, INITIAL_MEMBERS, testMember } from '../../../../support/services/cluster-map-fixture.js';
import { anyMapSteps, mapEntries } from '../../../../support/services/map-entries.js';
import { rebuildingTable } from '../../../../support/services/rebuilding-table.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { positionAt, startMachine, TestReplica } from '../../../../support/services/test-replica.js';

describe('cluster map', () => {
  it('is empty until the cluster is bootstrapped, and ignores a second bootstrap', () => {
    const fixture = new ClusterMapFixture();
    expect([fixture.map.info, fixture.map.changedIndex, [...fixture.map.placements()]]).to.deep.equal([
      undefined,
      0,
      [],
    ]);
    fixture.bootstrap(32, 3);
    const { info } = fixture.map;
    expect(info).to.deep.equal({
      cluster: 'test#1',
      shards: 32,
      copies: 3,
      initialMembers: INITIAL_MEMBERS,
      changedIndex: fixture.index,
    });
    fixture.bootstrap(8, 2, ['n4']);
    expect(fixture.map.info).to.deep.equal(info);
    expect(fixture.memberStates()).to.deep.equal(['n1 member', 'n2 member', 'n3 member']);
  });

  it('ignores a bootstrap with no members, shards or replicas, or with more than 64 shards', () => {
    const fixture = new ClusterMapFixture();
    fixture.bootstrap(0).bootstrap(65).bootstrap(4, 0).bootstrap(4, 3, []);
    expect([fixture.map.info, fixture.memberStates(), [...fixture.map.placements()]]).to.deep.equal([
      undefined,
      [],
      [],
    ]);
    expect([...fixture.bootstrap(64).map.placements()]).to.have.length(64);
  });

  it('records the log index of its last change, and keeps that index when restored from stored rows', () => {
    const fixture = new ClusterMapFixture().bootstrap();
    const changes = [
      () => fixture.join('n4'),
      () => fixture.placeShards(['s0', 1, ['n1', 'n4'], '']),
      () => fixture.settlePlacement('s0', 2),
      () => fixture.leave('n4'),
      () => fixture.placeShards(['s0', 2, ['n1'], '']),
      () => fixture.completeRemoval('n4'),
    ];
    for (const change of changes) {
      change();
      expect(fixture.map.changedIndex).to.equal(fixture.index);
      fixture.group.wait(1);
      expect(fixture.map.changedIndex).to.equal(fixture.index - 1);
    }
    expect(restoreFrom(fixture.group.tables).cluster.changedIndex).to.equal(fixture.map.changedIndex);
  });

  it('rejects a read sent as a command, a command sent as a read, and malformed arguments', () => {
    const fixture = new ClusterMapFixture().bootstrap();
    const client = fixture.group.openSession();
    expect(client.run('member.list', []).status).to.equal('INVALID');
    expect(client.run('shard.map', []).status).to.equal('INVALID');
    expect(client.run('member.join', ['n4'] as never).status).to.equal('INVALID');
    expect(client.run('member.leave', [] as never).status).to.equal('INVALID');
    expect(fixture.group.replica.query('member.leave', ['n1'])).to.equal('INVALID');
    for (const name of ['member.list', 'shard.map'] as const)
      expect(fixture.group.replica.query(name, [1] as never)).to.equal('INVALID');
  });

  it('allows members to join and leave while disks are full, so that nodes with larger disks can replace them', () => {
    const needsSpace = (name: 'member.join' | 'member.leave') => OPERATIONS[name].grows(Buffer.alloc(0));
    expect([needsSpace('member.join'), needsSpace('member.leave')]).to.deep.equal([false, false]);
  });

  it('is not stored by shards, whose state machines ignore cluster map entries', () => {
    const s0 = new TestReplica(createShardMachine('s0'));
    const entries = [
      encodeBootstrapEntry('test#1', 4, 3, INITIAL_MEMBERS.map(testMember)),
      encodePlaceEntry([]),
      encodeShardsSettledEntry([]),
      encodeRemovalEntry([]),
    ];
    for (const entry of entries) s0.apply(entry);
    expect(s0.machine.ignoredEntries).to.equal(entries.length);
  });

  it('keeps its invariants under random entries: replicas on members only, rising epochs, fixed incarnations, at least one member', async () => {
    await fc.assert(
      fc.property(anyMapSteps, (steps) => {
        const { machine, cluster } = createCoordinationMachine();
        startMachine(machine);
        const incarnations = new Map<string, string>();
        let before = clusterMapContents(cluster);
        mapEntries(steps).forEach((entry, i) => {
          const changedBefore = cluster.changedIndex;
          machine.applyEntry(entry, positionAt(i + 1));
          const now = clusterMapContents(cluster);
          const isUnchanged = JSON.stringify(now) === JSON.stringify(before);
          expect(cluster.changedIndex, 'the change index advances only if the map changed').to.equal(
            isUnchanged ? changedBefore : i + 1,
          );
          const memberIds = now.members.map(({ id }) => id);
          for (const { id, incarnation } of now.members) {
            expect(incarnations.get(id) ?? incarnation).to.equal(incarnation);
            incarnations.set(id, incarnation);
          }
          for (const id of incarnations.keys())
            expect(cluster.member(id)?.incarnation, 'no member is forgotten').to.equal(incarnations.get(id));
          for (const { group, replicas, leader, epoch, settled } of now.placements) {
            expect(memberIds).to.include.members([...replicas]);
            expect(replicas).to.not.be.empty;
            expect(['', ...replicas]).to.include(leader);
            const old = before.placements.find((placement) => placement.group === group);
            if (old === undefined) continue;
            const hasNewTarget = JSON.stringify([replicas, leader]) !== JSON.stringify([old.replicas, old.leader]);
            expect(epoch).to.equal(old.epoch + (hasNewTarget ? 1 : 0));
            if (JSON.stringify(replicas) !== JSON.stringify(old.replicas)) expect(settled).to.equal(false);
          }
          if (now.members.length > 0) expect(now.members.map(({ state }) => state)).to.include('member');
          before = now;
        });
      }),
      { numRuns: 60 },
    );
  });

  it('is identical on all replicas, even if one is restored from stored rows at a random point', async () => {
    await fc.assert(
      fc.property(anyMapSteps, fc.nat(120), (steps, restart) => {
        const plain = createCoordinationMachine();
        const perturbed = createCoordinationMachine(new Tables(rebuildingTable));
        const tables = new Tables();
        let restarted = createCoordinationMachine(tables);
        for (const { machine } of [plain, perturbed, restarted]) startMachine(machine);
        mapEntries(steps).forEach((entry, i) => {
          if (i === restart) restarted = restoreFrom(tables);
          const at = positionAt(i + 1);
          const applied = plain.machine.applyEntry(entry, at);
          for (const other of [perturbed, restarted])
            expect(other.machine.applyEntry(entry, at)).to.deep.equal(applied);
        });
        for (const { machine, cluster } of [perturbed, restarted]) {
          expect(machine.fingerprint()).to.equal(plain.machine.fingerprint());
          expect(machine.resourceUsage()).to.deep.equal(plain.machine.resourceUsage());
          expect(clusterMapContents(cluster)).to.deep.equal(clusterMapContents(plain.cluster));
        }
      }),
      { numRuns: 50 },
    );
  });
});

/** Creates a coordination state machine that is restored from the rows in `tables`. */
function restoreFrom(tables: Tables): CoordinationMachine {
  const coordination = createCoordinationMachine();
  loadRows(rowsOf(tables), coordination.machine);
  coordination.machine.onRestored(0);
  return coordination;
}

function clusterMapContents(cluster: CoordinationMachine['cluster']) {
  return { members: [...cluster.members()], placements: [...cluster.placements()] };
}
