/** Tests the TUI of users who may not read the nodes' status, on a cluster with TLS. */
import { expect } from 'chai';
import { CertifiedCluster } from '../support/processes/certified-cluster.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const OUTAGE_WORDS = /DOWN|NO RESPONSE|UNAVAILABLE|quorum/;

describe('the TUI on a secured cluster', function () {
  this.timeout(120_000);
  let secured: CertifiedCluster;
  let terminal: PseudoTerminal;

  before(async () => {
    secured = await CertifiedCluster.make();
    for (const queue of ['team:mail', 'payroll']) await secured.operator.queue(queue).produce(1);
  });
  afterEach(() => terminal.close());
  after(() => secured?.[Symbol.asyncDispose]());

  async function open(user: string, permissions: string, size = { columns: 120, rows: 40 }): Promise<void> {
    const env = { CONCORD_SECRET: await secured.createUser(user, permissions) };
    terminal = new PseudoTerminal(CLI_PROGRAM, ['--connect', secured.cluster.addresses.join()], { ...size, env });
  }

  for (const size of [
    { columns: 120, rows: 40 },
    { columns: 80, rows: 24 },
  ])
    it(`names the missing permission, and shows only the user's queues, at ${size.columns} columns`, async () => {
      await open(`team${size.columns}`, 'write queue=team:*', size);
      await terminal.until('the queue', (screen) => /team:mail +1 /.test(screen.text()));
      await terminal.until('three nodes', (screen) => screen.text().match(/n\d . connected/g)?.length === 3);
      expect(terminal.text()).to.match(/CONNECTED: health needs (the permission )?`monitor`/);
      expect(terminal.text()).to.include('After a grant, restart the TUI');
      expect(terminal.rawOutput)
        .not.to.match(OUTAGE_WORDS)
        .and.not.to.match(/payroll|IN\/S|enqueue/);
    });

  for (const size of [
    { columns: 120, rows: 40 },
    { columns: 80, rows: 24 },
  ])
    it(`shows \`monitor\` the health and all queues, but no key, at ${size.columns} columns`, async () => {
      await secured.operator.cache().set('salary', 1, { evictable: true });
      await open(`agent${size.columns}`, 'monitor', size);
      await terminal.waitForText('any one node can fail');
      await terminal.waitForText('payroll');
      expect(terminal.text()).not.to.include('evicted');
      terminal.sendKeys('panel cache\r');
      await terminal.waitForText('This panel needs the permission `read all`');
      terminal.sendKeys('panel raft\r');
      await terminal.waitForText('the entries need the permission `read all`');
      expect(terminal.rawOutput).not.to.match(/salary|FORBIDDEN/);
    });

  it('suggests no write, because the cluster is not local', async () => {
    await open('admin', 'operate');
    await terminal.waitForText('any one node can fail');
    expect(terminal.text()).to.include('Try these commands');
    terminal.sendKeys('panel locks\r');
    await terminal.waitForText('Nothing to show yet.');
    expect(terminal.rawOutput).not.to.match(/enqueue|write city|acquire deploy/);
  });

  it('reports no outage if `read all` is revoked', async () => {
    await open('auditor', 'read all');
    await terminal.waitForText('any one node can fail');
    await terminal.waitForText('payroll');
    await secured.operator.command('user.set', ['auditor', [['read', 'queue', 'team:*']], 2, null, 0]);
    await terminal.until('only the permitted queue', (screen) => {
      const text = screen.text();
      return text.includes('CONNECTED') && text.includes('team:mail') && !text.includes('payroll');
    });
    expect(terminal.rawOutput).not.to.match(OUTAGE_WORDS);
  });

  it('still reports a node that is down, and its return', async () => {
    await open('locker', 'write lock=team:*');
    await terminal.until('three nodes', (screen) => screen.text().match(/n\d . connected/g)?.length === 3);
    await secured.cluster.kill('n2');
    await terminal.waitForText('CONNECTED, but not to n2');
    expect(terminal.text()).to.match(/n2 . DOWN/);
    await secured.cluster.start('n2');
    await terminal.waitForText('CONNECTED: health');
  });

  it('shows the health again if `read all` is granted and one node restarts', async () => {
    await open('promoted', 'write lock=team:*');
    await terminal.until('three nodes', (screen) => screen.text().match(/n\d . connected/g)?.length === 3);
    await secured.operator.command('user.set', ['promoted', [['read', 'all', '']], 2, null, 0]);
    await secured.cluster.stop('n2');
    await secured.cluster.start('n2');
    await terminal.waitForText('any one node can fail');
  });

  it('ends the dashboard with the missing permission, and shows no figure', async () => {
    const env = { CONCORD_SECRET: await secured.createUser('viewer', 'write queue=team:*') };
    terminal = new PseudoTerminal(CLI_PROGRAM, ['dashboard', '--connect', secured.cluster.addresses.join()], { env });
    await terminal.waitForText('FORBIDDEN');
    expect(await terminal.exited).not.to.equal(0);
    expect(terminal.text()).to.include('`monitor`');
    expect(terminal.rawOutput).not.to.match(/empty|│M /);
  });

  for (const [name, keys, title] of [
    ['raft', 'panel raft\r', '─ Raft '],
    ['slowest', 'panel slowest\r', 'slowest commands'],
    ['tail', 'tail\r', 'tail --all'],
  ] as const)
    it(`names the missing permission in the view ${name}`, async () => {
      await open(name, 'write lock=team:*');
      await terminal.waitForText('CONNECTED: health');
      terminal.sendKeys(keys);
      await terminal.waitForText(title);
      expect(terminal.text())
        .to.include('This panel needs')
        .and.not.to.match(/no node has|nothing yet|: group /);
    });

  for (const [user, permissions, text] of [
    ['app', 'write lock=team:*', 'CONNECTED: health'],
    ['monitor', 'read all', 'any one node can fail'],
  ] as const)
    it(`reports a refused login instead of an outage if a user with \`${permissions}\` is removed`, async () => {
      await open(user, permissions);
      await terminal.waitForText(text);
      await secured.operator.command('user.remove', [user]);
      await terminal.until('three refusals', (screen) => screen.text().match(/n\d . REFUSED/g)?.length === 3);
      expect(terminal.rows()[0]).to.include(`LOGIN REFUSED: user ${user} was removed`);
      expect(terminal.text())
        .not.to.match(OUTAGE_WORDS)
        .and.not.to.match(/unreachable|grant/);
    });
});
