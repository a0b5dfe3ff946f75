/** Selects the recently written files and the nodes that store them, from the coordination group's leader. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { compareNames } from '../../syntax/names.js';
import { findReportingLeader } from './lock-rows.js';
import type { ScreenState } from './screen-state.js';
import { isLive } from './selectors.js';

export interface FilePanelRow {
  readonly path: string;
  readonly size: number;
  readonly on: readonly string[];
  /** The live nodes that do not have the file yet. */
  readonly pending: readonly string[];
  readonly offline: readonly string[];
}

/** Returns the files with missing copies first, then the newest. */
export function selectFiles(state: ScreenState): FilePanelRow[] {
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
