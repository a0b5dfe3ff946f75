/** Tests which values of BullMQ's option `connection` count as the same Redis server. */
import { randomUUID } from 'node:crypto';
import { expect } from 'chai';
import { Cluster, Redis } from 'ioredis';
import { findMerge, listRedisAddresses } from '../../../protocol/client/adapters/bullmq/redis-servers.js';

const lazy = { lazyConnect: true };
const nodeRedis = (options: object) => ({ options, duplicate() {} });
const sentinels = (name: string, ...hosts: string[]) => ({ name, sentinels: hosts.map((host) => ({ host })) });

/** Each row has the spellings of one server. */
const SERVERS: unknown[][] = [
  [
    {},
    { host: 'localhost', port: '6379' },
    { host: '::1' },
    { url: 'redis://[::1]/0' },
    new Redis(lazy),
    nodeRedis({}),
  ],
  [{ port: 6380 }, { url: '6380' }, { url: 'redis://localhost', port: 6380 }, nodeRedis({ socket: { port: 6380 } })],
  [
    { host: 'EU.example.' },
    { url: 'rediss://ada:secret@eu.example:6379/0?family=6', host: 'ignored' },
    { url: 'eu.example:6379' },
    new Redis('redis://eu.example', lazy),
    nodeRedis({ url: 'redis://eu.example' }),
    new Cluster([{ host: 'eu.example' }], lazy),
    { _options: { rootNodes: [{ url: 'redis://eu.example' }] } },
  ],
  [{ host: 'us.example' }, nodeRedis({ socket: { host: 'us.example' } })],
  [{ host: 'us.example', keyPrefix: 'app:' }],
  [{ path: '/run/a.sock' }, { url: '/run/a.sock?db=0' }, nodeRedis({ url: 'unix:///run/a.sock' })],
  [{ path: '/run/b.sock' }, nodeRedis({ socket: { path: '/run//b.sock' } })],
  [sentinels('main', 's1', 's2'), sentinels('main', 's2'), new Redis({ ...sentinels('main', 's3', 's2'), ...lazy })],
  [sentinels('other', 's1', 's2')],
  [sentinels('main', 's4')],
];

function compare(first: unknown, second: unknown, secondCluster = 'a'): string | undefined {
  const queue = randomUUID();
  findMerge('a', queue, listRedisAddresses(first));
  return findMerge(secondCluster, queue, listRedisAddresses(second));
}

describe('the Redis servers of a BullMQ queue', () => {
  it('differ exactly if two connections name different servers, however each is spelled', () => {
    const all = SERVERS.flatMap((row, server) => row.map((connection, spelling) => ({ connection, server, spelling })));
    for (const a of all)
      for (const b of all)
        expect(
          compare(a.connection, b.connection) !== undefined,
          `${a.server}.${a.spelling} and ${b.server}.${b.spelling}`,
        ).to.equal(a.server !== b.server);
  });

  it('are not compared if a connection has no known address, or the queues are in two Concord clusters', () => {
    expect(compare({ host: 'eu' }, undefined)).to.equal(undefined);
    expect(compare({ duplicate() {} }, { host: 'eu' })).to.equal(undefined);
    expect(compare({ host: 'eu' }, { host: 'us' }, 'b')).to.equal(undefined);
  });

  it('are named without credentials', () => {
    expect(compare({ url: 'redis://ada:secret@eu' }, { host: 'us' })).to.include('servers eu:6379 and us:6379 are');
  });
});
