/** Checks whether ports are free, and finds free ports for temporary clusters and new nodes. */
import { createSocket } from 'node:dgram';
import { ConcordError } from '../../protocol/errors.js';
import { formatAddress, parseAddress } from '../../protocol/platform/address.js';
import { probePort } from '../../protocol/platform/probe-port.js';
import { describePortOwner, findPortOwner } from './port-owner.js';

/**
 * Below the system's ephemeral port range. In that range, an outgoing connection could take the port of a node that is
 * briefly down. Even a client of that node could, by connecting to itself.
 */
const PORT_RANGE = { first: 20_000, count: 12_000 } as const;
const PORT_ATTEMPTS_MAX = 200;
const PORT_MAX = 65_535;

/** @throws ConcordError PORT_TAKEN if `address` (host:port) is in use, naming its owner if that can be found */
export async function assertPortFree(id: string, address: string): Promise<void> {
  const error = await probePort(address);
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

/** Returns the first free address above the highest port in `taken`. @throws ConcordError START_FAILED */
export async function findNextAddress(taken: readonly string[]): Promise<string> {
  const last = taken.map(parseAddress).reduce((highest, other) => (other.port > highest.port ? other : highest));
  for (let port = last.port + 1; port <= Math.min(last.port + PORT_ATTEMPTS_MAX, PORT_MAX); port++) {
    const address = formatAddress(last.host, port);
    if ((await probePort(address)) === null) return address;
  }
  throw new ConcordError('START_FAILED', `cannot find a free port above ${last.port} for the new node`);
}

/**
 * Returns `count` distinct loopback addresses that are currently free. No other call returns them until this process
 * exits, not even in another process. @throws ConcordError START_FAILED
 */
export async function findFreeAddresses(count: number): Promise<readonly string[]> {
  const found = new Set<string>();
  for (let attempts = 0; attempts < PORT_ATTEMPTS_MAX && found.size < count; attempts++) {
    const address = `127.0.0.1:${PORT_RANGE.first + Math.floor(Math.random() * PORT_RANGE.count)}`;
    // Reserved first, because a probe of another cluster's port could keep its node from starting.
    if (!found.has(address) && (await reserve(address)) && (await probePort(address)) === null) found.add(address);
  }
  if (found.size < count)
    throw new ConcordError('START_FAILED', `cannot find ${count} free ports for the temporary cluster`);
  return [...found];
}

/**
 * Binds the UDP port of the same number, because the TCP port looks free while its node is starting or down. Resolves
 * to false if it is already bound. On a system that forbids UDP, the address stays usable without a reservation.
 */
function reserve(address: string): Promise<boolean> {
  const { host, port } = parseAddress(address);
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref();
    socket.once('error', ({ code }: NodeJS.ErrnoException) => socket.close(() => resolve(code !== 'EADDRINUSE')));
    socket.bind({ address: host, port, exclusive: true }, () => resolve(true));
  });
}

export function httpAddress(address: string, offset: number | null): string | null {
  const { host, port } = parseAddress(address);
  return offset === null ? null : formatAddress(host, port + offset);
}
