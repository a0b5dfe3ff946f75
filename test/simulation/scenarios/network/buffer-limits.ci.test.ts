/** Tests that clients make progress on a node with small buffers, and that its unsent output stays within them. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { AMPLE_BUFFER_LIMITS } from '../../../../protocol/config/buffer-limits.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

const READERS = 8;
const CALLS = 4;
const VALUE_BYTES = 100_000;
const OUTPUT_BYTES_MAX = 600_000;
const TIMEOUT_MS = 120_000;
const SAMPLE_INTERVAL_MS = 100;
const BUFFERS = { ...AMPLE_BUFFER_LIMITS, output_bytes_max: OUTPUT_BYTES_MAX, retained_bytes_max: 2 * VALUE_BYTES };

const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const bodyOf = (call: number) => Buffer.alloc(VALUE_BYTES, call);
const produce = (client: Cluster, name: string, call: number) => client.queue(name).produce(bodyOf(call));
const dequeueAll = (client: Cluster, name: string) =>
  range(CALLS).map(async () => (await client.queue(name).dequeue({ wait_ms: TIMEOUT_MS / 2 }))?.body);

interface Load {
  write(client: Cluster, name: string, call: number): Promise<unknown>;
  /** Returns one promise for each value that `write` has stored under `name`. */
  read(client: Cluster, name: string): Promise<unknown>[];
  readonly readsFirst?: true;
}

const LOADS: Record<string, Load> = {
  'queued jobs': { write: produce, read: dequeueAll },
  'jobs for waiting consumers': { write: produce, read: dequeueAll, readsFirst: true },
  'cache values': {
    write: (client, name, call) => client.cache({ durability: 'memory' }).set(`${name}/${call}`, bodyOf(call)),
    read: (client, name) => range(CALLS).map((call) => client.cache().get(`${name}/${call}`)),
  },
  'job listings': {
    write: (client, name, call) => produce(client, `${name}-${call}`, call),
    read: (client, name) => range(CALLS).map(async (call) => (await client.queue(`${name}-${call}`).peek())[0]?.body),
  },
  'file chunks': {
    write: (client, name, call) => client.files.put(`${name}/${call}`, bodyOf(call)),
    read: (client, name) =>
      range(CALLS).map(async (call) => Buffer.concat(await client.files.get(`${name}/${call}`).toArray())),
  },
};

describe('writes that fill the budget for requests in flight', () => {
  const buffers = { ...AMPLE_BUFFER_LIMITS, request_bytes_max: VALUE_BYTES };

  /** Returns the number of writes that failed. Each write has a client of its own. */
  async function countFailures(nodeIds: string[], write: (client: Cluster, call: number) => Promise<unknown>) {
    const cluster = await startCluster({ nodeIds, buffers });
    // A slow link splits the frames that a node sends to itself, as a real socket does.
    cluster.network.throttle('n1', 'n1', 5000);
    const clients = await cluster.result(Promise.all(range(READERS).map((i) => cluster.client(`writer${i}`))));
    const outcomes = await cluster.result(Promise.allSettled(clients.map(write)));
    return outcomes.filter(({ status }) => status === 'rejected').length;
  }

  it("do not hold up the commands with which a node's cache stores them", async () => {
    expect(
      await countFailures(['n1'], (client, call) =>
        client.cache({ durability: 'memory' }).set(`${call}`, bodyOf(call)),
      ),
    ).to.equal(0);
  });

  it('do not hold up the file chunks that two nodes copy to each other', async () => {
    const put = (client: Cluster, call: number) =>
      client.files.put(`${call}`, bodyOf(call), { node: `n${1 + (call % 2)}` });
    expect(await countFailures(['n1', 'n2'], put)).to.equal(0);
  });
});

describe('many slow readers', () => {
  const metric = (cluster: SimulatedCluster, name: string) => cluster.node('n1').metrics.rows(name)[0]?.[2] ?? 0;

  for (const [title, { write, read, readsFirst }] of Object.entries(LOADS))
    it(`receive ${title} once and in order, while the unsent output stays within its limit`, async () => {
      const cluster = await startCluster({ nodeIds: ['n1'], buffers: BUFFERS });
      const connect = (name: string) => cluster.result(cluster.client(name, { timeout_ms: TIMEOUT_MS }));
      const writer = await connect('writer');
      const readers = new Map<string, Cluster>();
      for (const name of range(READERS).map((i) => `reader${i}`)) {
        readers.set(name, await connect(name));
        cluster.network.throttle('n1', name, 200);
      }
      const writeAll = () =>
        Promise.all([...readers.keys()].flatMap((name) => range(CALLS).map((call) => write(writer, name, call))));
      if (!readsFirst) await cluster.result(writeAll());
      let isDone = false;
      const results = Promise.all([...readers].map(([name, client]) => Promise.all(read(client, name))));
      void Promise.allSettled([results]).then(() => (isDone = true));
      if (readsFirst) await cluster.advance(1000);
      const writes = readsFirst && writeAll();
      let outgoingBytes = 0;
      while (!isDone) {
        await cluster.advance(SAMPLE_INTERVAL_MS);
        outgoingBytes = Math.max(outgoingBytes, metric(cluster, 'concord_outgoing_bytes'));
      }
      await writes;
      for (const values of await results)
        expect(values.map((value, call) => bodyOf(call).equals(value as Buffer))).to.not.include(false);
      expect(outgoingBytes).to.be.within(VALUE_BYTES, OUTPUT_BYTES_MAX + LIMITS.frame_bytes_max + VALUE_BYTES);
      expect(metric(cluster, 'concord_client_sent_bytes_total')).to.be.below(1.05 * READERS * CALLS * VALUE_BYTES);
    });
});
