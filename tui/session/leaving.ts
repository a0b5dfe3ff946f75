/** What leaving does to others: the last terminal stops the local nodes, and programs may be connected to them. */
import { ownValue } from '../../protocol/records.js';
import { formatNames } from '../names.js';
import { pluralize } from '../spelling.js';
import { isLive } from './selectors.js';
import type { ScreenState } from './state.js';

/** What has to be asked before a terminal leaves that stops these nodes; null where nobody else is connected to them. */
export function quitConfirmationText(state: ScreenState, nodeIds: readonly string[]): string | null {
  const others = countOtherClients(state, nodeIds);
  if (others === 0) return null;
  const clientsText = others === 1 ? '1 other client is' : `${pluralize(others, 'other client')} are`;
  return `Quitting stops ${formatNames(nodeIds)}, and ${clientsText} still connected. Quit anyway?`;
}

/** Programs besides this terminal, as far as the nodes have told: each is connected to one node at least, most to all. */
function countOtherClients(state: ScreenState, ids: readonly string[]): number {
  const nodes = ids.flatMap((id) => ownValue(state.nodes, id) ?? []).filter((node) => isLive(state, node));
  return Math.max(0, ...nodes.map(({ told }) => (told.clients ?? 0) - 1));
}
