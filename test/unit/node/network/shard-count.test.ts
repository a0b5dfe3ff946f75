import { expect } from 'chai';
import { type NetworkHandlers, NodeNetwork } from '../../../../node/network/network.js';
import { createRealEnvironment } from '../../../../node/process/startup/real-environment.js';
import { newIdentity } from '../../../../node/storage/identity.js';
import { stub } from '../../../support/stub.js';

describe('the number of shards that an empty node reports to clients', () => {
  it('is 0 until the node has had time to contact its peers', () => {
    const timers: (() => void)[] = [];
    const after = (_: number, task: () => void) => {
      timers.push(task);
      return { cancel() {} };
    };
    const announced: number[] = [];
    const network: NodeNetwork = new NodeNetwork(
      { ...createRealEnvironment(), scheduler: stub({ now: () => 0, after }), network: stub({ listen() {} }) },
      {
        id: 'n1',
        listen: '127.0.0.1:0',
        identity: newIdentity('demo', 'n1', 'a1'),
        initialMembers: ['n1', 'n2'],
        members: new Map(),
        raft: { election_ms: 1000 },
        shards: 4,
        isShardCountDefault: true,
      },
      { onShardCountKnown: () => void announced.push(network.shards) } as NetworkHandlers,
    );
    network.open(() => {});
    expect(network.shards).to.equal(0);
    timers.at(-1)?.();
    expect(announced).to.deep.equal([4]);
  });
});
