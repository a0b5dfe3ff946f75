/** Formats the result of a lock soak run. */
import type { LockSoakResult } from './locks.js';

/** Returns one summary line for the run, and one line for each violated guarantee. */
export function formatLockSoakResult(seed: number, result: LockSoakResult): string {
  const {
    operationCount,
    acquires,
    faultCounts,
    longestGrantGap_ms,
    fencedCounters,
    unfencedCounters,
    allFree_ms,
    violations,
    evidencePath,
  } = result;
  const outcomes = [...acquires].sort(([, a], [, b]) => b - a).map(([code, count]) => `${code || 'granted'} ${count}`);
  const line = [
    `run ${seed}: ${operationCount} operations`,
    `acquires ${outcomes.join(' ')}`,
    `${faultCounts.kills} kills ${faultCounts.pauses} pauses ${faultCounts.networkFaults} network faults`,
    `longest gap ${(longestGrantGap_ms / 1000).toFixed(1)} s`,
    `fenced updates ${fencedCounters.writes} (rejected ${fencedCounters.rejections}, lost ${fencedCounters.lostUpdates})`,
    `unfenced ${unfencedCounters.writes} (lost ${unfencedCounters.lostUpdates})`,
    `all locks free after ${allFree_ms.toFixed(0)} ms`,
    violations.length === 0 ? 'ok' : `FAILED, see ${evidencePath}`,
  ].join(' | ');
  return [line, ...violations.map(({ guarantee, description }) => `  ${guarantee}: ${description}`)].join('\n');
}
