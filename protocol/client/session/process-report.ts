/** Decides what `session.open` reports about the client's process. The report must never prevent a session. */
import type { ProcessIdentity } from '../../platform/env.js';
import { OPEN_SESSION_PARAMS, SESSION_SERVICE } from '../../schema/services/sessions.js';
import { isPrintable } from '../../util/printable.js';
import type { Link } from '../links/link.js';

const PROCESS_SINCE = Math.max(...OPEN_SESSION_PARAMS.options.map(({ since }) => since));

/** Returns undefined if a connected node would reject the report. The host name is truncated and made printable. */
export function reportableProcess(
  process: ProcessIdentity | undefined,
  links: readonly Link[],
): ProcessIdentity | undefined {
  if (process === undefined || links.some((link) => link.isUp && link.entryVersion < PROCESS_SINCE)) return undefined;
  const characters = [...process.host.slice(0, SESSION_SERVICE.limits.host_length_max.value)];
  return { host: characters.map((character) => (isPrintable(character) ? character : '?')).join(''), pid: process.pid };
}
