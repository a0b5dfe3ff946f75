/** Tests how the rows of a backup are transformed when a new cluster is restored from it. */
import { expect } from 'chai';
import { FencingTokens } from '../../../../../node/engine/fences.js';
import type { Position } from '../../../../../node/engine/service.js';
import { ROWS_VERSION } from '../../../../../node/engine/tables/row-store.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import {
  createRowTransform,
  initialRows,
  newCheckpointMetadata,
  type RestoredCluster,
} from '../../../../../node/process/startup/new-cluster.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { KeyStore, ValueStore } from '../../../../../node/services/cache/key-store.js';
import { MessageIds } from '../../../../../node/services/messages/message-ids.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { RESTORE_COUNTER_OFFSET } from '../../../../../protocol/backup/counter-level.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';
import { stub } from '../../../../support/stub.js';

const RESTORED_LOG_INDEX = RESTORE_COUNTER_OFFSET + 9;
const NEW_CLUSTER: RestoredCluster = {
  cluster: 'shop#2',
  node: 'm1',
  address: '127.0.0.1:7101',
  incarnation: 'abc',
  lowestToken: RESTORED_LOG_INDEX,
};

/** Copies the rows of `from` to `into`, transformed as a restore to a new cluster would transform them. */
function restoreRows(group: string, from: Tables, into: Tables): void {
  // Constructing these stores opens the tables into which the new cluster's initial rows are loaded.
  new FencingTokens(into);
  new MessageIds(into);
  const change = createRowTransform(NEW_CLUSTER, RESTORED_LOG_INDEX);
  const rows = new Map<string, readonly [Buffer, Buffer]>();
  for (const row of initialRows(group, NEW_CLUSTER)) rows.set(row[0].toString('latin1'), row);
  for (const [key, value] of from.rows()) {
    const row = change(key, value);
    if (row !== null) rows.set(row[0].toString('latin1'), row);
  }
  for (const key of [...rows.keys()].sort()) into.loadRow(...(rows.get(key) as [Buffer, Buffer]));
}

describe('restoring a backup to a new cluster', () => {
  it('accepts uploads and keeps the expiry of files, even if the old cluster had purged and expired files', () => {
    const [before, after] = [new Tables(), new Tables()];
    const run = (replica: TestReplica) => {
      const session = replica.execute(0, 0, 'session.open', ['cli', 10_000]) as number;
      let lane = 0;
      const put = (path: string, expire_ms: number) =>
        replica.execute(session, ++lane, 'file.put', [
          path,
          Buffer.alloc(32),
          1,
          null,
          null,
          replica.time,
          ['m1'],
          null,
          expire_ms,
        ]);
      return { put, purge: () => replica.execute(session, ++lane, 'file.purge', [0]) };
    };
    const old = new TestReplica(createCoordinationMachine(before).machine);
    const oldClient = run(old);
    oldClient.put('short', 5);
    oldClient.put('long', 100);
    old.advance(5);
    oldClient.purge();

    const restored = new TestReplica(createCoordinationMachine(after).machine);
    restoreRows('c', before, after);
    restored.machine.onRestored(old.time);
    Object.assign(restored, { time: old.time, index: RESTORED_LOG_INDEX });
    const paths = () => (restored.query('file.list', ['', '', 9]) as [string][]).map(([path]) => path);
    expect(run(restored).put('new', 0)).to.deep.equal([RESTORE_COUNTER_OFFSET + 3]);
    expect(paths()).to.deep.equal(['long', 'new']);
    restored.advance(95);
    expect(paths()).to.deep.equal(['new']);
  });

  it('leaves one member that hosts all shards, and expires the old sessions', () => {
    const before = new Tables();
    const { cluster: map, sessions } = createCoordinationMachine(before);
    const old = (id: string) => [id, `${id}:1`, `${id}-data`] as const;
    const found = { kind: 'found', cluster: 'shop#1', shards: 2, copies: 3, members: [old('n1'), old('n2')] } as const;
    const at: Position = {
      index: 5,
      term: 1,
      time: 0,
      date: 0,
      hasTimestamp: true,
      rulesVersion: NEWEST_ENTRY_VERSION,
      lastJumpIndex: 0,
    };
    map.applyInternalEntry(found, at);
    const [{ id: drained = '' } = {}] = map.members();
    map.handlers['member.drain']({ id: drained, drained: true }, stub(), at, stub());
    sessions.handlers['session.open'](
      { client: 'worker', ttl_ms: 10_000, host: '', pid: 0 },
      stub({ session: 0, principal: '', name: '' }),
      at,
      stub(),
    );

    const after = new Tables();
    const { machine: next, cluster, sessions: restoredSessions } = createCoordinationMachine(after);
    restoreRows('c', before, after);
    next.onRestored(0);
    expect([...cluster.members()].map(({ id, address }) => [id, address])).to.deep.equal([['m1', '127.0.0.1:7101']]);
    expect([map, cluster].map((each) => each.avoidanceOf(drained)?.drained)).to.deep.equal([true, undefined]);
    expect(cluster.info).to.include({ cluster: 'shop#2', shards: 2, changedIndex: RESTORED_LOG_INDEX });
    expect([...cluster.placements()].map(({ replicas }) => replicas)).to.deep.equal([['m1'], ['m1']]);
    expect([...restoredSessions.all()].map(({ client, ttl_ms }) => [client, ttl_ms])).to.deep.equal([['worker', 0]]);
  });

  it('never reuses a message ID, even in a queue that is not in the backup', () => {
    const before = new Tables();
    const ids = new MessageIds(before);
    ids.next('known');
    ids.next('known');
    const after = new Tables();
    const next = new MessageIds(after);
    restoreRows('s0', before, after);
    expect(next.next('known')).to.equal(RESTORE_COUNTER_OFFSET + 3);
    expect(next.next('made after the backup')).to.equal(RESTORE_COUNTER_OFFSET + 1);
  });

  it('never reuses a key version, even for a deleted or new key', () => {
    const before = new Tables();
    const values = new ValueStore();
    const keys = new KeyStore(before, values);
    keys.write('known', { value: encode(1), version: 5, expires: 0, writers: [] });
    keys.write('gone', { value: null, version: 7, expires: 0, writers: [] });
    keys.deleteIfEmpty('gone');
    const after = new Tables();
    const next = new KeyStore(after, new ValueStore());
    restoreRows('s0', before, after);
    expect(['known', 'gone', 'new'].map((key) => next.versionOf(key))).to.deep.equal([
      RESTORE_COUNTER_OFFSET + 5,
      RESTORE_COUNTER_OFFSET + 7,
      RESTORE_COUNTER_OFFSET,
    ]);
    expect(next.valueOf('known')).to.deep.equal(encode(1));
  });

  for (const floor of [0, 5])
    it(`rejects all fencing tokens of the old cluster in a shard whose token low-water mark was ${floor}`, () => {
      const before = new Tables();
      const old = new FencingTokens(before);
      old.raiseFloor(floor, 0, undefined, { held: [{ lock: 'exempt', token: 3 }], released: [] });
      old.checkAndRecord({ lock: 'seen', token: 7 }, 0);
      const after = new Tables();
      const fences = new FencingTokens(after);
      restoreRows('s0', before, after);
      const accepts = (lock: string, token: number) => fences.checkAndRecord({ lock, token }, 0) === undefined;
      expect([
        accepts('seen', 7),
        accepts('exempt', 3),
        accepts('unseen', RESTORED_LOG_INDEX - 1),
        accepts('seen', RESTORED_LOG_INDEX),
      ]).to.deep.equal([false, false, false, true]);
    });

  it('rejects the fencing token of a lock held in the backup, even before its session has ended', () => {
    const before = new Tables();
    const old = new TestReplica(createCoordinationMachine(before).machine);
    const session = responseOf(old.run(0, 0, 'session.open', ['worker', 10_000]).outcome) as number;
    const granted = old.run(session, 1, 'lock.acquire', [1, [['held', 1]], 0, 0, 0, 0, '']);
    const [[, , token]] = responseOf(granted.outcome) as [[string, number, number]];
    const after = new Tables();
    const { machine } = createCoordinationMachine(after);
    restoreRows('c', before, after);
    machine.onRestored(0);
    expect(machine.fences.checkAndRecord({ lock: 'held', token }, RESTORED_LOG_INDEX + 1)).to.include({
      code: 'FENCED',
    });
    expect(new TestReplica(machine).query('lock.fence', ['held', token])).to.deep.equal([false, RESTORED_LOG_INDEX]);
  });

  it('ends the leases in the backup, which have no session to expire', () => {
    const before = new Tables();
    const old = new TestReplica(createCoordinationMachine(before).machine);
    const session = responseOf(old.run(0, 0, 'session.open', ['gateway', 10_000]).outcome) as number;
    expect(old.execute(session, 1, 'lease.acquire', ['held', 'id', 1, 3, 3_600_000, 0, ''])).to.have.lengthOf(3);
    const after = new Tables();
    const restored = new TestReplica(createCoordinationMachine(after).machine);
    restoreRows('c', before, after);
    restored.machine.onRestored(0);
    restored.advance(1);
    expect(restored.query('lock.find', ['held'])).to.equal(null);
  });

  it('does not change rows unrelated to membership, sessions or counters', () => {
    const row = [Buffer.from('fences.seen\0lock'), encode(7)] as const;
    expect(createRowTransform(NEW_CLUSTER, RESTORED_LOG_INDEX)(...row)).to.deep.equal(row);
  });

  it('continues at a log index above all entries of the old cluster, with one voter', () => {
    const configuration = { voters: ['n1', 'n2'], outgoing: [], learners: ['n3'] };
    const metadata = newCheckpointMetadata(
      { space: 9, index: 40, term: 3, time: 1000, configuration, rows: 2 },
      NEW_CLUSTER,
      1,
    );
    const singleVoter = { voters: ['m1'], outgoing: [], learners: [] };
    expect(metadata).to.deep.equal({
      space: 1,
      index: RESTORE_COUNTER_OFFSET + 40,
      term: 3,
      time: 1000,
      configuration: singleVoter,
      rows: ROWS_VERSION.newest,
    });
  });
});
