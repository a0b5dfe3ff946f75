export const NODE_ARGUMENT = { name: 'node', kind: 'node', help: 'the node ID, or a word such as `leader`' } as const;

/** Follows the argument `node`. The command's `run` sees one node at a time: see `runOnSeveralNodes`. */
export const FURTHER_NODES_ARGUMENT = {
  name: 'nodes',
  kind: 'nodes',
  placeholder: 'node...',
  help: 'further nodes; the command checks all of them before it changes any',
  optional: true,
} as const;
