/** Tests that a user without `read all` lists exactly the names that their permissions cover. */
import { expect } from 'chai';
import { matchesGlob } from '../../../../node/engine/glob.js';
import { PermittedNames } from '../../../../node/engine/listing-scope.js';
import { searchBullMQNames } from '../../../../protocol/client/admin/bullmq-detection.js';
import type { Cluster, OperationOptions } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { OperationName } from '../../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../../simulation/cluster/cluster.js';
import { seededRandom } from '../../../simulation/environment/time.js';
import { makeLeader } from '../../../simulation/scenarios/scenario-helpers.js';

/** Lists the sorted `names` that match the permission `patterns`, and counts the rows that the listing reads. */
function listPermitted(names: readonly string[], patterns: readonly string[], prefix = '', after?: string) {
  let visited = 0;
  function* from(start: string) {
    for (const name of names) {
      if (name < start) continue;
      visited++;
      yield [name, null] as const;
    }
  }
  return { found: [...new PermittedNames(patterns).rows(from, prefix, after)].map(([name]) => name), visited };
}

describe('a listing restricted to permitted name patterns', () => {
  it('returns each matching name once and in order, for overlapping patterns and any prefix or cursor', () => {
    const random = seededRandom(1);
    const randomBelow = (limit: number) => random.uint32() % limit;
    const randomString = (alphabet: string, length_max: number) =>
      Array.from({ length: randomBelow(length_max + 1) }, () => alphabet[randomBelow(alphabet.length)]).join('');
    const names = [...new Set(Array.from({ length: 200 }, () => randomString('abc', 4)))].sort();
    for (let round = 0; round < 500; round++) {
      const patterns = Array.from({ length: randomBelow(5) }, () => randomString('aabbc*?', 3));
      const [prefix, after] = [randomString('abc', 2), round % 2 === 0 ? undefined : randomString('abc', 3)];
      const expected = names.filter(
        (name) =>
          name.startsWith(prefix) &&
          (after === undefined || name > after) &&
          patterns.some((pattern) => matchesGlob(name, pattern)),
      );
      expect(listPermitted(names, patterns, prefix, after).found, `${patterns} ${prefix} ${after}`).to.deep.equal(
        expected,
      );
    }
  });

  it('skips unpermitted names between and after the permitted names without reading them', () => {
    const names = ['a:1', 'm', ...Array.from({ length: 5000 }, (_, i) => `m${10_000 + i}`), 'z:1'];
    const { found, visited } = listPermitted(names, ['z:*', 'm', 'a:*']);
    expect(found).to.deep.equal(['a:1', 'm', 'z:1']);
    expect(visited).to.be.below(10);
  });
});

describe('listings by a restricted user', () => {
  const NAMES = ['a1', 'a22', 'm1', 'm2', 'z1'];
  const PERMITTED_NAMES = ['a1', 'z1'];
  let cluster: SimulatedCluster;
  let operator: Cluster;
  let teamClient: Cluster;
  let fence: string;

  async function login(user: string, permissions: string): Promise<Cluster> {
    const secret = `${user}@sim/${user.padEnd(43, 'x')}`;
    const rights = packPermissions(parsePermissions(permissions.split(' ')) as Permission[]);
    await cluster.result(operator.command('user.set', [user, rights, 0, hashSecret(secret), 0]));
    return await cluster.result(cluster.client(user, {}, { user, secret: () => Buffer.from(secret), trust: null }));
  }

  /** Lists all names one row at a time, so that every cursor position is used. */
  async function listNames(operation: OperationName, groups: readonly string[], options: OperationOptions) {
    const names: string[] = [];
    for (const group of groups) {
      for (let after = ''; ;) {
        const argument = operation === 'lock.list' ? ['', 0, 1, after] : ['', after, 1];
        const { value } = await cluster.result(teamClient.read(operation, argument as never, { ...options, group }));
        const [row] = value as [string][];
        if (row === undefined) break;
        [after] = row;
        names.push(after);
      }
    }
    return names.sort();
  }

  const resultCodeOf = (request: Promise<unknown>) =>
    cluster.result(
      request.then(
        () => 'ok',
        ({ code }: ConcordError) => code,
      ),
    );

  before(async () => {
    cluster = new SimulatedCluster(1);
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    operator = await cluster.result(cluster.client('operator'));
    for (const name of NAMES) {
      await cluster.result(operator.cache().set(name, 1, { durability: 'quorum' }));
      await cluster.result(operator.queue(name).enqueue(1));
      await cluster.result(operator.files.put(name, Buffer.from('1')));
      await cluster.result(operator.semaphore(name).acquire(1, { limit: 1 }));
      fence = `${name}:${(await cluster.result(operator.lock(name).acquire())).token}`;
    }
    const forAllKinds = (pattern: string) =>
      ['key', 'queue', 'file', 'lock', 'sem'].map((kind) => `${kind}=${pattern}`).join(' ');
    teamClient = await login('team', `read ${forAllKinds('a?')} write ${forAllKinds('z*')}`);
  });

  for (const operation of ['line.keys', 'line.list', 'queue.list', 'file.list', 'lock.list'] as const)
    it(`return only permitted names from ${operation}, with and without a fence`, async () => {
      const groups = teamClient.groups.filter((group) => (group === 'c') === /^(file|lock)/.test(operation));
      expect(await listNames(operation, groups, {})).to.deep.equal(PERMITTED_NAMES);
      expect(await listNames(operation, groups, { fence })).to.deep.equal(PERMITTED_NAMES);
    });

  it("omit unpermitted locks from a session's locks and from the list of waiters", async () => {
    const held = await cluster.result(teamClient.read('lock.list', ['*', operator.session.id, 10]));
    expect(held.value.map(([name]) => name)).to.deep.equal(PERMITTED_NAMES);
    const waiter = await cluster.result(cluster.client('waiter'));
    void Promise.allSettled(['m1', 'z1'].map((name) => waiter.lock(name).acquire()));
    await cluster.advance(500);
    const waits = async (skip: number) =>
      (await cluster.result(teamClient.read('lock.waits', [10, skip]))).value.map((row) => row[5]);
    expect([await waits(0), await waits(1)]).to.deep.equal([['z1'], []]);
  });

  it('return only permitted semaphores, and show the processes that hold only permitted names', async () => {
    const { value } = await cluster.result(teamClient.read('sem.list', ['*', 10, '']));
    expect(value[0].map(([name]) => name)).to.deep.equal(PERMITTED_NAMES);
    for (const read of [
      (name: string) => teamClient.read('lock.describe', [name]),
      (name: string) => teamClient.read('sem.describe', [name, 0, 0, 0]),
    ]) {
      expect(JSON.stringify((await cluster.result<{ value: unknown }>(read('a1'))).value)).to.contain('host-operator');
      expect(await resultCodeOf(read('m1'))).to.equal('FORBIDDEN');
    }
  });

  it('are forbidden without a permission for the listed resource type', async () => {
    const client = await login('queues', 'write queue=*');
    expect(await resultCodeOf(client.read('line.keys', ['', '', 10]))).to.equal('FORBIDDEN');
    expect(await resultCodeOf(client.read('file.list', ['', '', 10]))).to.equal('FORBIDDEN');
  });

  it('are forbidden if the user can read no name that they select, with and without a fence', async () => {
    const listings = (start: string): [OperationName, unknown[], string][] => [
      ['line.keys', [start, '', 10], 's0'],
      ['line.list', [`${start}*`, '', 10], 's0'],
      ['queue.list', [`${start}*`, '', 10], 's0'],
      ['file.list', [start, '', 10], 'c'],
      ['file.scan', [start, '', 10, false], 'c'],
      ['lock.list', [`${start}*`, 0, 10], 'c'],
      ['sem.list', [`${start}*`, 10, ''], 'c'],
    ];
    for (const [start, expected] of Object.entries({ m: 'FORBIDDEN', a22: 'FORBIDDEN', a: 'ok', z9: 'ok' }))
      for (const [operation, argument, group] of listings(start))
        for (const options of [{ group }, { group, fence }]) {
          const code = await resultCodeOf(teamClient.read(operation, argument as never, options));
          expect(code, `${operation} ${start}`).to.equal(expected);
        }
  });

  it('name the permission that would cover the prefix', async () => {
    const error = await cluster.result(teamClient.read('file.list', ['m/', '', 10]).catch((error) => error));
    expect(error.details).to.include({ user: 'team', operation: 'file.list', needs: 'read file=m/*' });
  });

  it('are forbidden for queues to which the user can only add jobs, or from which they can only take jobs', async () => {
    const client = await login('producer', 'produce queue=a* consume queue=a* read queue=z*');
    expect(await resultCodeOf(client.queues({ match: 'a*' }))).to.equal('FORBIDDEN');
    expect((await cluster.result(client.queues())).map(({ name }) => name)).to.deep.equal(['z1']);
  });

  it('let the CLI find a BullMQ queue although the user cannot list the native queue of that name', async () => {
    await cluster.result(operator.queue('{bull}mail').enqueue(1));
    const client = await login('mailer', 'read queue={bull}mail');
    expect(await cluster.result(searchBullMQNames(client, 'mail', { timeout_ms: 1000 }))).to.deep.equal(['{bull}mail']);
  });

  it("are forbidden with a pattern that is not one of the user's permissions", async () => {
    const list = (pattern: string) => resultCodeOf(teamClient.read('file.list_scoped', [[pattern], ['', '', 10]]));
    expect([await list('a?'), await list('a*'), await list('*')]).to.deep.equal(['ok', 'FORBIDDEN', 'FORBIDDEN']);
  });
});
