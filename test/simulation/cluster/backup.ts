/** Takes a backup with the same requests as `concord backup`, because that CLI command cannot run on simulated time. */
import type { BackupPart } from '../../../node/replication/checkpoints/backup-exporter.js';
import type { FileRoot } from '../../../protocol/backup/backup-chunks.js';
import { BackupWriter, RECORD_KIND } from '../../../protocol/backup/backup-format.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';

/**
 * Returns an archive with the state of the Raft groups, and `chunks` as its file contents. If `chunks` is a function,
 * it receives the exported file versions. @throws ConcordError
 */
export async function takeBackup(
  client: Cluster,
  groups: readonly string[],
  chunks: readonly Buffer[] | ((files: readonly FileRoot[]) => Promise<Buffer[]>) = [],
): Promise<Buffer> {
  const writer = new BackupWriter();
  const shards = groups.filter((group) => group !== COORDINATION_GROUP);
  const pieces = [writer.begin('concord', shards.length)];
  const readsFiles = typeof chunks === 'function';
  const exported: FileRoot[] = [];
  for (const group of [...shards, COORDINATION_GROUP]) {
    const leader = client.leaderOf(group);
    const { node, value } = await client.admin('backup', { group }, leader === '' ? {} : { node: leader });
    const { reading, head } = value as { readonly reading: number; readonly head: Buffer };
    pieces.push(writer.add(RECORD_KIND.group, encode([group, head])));
    for (let part = 0; ; part++) {
      const { rows, files } = (await client.admin('backup', { reading, part }, { node })).value as BackupPart;
      if (rows.length > 0) pieces.push(writer.add(RECORD_KIND.rows, rows));
      else if (readsFiles && files.length > 0) exported.push(...files);
      else break;
    }
  }
  for (const chunk of readsFiles ? await chunks(exported) : chunks) pieces.push(writer.add(RECORD_KIND.chunk, chunk));
  return Buffer.concat([...pieces, writer.end()]);
}
