/** Lock metrics. Every node replicates all locks and counts their events since its start. Times are cluster time. */
import { lockModeName } from '../../../protocol/schema/services/locks.js';
import type { Groups } from '../../replication/groups/groups.js';
import { ACQUIRE_RESULTS } from '../../services/locks/counts.js';
import { MODES } from '../../services/locks/modes.js';
import type { MetricsRegistry } from './metrics.js';

export function addLockMetrics(metrics: MetricsRegistry, groups: Groups): void {
  const counts = groups.serviceCounts.locks;
  for (const modeNumber of MODES) {
    const mode = lockModeName(modeNumber);
    for (const result of ACQUIRE_RESULTS)
      metrics.add('lock_acquires_total', { mode, result }, () => counts.acquireCount(modeNumber, result));
    metrics.add('lock_held', { mode }, () => groups.locks.holdCountInMode(modeNumber));
  }
  metrics.addHistogram('lock_wait_seconds', {}, counts.waitTimes);
  metrics.addHistogram('lock_hold_seconds', {}, counts.holdTimes);
  metrics.add('lock_deadlocks_total', {}, () => counts.deadlocks);
  metrics.add('lock_timeouts_total', {}, () => counts.timeouts);
  metrics.add('lock_revoked_total', {}, () => counts.revokedHolds);
  metrics.add('lock_held_too_long_total', {}, () => counts.expiredHolds);
  metrics.add('lock_holders_lost_total', {}, () => counts.holdsLostWithSession);
  const top = () => counts.contention.mostContended();
  metrics.addNamed('lock_contended_seconds', 'lock', () => top().map(({ lock, wait_ms }) => [wait_ms / 1000, lock]));
  metrics.addNamed('lock_contended_requests', 'lock', () => top().map(({ lock, waits }) => [waits, lock]));
}
