import { formatReceipt } from '../../../protocol/schema/receipt.js';
import { getCommandDefinition } from '../../commands/parser/command-lookup.js';
import type { OutputEntry } from './screen-state.js';

/** Returns the receipts of messages consumed in the TUI but not yet acked, nacked or rejected, newest first. */
export function findUnsettledReceipts(output: readonly OutputEntry[]): readonly string[] {
  const unsettled = new Set<string>();
  for (const entry of output) {
    if (entry.form !== 'done' || !entry.reply.ok || entry.reply.parsed === undefined) continue;
    const { parsed, result } = entry.reply;
    const definition = getCommandDefinition(parsed.word);
    for (const receipt of definition.consumedReceipts?.(result) ?? []) unsettled.add(receipt);
    for (const delivery of definition.settledDeliveries?.(parsed, result) ?? [])
      unsettled.delete(formatReceipt(delivery));
  }
  return [...unsettled].reverse();
}
