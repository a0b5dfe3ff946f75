/** Tests that every way to delete a key keeps a running `getOrSet()` from storing its value. */
import { expect } from 'chai';
import { ConcordSessionStore } from '../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import type { Cluster, Durability } from '../../../protocol/client/types.js';
import { executeLine } from '../../../tui/commands/runtime/execute.js';
import { OwnLocks } from '../../../tui/connection/own-locks.js';
import { TargetSelection } from '../../../tui/connection/selection.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { GatewayProcess } from '../../support/processes/gateway.js';

/** The key of the id `k` in a Keyv store with the prefix, and of the id `:k` in a session store. */
const keyOf = (prefix: string) => `${prefix}:k`;

describe('a load of getOrSet()', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let loader: Cluster;
  let client: Cluster;
  let gateway: GatewayProcess;
  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    gateway = new GatewayProcess(cluster.addresses);
    [loader, client] = [await cluster.connect({ timeout_ms: 30_000 }), await cluster.connect({ timeout_ms: 30_000 })];
    await gateway.ready();
  });
  after(async () => {
    await gateway?.stop();
    await cluster?.close();
  });

  async function runCommand(line: string): Promise<void> {
    const context = {
      cluster: async () => client,
      supervisor: async () => null,
      view: new TargetSelection(),
      locks: new OwnLocks(),
      options: { timeout_ms: 30_000, readonly: false },
    };
    expect(await executeLine(line, context, new AbortController().signal)).to.include({ error: null, found: false });
  }

  let durability: Durability;
  const keyv = (prefix: string) => new ConcordKeyvStore(client, { prefix, durability });
  const sessions = (prefix: string) => new ConcordSessionStore(client, { prefix, durability });

  const DELETIONS: Record<string, (key: string, prefix: string) => Promise<unknown>> = {
    'delete()': (key) => client.cache().delete(key, { durability }),
    'delete() with a node': (key) => client.cache().delete(key, { node: 'n1', durability }),
    'delete() with `ifVersion: 0`': (key) => client.cache().delete(key, { ifVersion: 0, durability }),
    'delete() of the loading client': (key) => loader.cache().delete(key, { durability }),
    'deleteMany()': (key) => client.cache().deleteMany([key, 'other'], { durability }),
    "a near cache's delete()": (key) => client.nearCache().delete(key, { durability }),
    "a near cache's deleteMany()": (key) => client.nearCache().deleteMany([key], { durability }),
    'deletePrefix()': (_, prefix) => client.cache().deletePrefix(prefix, { durability }),
    'deletePrefix() of the loading client': (_, prefix) => loader.nearCache().deletePrefix(prefix, { durability }),
    async 'the deletion of the keys that are listed with `includeLoading`'(_, prefix) {
      for await (const key of client.cache().keys(prefix, { includeLoading: true }))
        await client.cache().delete(key, { durability });
    },
    'a transaction': (key) => client.transaction({ delete: [key] }),
    'the command `del`': (key) => runCommand(`del ${key} --durability ${durability}`),
    'the command `del --if-version 0`': (key) => runCommand(`del ${key} --if-version 0 --durability ${durability}`),
    'an HTTP DELETE': (key) => gateway.call(`DELETE /keys/${key}?durability=${durability}`),
    'an HTTP DELETE with If-None-Match': (key) =>
      gateway.call(`DELETE /keys/${key}?durability=${durability}`, undefined, { 'if-none-match': '"7"' }),
    "Keyv's delete()": async (_, prefix) => expect(await keyv(prefix).delete('k')).to.equal(false),
    "Keyv's deleteMany()": (_, prefix) => keyv(prefix).deleteMany(['k']),
    "Keyv's clear()": (_, prefix) => keyv(prefix).clear(),
    "a session store's destroy()": (_, prefix) => new Promise((resolve) => sessions(prefix).destroy(':k', resolve)),
    "a session store's clear()": (_, prefix) => new Promise((resolve) => sessions(prefix).clear(resolve)),
  };

  /** Returns what the key contains after a load during which `action` has run. */
  async function storedAfter(key: string, action: () => Promise<unknown>): Promise<unknown> {
    const load = async () => {
      // A cached absence must not let a deletion be skipped.
      for (const cache of [client.cache(), client.nearCache()]) await cache.get(key, { node: 'n1' });
      await action();
      return 'old';
    };
    expect(await loader.cache().getOrSet(key, load)).to.equal('old');
    return await client.cache().get(key);
  }

  for (const level of ['quorum', 'memory'] as const)
    for (const [i, [name, remove]] of Object.entries(DELETIONS).entries())
      it(`is not stored after ${name}, with ${level} durability`, async () => {
        durability = level;
        const prefix = `${level}${i}:`;
        expect(await storedAfter(keyOf(prefix), () => remove(keyOf(prefix), prefix))).to.equal(undefined);
      });

  it('is stored after a listing, which omits its key by default', async () => {
    const list = async () => {
      for await (const key of client.cache().keys('listed')) expect.fail(`${key} is listed`);
    };
    expect(await storedAfter('listed', list)).to.equal('old');
  });
});
