/** Keeps web pages from using the gateway through the browser of a user who can reach it. */
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { isLoopback, parseAddress } from '../../../protocol/platform/address.js';
import { HttpError } from './problems.js';

/** A browser must neither render nor embed a response, and no proxy may serve a stale one. */
export const PROTECTIVE_HEADERS = Object.entries({
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'; sandbox",
  'x-content-type-options': 'nosniff',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
});

/**
 * No browser speaks HTTP/1.0. HAProxy's check does, without a host, and so does nginx, with the name of its upstream.
 * A name with a dot stays checked, because a proxy can also forward the name of a page.
 */
const PROXY_HOST = /^[\w-]*(:\d+)?$/;

export function createBrowserGuard(listen: string, isKnownName: (name: string) => boolean) {
  const ownName = parseAddress(listen).host.toLowerCase();
  const isExposed = !isLoopback(listen);

  /** With DNS rebinding, a page reaches the gateway under the page's own name. An IP address cannot be rebound. */
  function isAllowedHost(host: string): boolean {
    const [, written, ipv6] = /^([\w.-]+|\[([\da-f:.]+)\])(?::\d+)?$/.exec(host) ?? [];
    if (written === undefined) return false;
    const name = ipv6 ?? written;
    return name === ownName || isLoopback(`${written}:0`) || (isExposed && isIP(name) !== 0) || isKnownName(name);
  }

  return ({ headers, httpVersion }: IncomingMessage, isApi: boolean): HttpError | undefined => {
    const host = headers.host?.toLowerCase() ?? '';
    const isDefaultProxy = httpVersion === '1.0' && PROXY_HOST.test(host);
    if (!isDefaultProxy && !isAllowedHost(host))
      return new HttpError(
        403,
        'FORBIDDEN',
        `the gateway does not serve the host "${host}"`,
        'Start the gateway with --allow-host and this name.',
      );
    const { origin, 'sec-fetch-site': site = 'none' } = headers;
    const isOwnOrigin = origin === undefined || origin === `http://${host}` || origin === `https://${host}`;
    // An image or a link sends no Origin. Other sites may link only to the documentation.
    if (isOwnOrigin && (!isApi || site === 'none' || site === 'same-origin')) return undefined;
    return new HttpError(
      403,
      'FORBIDDEN',
      'the request comes from a web page of another origin',
      'Call the gateway from a server, or from its own page /docs.',
    );
  };
}
