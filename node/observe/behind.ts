/** Whether a node has all that it should have. */

/** How far a replica is. */
export interface Reached {
  readonly group: string;
  readonly applied: number;
  /** The highest commit index that it has heard of since its start; 0 before. */
  readonly told: number;
  /** It is being filled, from its own checkpoint or with a snapshot. */
  readonly installing: boolean;
}

/** What a node still lacks, in words; null when it is nothing. */
export function behind(isRepairing: boolean, replicas: readonly Reached[]): string | null {
  if (isRepairing) return 'the node is rebuilding corrupt data from its peers';
  const lacking = replicas.filter(({ applied, told, installing }) => installing || told === 0 || applied < told);
  const [first, ...others] = lacking.map(({ group }) => group);
  if (first === undefined) return null;
  return `the node is catching up in Raft group ${first}${others.length === 0 ? '' : ` and ${others.length} more`}`;
}
