/** Protects an HTTP server from DNS rebinding, with which a web page reaches it under the page's own host name. */
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { isLoopback, parseAddress } from './address.js';

/**
 * No browser speaks HTTP/1.0. HAProxy's check does, without a host, and so does nginx, with the name of its upstream.
 * A name with a dot stays checked, because a proxy can also forward the name of a page.
 */
const PROXY_HOST = /^[\w-]*(:\d+)?$/;

/** Returns a test of a request's `Host`. Beyond loopback it accepts every IP address, which cannot be rebound. */
export function createHostGuard(listen: string, isKnownName: (name: string) => boolean) {
  const ownName = parseAddress(listen).host.toLowerCase();
  const isExposed = !isLoopback(listen);
  return ({ headers, httpVersion }: IncomingMessage): boolean => {
    const host = headers.host?.toLowerCase() ?? '';
    if (httpVersion === '1.0' && PROXY_HOST.test(host)) return true;
    const [, written, ipv6] = /^([\w.-]+|\[([\da-f:.]+)\])(?::\d+)?$/.exec(host) ?? [];
    if (written === undefined) return false;
    const name = ipv6 ?? written;
    return name === ownName || isLoopback(`${written}:0`) || (isExposed && isIP(name) !== 0) || isKnownName(name);
  };
}
