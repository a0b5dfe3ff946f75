/** In which order a node loads the state of its groups after a start. */
import { expect } from 'chai';
import { StateLoader } from '../../node/checkpoints/loading.js';
import type { Replica } from '../../node/replicas/replica.js';
import type { CheckpointMetadata } from '../../node/storage/checkpoint-head.js';

const HEAD = {} as CheckpointMetadata;

class FakeReplica {
  readonly raft = { id: '', isLeader: false };
  readonly machine = {};
  suspended = false;
  commandsWaiting = 0;
  readsWaiting = 0;

  constructor(id: string) {
    this.raft.id = id;
  }

  suspend(): void {
    this.suspended = true;
  }
}

describe('state loading at startup', () => {
  const ids = ['s0', 's1', 's2', 's3', 'c'];
  let replicas: Record<string, FakeReplica>;
  let loading: StateLoader;
  let filled: string[];
  let goOn: () => void;
  let isOver: boolean;

  const one = (id: string) => replicas[id] as FakeReplica;
  const real = (id: string) => one(id) as unknown as Replica;

  beforeEach(() => {
    replicas = Object.fromEntries(ids.map((id) => [id, new FakeReplica(id)]));
    loading = new StateLoader(real('c'));
    for (const id of ids) loading.add(real(id), HEAD);
    filled = [];
    isOver = false;
    loading.loadAll(
      (replica, _, done) => {
        filled.push(replica.raft.id);
        goOn = done;
      },
      () => {
        isOver = true;
      },
    );
  });

  it('loads the coordination group first, then one Raft group at a time', () => {
    expect(filled).to.deep.equal(['c']);
    for (let i = 1; i < ids.length; i++) goOn();
    expect(filled).to.deep.equal(['c', 's0', 's1', 's2', 's3']);
    expect(isOver).to.equal(false);
    goOn();
    expect(isOver).to.equal(true);
  });

  it('prioritizes Raft groups with the most waiting requests, then those that the node leads', () => {
    one('s1').raft.isLeader = true;
    one('s2').readsWaiting = 2;
    one('s3').commandsWaiting = 3;
    for (let i = 1; i < ids.length; i++) goOn();
    expect(filled).to.deep.equal(['c', 's3', 's2', 's1', 's0']);
  });

  it('suspends every replica, and reports it as pending until its state is loaded', () => {
    expect(ids.map((id) => one(id).suspended)).to.not.include(false);
    expect([loading.isPending(real('c')), loading.isPending(real('s0'))]).to.deep.equal([true, true]);
    goOn();
    expect([loading.isPending(real('c')), loading.isPending(real('s0'))]).to.deep.equal([false, true]);
  });
});
