/** Finds the users who cannot connect any more after a node has loaded a certificate of another authority. */
import { joinNames } from '../../protocol/tls/authorities.js';
import type { Credentials } from '../../protocol/tls/credentials.js';
import { isInvitation, type User } from '../services/users/users.js';

/** The fields of the log line, or null if all users can connect. An unrecorded authority counts as the previous one. */
export function describeLockout(
  newer: Credentials,
  previous: Credentials,
  users: Iterable<readonly [name: string, user: User]>,
): { count: number; users: string; advice: string } | null {
  const works = ({ secrets, authorities }: User, { authorities: served }: Credentials) =>
    secrets.some((_, i) => served.some((id) => id.equals(authorities?.[i] ?? previous.root)));
  const names = [...users]
    .filter(([, user]) => !isInvitation(user) && works(user, previous) && !works(user, newer))
    .map(([name]) => name);
  if (names.length === 0) return null;
  const advice =
    'these users have no secret for the new CA and cannot reconnect: restore the previous certificate, or run `concord user NAME secret` for each';
  return { count: names.length, users: joinNames(names), advice };
}
