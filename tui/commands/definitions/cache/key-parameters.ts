/** The arguments and flags that several commands for keys share. */

export const EVICTABLE_HELP =
  '`evictable`: true if the cluster can delete the key to make room; null if that could not be determined.';

export const KEY_ARGUMENT = { name: 'key', kind: 'key', help: 'the name of the key' } as const;
export const VALUE_ARGUMENT = { name: 'value', kind: 'value', help: 'the value to store under the key' } as const;
export const EVICTABLE_FLAG = {
  name: 'evictable',
  kind: 'switch',
  help: 'let the cluster delete the key, least recently used first, once evictable keys exceed their budget',
} as const;
export const DURABILITY_FLAG = {
  name: 'durability',
  kind: 'durability',
  help: 'when the write is acknowledged. quorum: when a majority has it on disk; memory: when two nodes have it in memory, so it is lost if both fail within the node setting cache_flush_ms (default: quorum; always quorum with --fence)',
} as const;
