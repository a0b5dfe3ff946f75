/** The words that stand for nodes in commands, batches and drills, unless a node has such an ID. */
import type { CommandName } from './command-lookup.js';

export const NODE_WORDS = {
  leader: 'the leader of the displayed Raft group',
  follower: 'a follower in the displayed Raft group',
  owner: 'the node whose cache owns the last key that you used',
  all: 'every node to which the command applies',
} as const;

export type NodeWord = keyof typeof NODE_WORDS;

const COMMANDS_FOR_ALL_NODES: readonly CommandName[] = [
  ...(['start', 'stop', 'kill', 'restart', 'pause', 'resume'] as const),
  ...(['slow', 'lose', 'fill', 'throw', 'timeout', 'heal', 'faults', 'compact', 'tail'] as const),
];

export function isNodeWord(name: string): name is NodeWord {
  return Object.hasOwn(NODE_WORDS, name);
}

/** Returns the words that the arguments of `command` accept or, without a command, those that `@node` accepts. */
export function nodeWordsOf(command?: CommandName): NodeWord[] {
  const acceptsAll = command !== undefined && COMMANDS_FOR_ALL_NODES.includes(command);
  return (Object.keys(NODE_WORDS) as NodeWord[]).filter((word) => word !== 'all' || acceptsAll);
}
