/** What surrounds the memory that caches of nodes have for each other, where a test says nothing else: all is well, and nothing comes of anything. */
import type { Keeping } from '../../node/cache/keeping.js';

type Host = ConstructorParameters<typeof Keeping>[0];
type Peers = ConstructorParameters<typeof Keeping>[1];

export const HOST: Omit<Host, 'alarms' | 'session'> = {
  hasLease: () => true,
  areWritesSafe: true,
  trackPendingFlushes: () => () => true,
  watchAll: () => {},
  recover: () => {},
  save: () => {},
  withController: () => {},
};

export const PEERS: Omit<Peers, 'self' | 'sessions' | 'up' | 'send'> = {
  isOpen: () => true,
  nodeOf: () => undefined,
  isUp: () => true,
  heard: () => 0,
  understands: () => true,
  suffice: () => true,
  zoneOf: () => '',
};
