/** The text that `recover` prints after it has written the backup. */
import type { ClusterRecovery, RecoveredGroup } from './recovery.js';

/** `file`: the path of the backup as the operator typed it; null if it went to a stream. */
export function reportText({ groups, missingShards, missingChunks }: ClusterRecovery, file: string | null): string {
  const lines = [`Recovered ${groups.length} of ${groups.length + missingShards.length} Raft groups:`];
  for (const survivor of new Set(groups.map((one) => one.survivor))) {
    const used = groups.filter((one) => one.survivor === survivor);
    const names = used.map(({ group }) => group).join(' ');
    lines.push(`  from ${survivor.identity.node} (${survivor.directory}${lastEntryText(used)}): ${names}`);
  }
  if (missingShards.length > 0)
    lines.push(`Shards with no surviving replica, which will be empty: ${missingShards.join(' ')}`);
  if (missingChunks > 0)
    lines.push(`File chunks that no directory has: ${missingChunks}. After the restore, run \`concord verify\`.`);
  lines.push(
    'Acknowledged commands may be missing, and unacknowledged commands may appear.',
    'Keep all old nodes stopped. Start the new cluster on a new machine, or on an old one after `concord-node reset`:',
    `  sudo concord-node setup --from ${file === null ? 'FILE' : shellQuote(file)}`,
  );
  return `${lines.join('\n')}\n`;
}

/** Shows the operator if a directory is older than they think. */
function lastEntryText(groups: readonly RecoveredGroup[]): string {
  const date = new Date(Math.max(...groups.map((one) => one.date)));
  return date.getTime() > 0 ? `, last entry ${date.toISOString().slice(0, 19)}Z` : '';
}

function shellQuote(word: string): string {
  return /^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
