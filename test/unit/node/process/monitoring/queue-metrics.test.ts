/** Tests per-queue metrics: which queues have them, which node reports them, and when queue names are public. */
import { expect } from 'chai';
import { readConfig } from '../../../../../node/process/config/config.js';
import { MetricsRegistry } from '../../../../../node/process/monitoring/metrics.js';
import { formatPrometheus } from '../../../../../node/process/monitoring/prometheus-format.js';
import { EMPTY_RETENTION_MS, QueueSelection } from '../../../../../node/process/monitoring/queue-selection.js';
import { MessageStore } from '../../../../../node/services/messages/message-store.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { SimulatedCluster } from '../../../../simulation/cluster/cluster.js';
import { makeLeader } from '../../../../simulation/scenarios/scenario-helpers.js';

describe('selection of queues for per-queue metrics', () => {
  let shard: MessageStore;
  let selection: QueueSelection;
  let id = 0;

  function fillQueues(sizes: Record<string, number>): void {
    for (const [name, size] of Object.entries(sizes))
      for (let i = 0; i < size; i++) shard.getOrCreate(name).append(++id, Buffer.from('x'));
  }
  function updateSelection(now = 0, shards = [shard]) {
    const { queues, omitted } = selection.update(new Set(shards), now);
    return [queues.map(({ name }) => name).join(), omitted];
  }

  beforeEach(() => {
    shard = new MessageStore();
    selection = new QueueSelection(2);
  });

  it('initially selects the largest queues, and counts the omitted ones', () => {
    fillQueues({ a: 1, b: 1, c: 3, d: 1, e: 1, f: 2, g: 2 });
    expect(updateSelection()).to.deep.equal(['c,f', 5]);
  });

  it('keeps the selection when an unselected queue grows', () => {
    fillQueues({ a: 1, b: 1 });
    updateSelection();
    fillQueues({ c: 9 });
    expect(updateSelection()).to.deep.equal(['a,b', 1]);
  });

  it('keeps an empty queue for the retention period, then replaces it with another queue', () => {
    fillQueues({ a: 1, b: 1, c: 1 });
    updateSelection();
    const location = shard.getOrCreate('a').find(id - 2);
    if (location !== undefined) shard.getOrCreate('a').removeAt(location);
    expect(updateSelection(EMPTY_RETENTION_MS - 1)).to.deep.equal(['a,b', 1]);
    expect(updateSelection(EMPTY_RETENTION_MS)).to.deep.equal(['b,c', 0]);
  });
});

describe('per-queue metrics', () => {
  it("are reported only by the shard's current leader, and are hidden from /metrics by default", async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const queue = (await cluster.result(cluster.client('a'))).queue('payroll');
    await cluster.result(Promise.all([queue.enqueue(1), queue.enqueue(2)]));
    const ready = () =>
      cluster.ids.flatMap((id) =>
        cluster
          .node(id)
          .metrics.rows('concord_queue_depth')
          .flatMap(([, labels, value]) => (labels['state'] === 'ready' ? [`${id} ${labels['queue']} ${value}`] : [])),
      );
    expect(ready()).to.deep.equal(['n1 payroll 2']);
    await makeLeader(cluster, 'n2', 's0');
    await cluster.result(queue.size());
    expect(ready()).to.deep.equal(['n2 payroll 2']);
    expect([...formatPrometheus(cluster.node('n2').metrics.series)].join('')).not.to.contain('payroll');
  });

  it('appear on /metrics only if /metrics is no more exposed than the client port, or with --public-queue-metrics', () => {
    const isPublic = (flags: string) =>
      readConfig(`--id n1 --data /d --listen 127.0.0.1:1 --peers n1=127.0.0.1:1 ${flags}`.split(' '), '1')
        .public_queue_metrics;
    const tlsFlags = '--http 127.0.0.1:2 --cert /c --key /k --ca /a';
    const cases = ['--http 127.0.0.1:2', '--http 0.0.0.0:2', tlsFlags, `${tlsFlags} --public-queue-metrics`];
    expect(cases.map(isPublic)).to.deep.equal([true, false, false, true]);
  });

  it('escape the queue name in the Prometheus format', () => {
    const metrics = new MetricsRegistry();
    metrics.addDynamic('queue_dead_letters', () => [[{ queue: 'a"} 1\n\\' }, 2]]);
    expect([...formatPrometheus(metrics.series)].join('')).to.contain('{queue="a\\"} 1\\n\\\\"} 2\n');
  });

  it('fit one frame per page with the longest queue names, and are omitted from an unpaginated response', () => {
    const metrics = new MetricsRegistry();
    metrics.add('up', {}, () => 1);
    const rows = Array.from({ length: 500 }, () => [{ queue: '€'.repeat(LIMITS.name_length_max) }, 1] as const);
    for (let i = 0; i < 6; i++) metrics.addDynamic('queue_dead_letters', () => rows, { isPerQueue: true });
    expect(metrics.rows()).to.deep.equal([['concord_up', {}, 1]]);
    let total = 0;
    for (let from: number | null = 0; from !== null;) {
      const page = metrics.page('', from);
      expect(encode(page).length).to.be.below(LIMITS.frame_bytes_max);
      total += page.rows.length;
      from = page.next;
    }
    expect(total).to.equal(3001);
  });
});
