/**
 * What a client's `hello` claims about its origin and purpose. Claims are entries of `features`, which nodes of earlier
 * releases ignore in a client's `hello`. A node cannot verify a claim, and must not grant a permission for one.
 */
import { clipText } from '../encoding/fields.js';

/**
 * `os_user`: the operating system user who runs the client. `proxied`: the client's address, as a proxy sees it.
 * `node`: the node that has opened the connection, so that injected faults apply to it. `purpose`: the reserve that
 * a full node can use for the connection once the client has authenticated: `operator`, `keepalive` or `application`.
 */
export type ClaimName = 'os_user' | 'proxied' | 'node' | 'purpose';

/** The limits of `features` in `hello`. */
const FEATURE_LENGTH_MAX = 64;
const FEATURES_MAX = 64;

/** Returns `features` with this claim instead of any earlier one. The result always fits into a `hello`. */
export function withClaim(features: readonly string[], name: ClaimName, value: string | undefined): string[] {
  if (value === undefined) return [...features];
  const others = features.filter((feature) => !feature.startsWith(`${name}:`));
  return [clipText(`${name}:${value}`, FEATURE_LENGTH_MAX), ...others].slice(0, FEATURES_MAX);
}

export function findClaim(features: readonly string[], name: ClaimName): string | null {
  return features.find((feature) => feature.startsWith(`${name}:`))?.slice(name.length + 1) ?? null;
}
