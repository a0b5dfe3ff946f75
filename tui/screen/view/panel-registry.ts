/** The registry of all panels. Live panels appear as soon as they have a row; the others open by key. */
import type { PanelName } from '../state/screen-state.js';
import { CACHE_PANEL } from './cache-panel.js';
import { EVENT_PANEL } from './event-panel.js';
import { FILE_PANEL } from './file-panel.js';
import type { LivePanel } from './live-panel.js';
import { LOCK_PANEL } from './lock-panel.js';
import { MESSAGE_PANEL } from './message-panel.js';
import { QUEUE_PANEL } from './queue-panel.js';
import { RAFT_PANEL } from './raft-panel.js';
import { SLOWEST_PANEL } from './slowest-panel.js';

/** The panels that appear automatically when they have entries, in display order. */
export const LIVE_PANELS: readonly LivePanel[] = [MESSAGE_PANEL, QUEUE_PANEL, LOCK_PANEL, CACHE_PANEL, FILE_PANEL];

/** All panels by name, in the order of their function keys. The node panes of `tail` have their own layout. */
export const PANELS: Readonly<Record<Exclude<PanelName, 'logs'>, LivePanel>> = {
  raft: RAFT_PANEL,
  queues: QUEUE_PANEL,
  locks: LOCK_PANEL,
  cache: CACHE_PANEL,
  files: FILE_PANEL,
  events: EVENT_PANEL,
  slowest: SLOWEST_PANEL,
  messages: MESSAGE_PANEL,
};

/** True if the panel has no header row, and its entries can take several rows, of which only the first has a time. */
export function hasWrappedEntries(name: PanelName): boolean {
  return name === 'events';
}
