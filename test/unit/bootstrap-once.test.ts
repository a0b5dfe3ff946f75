/** The guards that keep a node with an empty data directory from bootstrapping a second cluster. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { resolveConfig } from '../../node/config.js';
import { Bootstrap } from '../../node/network/bootstrap.js';
import { checkBootstrap, recordRestore } from '../../node/startup/founding.js';
import { chooseId } from '../../node/startup/rejoin.js';
import { isFromFormerCluster } from '../../node/startup/second-cluster.js';
import { newIdentity } from '../../node/storage/identity.js';
import type { ResultOf } from '../../protocol/operations.js';

const RELEASED_HEADER = '# Written by `concord-node setup`. All settings: concord-node --help\n';
const PEERS = 'peers: { n1: 127.0.0.1:7101 }\n';

describe('a node with an empty data directory', () => {
  let folder = '';
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'concord-once-'));
    mkdirSync(join(folder, 'data'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  function settings(text: string) {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, `${text}id: n1\nlisten: 127.0.0.1:7101\ndata: ${join(folder, 'data')}\n`);
    return resolveConfig(['--config', file], '', { variables: {}, addresses: [] });
  }

  it('bootstraps with hand-written settings', () => {
    checkBootstrap(settings(PEERS));
  });

  it('does not bootstrap with the settings that the setup of release 0.2.0 wrote', () => {
    const told = settings(RELEASED_HEADER + PEERS);
    expect(() => checkBootstrap(told)).to.throw(/n1 has no data.*concord remove n1 --force/s);
    writeFileSync(join(folder, 'data', 'identity.json'), '');
    checkBootstrap(told);
  });

  it('neither bootstraps nor restores if `bootstrap` is false, but still joins', () => {
    for (const way of [PEERS, 'from: /monday.backup\n'])
      expect(() => checkBootstrap(settings(`bootstrap: false\n${way}`))).to.throw(/`bootstrap` is false/);
    checkBootstrap(settings('bootstrap: false\njoin: [127.0.0.1:7102]\n'));
  });

  it('does not restore a backup twice into the same directory', () => {
    const backup = join(folder, 'monday.backup');
    writeFileSync(backup, '');
    const told = settings(`from: ${backup}\n`);
    checkBootstrap(told);
    expect(recordRestore(told.config)).to.equal(true);
    expect(() => checkBootstrap(told)).to.throw(/was already restored/);
    checkBootstrap({ ...told, config: { ...told.config, data: join(folder, 'other') } });
  });

  it('stops if a member that joined later has recorded another incarnation for its ID', () => {
    const bootstrap = new Bootstrap(newIdentity('shop', 'n1', 'new'), ['n1', 'n2', 'n3'], 1);
    const peer = { id: 'n4', cluster: 'shop#1', incarnation: 'a', bootstrapped: true, recorded: 'old' };
    expect(bootstrap.admitPeer({ ...peer, cluster: 'other#1' }).action).to.equal('refuse');
    expect(bootstrap.admitPeer(peer).action).to.equal('stop');
  });

  it('attributes a peer to its former cluster only if the peer has recorded another incarnation for its ID', () => {
    const own = { node: 'n1', incarnation: 'new', cluster: 'shop#2' };
    const hello = { role: 'peer', to: 'n1', bootstrapped: true, recorded: 'old', cluster: 'shop#1' } as const;
    expect(isFromFormerCluster(hello, own)).to.equal(true);
    for (const change of [{ to: 'n2' }, { recorded: '' }, { cluster: 'shop#2' }, { cluster: 'other#1' }])
      expect(isFromFormerCluster({ ...hello, ...change }, own), JSON.stringify(change)).to.equal(false);
  });
});

describe('node ID selection with `rejoin`', () => {
  type Row = ResultOf<'member.list'>[number];
  const row = (id: string, state: Row[3]): Row => [id, '', `of-${id}`, state, 1];
  const place = { id: 'pod-1', data: '/data' };

  it('uses the configured ID if the cluster has never had it', () => {
    expect(chooseId(place, [row('pod-10', 'member'), row('pod-10-r2', 'member')])).to.equal('pod-1');
  });

  it('uses the next generation suffix after the predecessor was removed', () => {
    expect(chooseId(place, [row('pod-1', 'removed'), row('pod-1-r2', 'leaving')])).to.equal('pod-1-r3');
  });

  it('fails while the predecessor is still a member', () => {
    const members = [row('pod-1', 'removed'), row('pod-1-r2', 'member')];
    expect(() => chooseId(place, members, 'another')).to.throw(/concord remove pod-1-r2 /);
  });

  it('keeps the ID if an interrupted join has succeeded', () => {
    expect(chooseId(place, [row('pod-1-r2', 'member')], 'of-pod-1-r2')).to.equal('pod-1-r2');
  });

  it('shortens a long ID to 32 characters and keeps its end', () => {
    const id = `${'p'.repeat(30)}-1`;
    expect(chooseId({ ...place, id }, [row(id, 'removed')])).to.equal(`${'p'.repeat(27)}-1-r2`);
  });
});
