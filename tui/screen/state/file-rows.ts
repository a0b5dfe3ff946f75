/** Selects the recently written files and the nodes that store them, from the coordination group's leader. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { compareNames } from '../../syntax/names.js';
import { selectCoordinationReport } from './lock-rows.js';
import type { ScreenState } from './screen-state.js';
import { isLive } from './selectors.js';

export interface FilePanelRow {
  readonly path: string;
  readonly size: number;
  readonly storedOn: readonly string[];
  /** The live nodes that do not have the file yet. */
  readonly pendingNodes: readonly string[];
  readonly missingOnOffline: readonly string[];
  readonly isLastKnown: boolean;
}

/** Returns the files with missing copies first, then the newest. */
export function selectFiles(state: ScreenState): FilePanelRow[] {
  const isOnline = (id: string) => {
    const node = ownValue(state.nodes, id);
    return node !== undefined && isLive(state, node);
  };
  const { told, isLastKnown } = selectCoordinationReport(state, 'files');
  return (told.files ?? [])
    .map(({ path, size, on, missing }) => {
      const lacking = [...missing].sort(compareNames);
      const missingOnOffline = lacking.filter((id) => !isOnline(id));
      const storedOn = [...on].sort(compareNames);
      return { path, size, storedOn, pendingNodes: lacking.filter(isOnline), missingOnOffline, isLastKnown };
    })
    .sort(
      (a, b) =>
        Number(b.missingOnOffline.length + b.pendingNodes.length > 0) -
        Number(a.missingOnOffline.length + a.pendingNodes.length > 0),
    );
}
