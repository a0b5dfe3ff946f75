import { formatReceipt } from '../../protocol/delivery.js';
import { getCommandDefinition } from '../grammar/words.js';
import type { OutputEntry } from './state.js';

/** Returns the receipts of the unsettled messages in the output, newest first. Some may have expired. */
export function receiptsIn(output: readonly OutputEntry[]): readonly string[] {
  const held = new Set<string>();
  for (const entry of output) {
    if (entry.form !== 'done' || !entry.reply.ok || entry.reply.parsed === undefined) continue;
    const { parsed, result } = entry.reply;
    const word = getCommandDefinition(parsed.word);
    for (const receipt of word.taken?.(result) ?? []) held.add(receipt);
    for (const delivery of word.settled?.(parsed) ?? []) held.delete(formatReceipt(delivery));
  }
  return [...held].reverse();
}
