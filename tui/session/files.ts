/** The files that the leader of `c` tells of: those that were put last, and which nodes have them. Pure. */
import { ownValue } from '../../protocol/records.js';
import { compareNames } from '../names.js';
import { tellerOf } from './locks.js';
import { isLive } from './selectors.js';
import type { ScreenState } from './state.js';

/** A file as the screen shows it. */
export interface FileRow {
  readonly path: string;
  readonly size: number;
  /** Nodes that have all of it. */
  readonly on: readonly string[];
  /** Nodes that do not have it yet: those that are there, and those that are away. */
  readonly coming: readonly string[];
  readonly away: readonly string[];
}

/** Those that some node lacks first, then the newest. */
export function filesOf(state: ScreenState): FileRow[] {
  const isThere = (id: string) => {
    const node = ownValue(state.nodes, id);
    return node !== undefined && isLive(state, node);
  };
  return (tellerOf(state, 'files')?.told.files ?? [])
    .map(({ path, size, on, missing }) => {
      const lacking = [...missing].sort(compareNames);
      const away = lacking.filter((id) => !isThere(id));
      return { path, size, on: [...on].sort(compareNames), coming: lacking.filter(isThere), away };
    })
    .sort((a, b) => Number(b.away.length + b.coming.length > 0) - Number(a.away.length + a.coming.length > 0));
}
