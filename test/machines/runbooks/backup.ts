/** The procedures of node/docs/backup.md. */
import { DISK_PROBE_FILE } from '../../../node/storage/node-files.js';
import { verify } from '../../support/report.js';
import { DATA_DIRECTORY, HOME, type Operator } from './operator.js';
import { awaitSafety, survive } from './safety.js';
import type { Runbook, Section } from './section.js';

/** The number of rounds of data in monday.backup. */
let backedUpRounds = 0;

async function takeBackup(operator: Operator, section: Section): Promise<void> {
  await operator.storeLargeFiles(operator.m1);
  await section.run(operator.m1);
  await operator.run(operator.m1, 'mv *T*Z.backup monday.backup');
  backedUpRounds = operator.storedRounds;
  await operator.checkCluster(operator.m1);
}

function verifyRestored(output: string): void {
  verify(output.includes('started the cluster'), 'setup has started a new cluster from the backup');
}

/** Restores on the unused machine m4, and leaves the original cluster for the next section. */
async function backUpThroughPipe(operator: Operator, section: Section): Promise<void> {
  const { m1, m4 } = operator;
  await section.run(m1, section.remaining.length - 1);
  await operator.run(m4, `cp ${m1.hostPathOf(HOME)}/*.gz .`);
  verifyRestored(await section.run(m4));
  await operator.checkCluster(m4);
  await operator.reset(m4);
}

async function restore(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3 } = operator;
  for (const machine of [m1, m2, m3]) {
    await section.run(machine, 2);
    await operator.checkIsReset(machine);
    if (machine !== m3) section.rewind(2);
  }
  const output = await section.run(m1, 1);
  verifyRestored(output);
  const repeated = await operator.run(m1, '! sudo concord-node setup --from monday.backup 2>&1');
  verify(repeated.includes('nothing was restored'), 'setup refuses a backup on a machine that is set up');
  operator.storedRounds = backedUpRounds;
  const refusal = await operator.run(m1, '! sudo concord backup monday.backup 2>&1');
  verify(refusal.includes('move that file away'), "the restored cluster does not replace the old cluster's backup");
  await section.run(m1);
  await operator.run(m1, 'sudo concord backup monday.backup');
  await awaitSafety(operator, [m2, m3], () => operator.join(output, m2, m3));
  await survive(operator, m1, [m2, m3]);
}

async function recover(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3 } = operator;
  // The survivor has only what was replicated to it, so wait until it is idle again.
  await operator.run(m3, `sudo rm ${DATA_DIRECTORY}/${DISK_PROBE_FILE}`);
  await operator.awaitIdle(m3);
  for (const machine of [m1, m2]) await operator.crash(machine);
  const output = await section.run(m3);
  verifyRestored(output);
  await operator.reset(m1, '--yes --force');
  await operator.join(output, m1);
  await operator.checkCluster(m1);
}

export const BACKUP: Runbook = {
  page: 'backup',
  prepare: (operator) => operator.setUpCluster(),
  procedures: {
    'Backup, restore and disaster recovery': takeBackup,
    'Backups through a pipe': backUpThroughPipe,
    'Restoring a backup': restore,
    'Recovering from a lost majority': recover,
  },
  notRun: [
    {
      text: 'concord --connect concord backup old.backup\nconcord backup --verify old.backup',
      reason: 'more-shards.full.test.ts runs it',
    },
    {
      text: 'sudo concord-node setup --from old.backup --shards 16',
      reason: 'more-shards.full.test.ts starts a node with these options, and "Restoring a backup" runs setup --from',
    },
  ],
};
