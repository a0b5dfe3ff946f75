/** Tests the flag `--match` of the CLI against a cluster. */
import { expect } from 'chai';
import type { Cluster, Message, Queue } from '../../../../protocol/client/types.js';
import { createCommandContext, runForErrorCode, runLine } from '../../../support/tui/command-fakes.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, startCluster, waitForConvergence } from '../scenario-helpers.js';

const ADA = 'ada@example.com';

describe('--match', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let mail: Queue;
  let name: string;
  let queueCount = 0;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const start = (line: string) => runLine(createCommandContext(client), line.replace('$Q', name));
  const reply = (line: string) => run(start(line));
  const idsOf = async (line: string) => ((await reply(line)).result as { id: number }[]).map(({ id }) => id);
  const countOf = async (line: string) => ((await reply(line)).result as { count: number }).count;
  const settle = async (body: unknown, action: (message: Message) => Promise<unknown>, options = {}) => {
    await run(mail.produce(body, options));
    await run(action((await run(mail.consume()))[0] as Message));
  };
  const readEvents = async () => {
    const { value } = await run(client.read('queue.follow', [['after', 0]], { queue: name }));
    return value.flatMap(([field, rows]) => (field === 'events' ? rows : []));
  };

  before(async () => {
    cluster = await startCluster();
    client = await run(cluster.client('operator'));
  });
  beforeEach(async () => {
    name = `mail${++queueCount}`;
    mail = client.queue(name);
    await run(mail.settings({ keep_ms: 3_600_000 }));
  });
  after(() => cluster.closeWorkers());

  it('finds a text in every searched part of a job, as its author wrote it', async () => {
    const text = 'Zoë "O\\Brien"';
    await run(mail.produce({ to: ['someone else'] }));
    for (const body of [text, { to: [text] }, Buffer.from(text), `${'x'.repeat(2_000_000)}${text}`])
      await run(mail.produce(body));
    for (const option of ['jobKey', 'jobName', 'group', 'unique', 'partition'])
      await run(mail.produce(0, { [option]: text }));
    const typed = JSON.stringify(text.toUpperCase().normalize('NFD'));
    expect(await idsOf(`peek $Q --match ${typed}`)).to.deep.equal([2, 3, 4, 5, 6, 7, 8, 9, 10]);
  });

  it('matches neither the ID of a job nor the hex digits of its bytes', async () => {
    await run(mail.produce(Buffer.from([0x11])));
    expect(await idsOf('peek $Q --match 1')).to.deep.equal([]);
  });

  it('counts only matching jobs for the limit and --offset', async () => {
    await run(mail.produceMany(Array.from({ length: 900 }, (_, i) => (i % 200 === 0 ? ADA : 'other'))));
    const page = await reply(`peek $Q 2 --match ${ADA} --offset 2`);
    expect(page.result)
      .to.containSubset([{ id: 401 }, { id: 601 }])
      .and.have.length(2);
    expect(String(page.notes)).to.contain('--offset 4');
  });

  it('selects dead letters by their error, and completed jobs by their result', async () => {
    for (const reason of ['timeout', 'bounced', 'timeout', 'timeout']) await settle(0, (job) => job.reject(reason));
    for (const result of [ADA, 'other']) await settle(0, (job) => job.ack({ result }));
    expect(await idsOf(`completed $Q --match ${ADA}`)).to.deep.equal([5]);
    expect(await countOf('redrive $Q 2 --match timeout')).to.equal(2);
    expect([await idsOf('dead $Q'), await idsOf('dead $Q --match timeout')]).to.deep.equal([[2, 4], [4]]);
  });

  it('purges all old matching jobs before it fails for one whose age is unknown', async () => {
    await run(mail.settings({ keep_ms: 0 }));
    await run(mail.produce(ADA));
    await run(mail.produceMany(Array(600).fill(ADA), { jobName: 'dated' }));
    await cluster.advance(2000);
    const code = await run(
      runForErrorCode(createCommandContext(client), `purge ${name} --match ${ADA} --older-than 1s --yes`),
    );
    expect([code, await run(mail.size())]).to.deep.equal(['WRONG_STATE', 1]);
  });

  it('notes that a purge has found no jobs to search, but not that none has matched', async () => {
    const notesOfPurge = async () => String((await reply(`purge $Q --match ${ADA} --yes`)).notes);
    expect(await notesOfPurge()).to.contain(`queue ${name} has no jobs to search`);
    await run(mail.produce('other'));
    expect(await notesOfPurge()).not.to.contain('has no jobs');
  });

  it('refuses an empty text', async () => {
    await run(mail.produce(0));
    for (const line of ['peek $Q', 'purge $Q --yes', 'redrive $Q'])
      expect(
        await run(runForErrorCode(createCommandContext(client), `${line.replace('$Q', name)} --match ""`)),
      ).to.equal('USAGE');
    expect(await run(mail.size())).to.equal(1);
  });

  it('erases the events of purged jobs and of earlier jobs, and keeps those of other jobs', async () => {
    await settle(0, (job) => job.ack({ result: ADA }));
    await run(mail.cancel(1, { completed: true }));
    await settle(ADA, (job) => job.ack({ result: 'secret' }));
    await settle(ADA, (job) => job.reject('secret'), { jobKey: 'secret' });
    await settle('grace', (job) => job.ack({ result: 'sent' }));
    const { result, notes } = await reply(`purge $Q --match ${ADA} --yes`);
    expect(result).to.include({ count: 1 });
    expect(String(notes)).to.contain('kept 1 matching job in the state completed');
    expect(await countOf(`purge $Q completed --match ${ADA} --yes`)).to.equal(1);
    const rows = (await readEvents()).filter(([, id]) => id !== 4);
    expect(new Set(rows.map(([, , kind, , ...data]) => [kind, ...data].join('')))).to.deep.equal(new Set(['purged']));
    expect(await run(mail.result(4))).to.include({ kind: 'completed', value: 'sent' });
  });

  it('ends the wait for the result of a purged job', async () => {
    await run(mail.produce(ADA));
    const waiting = mail.awaitResult(1).catch((error) => error.code);
    await reply(`purge $Q --match ${ADA} --yes`);
    expect(await run(waiting)).to.equal('JOB_FAILED');
  });

  it('purges every matching job once, although the leader fails', async () => {
    await run(mail.produceMany(Array.from({ length: 1000 }, (_, i) => (i % 10 === 0 ? 'other' : ADA))));
    const [leader, before] = [leaderOf(cluster), cluster.raftChecker.committed('s0')];
    const purge = start(`purge $Q --match ${ADA} --yes`);
    await cluster.until(() => cluster.raftChecker.committed('s0') > before + 1, 10_000);
    cluster.kill(leader);
    expect((await run(purge)).result).to.include({ count: 900 });
    cluster.start(leader);
    expect([await run(mail.size()), await waitForConvergence(cluster)]).to.deep.equal([100, true]);
  });
});
