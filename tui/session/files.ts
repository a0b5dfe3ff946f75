/** The files that the leader of `c` tells of: those that were put last, and which nodes have them. Pure. */
import { ownValue } from '../../protocol/records.js';
import { compareNames } from '../names.js';
import { findReportingLeader } from './locks.js';
import { isLive } from './selectors.js';
import type { ScreenState } from './state.js';

/** A file as the screen shows it. */
export interface FileRow {
  readonly path: string;
  readonly size: number;
  /** Nodes that have all of it. */
  readonly on: readonly string[];
  /** Nodes that do not have it yet: those that are there, and those that are away. */
  readonly pending: readonly string[];
  readonly offline: readonly string[];
}

/** Those that some node lacks first, then the newest. */
export function selectFiles(state: ScreenState): FileRow[] {
  const isOnline = (id: string) => {
    const node = ownValue(state.nodes, id);
    return node !== undefined && isLive(state, node);
  };
  return (findReportingLeader(state, 'files')?.told.files ?? [])
    .map(({ path, size, on, missing }) => {
      const lacking = [...missing].sort(compareNames);
      const offline = lacking.filter((id) => !isOnline(id));
      return { path, size, on: [...on].sort(compareNames), pending: lacking.filter(isOnline), offline };
    })
    .sort((a, b) => Number(b.offline.length + b.pending.length > 0) - Number(a.offline.length + a.pending.length > 0));
}
