/** Tests how a node acts as backup replica for other caches, and how it chooses a backup replica for its own writes. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import { BackupReplication } from '../../../../node/cache/backup-replication.js';
import { encodeBackupRecord } from '../../../../protocol/coherence/wire.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { SimulatedTime } from '../../../simulation/environment/time.js';
import { STUB_HOST, STUB_PEERS } from '../../../support/cache/backup-replication-stubs.js';

describe('backup replication of cache writes', () => {
  const OWN_SESSION = 2;
  let openSessions: { id: number; node: string }[];
  let hasLease: boolean;
  let sentKinds: string[];
  let recoveries: (readonly [group: string, owner: number])[];
  /** Completes the most recent recovery request. */
  let finishRecovery: () => void;
  let replication: BackupReplication;
  let connectedNodes: string[];
  /**
   * Sessions of the caches whose backed-up writes this node has started to flush. `saveCallbacks` end those flushes.
   */
  let savedOwners: number[];
  let saveCallbacks: (() => void)[];

  beforeEach(() => {
    connectedNodes = ['n1', 'n3'];
    savedOwners = [];
    saveCallbacks = [];
    openSessions = [{ id: OWN_SESSION, node: 'n2' }];
    hasLease = true;
    sentKinds = [];
    recoveries = [];
    const host = {
      ...STUB_HOST,
      timers: new TimerHeap(new SimulatedTime().createProcess('n2')),
      session: { id: OWN_SESSION, state: 'open' as const },
      hasLease: () => hasLease,
      recoverOrphanedLines: (group: string, owner: number, _records: unknown, _written: unknown, done: () => void) => {
        recoveries.push([group, owner]);
        finishRecovery = done;
      },
      saveBackedUpRecords: (owner: number, _records: unknown, _written: unknown, done: () => void) => {
        savedOwners.push(owner);
        saveCallbacks.push(done);
      },
    };
    replication = new BackupReplication(host, {
      ...STUB_PEERS,
      self: 'n2',
      sessions: (from) => openSessions.filter(({ id }) => id >= from),
      isSessionOpen: (session) => openSessions.some(({ id }) => id === session),
      connected: () => connectedNodes,
      isUp: (node) => connectedNodes.includes(node),
      nodeOf: (session) => (session === 1 ? 'n1' : undefined),
      send: (_, { kind }) => sentKinds.push(kind),
    });
  });

  const receiveRecord = (flushed: number, version: number) => {
    const record = encodeBackupRecord({ value: Buffer.alloc(100), version, expiresAt_ms: Number.POSITIVE_INFINITY }, 0);
    replication.receive('n1', { kind: 'record', owner: 1, backup: OWN_SESSION, flushed, key: 'k', record });
  };

  it('flushes the backed-up writes of a disconnected cache once per disconnect, and does not retry a rejected flush', () => {
    receiveRecord(0, 1);
    replication.onPeersChanged();
    expect(savedOwners).to.deep.equal([]);
    connectedNodes = ['n3'];
    for (let i = 0; i < 2; i++) replication.onPeersChanged();
    saveCallbacks[0]?.();
    replication.onPeersChanged();
    expect(savedOwners).to.deep.equal([1]);
    for (const members of [['n1', 'n3'], ['n3']]) {
      connectedNodes = members;
      replication.onPeersChanged();
    }
    expect(savedOwners, 'the owner reconnected and disconnected again').to.deep.equal([1, 1]);
  });

  it('lets a node shut down only after it has flushed the writes that it backs up and no member needs it as a backup replica', () => {
    receiveRecord(0, 1);
    connectedNodes = ['n3'];
    replication.onPeersChanged();
    expect([replication.canStop(), sentKinds]).to.deep.equal([false, ['kept', 'stopping']]);
    replication.receive('n3', { kind: 'needed', needed: true });
    saveCallbacks[0]?.();
    expect(replication.canStop()).to.equal(false);
    replication.receive('n3', { kind: 'needed', needed: false });
    expect(replication.canStop()).to.equal(true);
  });

  it("discards a backed-up write once it is in the Raft log, even while the backup replica's session lease is uncertain", () => {
    receiveRecord(0, 1);
    expect(replication.records.bytes).to.be.above(100);
    hasLease = false;
    receiveRecord(1, 2);
    expect([replication.records.bytes, sentKinds]).to.deep.equal([0, ['kept']]);
  });

  it("sends one recovery request per shard and lost cache, even if the shard reports that cache's lines in several messages", () => {
    for (const key of ['a', 'b', 'c']) replication.recoverOrphans('s0', [[1, key]]);
    replication.recoverOrphans('s1', [[1, 'd']]);
    const firstRecoveries = [
      ['s0', 1],
      ['s1', 1],
    ];
    expect(recoveries).to.deep.equal(firstRecoveries);
    finishRecovery();
    replication.recoverOrphans('s1', [[1, 'd']]);
    expect(recoveries, 'the shard repeats its request').to.deep.equal([...firstRecoveries, ['s1', 1]]);
  });

  it('keeps the same backup replica if that node has two cache sessions and one of them ends', () => {
    openSessions.push({ id: 3, node: 'n1' }, { id: 4, node: 'n1' });
    replication.checkSessions();
    expect(replication.backupNode).to.equal('n1');
    openSessions.pop();
    replication.chooseBackup();
    expect(replication.backupNode).to.equal('n1');
  });
});
