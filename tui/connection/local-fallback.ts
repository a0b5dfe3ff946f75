/** The warning for locks on the local cluster, which a user who forgot to select a cluster takes for a shared one. */
import type { GlobalOptions } from '../config/global-options.js';

export const LOCAL_FALLBACK_WARNING =
  'warning: no cluster is selected, so concord uses the local cluster, whose locks exclude no other host: pass --connect or set CONCORD_CONNECT';

/** True if the local cluster is used only because no option, variable or deployed node selects a cluster. */
export function isLocalFallback({ connect, temp, config, data }: GlobalOptions): boolean {
  return connect.length === 0 && !temp && config === null && data === null;
}
