/** Tests the guards that keep a node with an empty data directory from bootstrapping a second cluster. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { realFileSystem } from '../../../../../node/environment/real-file-system.js';
import { Bootstrap } from '../../../../../node/network/bootstrap.js';
import { resolveConfig } from '../../../../../node/process/config/config.js';
import {
  checkBootstrap,
  checkOrigin,
  explainLostData,
  recordOrigin,
  recordRestore,
} from '../../../../../node/process/startup/bootstrap-guard.js';
import { createClusterRecorder, findClusterRecord } from '../../../../../node/process/startup/cluster-record.js';
import { fromCallback } from '../../../../../node/process/startup/join.js';
import { chooseRejoinId } from '../../../../../node/process/startup/rejoin.js';
import { isFromFormerCluster } from '../../../../../node/process/startup/second-cluster.js';
import { newIdentity, writeIdentity } from '../../../../../node/storage/identity.js';
import { FINGERPRINT_FILE } from '../../../../../node/storage/node-files.js';
import { BackupWriter, END_RECORD_BYTES } from '../../../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';

const OLD_SETUP_FILE_HEADER = '# Written by `concord-node setup`. All settings: concord-node --help\n';
const PEERS_SETTING = 'peers: { n1: 127.0.0.1:7101 }\n';

describe('a node with an empty data directory', () => {
  let directory = '';
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-once-'));
    mkdirSync(join(directory, 'data'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function loadSettings(text: string) {
    const file = join(directory, 'node.yaml');
    writeFileSync(file, `${text}id: n1\nlisten: 127.0.0.1:7101\ndata: ${join(directory, 'data')}\n`);
    return resolveConfig(['--config', file], '', { variables: {}, addresses: [] });
  }

  it('bootstraps with hand-written settings', () => {
    checkBootstrap(loadSettings(PEERS_SETTING));
  });

  it('does not bootstrap with the settings that the setup of release 0.2.0 wrote', () => {
    const resolved = loadSettings(OLD_SETUP_FILE_HEADER + PEERS_SETTING);
    expect(() => checkBootstrap(resolved)).to.throw(/n1 has no data.*concord remove n1 --force/s);
    writeFileSync(join(directory, 'data', 'identity.json'), '');
    checkBootstrap(resolved);
  });

  it('neither bootstraps nor restores if `bootstrap` is false, but still joins', () => {
    for (const startSetting of [PEERS_SETTING, 'from: /monday.backup\n'])
      expect(() => checkBootstrap(loadSettings(`bootstrap: false\n${startSetting}`))).to.throw(/`bootstrap` is false/);
    checkBootstrap(loadSettings('bootstrap: false\njoin: [127.0.0.1:7102]\n'));
  });

  function recordMembers(members: Record<string, string>, bootstrapped = true, from = ''): string | null {
    const data = join(directory, 'data');
    createClusterRecorder({ data, from }, (error) => expect.fail(error.message))({
      ...newIdentity('concord', 'n1', 'a'),
      bootstrapped,
      members,
    });
    return findClusterRecord(data);
  }

  it('has no record if its cluster had one node, or was never bootstrapped', () => {
    expect([recordMembers({}), recordMembers({ n2: 'b' }, false)]).to.deep.equal([null, null]);
  });

  it('does not bootstrap alone if its data path has belonged to a cluster of several nodes', () => {
    const record = recordMembers({ n2: 'b' });
    expect(() => checkBootstrap(loadSettings(PEERS_SETTING))).to.throw(`rm ${record}`);
  });

  it('checks that record if a refused join has left an identity, but not if the node has bootstrapped', async () => {
    const record = recordMembers({ n2: 'b' });
    const write = (cluster: string) =>
      fromCallback((done) =>
        writeIdentity(realFileSystem, join(directory, 'data'), newIdentity(cluster, 'n1', 'a'), done),
      );
    await write('concord');
    expect(() => checkBootstrap(loadSettings(PEERS_SETTING))).to.throw(`rm ${record}`);
    checkBootstrap(loadSettings(`${PEERS_SETTING}bootstrap: false\n`));
    await write('concord#0123');
    checkBootstrap(loadSettings(PEERS_SETTING));
  });

  it('ignores that record if it joins, restores another backup, has other initial members or has a supervisor', () => {
    recordMembers({ n2: 'b' });
    const severalPeers = 'peers: { n1: 127.0.0.1:7101, n2: 127.0.0.1:7102 }\n';
    for (const settings of ['join: [127.0.0.1:7102]\n', `${PEERS_SETTING}from: /monday.backup\n`, severalPeers])
      checkBootstrap(loadSettings(settings));
    const resolved = loadSettings(PEERS_SETTING);
    checkBootstrap({ ...resolved, config: { ...resolved.config, supervisor_fd: 3 } });
  });

  it('does not repeat the restore that began a cluster of several nodes, although the backup has no record', () => {
    recordMembers({ n2: 'b' });
    const record = recordMembers({ n2: 'c' }, true, '/monday.backup');
    expect(() => checkBootstrap(loadSettings('from: /monday.backup\n'))).to.throw(`rm ${record}`);
    checkBootstrap(loadSettings('from: /tuesday.backup\n'));
  });

  it('prints one command that deletes the records of both the data path and the backup', () => {
    const backup = join(directory, 'monday.backup');
    writeFileSync(backup, '');
    const resolved = loadSettings(`from: ${backup}\n`);
    recordRestore(resolved.config);
    const record = recordMembers({ n2: 'b' }, true, backup);
    expect(() => checkBootstrap(resolved)).to.throw(`rm ${record} ${backup}.restored`);
  });

  it('does not restore a backup twice into the same directory', () => {
    const backup = join(directory, 'monday.backup');
    writeFileSync(backup, '');
    const resolved = loadSettings(`from: ${backup}\n`);
    checkBootstrap(resolved);
    expect(recordRestore(resolved.config)).to.equal(true);
    expect(() => checkBootstrap(resolved)).to.throw(/was started there with .* before/);
    checkBootstrap({ ...resolved, config: { ...resolved.config, data: join(directory, 'other') } });
  });

  const errorOf = (config: Parameters<typeof checkOrigin>[0]) =>
    checkOrigin(config).then(
      () => '',
      ({ message }: Error) => message,
    );

  function archiveOf(cluster: string, date: number): Buffer {
    const writer = new BackupWriter();
    return Buffer.concat([writer.begin(cluster, 1), writer.addDate(date), writer.end()]);
  }
  const RESTORED = archiveOf('shop#old', 1);
  const FINGERPRINT = RESTORED.subarray(-END_RECORD_BYTES).toString('hex');

  for (const [place, record] of [
    ['in the data directory', recordOrigin],
    ['next to the backup', recordRestore],
  ] as const)
    it(`accepts on a used directory only the backup whose restore is recorded ${place}`, async () => {
      const backup = join(directory, 'tuesday.backup');
      writeFileSync(backup, RESTORED);
      const { config } = loadSettings(`from: ${backup}\n`);
      expect(await errorOf(config)).to.match(/tuesday.backup was not restored, because .* already holds a node/);
      record(config, FINGERPRINT);
      await checkOrigin(config);
      expect(await errorOf({ ...config, from: join(directory, 'friday.backup') })).to.match(/was not restored/);
    });

  it('refuses a backup from standard input on a used directory, even if the node was restored from there', async () => {
    const { config } = loadSettings('from: /dev/stdin\n');
    recordOrigin(config, FINGERPRINT);
    expect(await errorOf(config)).to.match(/was not restored/);
  });

  async function restoreFromLatest() {
    const { config } = loadSettings(`from: ${join(directory, 'latest.backup')}\n`);
    writeFileSync(config.from, RESTORED);
    await fromCallback<void>((done) =>
      writeIdentity(realFileSystem, config.data, newIdentity('shop#new', 'n1', 'a'), done),
    );
    recordOrigin(config, FINGERPRINT);
    recordRestore(config);
    return config;
  }

  it('refuses to restart if another file has replaced the backup that it restored', async () => {
    const config = await restoreFromLatest();
    for (const contents of [archiveOf('shop#old', 2), archiveOf('concord', 1), RESTORED.subarray(0, -1), 'notes']) {
      writeFileSync(config.from, contents);
      expect(await errorOf(config)).to.include('restored from another backup at that path');
    }
  });

  it('restarts if the backup that it restored is gone, unreadable, or replaced by one of its own cluster', async () => {
    const config = await restoreFromLatest();
    writeFileSync(config.from, archiveOf('shop#new', 2));
    await checkOrigin(config);
    rmSync(config.from);
    await checkOrigin(config);
    mkdirSync(config.from);
    await checkOrigin(config);
  });

  it('restarts with any file at the path of the backup if release 0.10.0 did the restore', async () => {
    const config = await restoreFromLatest();
    rmSync(join(config.data, FINGERPRINT_FILE));
    writeFileSync(config.from, archiveOf('shop#old', 2));
    await checkOrigin(config);
  });

  it("stops if a peer that joined after the bootstrap knows this node's ID with a different incarnation", () => {
    const bootstrap = new Bootstrap(newIdentity('shop', 'n1', 'new'), ['n1', 'n2', 'n3'], 1);
    const peer = { id: 'n4', cluster: 'shop#1', incarnation: 'a', bootstrapped: true, recorded: 'old' };
    expect(bootstrap.admitPeer({ ...peer, cluster: 'other#1' }).action).to.equal('refuse');
    expect(bootstrap.admitPeer(peer).action).to.equal('stop');
  });

  it("recognizes a peer of its former cluster only if the peer knows this node's ID with a different incarnation", () => {
    const own = { node: 'n1', incarnation: 'new', cluster: 'shop#2' };
    const hello = { role: 'peer', to: 'n1', bootstrapped: true, as_of: 0, recorded: 'old', cluster: 'shop#1' } as const;
    expect(isFromFormerCluster(hello, own)).to.equal(true);
    expect(isFromFormerCluster({ ...hello, bootstrapped: false, as_of: 5 }, own)).to.equal(true);
    for (const change of [
      { to: 'n2' },
      { bootstrapped: false },
      { recorded: '' },
      { cluster: 'shop#2' },
      { cluster: 'other#1' },
    ])
      expect(isFromFormerCluster({ ...hello, ...change }, own), JSON.stringify(change)).to.equal(false);
  });
});

describe('the error of a removed node', () => {
  const removal = new ConcordError('REMOVED', 'pod-3 was removed from the cluster');
  const explain = (rejoin: boolean) => explainLostData(removal, { id: 'pod-3', data: '/data', rejoin });

  it('keeps its code and explains how to join again if `rejoin` is set', () => {
    expect(explain(true)).to.have.property('code', 'REMOVED');
    expect(explain(true).message).to.match(/^pod-3 was removed from the cluster\. .* start with an empty volume/);
  });

  it('is unchanged without `rejoin`, because an empty volume would not let the node join', () => {
    expect(explain(false)).to.equal(removal);
  });
});

describe('node ID selection with `rejoin`', () => {
  type MemberRow = ResultOf<'member.list'>[number];
  const memberRow = (id: string, state: MemberRow[3]): MemberRow => [id, '', `of-${id}`, state, 1];
  const nodeConfig = { id: 'pod-1', data: '/data' };

  it('uses the configured ID if the cluster has never had it', () => {
    expect(chooseRejoinId(nodeConfig, [memberRow('pod-10', 'member'), memberRow('pod-10-r2', 'member')])).to.equal(
      'pod-1',
    );
  });

  it("uses the next suffix (`-r3` after `-r2`) if the node's previous ID was removed from the cluster", () => {
    expect(chooseRejoinId(nodeConfig, [memberRow('pod-1', 'removed'), memberRow('pod-1-r2', 'leaving')])).to.equal(
      'pod-1-r3',
    );
  });

  it("fails while the node's previous ID is still a member", () => {
    const members = [memberRow('pod-1', 'removed'), memberRow('pod-1-r2', 'member')];
    expect(() => chooseRejoinId(nodeConfig, members, 'another')).to.throw(/concord remove pod-1-r2 /);
  });

  it('keeps the ID if an interrupted join has succeeded', () => {
    expect(chooseRejoinId(nodeConfig, [memberRow('pod-1-r2', 'member')], 'of-pod-1-r2')).to.equal('pod-1-r2');
  });

  it('shortens a long ID to 32 characters and keeps its end', () => {
    const id = `${'p'.repeat(30)}-1`;
    expect(chooseRejoinId({ ...nodeConfig, id }, [memberRow(id, 'removed')])).to.equal(`${'p'.repeat(27)}-1-r2`);
  });
});
