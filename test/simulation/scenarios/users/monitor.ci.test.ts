/** Tests that the permission `monitor` shows health and counts, and that no response to it reveals stored data. */
import { inspect } from 'node:util';
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import { findMissingPermission } from '../../../../node/engine/permissions.js';
import { MONITORING_COMMANDS } from '../../../../node/requests/admin-permissions.js';
import type { Cluster, NodeEvent } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { buildArgument, listParameters } from '../../../support/protocol/marked-arguments.js';
import { createCommandContext, runLine } from '../../../support/tui/command-fakes.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';

const secretOf = (user: string) => `${user}@sim/${'x'.repeat(43)}`;
const toPermissions = (text: string) => parsePermissions(text.split(' ')) as Permission[];
const toText = (value: unknown) =>
  inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null, customInspect: false });

/** Returns the kinds of planted data in `value`. A marker is `MARK-` and its kind, as text or in a buffer. */
function findMarkers(value: unknown): string[] {
  const json = JSON.stringify(value, (_, item) => {
    if (item instanceof Error) return toText(item);
    return item?.type === 'Buffer' ? Buffer.from(item.data).toString('latin1') : item;
  });
  return [...new Set(json.match(/(?<=MARK-)[a-z]+/g))].sort();
}

describe('a user with the permission `monitor`', () => {
  let cluster: SimulatedCluster;
  let operator: Cluster;
  let monitor: Cluster;

  const grant = (user: string, permissions: string) =>
    cluster.result(
      operator.command('user.set', [
        user,
        packPermissions(toPermissions(permissions)),
        0,
        hashSecret(secretOf(user)),
        0,
      ]),
    );

  async function logIn(user: string, permissions: string): Promise<Cluster> {
    await grant(user, permissions);
    return cluster.result(cluster.client(user, {}, { user, secret: () => Buffer.from(secretOf(user)), trust: null }));
  }

  async function plantMarkers(): Promise<void> {
    const [app, rival] = [await cluster.client('MARK-client'), await cluster.client('MARK-rival')];
    const jobs = app.queue('jobs');
    await jobs.settings({ keep_ms: 600_000, keep_completed_ms: 600_000, max_deliver: 1 });
    for (const body of ['complete', 'fail', 'run', 'wait'])
      await jobs.produce(`MARK-body ${body}`, { jobKey: `MARK-id ${body}`, jobName: 'MARK-name' });
    const handle = async (body: unknown) => {
      if (body === 'MARK-body fail') throw new Error('MARK-error');
      return body === 'MARK-body complete' ? 'MARK-result' : await new Promise(() => {});
    };
    jobs.work(handle, { signals: false, concurrency: 1, onFailure() {} }).catch(() => {});

    const cache = app.cache();
    for (let i = 0; i < 8; i++) await cache.set(`MARK-evicted ${i}`, Buffer.alloc(10_000), { evictable: true });
    await cache.set('MARK-key', 'MARK-value', { durability: 'memory' });
    await rival.cache().set('MARK-key', 'MARK-value');
    await cache.get('MARK-key');
    for (const node of cluster.ids) await app.admin('evict', { key: 'MARK-key' }, { node });
    cache.getOrSet('MARK-load', () => new Promise(() => {}), { load_timeout_ms: 600_000 }).catch(() => {});
    await app.files.put('MARK-path', Buffer.from('MARK-contents'));

    await app.lock('MARK-lost').acquire({ hold_ms: 100 });
    await app.lock('MARK-lock').acquire({ hold_ms: 200 });
    await rival.lock('MARK-lock').acquire({ wait_ms: 5000 });
  }

  /** Sends each read-only admin request to each node, and reads the status stream. Includes errors. */
  async function askNodes(client: Cluster): Promise<unknown[]> {
    const events: NodeEvent[] = [];
    const stop = client.observe((event) => events.push(event));
    const responses: unknown[] = [];
    const named = { group: 's0', groups: ['c', 's0'], count: 500, name: 'jobs', pattern: '' };
    const requests = [
      ['cache', {}],
      ['metrics', { pattern: '', from: 0 }],
      ...[...MONITORING_COMMANDS.keys()].map((word) => [word, named] as const),
    ] as const;
    for (const node of cluster.ids)
      for (const [word, argument] of requests)
        responses.push(await cluster.result(client.admin(word, argument, { node, timeout_ms: 500 }).catch((e) => e)));
    stop();
    return [responses, events];
  }

  before(async () => {
    cluster = new SimulatedCluster(1, { shards: 1, cache: { ...DEFAULT_CACHE_SETTINGS, evictable_bytes: 50_000 } });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    operator = await cluster.result(cluster.client('operator'));
    monitor = await logIn('monitor', 'monitor');
    await cluster.result(plantMarkers());
    await cluster.advance(2000);
  });

  it('gets no stored data from the nodes, unlike a user with `read all`', async () => {
    const reader = await logIn('reader', 'read all');
    const reported = ['body', 'client', 'evicted', 'key', 'load', 'lock', 'lost', 'path', 'value'];
    expect(findMarkers(await askNodes(reader))).to.include.members(reported);
    expect(findMarkers(await askNodes(monitor))).to.deep.equal([]);
  });

  it('gets no stored data from any operation that the declarations permit', async () => {
    const added = new Set<string>();
    // The required access can depend on an optional parameter, or on the items of a list.
    const variants = (Object.keys(OPERATIONS) as OperationName[]).flatMap((name) =>
      ['', ...listParameters(OPERATIONS[name].argument, name)].map((target) => ({ name, target })),
    );
    for (const { name, target } of variants) {
      const operation = OPERATIONS[name];
      const variation = { target, numbers: { most: 100 }, random: undefined };
      const argument = name === 'queue.list' ? ['*', '', 100] : buildArgument(operation.argument, name, variation);
      const needs = operation.needs(encode(argument), 'jobs');
      const permits = (rights: Permission[]) => findMissingPermission(rights, needs, () => false) === undefined;
      if (!permits(toPermissions('monitor'))) continue;
      const options = { timeout_ms: 500, ...(operation.listsShard ? { group: 's0' } : { queue: 'jobs' }) };
      const response = await cluster.result(monitor[operation.kind](name, argument as never, options).catch((e) => e));
      expect(findMarkers(response), name).to.deep.equal([]);
      if (permits([])) continue;
      expect(response, name).to.have.property('value');
      added.add(name);
    }
    expect([...added]).to.have.members([
      ...['member.list', 'member.page', 'shard.map'],
      ...['queue.list', 'queue.size', 'queue.find', 'queue.counts', 'queue.settings', 'queue.throttling'],
      ...['queue.bytes', 'bullmq.status'],
    ]);
  });

  const run = (line: string) => cluster.result(runLine(createCommandContext(monitor), line));

  for (const line of ['health', 'status', 'replicas', 'ring', 'ring jobs', 'cache', 'metrics', 'queues', 'size jobs'])
    it(`can run \`${line}\``, async () => {
      const reply = await run(line);
      expect(reply.error?.message).to.equal(undefined);
      expect(findMarkers(reply)).to.deep.equal([]);
    });

  it('sees the counts of a queue', async () => {
    const { result } = await run('queue jobs');
    expect(result).to.include({ dead: 1, completed: 1, workers: 1 });
    expect(result).to.have.property('bytes').above(0);
  });

  for (const [line, permission] of [
    ['slowest', 'read all'],
    ['log', 'read all'],
    ['sessions', 'read all'],
    ['lines', 'read all'],
    ['peek jobs', 'read queue=jobs'],
  ] as const)
    it(`cannot run \`${line}\`, and the error names \`${permission}\``, async () => {
      const { error } = await run(line);
      expect(error?.code).to.equal('FORBIDDEN');
      expect(error?.message).to.include(`\`${permission}\``);
    });

  it('is named in the errors of a user who lacks it', async () => {
    const other = await logIn('other', 'write lock=own');
    const messageOf = async (call: Promise<unknown>) => (await expectFailure(cluster, call)).message;
    expect(await messageOf(other.admin('status', {}))).to.include('lacks the permission `monitor`');
    expect(await messageOf(other.queue('jobs').counts())).to.match(/`read queue=jobs`.*`monitor`/);
    expect(await messageOf(other.read('queue.list', ['*', '', 1], { group: 's0' }))).to.match(
      /`monitor`.*`read queue=/,
    );
  });

  it('sees more or less in an open status stream once `read all` is granted or revoked', async () => {
    const changing = await logIn('changing', 'monitor');
    const events: NodeEvent[] = [];
    changing.observe((event) => events.push(event));
    const observeWith = async (permissions: string) => {
      await grant('changing', permissions);
      await cluster.advance(500);
      const whole = events.findLast((event) => event.kind === 'status' && event.whole && event.node === 'n1');
      events.length = 0;
      await cluster.result(operator.files.put('MARK-later', Buffer.from('text')));
      await cluster.advance(500);
      return [findMarkers(whole).includes('path'), findMarkers(events).includes('later')];
    };
    expect(await observeWith('read all')).to.deep.equal([true, true]);
    expect(await observeWith('monitor')).to.deep.equal([false, false]);
  });
});
