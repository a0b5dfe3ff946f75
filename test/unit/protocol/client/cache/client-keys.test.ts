/**
 * Tests listing keys by prefix: results from all shards are merged in order, and reflect writes that are still in a
 * cache.
 */
import { expect } from 'chai';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { listKeys } from '../../../../../protocol/client/cache/key-listing.js';
import type { KeysOptions } from '../../../../../protocol/client/types.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { routeQueue } from '../../../../../protocol/schema/routing.js';
import { CACHE_SERVICE, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';
import { stub } from '../../../../support/stub.js';

const SHARD_COUNT = 3;

describe('client listing of keys by prefix', () => {
  function createFixture() {
    const shards = new Map(
      Array.from({ length: SHARD_COUNT }, (_, i) => [`s${i}`, new TestReplica(createShardMachine(`s${i}`))]),
    );
    const lanes = new Map<string, number>();
    /** Runs a command on the shard that stores `key`. */
    const runCommand = <N extends 'line.write' | 'line.take'>(
      session: number,
      name: N,
      argument: ArgumentOf<N>,
      key: string,
    ) => {
      const { group } = routeQueue(key, SHARD_COUNT);
      const lane = (lanes.get(group + session) ?? 0) + 1;
      lanes.set(group + session, lane);
      return shards.get(group)?.run(session, lane, name, argument, { name: key, confirmed: lane - 1 });
    };
    const cacheLookups: (readonly string[])[] = [];
    const connection = stubConnection(
      ({ group }, name, argument) => stub({ value: shards.get(group)?.query(name, argument) }),
      { checkCall: () => stub(), links: stub({ shards: SHARD_COUNT }) },
    );
    const collectKeys = async (prefix: string, options?: KeysOptions, cachedKeys: readonly string[] = []) => {
      const has = async (keys: readonly string[]) => {
        cacheLookups.push(keys);
        return new Set(keys.filter((key) => cachedKeys.includes(key)));
      };
      const keys: string[] = [];
      for await (const key of listKeys(connection, prefix, () => options, has)) keys.push(key);
      return keys;
    };
    return {
      cacheLookups,
      listKeys: collectKeys,
      write: (key: string) => runCommand(1, 'line.write', [encode(1), 0, null], key),
      take: (key: string) => runCommand(2, 'line.take', [TAKE_MODE.X, 0], key),
    };
  }

  it('returns matching keys from all shards in sorted order, across pages', async () => {
    const { write, listKeys, cacheLookups } = createFixture();
    const keys = Array.from({ length: 4000 }, (_, i) => `img:${String(i).padStart(4, '0')}`);
    for (const key of [...keys, 'doc:1', 'img', 'imh']) write(key);
    expect(await listKeys('img:')).to.deep.equal(keys);
    expect(await listKeys('img:', { after: 'img:3997' })).to.deep.equal(['img:3998', 'img:3999']);
    expect(await listKeys('x')).to.deep.equal([]);
    expect((await listKeys('')).length).to.equal(4003);
    expect(cacheLookups).to.deep.equal([]);
  });

  it('excludes an expired key that no log entry has removed yet', () => {
    const shard = new TestReplica(createShardMachine('s0'));
    shard.run(1, 1, 'line.write', [encode(1), 50, null], { name: 'a' });
    const listedAt = (time: number) =>
      responseOf(shard.machine.read(CACHE_SERVICE.operations['line.keys'].number, encode(['', '', 10]), '', time));
    expect([listedAt(49), listedAt(50)]).to.deep.equal([[['a', true]], [['a', false]]]);
  });

  it('checks the owning cache for an exclusively held key, because the cache may have a newer value', async () => {
    const { write, take, listKeys, cacheLookups } = createFixture();
    for (const key of ['a1', 'a2']) write(key);
    for (const key of ['a2', 'a3', 'a4']) take(key);
    expect(await listKeys('a', {}, ['a3'])).to.deep.equal(['a1', 'a3']);
    expect(cacheLookups.flat().sort()).to.deep.equal(['a2', 'a3', 'a4']);
  });
});
