/**
 * A stub of `concord with-lock` without a cluster. It prints its process ID, then runs its arguments under a lock that
 * is never lost.
 */
import { shouldOutliveTerminal } from '../../../tui/platform/nohup.js';
import { runGuarded } from '../../../tui/tools/with-lock/run-guarded.js';
import { ignoreSignals, onDirectSignals } from '../../../tui/tools/with-lock/signals.js';

ignoreSignals();
process.stdout.write(`with-lock ${process.pid}\n`);
const lock = { name: 'k', token: 1, fence: 'k:1', signal: new AbortController().signal };
const context = {
  environment: process.env,
  killAfter_ms: 5000,
  safeFor_ms: () => Number(process.env['SAFE_FOR_MS'] ?? Number.POSITIVE_INFINITY),
  outlivesTerminal: shouldOutliveTerminal(),
  onSignal: onDirectSignals,
};
const { code } = await runGuarded(lock, process.argv.slice(2), context);
process.exit(code);
