/** Derives the events of the locks and permits that clients have lost without releasing them. Pure. */
import type { LostHolds } from '../../../protocol/schema/node-state.js';
import { itemsSince } from '../../../protocol/schema/recent-items.js';
import { clientLabel } from './lock-rows.js';
import type { NewEvent, NodeView, ScreenState } from './screen-state.js';

const CAUSE_TEXTS: Readonly<Record<LostHolds['cause'], string>> = {
  expired: 'session expired',
  closed: 'session killed',
  hold: 'hold time expired',
  lease: 'lease expired',
  revoked: 'lock revoked',
  permission: 'permission revoked',
};

/** Ignores the losses in a node's first report, which can be long past. */
export function lostHoldEvents(state: ScreenState, old: NodeView | undefined, { told }: NodeView): NewEvent[] {
  const known = old?.told.lost_holds;
  if (known === undefined || told.lost_holds === undefined) return [];
  return itemsSince(known.count, told.lost_holds).map((loss) => ({
    kind: 'warn',
    // A later release can report further causes.
    text: `${CAUSE_TEXTS[loss.cause] ?? loss.cause}: ${clientLabel(state, loss)} lost ${describeHolds(loss)}`,
    cause: `lost hold ${loss.cause}`,
    occurrences: 1 + loss.omitted,
  }));
}

function describeHolds({ locks, semaphores, truncated }: LostHolds): string {
  const holds = [
    ...locks.map(({ name, token }) => `lock ${name} (token ${token})`),
    ...semaphores.map((name) => `permits of ${name}`),
  ];
  return `${holds.join(', ')}${truncated ? ' and more' : ''}`;
}
