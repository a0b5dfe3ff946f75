/** Warns before quitting: the last client to quit stops the local nodes, which other clients may be using. */
import { ownValue } from '../../protocol/util/records.js';
import { pluralize } from '../format/format.js';
import { formatNames } from '../syntax/names.js';
import type { ScreenState } from './state/screen-state.js';
import { isLive } from './state/selectors.js';

/** Returns the confirmation text for stopping these nodes, or null if no other client is connected to them. */
export function quitConfirmationText(state: ScreenState, nodeIds: readonly string[]): string | null {
  const others = countOtherClients(state, nodeIds);
  if (others === 0) return null;
  const clientsText = others === 1 ? '1 other client is' : `${pluralize(others, 'other client')} are`;
  return `Quitting stops ${formatNames(nodeIds)}, and ${clientsText} still connected. Quit anyway?`;
}

/** Estimates the number of other clients. Most connect to every node, so it takes the highest count of any node. */
function countOtherClients(state: ScreenState, ids: readonly string[]): number {
  const nodes = ids.flatMap((id) => ownValue(state.nodes, id) ?? []).filter((node) => isLive(state, node));
  return Math.max(0, ...nodes.map(({ told }) => (told.clients ?? 0) - 1));
}
