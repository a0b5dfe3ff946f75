/** Takes a backup with the same requests as `concord backup`, because that CLI command cannot run on simulated time. */
import { BackupWriter, RECORD_KIND } from '../../../protocol/backup/backup-format.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';

/** Returns an archive with the state of the Raft groups, and `chunks` as its file contents. @throws ConcordError */
export async function takeBackup(
  client: Cluster,
  groups: readonly string[],
  chunks: readonly Buffer[] = [],
): Promise<Buffer> {
  const writer = new BackupWriter();
  const shards = groups.filter((group) => group !== COORDINATION_GROUP);
  const pieces = [writer.begin('concord', shards.length)];
  for (const group of [...shards, COORDINATION_GROUP]) {
    const leader = client.leaderOf(group);
    const { node, value } = await client.admin('backup', { group }, leader === '' ? {} : { node: leader });
    const { reading, head } = value as { readonly reading: number; readonly head: Buffer };
    pieces.push(writer.add(RECORD_KIND.group, encode([group, head])));
    for (let part = 0; ; part++) {
      const { rows } = (await client.admin('backup', { reading, part }, { node })).value as { readonly rows: Buffer };
      if (rows.length === 0) break;
      pieces.push(writer.add(RECORD_KIND.rows, rows));
    }
  }
  for (const chunk of chunks) pieces.push(writer.add(RECORD_KIND.chunk, chunk));
  return Buffer.concat([...pieces, writer.end()]);
}
