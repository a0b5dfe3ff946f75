/**
 * Default dependencies of `BackupReplication` for tests: every check reports a healthy cluster, and every action is a
 * no-op.
 */
import type { BackupReplication } from '../../../node/cache/backup-replication.js';

type ReplicationHostArgument = ConstructorParameters<typeof BackupReplication>[0];
type ReplicationPeersArgument = ConstructorParameters<typeof BackupReplication>[1];

export const STUB_HOST: Omit<ReplicationHostArgument, 'timers' | 'session'> = {
  controller: { formerBackups: [] },
  hasLease: () => true,
  areWritesSafe: true,
  trackPendingFlushes: () => () => true,
  watchAllShards: () => {},
  recoverOrphanedLines: () => {},
  saveBackedUpRecords: () => {},
  withController: () => {},
};

export const STUB_PEERS: Omit<ReplicationPeersArgument, 'self' | 'sessions' | 'connected' | 'send'> = {
  isSessionOpen: () => true,
  nodeOf: () => undefined,
  isUp: () => true,
  messagesReceivedFrom: () => 0,
  isQuorum: () => true,
  zoneOf: () => '',
  avoidanceOf: () => undefined,
};
