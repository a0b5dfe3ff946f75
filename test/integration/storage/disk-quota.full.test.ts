/** Tests a real node that reaches a quota in the middle of a checkpoint. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { connect } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { describeIf } from '../../support/conditional-tests.js';
import { RealNode } from '../../support/processes/real-node.js';
import { CAN_MOUNT_SMALL_DISK, SmallDisk } from '../../support/processes/small-disk.js';
import { until } from '../../support/until.js';

/** The jobs fit in the log, but not a second time in the state store. */
const QUOTA_BYTES = 28 << 20;
const JOB_COUNT = 180;
const JOB_BYTES = 100_000;
/** Timers also begin checkpoints. One that stored a part of the jobs would free so much of the log that the rest fits. */
const PRELOADS = ['hidden-quota.js', `late-checkpoint.js?bytes=${JOB_COUNT * JOB_BYTES}`].map(
  (name) => `--import=${new URL(`../../support/processes/${name}`, import.meta.url)}`,
);
const UNBUNDLED_PROGRAM = fileURLToPath(new URL('../../../node/program.js', import.meta.url));

describeIf({ 'user namespaces': CAN_MOUNT_SMALL_DISK }, 'a quota that blocks a checkpoint', function () {
  this.timeout(120_000);

  it('makes the node restart with all jobs, and accept new ones after a purge', async () => {
    const disk = await SmallDisk.mount(QUOTA_BYTES);
    const [listen = ''] = await findFreeAddresses(1);
    const settings = { id: 'n1', listen, data: `${disk.path}/data`, cluster: 'test', peers: `n1=${listen}` };
    // A log on the full disk would lose lines.
    const logFile = join(mkdtempSync(join(tmpdir(), 'concord-quota-')), 'node.log');
    const readLog = () => readFileSync(logFile, 'utf8');
    const flags = ['--segment-bytes', '1MiB', '--log-file', logFile];
    const node = new RealNode({ ...settings, flags, runtime: PRELOADS, main: UNBUNDLED_PROGRAM });
    try {
      await node.start();
      await using client = await connect({ nodes: [listen], timeout_ms: 30_000 });
      const queue = client.queue('jobs');
      const add = () =>
        queue.produce(randomBytes(JOB_BYTES)).then(
          () => true,
          ({ code }) => !expect(code).to.equal('NO_SPACE'),
        );
      const added = (await Promise.all(Array.from({ length: JOB_COUNT }, add))).filter(Boolean).length;
      expect(added).to.equal(JOB_COUNT);
      const hasRestarted = () => readLog().includes('restarting within the disk quota');
      await until('the node restarts', hasRestarted, readLog, 60_000);
      expect(await queue.purge()).to.equal(added);
      await until('the node accepts a job', add, readLog, 60_000);
    } finally {
      await node.kill();
      disk.remove();
      rmSync(dirname(logFile), { recursive: true });
    }
  });
});
