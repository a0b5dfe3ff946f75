/** Tests a backup of a cluster in which a file version refers to chunks that no node has. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { expect } from 'chai';
import { useClusters } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('a backup with missing file chunks', () => {
  const createCluster = useClusters();

  it('fails for the live file, and reports the missing chunks of live and removed file versions', async () => {
    const cluster = await createCluster({ shards: 1 });
    await cluster.start();
    const client = await cluster.client();
    const chunks = [Buffer.alloc(1 << 19, 1), Buffer.alloc(10, 2)];
    // The content of the first file equals the chunk index of the second file.
    await client.files.put('a', Buffer.concat(chunks.map((chunk) => createHash('sha256').update(chunk).digest())));
    await client.files.put('b', Buffer.concat(chunks));
    // The leader assumes that a node which does not respond has the chunks.
    await cluster.node('n3').stop();
    for (const [i, path] of ['live', 'removed'].entries())
      await client.command('file.put', [path, Buffer.alloc(32, i), 10, null, null, 0, ['n1', 'n2', 'n3'], null]);
    await client.files.remove('removed');
    await cluster.node('n3').start();

    const file = join(cluster.directory, 'all.backup');
    const backup = new ChildProgram(CLI_PROGRAM, '--connect', cluster.addresses.join(), '--json', 'backup', file);
    expect(await backup.ended, backup.stderr).to.equal(1);
    expect(JSON.parse(backup.lines.join('')).error.details).to.include({ chunks: 3, missing: 2, missing_files: 1 });
  });
});
