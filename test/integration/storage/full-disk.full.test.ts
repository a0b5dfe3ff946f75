/** Fills real, small disks with messages, keys and files, and checks that nodes recover once the data is removed. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { statfsSync, writeFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { Cluster, Durability } from '../../../protocol/client/index.js';
import type { ConcordError } from '../../../protocol/errors.js';
import { runFullDisk } from '../../soak/full-disk.js';
import { itIf } from '../../support/conditional-tests.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { CAN_MOUNT_SMALL_DISK, SmallDisk } from '../../support/processes/small-disk.js';
import { until } from '../../support/until.js';

const DISK_BYTES = 24 << 20;
const BODY = randomBytes(200_000);
const WRITERS = 8;
const RECOVERY_MS_MAX = 60_000;

describe('full disks', function () {
  this.timeout(10 * RECOVERY_MS_MAX);
  const createCluster = useClusters();
  let disks: SmallDisk[] = [];
  let cluster: TestCluster;
  let client: Cluster;

  afterEach(() => {
    for (const disk of disks.splice(0)) disk.remove();
  });

  async function startNodes(): Promise<void> {
    await Promise.all([...cluster.nodes.values()].map((node, i) => node.start({ data: `${disks[i]?.path}/data` })));
  }

  async function start(nodes: number): Promise<void> {
    disks = await Promise.all(Array.from({ length: nodes }, () => SmallDisk.mount(DISK_BYTES)));
    cluster = await createCluster({ nodes, shards: 2 });
    await startNodes();
    client = await cluster.client();
  }

  /** Writes until every writer is refused. Returns the numbers of the acknowledged writes. */
  async function fill(write: (n: number) => Promise<unknown>): Promise<number[]> {
    const acknowledged: number[] = [];
    let next = 0;
    const run = async (): Promise<never> => {
      for (;;) {
        const n = next++;
        await write(n);
        acknowledged.push(n);
      }
    };
    const writers = Array.from({ length: WRITERS }, () => run().catch((error: ConcordError) => error));
    for (const error of await Promise.all(writers)) expect(error).to.include({ code: 'NO_SPACE', definite: true });
    return acknowledged;
  }

  async function waitUntilAccepted(write: () => Promise<unknown>): Promise<void> {
    const isAccepted = () =>
      write().then(
        () => true,
        (error: ConcordError) => (error.code === 'NO_SPACE' ? false : Promise.reject(error)),
      );
    await until('a write is accepted', isAccepted, undefined, RECOVERY_MS_MAX);
  }

  async function fillWithMessagesAndPurge(): Promise<void> {
    const stored = await fill(() => client.queue().enqueue(BODY));
    expect(stored.length * BODY.length).to.be.above(DISK_BYTES / 2);
    await cluster.kill();
    await startNodes();
    client = await cluster.client();
    expect(await client.queue().size()).to.equal(stored.length);
    await client.queue().purge();
    await waitUntilAccepted(() => client.queue().enqueue(BODY));
  }

  async function fillWithKeysAndDelete(durability: Durability): Promise<void> {
    const cache = client.cache<Buffer>({ durability });
    await waitUntilAccepted(() => cache.set('first', BODY));
    const stored = await fill((n) => cache.set(`k${n}`, BODY));
    expect(stored.length * BODY.length).to.be.above(DISK_BYTES / 2);
    for (const n of stored) {
      expect(BODY.equals((await cache.get(`k${n}`)) ?? Buffer.alloc(0)), `k${n}`).to.equal(true);
      await cache.delete(`k${n}`);
    }
    await waitUntilAccepted(() => cache.set('again', BODY));
  }

  const contentOf = (n: number) => Buffer.concat([Buffer.from(`${n}`), BODY]);

  async function compact(...flags: readonly string[]): Promise<void> {
    const args = ['--connect', cluster.addresses.join(), '--timeout', `${RECOVERY_MS_MAX}ms`, 'compact', ...flags];
    await promisify(execFile)(process.execPath, [CLI_PROGRAM, ...args]).catch((error: Error & { stdout: string }) =>
      expect.fail(`${error.message}${error.stdout}`),
    );
  }

  /** Files cannot use the unused space of the state store, so most of them fit only after a compaction. */
  async function fillWithFilesAndRemove(): Promise<void> {
    await waitUntilAccepted(() => client.files.put('first', BODY));
    await compact();
    await waitUntilAccepted(() => client.files.put('second', Buffer.concat(Array(10).fill(BODY))));
    const stored = await fill((n) => client.files.put(`f${n}`, contentOf(n)));
    for (const n of stored) expect(contentOf(n).equals(await buffer(client.files.get(`f${n}`)))).to.equal(true);
    expect(stored.length * BODY.length).to.be.above(DISK_BYTES / 3);
    await client.queue().enqueue('other writes still fit');
    for (const n of stored) await client.files.remove(`f${n}`);
    await compact('--purge', '--yes');
    for (let n = 0; n < stored.length / 2; n++) await waitUntilAccepted(() => client.files.put(`g${n}`, contentOf(-n)));
  }

  for (const nodes of [1, 3])
    itIf(
      { 'user namespaces': CAN_MOUNT_SMALL_DISK },
      `recovers from messages, keys and files in turn, on ${nodes} of ${nodes}`,
      async () => {
        await start(nodes);
        await fillWithMessagesAndPurge();
        await fillWithKeysAndDelete('memory');
        await fillWithKeysAndDelete('quorum');
        await fillWithFilesAndRemove();
      },
    );

  itIf(
    { 'user namespaces': CAN_MOUNT_SMALL_DISK },
    'lets a first BullMQ worker finish all jobs, whose results exceed the reserve',
    async () => {
      const results = await runFullDisk({ nodes: 1, disk: DISK_BYTES, bytes: 40_000, result: 40_000 }, () => {});
      expect(results.filter(({ passed }) => !passed)).to.deep.equal([]);
    },
  );

  itIf(
    { 'user namespaces': CAN_MOUNT_SMALL_DISK },
    'recovers after a restart on a disk without any free byte',
    async () => {
      await start(1);
      const stored = await fill(() => client.queue().enqueue(BODY));
      await cluster.kill();
      const path = disks[0]?.path ?? '';
      expect(() => writeFileSync(`${path}/other`, Buffer.alloc(DISK_BYTES))).to.throw('ENOSPC');
      expect(statfsSync(path).bavail).to.equal(0);
      await startNodes();
      client = await cluster.client();
      expect(await client.queue().size()).to.equal(stored.length);
      await client.queue().purge();
      await waitUntilAccepted(() => client.queue().enqueue('small'));
    },
  );
});
