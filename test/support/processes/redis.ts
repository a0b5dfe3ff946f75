/** Starts Redis servers, their replicas and Sentinels, all on loopback. */
import { Redis } from 'ioredis';
import { parseAddress } from '../../../protocol/platform/address.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { detectServerVersion, type ServerProcesses } from './server-processes.js';

export const REDIS_PROGRAM = 'redis-server';
export const SYNC_EVERY_WRITE = ['--appendonly', 'yes', '--appendfsync', 'always'];
export const PRIMARY_NAME = 'primary';
const SENTINEL_COUNT = 3;
const READY_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 50;

export interface RedisAddress {
  readonly host: string;
  readonly port: number;
}

export interface RedisPrimary {
  readonly address: RedisAddress;
  readonly pid: number;
  readonly replicaPids: readonly number[];
}

/** Resolves with null if Redis is not installed. */
export function readRedisVersion(): Promise<string | null> {
  return detectServerVersion({ versionCommand: [REDIS_PROGRAM, '--version'] });
}

/** Resolves when all replicas receive the primary's writes. Every server gets `args`. */
export async function startRedis(
  processes: ServerProcesses,
  id: string,
  args: readonly string[],
  replicaCount = 0,
): Promise<RedisPrimary> {
  const start = (name: string, nodes: number, roleArgs: readonly string[]) =>
    processes.start({
      id: name,
      name: 'Redis',
      program: REDIS_PROGRAM,
      nodes,
      portsPerNode: 1,
      createSettings({ index, addresses, directory }) {
        const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
        // Snapshots are disabled, because one could start during any measurement.
        return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', ...args, ...roleArgs] };
      },
    });
  // By default, a primary waits 5 s for further replicas before it sends its data.
  const { addresses, pids } = await start(id, 1, ['--repl-diskless-sync-delay', '0']);
  const address = parseAddress(addresses[0] ?? '');
  const pid = pids[`${id}1`] as number;
  if (replicaCount === 0) return { address, pid, replicaPids: [] };
  const replicas = await start(`${id}-replica`, replicaCount, ['--replicaof', address.host, `${address.port}`]);
  await waitForInfo(address, 'replication', new RegExp(`(state=online.*){${replicaCount}}`, 's'));
  return { address, pid, replicaPids: Object.values(replicas.pids) };
}

/** Resolves when each Sentinel knows the other Sentinels and all replicas. Two of the three are a quorum. */
export async function startSentinels(
  processes: ServerProcesses,
  { address: primary, replicaPids }: RedisPrimary,
  downAfter_ms?: number,
): Promise<RedisAddress[]> {
  const { addresses } = await processes.start({
    id: 'sentinel',
    name: 'Redis Sentinel',
    program: REDIS_PROGRAM,
    nodes: SENTINEL_COUNT,
    portsPerNode: 1,
    createSettings({ index, addresses }) {
      const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
      const lines = [
        `bind ${host}`,
        `port ${port}`,
        `sentinel monitor ${PRIMARY_NAME} ${primary.host} ${primary.port} 2`,
        ...(downAfter_ms === undefined ? [] : [`sentinel down-after-milliseconds ${PRIMARY_NAME} ${downAfter_ms}`]),
      ];
      return { args: ['sentinel.conf', '--sentinel'], files: { 'sentinel.conf': `${lines.join('\n')}\n` } };
    },
  });
  const sentinels = addresses.map((address) => parseAddress(address));
  for (const sentinel of sentinels)
    await waitForInfo(sentinel, 'sentinel', new RegExp(`slaves=${replicaPids.length},sentinels=${SENTINEL_COUNT}`));
  return sentinels;
}

async function waitForInfo(address: RedisAddress, section: string, expected: RegExp): Promise<void> {
  const redis = new Redis(address);
  try {
    if (!(await pollUntil(async () => expected.test(await redis.info(section)), READY_TIMEOUT_MS, POLL_INTERVAL_MS)))
      throw new Error(
        `Redis on port ${address.port} is not ready after ${READY_TIMEOUT_MS / 1000} s: ${await redis.info(section)}`,
      );
  } finally {
    redis.disconnect();
  }
}
