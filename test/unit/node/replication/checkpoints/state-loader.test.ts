/** Tests the order in which a node loads the state of its Raft groups at startup. */
import { expect } from 'chai';
import { StateLoader } from '../../../../../node/replication/checkpoints/state-loader.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import type { CheckpointMetadata } from '../../../../../node/storage/checkpoint-metadata.js';
import { patch, stub } from '../../../../support/stub.js';

const CHECKPOINT_METADATA = {} as CheckpointMetadata;

class FakeReplica implements Partial<Replica> {
  readonly raft: Replica['raft'];
  readonly machine = stub<Replica['machine']>();
  suspended = false;
  commandsWaiting = 0;
  readsWaiting = 0;
  readonly replica: Replica = stub<Replica>(this);

  constructor(id: string) {
    this.raft = stub({ id, isLeader: false });
  }

  suspend(): void {
    this.suspended = true;
  }
}

describe('state loading at startup', () => {
  const ids = ['s0', 's1', 's2', 's3', 'c'];
  let replicas: Record<string, FakeReplica>;
  let loader: StateLoader;
  let loaded: string[];
  let finishCurrent: () => void;
  let isDone: boolean;

  const fakeReplica = (id: string) => replicas[id] as FakeReplica;
  const asReplica = (id: string) => fakeReplica(id).replica;

  beforeEach(() => {
    replicas = Object.fromEntries(ids.map((id) => [id, new FakeReplica(id)]));
    loader = new StateLoader(asReplica('c'));
    for (const id of ids) loader.add(asReplica(id), CHECKPOINT_METADATA);
    loaded = [];
    isDone = false;
    loader.loadAll(
      (replica, _, done) => {
        loaded.push(replica.raft.id);
        finishCurrent = done;
      },
      () => {
        isDone = true;
      },
    );
  });

  it('loads the coordination group first, then one Raft group at a time', () => {
    expect(loaded).to.deep.equal(['c']);
    for (let i = 1; i < ids.length; i++) finishCurrent();
    expect(loaded).to.deep.equal(['c', 's0', 's1', 's2', 's3']);
    expect(isDone).to.equal(false);
    finishCurrent();
    expect(isDone).to.equal(true);
  });

  it('prioritizes Raft groups with the most waiting requests, then those that the node leads', () => {
    patch(fakeReplica('s1').raft, { isLeader: true });
    fakeReplica('s2').readsWaiting = 2;
    fakeReplica('s3').commandsWaiting = 3;
    for (let i = 1; i < ids.length; i++) finishCurrent();
    expect(loaded).to.deep.equal(['c', 's3', 's2', 's1', 's0']);
  });

  it('suspends every replica, and reports it as pending until its state is loaded', () => {
    expect(ids.map((id) => fakeReplica(id).suspended)).to.not.include(false);
    expect([loader.isPending(asReplica('c')), loader.isPending(asReplica('s0'))]).to.deep.equal([true, true]);
    finishCurrent();
    expect([loader.isPending(asReplica('c')), loader.isPending(asReplica('s0'))]).to.deep.equal([false, true]);
  });
});
