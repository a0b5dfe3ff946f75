/** Tests which values of BullMQ's option `connection` count as the same Redis server. */
import { randomUUID } from 'node:crypto';
import { expect } from 'chai';
import { Cluster, Redis } from 'ioredis';
import {
  addSameServers,
  bindQueue,
  listRedisAddresses,
  parseSameServers,
} from '../../../protocol/client/adapters/bullmq/redis-servers.js';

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

/** Opens a new queue with each connection in turn. Returns the message of the refusal, if there is one. */
function compare(connections: unknown[], { clusters = ['a', 'a', 'a'], sameServers = [] as string[][] } = {}) {
  const queue = randomUUID();
  try {
    for (const [i, connection] of connections.entries()) {
      const addresses = addSameServers(listRedisAddresses(connection), parseSameServers(sameServers));
      bindQueue(clusters[i] as string, queue, { addresses, db: Object(connection).db ?? 0 });
    }
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

describe('the Redis servers of a BullMQ queue', () => {
  it('differ exactly if two connections name different servers, however each is spelled', () => {
    const all = SERVERS.flatMap((row, server) => row.map((connection, spelling) => ({ connection, server, spelling })));
    for (const a of all)
      for (const b of all)
        expect(
          compare([a.connection, b.connection]) !== undefined,
          `${a.server}.${a.spelling} and ${b.server}.${b.spelling}`,
        ).to.equal(a.server !== b.server);
  });

  it('are not compared if a connection has no known address, or the queues are in two Concord clusters', () => {
    expect(compare([{ host: 'eu' }, undefined])).to.equal(undefined);
    expect(compare([{ duplicate() {} }, { host: 'eu' }])).to.equal(undefined);
    expect(compare([{ host: 'eu' }, { host: 'us' }], { clusters: ['a', 'b'] })).to.equal(undefined);
  });

  it('are named without credentials', () => {
    expect(compare([{ url: 'redis://ada:secret@eu' }, { host: 'us' }])).to.include("[['eu:6379', 'us:6379']]");
  });

  it('differ in their database, and after a first connection without a known address', () => {
    expect(compare([undefined, { db: 1 }])).to.include('for the Redis database 1');
    expect(compare([undefined, { host: 'eu' }, { host: 'us' }])).to.include('for the Redis server us:6379');
  });

  it('are remembered for the 10,000 queues of a cluster that were opened last', () => {
    const cluster = randomUUID();
    const open = (queue: number, db: number) => bindQueue(cluster, `q${queue}`, { addresses: ['eu:6379'], db });
    for (let queue = 0; queue < 10_000; queue++) open(queue, 0);
    open(0, 0);
    open(10_000, 0);
    for (const queue of [0, 2, 10_000]) expect(() => open(queue, 1)).to.throw('cannot open');
    open(1, 1);
  });

  it('are one server with the declaration that the refusal suggests', () => {
    for (const [a] of SERVERS)
      for (const [b] of SERVERS) {
        const pair = /\[\['(.*)', '(.*)'\]\]/.exec(compare([a, b]) ?? '')?.slice(1);
        expect(compare([a, b], { sameServers: pair ? [pair] : [] })).to.equal(undefined);
      }
  });

  it('are one server through a chain of declarations in any spelling, which covers no other server', () => {
    const sameServers = [
      ['redis://EU', 'localhost'],
      ['127.0.0.1:6379', 'us:6380'],
    ];
    expect(compare([{ host: 'eu' }, { host: 'us', port: 6380 }], { sameServers })).to.equal(undefined);
    expect(compare([{ host: 'eu' }, { host: 'us' }], { sameServers })).to.include('cannot open');
  });

  it('cannot be declared as a flat list, or with one address', () => {
    for (const servers of ['eu', ['eu', 'us'], [['eu']], [['eu', '']]])
      expect(() => parseSameServers(servers)).to.throw('must list at least two addresses');
  });
});
