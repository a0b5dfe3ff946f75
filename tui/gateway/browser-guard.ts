/** Keeps web pages from using the gateway through the browser of a user who can reach it. */
import type { IncomingMessage } from 'node:http';
import { createHostGuard } from '../../protocol/platform/host-guard.js';
import { HttpError } from './problems.js';

/** A browser must neither render nor embed a response, and no proxy may serve a stale one. */
export const PROTECTIVE_HEADERS = Object.entries({
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'; sandbox",
  'x-content-type-options': 'nosniff',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
});

export function createBrowserGuard(listen: string, isKnownName: (name: string) => boolean) {
  const hasAllowedHost = createHostGuard(listen, isKnownName);
  return (request: IncomingMessage, isApi: boolean): HttpError | undefined => {
    const { headers } = request;
    const host = headers.host?.toLowerCase() ?? '';
    if (!hasAllowedHost(request))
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
