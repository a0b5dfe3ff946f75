/** Parses the two sides of a network partition, as in `n1 | n2 n3`. */
import { LIMITS } from '../../protocol/limits.js';
import type { Token } from './lexer.js';
import { usageError } from './usage-error.js';

/** The node IDs on each side of a network partition. An empty `right` means all other nodes. */
export interface PartitionSides {
  readonly left: readonly string[];
  readonly right: readonly string[];
}

/** `end` is the position at which a missing token is reported. @throws ConcordError USAGE */
export function readPartitionSides(tokens: readonly Token[], end: number): PartitionSides {
  const left: string[] = [];
  const right: string[] = [];
  let hasSeparator = false;
  for (const { text, start } of tokens.flatMap(splitAtSeparator)) {
    if (text === '|') {
      if (hasSeparator)
        throw usageError('a partition has two sides: use only one |, and a second partition for a third side', start);
      if (left.length === 0) throw usageError('expected a node ID before the |', start);
      hasSeparator = true;
    } else {
      if (text.length > LIMITS.id_length_max)
        throw usageError(`the node ID is too long (maximum: ${LIMITS.id_length_max} characters)`, start);
      if (left.includes(text) || right.includes(text)) throw usageError(`node ${text} is listed twice`, start);
      (hasSeparator ? right : left).push(text);
    }
  }
  // Several IDs without a | are more likely two sides than one.
  if (!hasSeparator && left.length !== 1)
    throw usageError('expected a | between the two sides of the partition, as in n1 | n2 n3', end);
  if (hasSeparator && right.length === 0) throw usageError('expected a node ID after the |', end);
  return { left, right };
}

interface TokenFragment {
  readonly text: string;
  readonly start: number;
}

/** Splits a token at each `|`, which needs no surrounding spaces. */
function splitAtSeparator(token: Token): TokenFragment[] {
  if (token.form === 'brackets') throw usageError('expected a node ID or a |', token.start);
  if (token.form === 'string') return [{ text: String(token.value), start: token.start }];
  return [...token.text.matchAll(/\||[^|]+/g)].map((match) => ({ text: match[0], start: token.start + match.index }));
}
