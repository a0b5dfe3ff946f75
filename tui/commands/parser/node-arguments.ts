/** Reads the nodes after the first in `kill n1 n2`, and explains a node that a command does not expect. */
import type { ConcordError } from '../../../protocol/errors.js';
import type { ArgumentSpec, CliCommandSpec } from '../../syntax/command-spec.js';
import type { Token } from '../../syntax/lexer.js';
import { usageError } from '../../syntax/usage-error.js';
import { readValue } from '../../syntax/value.js';

/** `tokens` are all nodes of the command. Returns those after the first. */
export function readFurtherNodes(tokens: readonly Token[], argument: ArgumentSpec): string[] {
  const nodes = new Set<string>();
  for (const token of tokens) {
    const node = readValue(token, { ...argument, name: 'node', kind: 'node' }) as string;
    if (node === 'all') throw usageError('`all` cannot be combined with other nodes', token.start);
    if (nodes.has(node)) throw usageError(`${node} is listed twice`, token.start);
    nodes.add(node);
  }
  return [...nodes].slice(1);
}

/** The parser does not know the cluster, so it recognizes only the usual IDs and the words for nodes. */
const NODE_NAME = /^(?:n\d{1,2}|node-?\d{1,2}|concord-\d{1,2}|leader|follower|owner)$/;

/** Returns undefined unless the token, which has caused `problem`, looks like a node. */
export function explainSurplusNode(token: Token, spec: CliCommandSpec, problem: string): ConcordError | undefined {
  if (token.form !== 'bare' || !NODE_NAME.test(token.text) || spec.section === 'terminal') return undefined;
  return spec.arguments.some(({ kind }) => kind === 'node')
    ? usageError(`${problem}: this command takes one node, so run it once for each`, token.start)
    : usageError(problem, token.start, { suggestion: `@${token.text}` });
}
