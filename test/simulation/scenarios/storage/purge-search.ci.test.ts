/** Tests the search of a node's data during a purge, which `compact --purge --absent` requests. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { type CompactionState, FINDINGS_MAX, type SearchReport } from '../../../../protocol/schema/compaction.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { JOB_CHUNK_BYTES } from '../../../../protocol/schema/services/queues/job-chunks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { FileClient } from '../files/file-client.js';
import { startCluster } from '../scenario-helpers.js';

const TEXT = 'zoë😀@example.com';
const HOUR_MS = 3_600_000;
const FILE_CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** Returns bytes whose text begins 8 bytes before `offset`. */
const textAcross = (offset: number) => Buffer.from(`${'.'.repeat(offset - 8)}${TEXT}...`);

describe('the search during a purge', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const request = async <R>(command: string, argument = {}, options = {}) =>
    (await cluster.result(client.admin(command, argument, { node: 'n1', ...options }))).value as R;

  /** `onStep` runs once for each step of the compaction that the client sees. */
  async function purge(onStep = async (_: CompactionState['step']) => {}): Promise<void> {
    let state = await request<CompactionState>('compact', { purge: true, absent: ['other', TEXT], search: 'a' });
    for (let step = ''; state.step !== 'done'; state = await request('compaction')) {
      if (state.step !== step) await onStep(state.step);
      step = state.step;
      await cluster.advance(step === 'purging' ? 100 : 1);
    }
    expect(state.error).to.equal(null);
  }

  async function listFindings(): Promise<string[]> {
    const { findings, groups } = await request<SearchReport>('findings', { search: 'a' });
    expect(groups).to.have.members(cluster.groups);
    return [...new Set(findings.map(({ kind, name, id }) => [kind, name, id ?? ''].join(' ').trim()))];
  }

  beforeEach(async () => {
    cluster = await startCluster({ nodeIds: ['n1'], shards: 1, segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
  });

  it('names each record that has the text in any part, and no other record', async () => {
    const store = async () => {
      const queue = client.queue('mail');
      await queue.settings({ keep_completed_ms: HOUR_MS });
      await queue.produceMany(['result', 'reason', 'log', 'state', 'untouched']);
      const [first, second, third, fourth] = await queue.consume({ n: 4 });
      await first?.ack({ result: TEXT });
      await second?.reject(TEXT);
      await third?.log(TEXT);
      await fourth?.save({ to: TEXT });
      for (const options of [{ headers: { to: TEXT } }, { jobName: TEXT }, { dedup: TEXT }, { group: TEXT }])
        await queue.produce('option', options);
      await queue.produce('option', { unique: TEXT });
      await queue.produce({ to: TEXT }, { priority: 9 });
      await queue.produce(textAcross(2 * JOB_CHUNK_BYTES));
      const removed = await queue.produce(TEXT);
      await queue.produce('neighbour');
      await queue.cancel(removed.id);
      await client.queue('reminders').schedule('daily', TEXT, { every_ms: HOUR_MS });
      await client.queue(TEXT).produceMany([1, 2]);
      await client.cache().setMany([
        ['value', TEXT],
        [TEXT, 1],
        ['neighbour', 1],
      ]);
      await client.cache({ durability: 'memory' }).set('memory', TEXT);
      await client.files.put('contents', textAcross(FILE_CHUNK_BYTES));
      await client.files.put('earlier', Buffer.from(TEXT));
      await client.files.put('earlier', Buffer.from('anonymous'));
      await client.files.put('metadata', Buffer.from('a'), { metadata: { to: TEXT } });
      await client.files.put(TEXT, Buffer.from('b'));
      await client.files.put('removed', Buffer.from(`${TEXT}!`));
      await client.files.remove('removed');
      await client.lock(TEXT).acquire();
    };
    await cluster.result(store());
    await purge();
    // The node's status lists the recently used queues, locks and files.
    expect((await listFindings()).filter((record) => record !== 'record')).to.have.members([
      ...[1, 2, 3, 4, 6, 7, 8, 9, 10, 11, 12].map((id) => `job mail ${id}`),
      // The indexes of the message groups and of the unique keys.
      'queue mail',
      ...['reminders', TEXT].map((name) => `queue ${name}`),
      ...['value', TEXT, 'memory'].map((name) => `key ${name}`),
      ...['contents', 'earlier', 'metadata', TEXT].map((path) => `file ${path}`),
      `lock ${TEXT}`,
    ]);
  });

  it('names a job that is deleted too late for the purge to erase its bytes', async () => {
    const { id } = await cluster.result(client.queue('mail').produce(TEXT));
    await purge(async (step) => {
      if (step === 'copying') await cluster.result(client.queue('mail').cancel(id));
    });
    expect(await cluster.result(client.queue('mail').get(id))).to.equal(undefined);
    expect(await listFindings()).to.eql([`job mail ${id}`]);
  });

  it('finds the contents of a running upload', async () => {
    const files = await FileClient.connect(cluster);
    await purge(async (step) => {
      if (step === 'checkpointing') await files.stageChunks(Buffer.from(TEXT), 'n1');
    });
    expect(await listFindings()).to.eql(['record']);
  });

  it('names a file whose contents it cannot read', async () => {
    await cluster.result(client.files.put('lost', Buffer.from('anything')));
    const { store } = cluster.node('n1').files;
    for (const chunk of store.hashes()) store.remove(chunk);
    await purge();
    const { findings } = await request<SearchReport>('findings', { search: 'a' });
    expect(findings).to.eql([{ kind: 'file', name: 'lost', id: null, part: 'unreadable contents' }]);
  });

  it('returns the findings in pages up to their limit, and drops them after the last page', async () => {
    for (let count = 0; count <= FINDINGS_MAX; count += 1000)
      await cluster.result(client.queue('mail').produceMany(Array.from({ length: 1000 }, () => TEXT)));
    await purge();
    const ids: unknown[] = [];
    for (let count = -1; count < ids.length;) {
      count = ids.length;
      const { findings, truncated } = await request<SearchReport>('findings', { search: 'a', from: count });
      expect(truncated).to.equal(true);
      ids.push(...findings.map(({ id }) => id));
    }
    expect(new Set(ids).size).to.equal(FINDINGS_MAX);
    expect(await request('findings', { search: 'a' })).to.equal(null);
  });

  it('drops findings that no client reads, and reveals none in the state of the compaction', async () => {
    await cluster.result(client.cache().set(TEXT, 1));
    await purge();
    expect(JSON.stringify([await request('compaction'), await request('findings', { search: 'b' })])).not.to.include(
      TEXT,
    );
    expect(await listFindings()).to.eql([`key ${TEXT}`]);
    await cluster.advance(60_000);
    expect(await request('findings', { search: 'a' })).to.equal(null);
  });

  it('refuses a search that would join a running purge, has no purge, or has an empty text', async () => {
    // The client retries until its timeout, which must end before the purge does.
    const options = { timeout_ms: 1000 };
    const codeOf = (argument: object) =>
      request('compact', { search: 'a', absent: [TEXT], purge: true, ...argument }, options).catch(({ code }) => code);
    expect([await codeOf({ purge: false }), await codeOf({ absent: [''] })]).to.eql(['INVALID', 'INVALID']);
    await request('compact', { purge: true });
    expect(await codeOf({})).to.equal('RETRY');
  });
});
