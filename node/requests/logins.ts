/** The admin request `logins`, which shows an operator the clients that would lose their secret. */
import { LOGIN_CLIENTS_MAX, type LoggedInClient, type LoginReport } from '../../protocol/schema/logins.js';
import type { ClientConnection } from '../network/clients.js';
import type { UserService } from '../services/users/users.js';

export function reportLogins(users: UserService, user: string, connections: Iterable<ClientConnection>): LoginReport {
  const hashes = users.find(user)?.secretHashes ?? [];
  const clientsBySecret = hashes.map(() => new Map<string, LoggedInClient>());
  for (const { login, name, origin, address } of connections) {
    if (login?.user !== user) continue;
    const clients = clientsBySecret[hashes.findIndex((hash) => hash.equals(login.hash))];
    if (clients === undefined || clients.size === LOGIN_CLIENTS_MAX) continue;
    const host = (origin?.claimed_address ?? address).replace(/:\d+$/, '');
    clients.set(`${host} ${name}`, [name, host]);
  }
  return clientsBySecret.map((clients) => [...clients.values()]);
}
