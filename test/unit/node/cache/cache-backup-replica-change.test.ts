/** Tests changing the backup replica, which holds a node's cache writes in memory until they are in the Raft log. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { BackupReplication } from '../../../../node/cache/backup-replication.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { STUB_HOST, STUB_PEERS } from '../../../support/cache/backup-replication-stubs.js';
import { FakeEnv } from '../../../support/client/fake-env.js';

const CACHE_RECORD = { value: Buffer.from('x'), version: 2, expiresAt_ms: Number.POSITIVE_INFINITY };

describe('a change of the backup replica of a cache', () => {
  it('notifies both the current and the previous backup replica once a write is in the Raft log', () => {
    const sent: string[] = [];
    const connectedNodes = ['n2', 'n3'];
    const sessions = [1, 2, 3].map((id) => ({ id, node: `n${id}` }));
    const replication = new BackupReplication(
      {
        timers: new TimerHeap(new FakeEnv().scheduler),
        session: { id: 1, state: 'open' },
        ...STUB_HOST,
      },
      {
        ...STUB_PEERS,
        self: 'n1',
        sessions: (from) => sessions.filter(({ id }) => id >= from),
        connected: () => connectedNodes,
        send: (to, message) => {
          if (message.kind !== 'record') return;
          sent.push(`${to} ${message.record.length > 0 ? 'keeps' : 'forgets'} ${message.key}`);
        },
      },
    );
    replication.checkSessions();
    replication.replicate('a', 2, CACHE_RECORD);
    connectedNodes.shift();
    replication.chooseBackup();
    expect(replication.backupNode).to.equal('n3');
    replication.replicate('a', 3, CACHE_RECORD);
    replication.onFlushed('a', 2);
    expect(sent).to.deep.equal(['n2 keeps a', 'n3 keeps a', 'n3 forgets a', 'n2 forgets a']);
  });
});
