/** Entry point of the watchdog process, which terminates the program if `with-lock` dies or stays suspended. */
import { machineUptimeMs } from '../../../protocol/platform/clock.js';
import { KILL_MARGIN_MS, ProcessTree } from './process-tree.js';
import { ignoreSignals } from './signals.js';
import type { WatchdogReport } from './watchdog.js';

const CHECK_INTERVAL_MS = 100;
/**
 * After this many ticks without a report, `with-lock` counts as stopped. While it reports, it handles the loss of the
 * lock itself. Ticks are counted instead of time, because a system sleep pauses both processes.
 */
const MISSED_TICKS_MAX = 7;
/** A suspended `with-lock` may still resume, so its program gets SIGTERM only this long before SIGKILL. */
const SUSPENDED_GRACE_MS = 1000;

let lastReport: WatchdogReport | undefined;
let partialLine = '';
let ticksSinceReport = 0;
let isTerminating = false;

function timeUntilKill_ms({ safeUntil_ms }: WatchdogReport): number {
  return safeUntil_ms === null ? Number.POSITIVE_INFINITY : safeUntil_ms - KILL_MARGIN_MS - machineUptimeMs();
}

async function terminateProgram(): Promise<void> {
  if (isTerminating) return;
  isTerminating = true;
  if (lastReport !== undefined) {
    const grace_ms = Math.max(0, Math.min(lastReport.killAfter_ms, timeUntilKill_ms(lastReport)));
    await new ProcessTree(lastReport.root, lastReport.mark).terminate(grace_ms);
  }
  process.exit(0);
}

// `pkill -f with-lock` and `killall node` must not kill the watchdog together with `with-lock`.
process.title = 'lock-watchdog';
ignoreSignals();
process.stdout.on('error', () => {});
process.stdin.setEncoding('utf8');
process.stdin.on('data', (text: string) => {
  const lines = (partialLine + text).split('\n');
  partialLine = lines.pop() ?? '';
  const last = lines.at(-1);
  if (last !== undefined) lastReport = JSON.parse(last) as WatchdogReport;
  ticksSinceReport = 0;
});
process.stdin.on('end', terminateProgram).on('error', terminateProgram);
setInterval(() => {
  if (isTerminating || lastReport === undefined || ++ticksSinceReport < MISSED_TICKS_MAX) return;
  if (timeUntilKill_ms(lastReport) > Math.min(lastReport.killAfter_ms, SUSPENDED_GRACE_MS)) return;
  process.stdout.write('ending\n');
  void terminateProgram();
}, CHECK_INTERVAL_MS);
