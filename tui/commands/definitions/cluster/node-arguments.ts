export const NODE_ARGUMENT = { name: 'node', kind: 'node', help: 'the node ID, or a word such as `leader`' } as const;

/** Follows the argument `node`. By default, the command's `run` sees one node at a time: see `runOnSeveralNodes`. */
export const FURTHER_NODES_ARGUMENT = {
  name: 'nodes',
  kind: 'nodes',
  placeholder: 'node...',
  help: 'further nodes; the command checks all of them before it changes any',
  optional: true,
} as const;

export const GROUP_FLAG = {
  name: 'group',
  kind: 'group',
  help: 'the Raft group: `c` (the coordination group) or a shard such as `s0` (default: the displayed group; see `focus`)',
} as const;
