/** Tests that the Keyv store, the CLI and the HTTP gateway write evictable keys only on request. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('the option `evictable`', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });

  async function cli(...args: readonly string[]) {
    const command = [CLI_PROGRAM, '--connect', shared().cluster.addresses.join(), '--json', ...args];
    return JSON.parse((await promisify(execFile)(process.execPath, command)).stdout).result;
  }

  /** With one node, a write is in its shard when it is acknowledged. */
  async function countNewEvictableKeys(write: () => Promise<unknown>): Promise<number> {
    const count = async () => Object((await shared().client.admin('cache', {})).value).evictable.keys;
    const before = await count();
    await write();
    return (await count()) - before;
  }

  it('applies to the entries of a Keyv store', async () => {
    for (const evictable of [false, true]) {
      const store = new ConcordKeyvStore(shared().client, { prefix: 'keyv:', ...(evictable && { evictable }) });
      expect(await countNewEvictableKeys(() => store.set('page', 1))).to.equal(Number(evictable));
      await store.set('page', 1, -1);
      expect(await store.has('page')).to.equal(false);
    }
  });

  it('is a flag of the CLI, whose `cache` command reports the budget', async () => {
    const count = await countNewEvictableKeys(async () => {
      await cli('write', 'kept', '1');
      await cli('write', 'a', '1', '--evictable');
      await cli('cas', 'b', 'null', '1', '--evictable');
      await cli('increment', 'c', '--evictable');
      await cli('write', 'in-memory', '1', '--evictable', '--durability', 'memory');
      await cli('transaction', '{set: [{key: "d", value: 1, evictable: true}]}');
    });
    expect(count).to.equal(5);
    const [row] = await cli('cache');
    expect(row.evictable_bytes).to.be.within(1, row.budget_bytes);
    expect(row.evicted).to.equal(0);
  });

  it('is a parameter of the gateway', async () => {
    const http = await new GatewayProcess(shared().cluster.addresses).ready();
    const count = await countNewEvictableKeys(async () => {
      await http.json('PUT /keys/e', 1);
      await http.json('PUT /keys/f?evictable=false', 1);
      await http.json('PUT /keys/g?evictable=true', 1);
      await http.json('POST /keys/h/increment', { evictable: true });
    }).finally(() => http.stop());
    expect(count).to.equal(2);
  });
});
