/**
 * Selects the signals that `with-lock` forwards to its program. The terminal, `timeout` and many service managers
 * signal the whole process group. The program then already has the signal, and may treat a second one as a forced exit.
 *
 * A helper process detects such signals, because Node.js does not report a signal's sender or target. The program
 * cannot get its own process group instead: Node.js creates one only in a new session, without the terminal on which
 * ssh and sudo ask for passwords. The program would also survive a kill of the whole group, and run without its lock.
 */
import { spawn } from 'node:child_process';
import { afterDuplicateSignals } from '../../../protocol/platform/signal-debounce.js';
import { onSignals } from '../../platform/control-flow.js';
import { shouldOutliveTerminal } from '../../platform/nohup.js';

/** All signals except those that cannot be caught or that concern this process's own faults, children and pipes. */
const FORWARDED_SIGNALS: readonly NodeJS.Signals[] = [
  ...(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGABRT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH', 'SIGCONT'] as const),
  ...(['SIGALRM', 'SIGVTALRM', 'SIGPROF', 'SIGXCPU', 'SIGURG', 'SIGIO', 'SIGPWR', 'SIGSTKFLT'] as const),
];

/** Keeps this process alive when it receives one of `FORWARDED_SIGNALS`. Returns a function that undoes this. */
export function ignoreSignals(): () => void {
  return onSignals(FORWARDED_SIGNALS, () => {});
}

/** Calls `listener` for signals sent to this process but not its group. Returns a function that unsubscribes. */
export function onDirectSignals(listener: (signal: NodeJS.Signals) => void): () => void {
  const probe = new GroupSignalProbe();
  const ignoresHangup = shouldOutliveTerminal();
  /** Recently received signals, each with whether it was sent only to this process. */
  const recent = new Map<NodeJS.Signals, Promise<boolean>>();
  const handleSignal = async (signal: NodeJS.Signals) => {
    const isDirect = probe.hasSurvivedSignal();
    const previous = recent.get(signal);
    if (previous === undefined) {
      recent.set(signal, isDirect);
      afterDuplicateSignals(() => recent.delete(signal));
    }
    // After a keyboard signal, which the whole group has received, npm sends the same signal to this process again.
    const isEcho = previous !== undefined && !(await previous);
    if ((await isDirect) && !isEcho && !(ignoresHangup && signal === 'SIGHUP')) listener(signal);
  };
  // If this process is suspended, the program must be suspended too, or it would run while the lock expires.
  const suspend = () => {
    listener('SIGTSTP');
    process.off('SIGTSTP', suspend);
    process.kill(process.pid, 'SIGTSTP');
  };
  const resume = () => {
    process.off('SIGTSTP', suspend);
    process.on('SIGTSTP', suspend);
  };
  const unsubscribe = onSignals(FORWARDED_SIGNALS, (signal) => void handleSignal(signal));
  process.on('SIGCONT', resume);
  resume();
  return () => {
    unsubscribe();
    process.off('SIGCONT', resume);
    process.off('SIGTSTP', suspend);
    probe.close();
  };
}

/** Detects signals sent to the whole process group with a `cat` child process, which only such a signal kills. */
class GroupSignalProbe {
  #catProcess = spawnCatProcess();
  #lastCheck = Promise.resolve(true);

  /** Resolves to false if the latest signal hit the whole process group. Checks run in order, one per signal. */
  hasSurvivedSignal(): Promise<boolean> {
    this.#lastCheck = this.#lastCheck.then(() => this.#ping());
    return this.#lastCheck;
  }

  async #ping(): Promise<boolean> {
    const { process, echoes } = this.#catProcess;
    // Without a probe the target is unknown. Forward the signal, because a duplicate is safer than a lost signal.
    if (process.pid === undefined) return true;
    process.stdin.write('\n');
    const { done } = await echoes.next();
    if (done) this.#catProcess = spawnCatProcess();
    return !done;
  }

  close(): void {
    this.#catProcess.process.stdin.end();
  }
}

/** The returned `echoes` iterator ends when the process dies. */
function spawnCatProcess() {
  const process = spawn('cat', { cwd: '/', stdio: ['pipe', 'pipe', 'ignore'] });
  process.on('error', () => {});
  process.stdin.on('error', () => {});
  return { process, echoes: process.stdout[Symbol.asyncIterator]() };
}
