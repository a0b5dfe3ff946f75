/** Runs a call that release 0.3.0 improves, and that must also work while a node runs an earlier release. */

import { isUnknownCommand } from '../../errors.js';
import type { ClusterConnection } from './connection.js';
import type { CallOptions } from './types.js';

/**
 * True if a connected node did not know at the handshake that all members run 0.3.0. That can outlast an upgrade or a
 * node's join for as long as the connection, so it must not select a call that loses data, such as job headers.
 */
export function hasOutdatedNode(links: ClusterConnection['links']): boolean {
  return links.all.some((link) => link.isUp && !link.hasFeature('batches'));
}

/** Calls `legacy` if a connected node is outdated, or if `current` fails with an error for which `canFallBack` holds. */
export async function withUpgradeFallback<T, O extends CallOptions | undefined>(
  { links, timers, settings }: ClusterConnection,
  options: O,
  current: (options: O) => Promise<T>,
  legacy: (options: O) => Promise<T>,
  canFallBack: (error: unknown) => boolean = isUnknownCommand,
): Promise<T> {
  // Unlike `batches`, the feature `subscriptions` describes only the node itself.
  if (links.all.some((link) => link.isUp && !link.hasFeature('subscriptions'))) return await legacy(options);
  const start_ms = timers.now();
  try {
    return await current(options);
  } catch (error) {
    if (!canFallBack(error)) throw error;
    const timeout_ms = Math.max(1, (options?.timeout_ms ?? settings.timeout_ms) - (timers.now() - start_ms));
    return await legacy({ ...options, timeout_ms });
  }
}
