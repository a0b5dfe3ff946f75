/** Tests that the job of an HTTP worker belongs to its receipt, with real gateways and a real node. */
import { expect } from 'chai';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;

describe('workers of the HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ secured: true, nodes: 1 });
  const gateways: GatewayProcess[] = [];
  let http: GatewayProcess;
  function start(): Promise<GatewayProcess> {
    const gateway = new GatewayProcess(shared().cluster.addresses);
    gateways.push(gateway);
    return gateway.ready(shared().cluster);
  }
  before(async () => {
    http = await start();
  });
  after(() => Promise.all(gateways.map((gateway) => gateway.stop())));

  const post = (queue: string, action: string, body: object = {}, gateway = http) =>
    gateway.json(`POST /queues/${queue}/${action}`, body);
  const awaitWorker = (queue: string) =>
    until('a worker waits', async () => (await http.json(`GET /queues/${queue}/counts`)).workers === 1);
  const logIndexOf = async (queue: string) => (await shared().client.read('queue.size', [], { queue })).index;

  it('keeps a job, its timeout and its progress after its gateway has shut down, until a nack', async () => {
    const gateway = await start();
    const { id } = await post('deploy', 'jobs', { body: 1 });
    const [{ receipt }] = (await post('deploy', 'consume', { visibility_ms: HOUR_MS }, gateway)).jobs;
    await post('deploy', 'progress', { receipt, progress: { page: 7 } }, gateway);
    await gateway.stop('SIGTERM');
    expect(await post('deploy', 'extend', { receipt })).to.deep.equal({ visibility_ms: HOUR_MS });
    const job = { state: 'taken', failures: 0, progress: { page: 7 } };
    expect(await http.json(`GET /queues/deploy/jobs/${id}`)).to.deep.include(job);
    await post('deploy', 'nack', { receipt, delay_ms: HOUR_MS });
    expect(await post('deploy', 'extend', { receipt })).to.include({ status: 409, code: 'STALE_RECEIPT' });
  });

  it("redelivers a job without a failure if it went to a killed gateway's wait", async () => {
    const gateway = await start();
    post('killed', 'consume', { wait_ms: 300_000, visibility_ms: HOUR_MS }, gateway).catch(() => {});
    await awaitWorker('killed');
    await gateway.stop();
    await post('killed', 'jobs', { body: 1 });
    expect((await post('killed', 'consume', { wait_ms: 20_000 })).jobs[0]).to.include({ body: 1, failures: 0 });
  });

  async function takeReceipts(queue: string, n: number): Promise<string[]> {
    await post(queue, 'jobs/bulk', { jobs: Array.from({ length: n }, (_, body) => ({ body })) });
    const { jobs } = await post(queue, 'consume', { n, visibility_ms: HOUR_MS });
    return jobs.map(({ receipt }: { receipt: string }) => receipt);
  }

  it('completes the 1,000 jobs of one response with one request and one command', async () => {
    const receipts = await takeReceipts('many', 1000);
    const index = await logIndexOf('many');
    expect(await post('many', 'ack/bulk', { receipts })).to.deep.equal({ jobs: receipts.map(() => ({ late: false })) });
    // The shard can log an entry of its own meanwhile.
    expect((await logIndexOf('many')) - index).to.be.below(4);
    expect(await http.json('GET /queues/many/counts')).to.include({ ready: 0, taken: 0 });
  });

  it('fails a bulk ack that has a stale receipt, names the receipt, and completes the other jobs', async () => {
    const receipts = await takeReceipts('partly', 3);
    await post('partly', 'nack', { receipt: receipts[1], release: true });
    await post('partly', 'consume', { visibility_ms: HOUR_MS });
    const details = { failed: [{ receipt: receipts[1], code: 'STALE_RECEIPT' }] };
    expect(await post('partly', 'ack/bulk', { receipts })).to.deep.include({ status: 409, definite: false, details });
    expect(await http.json('GET /queues/partly/counts')).to.include({ ready: 0, taken: 1 });
    expect(await post('partly', 'ack/bulk', { receipts: [receipts[1]] })).to.deep.include({ definite: true, details });
  });

  it('completes no job if a bulk ack is too long or has a receipt of another queue', async () => {
    const [receipt] = await takeReceipts('refused', 1);
    for (const receipts of [Array(1001).fill(receipt), [receipt, 's0.other.1.1']])
      expect(await post('refused', 'ack/bulk', { receipts })).to.include({ status: 400, definite: true });
    expect(await http.json('GET /queues/refused/counts')).to.include({ taken: 1 });
  });

  it('names the position of a malformed receipt in a bulk ack', async () => {
    const [receipt] = await takeReceipts('malformed', 1);
    expect(JSON.stringify(await post('malformed', 'ack/bulk', { receipts: [receipt, 'x'] }))).to.contain('receipts.1');
  });

  it('accepts a bulk ack of the empty response of an idle queue', async () => {
    expect(await post('empty', 'ack/bulk', { receipts: [] })).to.deep.equal({ jobs: [] });
  });

  it("logs no entry per poll of a queue's only worker", async () => {
    const index = await logIndexOf('lone');
    for (let i = 0; i < 30; i++) expect((await post('lone', 'consume', { wait_ms: 20 })).jobs).to.deep.equal([]);
    expect((await logIndexOf('lone')) - index).to.be.below(15);
  });

  it('logs no entry per idle poll, and gives each waiting worker one job', async () => {
    const times = <T>(run: (index: number) => T) => Array.from({ length: 100 }, (_, index) => run(index));
    const waiting = times(() => post('idle', 'consume', { wait_ms: 100_000 }));
    await awaitWorker('idle');
    const index = await logIndexOf('idle');
    const polls = [0, 50].flatMap((wait_ms) => times(() => post('idle', 'consume', { wait_ms })));
    expect((await Promise.all(polls)).flatMap(({ jobs }) => jobs)).to.deep.equal([]);
    expect((await logIndexOf('idle')) - index).to.be.below(50);
    await post('idle', 'jobs/bulk', { jobs: times((body) => ({ body })) });
    const bodies = (await Promise.all(waiting)).map(({ jobs }) => jobs[0].body);
    expect(bodies).to.have.members(times((body) => body));
  });
});
