/** What a node keeps for the caches of others, and who keeps what its own cache writes. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import { BackupReplication } from '../../node/cache/keeping.js';
import { TimerHeap } from '../../protocol/alarms.js';
import { encodeBackupRecord } from '../../protocol/client/cache/wire.js';
import { SimulatedTime } from '../simulation/time.js';
import { HOST, PEERS } from './keeping-world.js';

describe('backup replication of cache writes', () => {
  const SELF = 2;
  let open: { id: number; node: string }[];
  let sure: boolean;
  let told: string[];
  let answers: (readonly [group: string, owner: number])[];
  /** The last answer has arrived. */
  let ended: () => void;
  let keeping: BackupReplication;
  /** Members that are connected, and those that know no more than the release before. */
  let up: string[];
  let older: string[];
  /** Owners of which all was to be written down, and the way to say that it was, or was refused. */
  let saved: number[];
  let answered: (() => void)[];

  beforeEach(() => {
    up = ['n1', 'n3'];
    older = [];
    saved = [];
    answered = [];
    open = [{ id: SELF, node: 'n2' }];
    sure = true;
    told = [];
    answers = [];
    const host = {
      ...HOST,
      alarms: new TimerHeap(new SimulatedTime().createProcess('n2')),
      session: { id: SELF, state: 'open' as const },
      hasLease: () => sure,
      recover: (group: string, owner: number, _kept: unknown, _written: unknown, done: () => void) => {
        answers.push([group, owner]);
        ended = done;
      },
      save: (owner: number, _kept: unknown, _written: unknown, done: () => void) => {
        saved.push(owner);
        answered.push(done);
      },
    };
    keeping = new BackupReplication(host, {
      ...PEERS,
      self: 'n2',
      sessions: (from) => open.filter(({ id }) => id >= from),
      isSessionOpen: (session) => open.some(({ id }) => id === session),
      connected: () => up,
      isUp: (node) => up.includes(node),
      nodeOf: (session) => (session === 1 ? 'n1' : undefined),
      supportsShutdownQuery: (node) => !older.includes(node),
      send: (_, { kind }) => told.push(kind),
    });
  });

  const hear = (flushed: number, version: number) => {
    const record = encodeBackupRecord({ value: Buffer.alloc(100), version, until_ms: Number.POSITIVE_INFINITY }, 0);
    keeping.receive('n1', { kind: 'record', owner: 1, backup: SELF, flushed, key: 'k', record });
  };

  it('flushes the records of a disconnected owner once per disconnect, without retrying a rejected flush', () => {
    hear(0, 1);
    keeping.onPeersChanged();
    expect(saved).to.deep.equal([]);
    up = ['n3'];
    for (let i = 0; i < 2; i++) keeping.onPeersChanged();
    answered[0]?.();
    keeping.onPeersChanged();
    expect(saved).to.deep.equal([1]);
    for (const members of [['n1', 'n3'], ['n3']]) {
      up = members;
      keeping.onPeersChanged();
    }
    expect(saved, 'the owner reconnected and disconnected again').to.deep.equal([1, 1]);
  });

  it('allows shutdown only after its flush has finished and no member needs the node', () => {
    hear(0, 1);
    up = ['n3'];
    keeping.onPeersChanged();
    expect([keeping.canStop(), told]).to.deep.equal([false, ['kept', 'stopping']]);
    keeping.receive('n3', { kind: 'needed', needed: true });
    answered[0]?.();
    expect(keeping.canStop()).to.equal(false);
    keeping.receive('n3', { kind: 'needed', needed: false });
    expect(keeping.canStop()).to.equal(true);
  });

  it('does not delay shutdown for members on the previous release, which do not know the shutdown request', () => {
    older = ['n1', 'n3'];
    expect([keeping.canStop(), told]).to.deep.equal([true, []]);
  });

  it('discards a record once it is in the Raft log, even while the session lease of the backup replica is uncertain', () => {
    hear(0, 1);
    expect(keeping.records.bytes).to.be.above(100);
    sure = false;
    hear(1, 2);
    expect([keeping.records.bytes, told]).to.deep.equal([0, ['kept']]);
  });

  it('sends one recovery per shard and lost owner, even if the shard reports the cache lines in several messages', () => {
    for (const key of ['a', 'b', 'c']) keeping.recoverOrphans('s0', [[1, key]]);
    keeping.recoverOrphans('s1', [[1, 'd']]);
    const once = [
      ['s0', 1],
      ['s1', 1],
    ];
    expect(answers).to.deep.equal(once);
    ended();
    keeping.recoverOrphans('s1', [[1, 'd']]);
    expect(answers, 'the shard repeats its request').to.deep.equal([...once, ['s1', 1]]);
  });

  it('keeps a backup replica whose cache has two sessions when either session ends', () => {
    open.push({ id: 3, node: 'n1' }, { id: 4, node: 'n1' });
    keeping.checkSessions();
    expect(keeping.backupNode).to.equal('n1');
    open.pop();
    keeping.chooseBackup();
    expect(keeping.backupNode).to.equal('n1');
  });
});
