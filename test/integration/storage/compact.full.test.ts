/** Tests the CLI command `compact` with real nodes that authenticate their clients. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { findInData } from '../../support/processes/search-data.js';
import { until } from '../../support/until.js';

const BODY = Buffer.alloc(200_000, 1);

describe('the command compact', () => {
  let tlsCluster: CertifiedCluster;
  let operatorSecret: string;

  function runAs(secret: string, ...args: string[]): Promise<{ code: unknown; output: string }> {
    const options = { env: { ...process.env, CONCORD_SECRET: secret } };
    const connect = ['--connect', tlsCluster.cluster.addresses.join()];
    return new Promise((resolve) =>
      execFile(process.execPath, [CLI_PROGRAM, ...connect, ...args], options, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, output: stdout + stderr }),
      ),
    );
  }
  const storePath = (id: string, name: string) => join(tlsCluster.cluster.node(id).plan.data, 'base', name);

  /** Fills a queue, and waits until all state stores hold its messages. */
  async function fill(name: string, count: number): Promise<void> {
    await Promise.all(Array.from({ length: count }, () => tlsCluster.operator.queue(name).enqueue(BODY)));
    expect(await runAs(operatorSecret, 'compact')).to.include({ code: 0 });
  }

  before(async () => {
    tlsCluster = await CertifiedCluster.make({ election_ms: null });
    operatorSecret = await tlsCluster.createUser('ann', 'operate');
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  it('shrinks the state store of every node, and fails no concurrent write', async () => {
    const { operator } = tlsCluster;
    await fill('backlog', 50);
    await operator.queue('backlog').purge();
    let count = 0;
    let isRunning = true;
    const load = (async () => {
      for (; isRunning; count++) await operator.queue('load').enqueue(count);
    })();
    const { code, output } = await runAs(operatorSecret, 'compact', '--json');
    isRunning = false;
    await load;
    expect(code, output).to.equal(0);
    const rows: { node: string; store_before: number; store_after: number }[] = JSON.parse(output).result;
    expect(rows.map(({ node }) => node)).to.deep.equal(['n1', 'n2', 'n3']);
    for (const { node, store_before, store_after } of rows) {
      expect(store_before).to.be.above(10e6);
      expect([store_after, statSync(storePath(node, 'data.mdb')).size].every((size) => size < 2e6)).to.equal(true);
    }
    expect(await operator.queue('load').size()).to.equal(count);
  });

  it('names the typed command if a user lacks the permission to flush the caches', async () => {
    const secret = await tlsCluster.createUser('app', 'write all');
    expect((await runAs(secret, 'compact', '--purge', '--yes')).output).to.include('FORBIDDEN: compact: user app');
    expect((await runAs(secret, 'backup', '-')).output).to.include('FORBIDDEN: backup: user app');
  });

  it('needs the permission operate, and is audited', async () => {
    const { code, output } = await runAs(await tlsCluster.createUser('bob', 'write all'), 'compact', 'n1', '--json');
    expect([code === 0, JSON.parse(output).error.code]).to.deep.equal([false, 'FORBIDDEN']);
    await runAs(operatorSecret, 'compact', 'n1');
    const auditedUsers = () =>
      tlsCluster.cluster
        .node('n1')
        .log()
        .flatMap(({ msg, action, user }) => (msg === 'audit' && action === 'compact' ? [user] : []));
    await until('both requests are audited', () => auditedUsers().includes('ann') && auditedUsers().includes('bob'));
  });

  it('shows the findings of --absent only to an operator, and logs no text', async () => {
    await tlsCluster.operator.cache().set('profile', 'ada@example.com');
    const reader = await tlsCluster.cluster.client({ secret: await tlsCluster.createUser('eve', 'read all') });
    const refusal = await reader.admin('findings', { search: 'a' }).catch((error) => error);
    expect(refusal).to.include({ code: 'FORBIDDEN' });
    const search = () => runAs(operatorSecret, 'compact', '--purge', '--absent', 'ada@example.com', '--yes', '--json');
    const { code, output } = await search();
    const found = [{ kind: 'key', name: 'profile', id: null, part: 'name or value' }];
    expect([
      code,
      ...JSON.parse(output.split('\n')[0] ?? '').result.map((row: { found: unknown }) => row.found),
    ]).to.eql([1, found, found, found]);
    expect(output).not.to.include('ada@');
    await tlsCluster.operator.cache().delete('profile');
    expect(await search()).to.include({ code: 0 });
    expect(findInData(tlsCluster.cluster, Buffer.from('ada@example.com'))).to.eql([]);
  });

  it('frees the space of removed files after a confirmation, and fails no concurrent upload', async () => {
    const { files } = tlsCluster.operator;
    await files.put('removed', randomBytes(20e6));
    await files.remove('removed');
    expect((await runAs(operatorSecret, 'compact', '--purge')).output).to.include('CONFIRM');
    let isRunning = true;
    const uploads = (async () => {
      for (let i = 0; isRunning; i++) {
        await files.put(`upload ${i}`, randomBytes(100));
        await files.append('log', randomBytes(10));
      }
    })();
    const outcome = await runAs(operatorSecret, 'compact', '--purge', '--yes');
    isRunning = false;
    await uploads;
    expect(outcome.code, outcome.output).to.equal(0);
    for (const { plan } of tlsCluster.cluster.nodes.values()) {
      const sizeOf = (name: string) => statSync(join(plan.data, 'files', name), { throwIfNoEntry: false })?.size ?? 0;
      const usedBytes = () => readdirSync(join(plan.data, 'files')).reduce((sum, name) => sum + sizeOf(name), 0);
      await until(`${plan.id} has deleted the file`, () => usedBytes() < 2e6);
    }
    expect(await runAs(operatorSecret, 'verify')).to.include({ code: 0 });
  });

  it('erases a purged file from every data directory, although it shares its pack with other files', async () => {
    const { files } = tlsCluster.operator;
    const secret = randomBytes(32);
    const findSecret = () => findInData(tlsCluster.cluster, secret);
    const neighbours = Array.from({ length: 64 }, () => randomBytes(4000));
    await Promise.all([
      files.put('passport', secret, { copies: 'all' }),
      ...neighbours.map((data, i) => files.put(`neighbour ${i}`, data, { copies: 'all' })),
    ]);
    await files.append('passport', secret.subarray(0, 16), { copies: 'all' });
    await files.put('passport', Buffer.concat([randomBytes(600_000), secret]), { copies: 'all' });
    await files.remove('passport', { purge: true });
    expect(await runAs(operatorSecret, 'compact')).to.include({ code: 0 });
    expect(findSecret()).to.have.length.of.at.least(6);
    expect(await runAs(operatorSecret, 'compact', '--purge', '--yes')).to.include({ code: 0 });
    expect(findSecret()).to.deep.equal([]);
    for (const [i, data] of neighbours.entries())
      expect(Buffer.concat(await files.get(`neighbour ${i}`).toArray()).equals(data)).to.equal(true);
  });

  it('stops if a node dies while it is compacted, passes over a node that is down, and loses nothing', async () => {
    const { cluster, operator } = tlsCluster;
    await fill('kept', 100);
    let earlyOutput: string | undefined;
    const interrupted = runAs(operatorSecret, 'compact', '--timeout', '3s');
    void interrupted.then(({ output }) => (earlyOutput = output));
    while (!existsSync(storePath('n2', 'compacting'))) {
      if (earlyOutput !== undefined) expect.fail(`the command ended before n2 could be killed: ${earlyOutput}`);
      await new Promise(setImmediate);
    }
    await cluster.kill('n2');
    expect((await interrupted).output).to.match(
      /^n1: state store .* MB -> .* MB, .*\nn2: failed: the node stopped responding.*\nn3: failed: skipped/,
    );
    const { code, output } = await runAs(operatorSecret, 'compact', '--timeout', '3s');
    expect(code).to.equal(1);
    expect(output).to.match(/\nn2: failed: the node cannot be reached.*\nn3: state store/);
    await cluster.start('n2');
    expect(existsSync(storePath('n2', 'compacting'))).to.equal(false);
    await until('the replicas agree', async () => (await runAs(operatorSecret, 'compare')).code === 0);
    expect(await operator.queue('kept').size()).to.equal(100);
  }).timeout(180_000);
});
