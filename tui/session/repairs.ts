/** The repair of a node in words: what was damaged, what it waits for, what that means. */
import type { RepairState } from '../../protocol/node-state.js';

/** What that means, and what was found: `has corrupt data and cannot vote until it has resynced: log missing`. */
export function damageText({ damaged }: RepairState): string {
  const what = damaged.map(({ part, aside }) => (aside === '' ? `${part} missing` : `${part} quarantined as ${aside}`));
  const means = 'has corrupt data and cannot vote until it has resynced';
  return what.length === 0 ? means : `${means}: ${what.join(', ')}`;
}

/** What keeps it from beginning: `waiting for n2`; '' when nothing does. */
export function waitText({ unheard }: RepairState): string {
  return unheard.length === 0 ? '' : `waiting for ${unheard.join(' ')}`;
}
