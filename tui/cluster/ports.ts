/** Is a port free? And free ports for a cluster that lives for a moment. */
import { createServer } from 'node:net';
import { formatAddress, parseAddress } from '../../protocol/address.js';
import { ConcordError } from '../../protocol/errors.js';
import { describePortOwner, findPortOwner } from './port-owner.js';

/**
 * Where free ports are looked for: below those that the system gives to outgoing connections. There a node that is down for a moment
 * could find its port taken by one, even by a client that tries to reach it and is connected to itself.
 */
const PORT_RANGE = { first: 20_000, count: 12_000 } as const;
const ATTEMPTS_MAX = 200;
const PORT_MAX = 65_535;

/** Resolves when `address` ("host:port") can be listened on. @throws ConcordError PORT_TAKEN, with its owner where that can be found */
export async function assertPortFree(id: string, address: string): Promise<void> {
  const error = await tryListen(address);
  if (error === null) return;
  if (error.code !== 'EADDRINUSE') {
    throw new ConcordError('START_FAILED', `${id} cannot listen on ${address}: ${error.message}`, {
      details: { node: id },
    });
  }
  const { port } = parseAddress(address);
  const owner = await findPortOwner(address);
  throw new ConcordError('PORT_TAKEN', `Port ${port}, which ${id} needs, is in use by ${describePortOwner(owner)}`, {
    details: { node: id, port, ...owner },
  });
}

/** The next address behind those that are `taken` on which nobody listens. @throws ConcordError START_FAILED */
export async function findNextAddress(taken: readonly string[]): Promise<string> {
  const last = taken.map(parseAddress).reduce((highest, other) => (other.port > highest.port ? other : highest));
  for (let port = last.port + 1; port <= Math.min(last.port + ATTEMPTS_MAX, PORT_MAX); port++) {
    const address = formatAddress(last.host, port);
    if ((await tryListen(address)) === null) return address;
  }
  throw new ConcordError('START_FAILED', `cannot find a free port above ${last.port} for the new node`);
}

/** `count` different addresses of this machine that nobody listens on at the moment. @throws ConcordError START_FAILED */
export async function findFreeAddresses(count: number): Promise<readonly string[]> {
  const found = new Set<string>();
  for (let attempts = 0; attempts < ATTEMPTS_MAX && found.size < count; attempts++) {
    const address = `127.0.0.1:${PORT_RANGE.first + Math.floor(Math.random() * PORT_RANGE.count)}`;
    if (!found.has(address) && (await tryListen(address)) === null) found.add(address);
  }
  if (found.size < count)
    throw new ConcordError('START_FAILED', `cannot find ${count} free ports for the temporary cluster`);
  return [...found];
}

/** Where a local node answers HTTP: `offset` ports behind its own. null: nowhere. */
export function httpAddress(address: string, offset: number | null): string | null {
  const { host, port } = parseAddress(address);
  return offset === null ? null : formatAddress(host, port + offset);
}

function tryListen(address: string): Promise<NodeJS.ErrnoException | null> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', resolve);
    server.listen({ ...parseAddress(address), exclusive: true }, () => server.close(() => resolve(null)));
  });
}
