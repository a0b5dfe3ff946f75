/** Runs the manual's procedure for erasing a customer on real nodes, and searches every file for the customer's bytes. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { CLI_PROGRAM, NODE_PROGRAM } from '../../support/processes/programs.js';
import { findInData } from '../../support/processes/search-data.js';
import { until } from '../../support/until.js';

const MANUAL = readFileSync(new URL('../../../../node/docs/erasure.md', import.meta.url), 'utf8');
const PROCEDURE = [...MANUAL.matchAll(/^ *sudo concord (.*)$/gm)].map(([, line = '']) => line.split(' '));

/** The names are those of the manual's example. */
const SECRETS = [
  ...['body', 'large', 'header', 'result', 'reason', 'state', 'log', 'schedule', 'backlog', 'old value', 'value'],
  ...['file', 'metadata', 'expired file', 'copy', 'dedup ID'],
].map((kind) => `secret ${kind}.`);
const ADDRESS = 'ada@example.com';
const NAMES = [ADDRESS, 'customers/7', 'customer:7', 'staging/upload'];
const NEIGHBOURS = Array.from({ length: 40 }, (_, i) => `neighbour ${i}.`);

describe('erasing a customer', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let client: Cluster;
  let scratch: string;

  function runProgram(program: string, args: readonly string[]): Promise<{ code: unknown; output: string }> {
    return new Promise((resolve) =>
      execFile(process.execPath, [program, ...args], { cwd: scratch }, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, output: stdout + stderr }),
      ),
    );
  }
  const run = (...args: string[]) => runProgram(CLI_PROGRAM, ['--connect', cluster.addresses.join(), ...args]);
  const findIn = (file: string) => SECRETS.filter((secret) => readFileSync(join(scratch, file)).includes(secret));
  const findOnNodes = (secret: string) => findInData(cluster, Buffer.from(secret));

  async function storeCustomer(): Promise<void> {
    const [cache, { files }] = [client.cache(), client];
    const [mail, orders] = [client.queue('mail'), client.queue('orders')];
    await mail.settings({ keep_ms: 3_600_000, keep_completed_ms: 3_600_000 });
    await mail.produceMany([{ to: ADDRESS }, { to: ADDRESS }, { to: ADDRESS }]);
    const [sent, bounced] = await mail.consume({ n: 3, visibility_ms: 3_600_000 });
    await sent?.ack({ result: 'secret result.' });
    await bounced?.reject('secret reason.');
    await mail.produce([ADDRESS, 'secret body.'], { headers: { to: 'secret header.' }, dedup: 'secret dedup ID.' });
    for (const body of NEIGHBOURS) await mail.produce(body, { dedup: body });
    await mail.schedule('reminder-7', 'secret schedule.', { every_ms: 3_600_000 });
    await orders.settings({ keep_ms: 3_600_000 });
    await orders.produceMany(['completes', 'fails', ...Array.from({ length: 900 }, () => 'secret backlog.')]);
    await orders.produce(`${'x'.repeat(2e6)}secret large.`);
    const [completing, failing] = await orders.consume({ n: 2 });
    await completing?.log('secret log.');
    await completing?.save({ card: 'secret state.' });
    await completing?.ack({ result: 'secret result.' });
    await failing?.reject('secret reason.');
    // The application stays connected, with a watch, a near cache, a cached response and a released lock.
    await cache.watchPrefix('customer:').ready;
    await client.withLock(`account:${ADDRESS}`, ({ fence }) => cache.set('total', 1, { fence }));
    await cache.setMany(NEIGHBOURS.map((value) => [value, value]));
    await cache.setMany([
      ['profile', 'secret old value.'],
      ['customer:7', 'secret value.'],
    ]);
    await client.nearCache().get('customer:7');
    await cache.set('customer:7', 'conflict', { ifVersion: 0 }).catch(() => {});
    await files.put('staging/upload', Buffer.from('secret file.'), { metadata: { owner: 'secret metadata.' } });
    await files.move('staging/upload', 'customers/7/passport');
    await files.put('customers/7/export', Buffer.from('secret expired file.'), { expire_ms: 1000 });
    await files.put('neighbour', Buffer.from('kept'));
    const replaced = join(cluster.node('n2').plan.data, 'replaced');
    mkdirSync(replaced);
    writeFileSync(join(replaced, 's0.first.rows'), 'secret copy.');
    // A checkpoint stores the customer's rows in the same pages as those of the neighbours.
    expect(await run('compact')).to.include({ code: 0 });
  }

  before(async () => {
    scratch = mkdtempSync(join(tmpdir(), 'concord-erase-'));
    cluster = await TestCluster.make({ election_ms: null });
    await cluster.start();
    client = await cluster.client();
  });
  after(async () => {
    await cluster[Symbol.asyncDispose]();
    rmSync(scratch, { recursive: true });
  });

  it('leaves no byte in a backup, a recovery or a data directory, and keeps all other data', async () => {
    await storeCustomer();
    expect([...SECRETS, ...NAMES].filter((secret) => findOnNodes(secret).length === 0)).to.deep.equal([]);
    await client.cache().set('profile', 'anonymous');
    const purgeAt = PROCEDURE.findIndex(([command]) => command === 'compact');
    const runAll = async (commands: readonly string[][]) => {
      for (const args of commands) {
        const { code, output } = await run(...args);
        expect(code, `${args.join(' ')}: ${output}`).to.equal(0);
      }
    };
    const early = await run(...(PROCEDURE[purgeAt] ?? []));
    expect(early.code).to.equal(1);
    for (const record of ['job mail 1', 'job mail 2', 'job mail 3', 'job mail 4', 'file customers/7/passport'])
      expect(early.output).to.match(new RegExp(`^found in ${record} .* on n1, n2, n3$`, 'm'));
    await runAll(PROCEDURE.slice(0, purgeAt));

    await runAll([['backup', 'early.backup']]);
    expect(findIn('early.backup')).to.deep.equal([]);
    await cluster.kill('n3');
    const { data } = cluster.node('n3').plan;
    const recovery = await runProgram(NODE_PROGRAM, ['recover', '--output', 'recovered.backup', data]);
    expect(recovery.code, recovery.output).to.equal(0);
    expect(findIn('recovered.backup')).to.deep.equal([]);
    await cluster.start('n3');

    await runAll(PROCEDURE.slice(purgeAt));
    const traces = [...SECRETS, ...NAMES].flatMap((secret) =>
      findOnNodes(secret).map((path) => `${secret} in ${basename(path)}`),
    );
    // The audit log records the path of a purged file.
    expect(traces.filter((trace) => trace !== 'customers/7 in node.log')).to.deep.equal([]);
    expect(findIn('erased.backup')).to.deep.equal([]);
    expect(await runProgram(CLI_PROGRAM, ['backup', '--verify', 'erased.backup'])).to.include({ code: 0 });

    for (const id of cluster.nodes.keys()) await cluster.kill(id);
    await cluster.start();
    const reader = await cluster.client();
    expect((await reader.queue('mail').consume({ n: 100 })).map(({ body }) => body)).to.deep.equal(NEIGHBOURS);
    expect([...(await reader.cache().getMany(NEIGHBOURS)).values()]).to.have.members(NEIGHBOURS);
    expect(await text(reader.files.get('neighbour'))).to.equal('kept');
  });

  it('fails, and names a node that is down or has quarantined data', async () => {
    mkdirSync(join(cluster.node('n1').plan.data, 'log.damaged-1'));
    await cluster.kill('n3');
    await until('the other nodes serve', async () => (await run('write', 'probe', '1')).code === 0);
    const { code, output } = await run('compact', '--purge', '--absent', ADDRESS, '--yes', '--timeout', '3s');
    expect(code).to.equal(1);
    expect(output).to.match(/^n1: .*quarantined .*log\.damaged-1.*\nn2: [^:]*\nn3: failed: the node cannot be reached/);
    expect(output).to.include('the erasure is incomplete: deleted data can remain on n1 and n3');
    expect(output).not.to.include('no record contains');
  });
});
