/** Parses and formats network addresses: "host:port", or "[::1]:port" for IPv6. */
import { isIP, isIPv4, isIPv6, type Socket, SocketAddress } from 'node:net';

/** @throws Error if `address` is not of the form "host:port" or "[::1]:port" */
export function parseAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([^\]]+)\]|([^:[\]\s/?#@]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535)
    throw new Error(`invalid address ${JSON.stringify(address)}: expected host:port`);
  return { host, port };
}

export function formatAddress(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function isAddress(text: string): boolean {
  try {
    parseAddress(text);
    return true;
  } catch {
    return false;
  }
}

/** Gives each IP address one spelling. A dual-stack socket reports an IPv4 peer as `::ffff:a.b.c.d`. */
export function normalizeHost(host: string): string {
  // `SocketAddress` would drop the zone of a link-local address.
  if (!host.includes(':') || !isIPv6(host) || host.includes('%')) return host;
  return new SocketAddress({ address: host, family: 'ipv6' }).address.replace(/^::ffff:(?=\d+\.)/, '');
}

export function remoteAddressOf(socket: Pick<Socket, 'remoteAddress' | 'remotePort'>): string {
  return formatAddress(normalizeHost(socket.remoteAddress ?? ''), socket.remotePort ?? 0);
}

export function isWildcard(address: string): boolean {
  return ['0.0.0.0', '::'].includes(normalizeHost(parseAddress(address).host));
}

export function isDualStack(address: string): boolean {
  return normalizeHost(parseAddress(address).host) === '::';
}

/**
 * The options of `server.listen`. For an empty host, Node.js listens on both IP versions whatever `bindv6only` is, and
 * on IPv4 alone if the kernel has no IPv6.
 */
export function listenOptionsFor(address: string): { host: string; port: number; exclusive: true } {
  const { host, port } = parseAddress(address);
  return { host: isDualStack(address) ? '' : host, port, exclusive: true };
}

/** The address at which a listener's own machine reaches it. A container can listen on `::` and yet lack `::1`. */
export function toLocalAddress(listen: string): string {
  return isAddress(listen) && isWildcard(listen) ? formatAddress('127.0.0.1', parseAddress(listen).port) : listen;
}

/** True if `address` is valid and needs a DNS lookup. */
export function hasHostName(address: string): boolean {
  return isAddress(address) && isIP(parseAddress(address).host) === 0;
}

export function isLoopback(address: string): boolean {
  const host = normalizeHost(parseAddress(address).host);
  return host === 'localhost' || host === '::1' || (isIPv4(host) && host.startsWith('127.'));
}
