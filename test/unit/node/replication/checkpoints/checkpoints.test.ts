/** Tests what a checkpoint records and when it commits, in cases that a simulated cluster rarely reaches. */
import { expect } from 'chai';
import type { StateStore } from '../../../../../node/environment/state-store.js';
import { Checkpoints, type CheckpointsHost } from '../../../../../node/replication/checkpoints/checkpoints.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { patch, stub } from '../../../../support/stub.js';

const APPLIED_CONFIGURATION = { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] };
const UNCOMMITTED_CONFIGURATION = { ...APPLIED_CONFIGURATION, learners: ['n4'] };

describe("a Raft group's checkpoint", () => {
  let checkpoints: Checkpoints;
  let replica: Replica;
  let droppedSpaces: number[];

  beforeEach(() => {
    droppedSpaces = [];
    const store = stub<StateStore>({
      spaces: () => [],
      begin: () => ({ add() {}, commit: (_, done) => done(null), abort() {} }),
      drop: (space) => void droppedSpaces.push(space),
    });
    const host = stub<CheckpointsHost>({
      reserve: stub({ canStore: () => true }),
      now: () => 0,
      observe: () => undefined,
      isDelayed: () => false,
      onProgress() {},
    });
    checkpoints = new Checkpoints(store, new Map(), stub({ writtenBytes: 0 }), stub(), host);
    // The replica has applied entry 5, and entry 6 changes the configuration.
    replica = stub<Replica>({
      applied: 5,
      appliedBytes: 0,
      suspended: false,
      machine: createCoordinationMachine().machine,
      findOutdatedMember: () => '',
      raft: stub({
        id: 'c',
        term: 2,
        durableTerm: 2,
        log: stub({ termAt: () => 2 }),
        configurationAt: (index) => (index < 6 ? APPLIED_CONFIGURATION : UNCOMMITTED_CONFIGURATION),
        view: () => stub({ configuration: UNCOMMITTED_CONFIGURATION }),
      }),
    });
  });

  const begin = () => expect(checkpoints.tryBeginNow(replica, () => {})).to.equal(true);
  const writeAllSlices = () => {
    while (checkpoints.writeSlice());
  };

  it('records the configuration at its index, and not a later one that can be rolled back', () => {
    begin();
    writeAllSlices();
    expect(checkpoints.latestOf('c')).to.deep.include({ index: 5, configuration: APPLIED_CONFIGURATION });
  });

  it('commits only after the term in which it began is durable', () => {
    patch(replica.raft, { durableTerm: 1 });
    begin();
    writeAllSlices();
    expect(checkpoints.indexOf('c')).to.equal(0);
    patch(replica.raft, { durableTerm: 2 });
    writeAllSlices();
    expect(checkpoints.indexOf('c')).to.equal(5);
  });

  it('shares its key space with no snapshot, even if two snapshots are received together', () => {
    begin();
    writeAllSlices();
    const spaces = [checkpoints.latestOf('c')?.space, checkpoints.allocateKeySpace(), checkpoints.allocateKeySpace()];
    expect(spaces).to.deep.equal([1, 2, 3]);
  });

  it('is dropped from the state store once a snapshot has replaced it', () => {
    begin();
    writeAllSlices();
    checkpoints.onSnapshotInstalled('c', stub({ space: checkpoints.allocateKeySpace(), index: 9 }));
    expect([checkpoints.indexOf('c'), droppedSpaces]).to.deep.equal([9, [1]]);
  });
});
