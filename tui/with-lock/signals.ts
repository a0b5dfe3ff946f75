/**
 * The signals that `with-lock` has to pass on to its program. Keyboards, `timeout` and many supervisors signal the whole process group: the program has
 * that signal already, and may take a second one as a wish to end at once.
 *
 * A process beside this one finds out which signals these are, because Node does not say who sent a signal, or to whom. A program with a process group of
 * its own would get only what is passed on, but Node makes a new group only in a new session, without the terminal where ssh and sudo ask for passwords.
 * The program would also live on when somebody kills the whole group, and nobody would hold its lock any more.
 */
import { spawn } from 'node:child_process';
import { afterDuplicateSignals } from '../../protocol/signal-echoes.js';
import { onSignals } from '../control-flow.js';
import { shouldOutliveTerminal } from '../terminal/nohup.js';

/** Signals that ask something of a program. The others are about faults, children and pipes of the process itself, or cannot be caught. */
const FORWARDED_SIGNALS: readonly NodeJS.Signals[] = [
  ...(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGABRT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH', 'SIGCONT'] as const),
  ...(['SIGALRM', 'SIGVTALRM', 'SIGPROF', 'SIGXCPU', 'SIGURG', 'SIGIO', 'SIGPWR', 'SIGSTKFLT'] as const),
];

/** Keeps this process alive through all of these signals. Returns the way to stop. */
export function ignoreSignals(): () => void {
  return onSignals(FORWARDED_SIGNALS, () => {});
}

/** Calls back with each signal that was sent to this process and not to its whole group. Returns the way to stop. */
export function onDirectSignals(listener: (signal: NodeJS.Signals) => void): () => void {
  const probe = new GroupSignalProbe();
  const ignoresHangup = shouldOutliveTerminal();
  /** The signals of the last moment, each with whether it was sent to this process alone. */
  const recent = new Map<NodeJS.Signals, Promise<boolean>>();
  const handleSignal = async (signal: NodeJS.Signals) => {
    const isDirect = probe.hasSurvived();
    const previous = recent.get(signal);
    if (previous === undefined) {
      recent.set(signal, isDirect);
      afterDuplicateSignals(() => recent.delete(signal));
    }
    // After a signal from the keyboard, which all have heard, npm sends this process the same signal once more.
    const isEcho = previous !== undefined && !(await previous);
    if ((await isDirect) && !isEcho && !(ignoresHangup && signal === 'SIGHUP')) listener(signal);
  };
  // When this process is stopped, the program has to stop too: it would run on while the lock runs out.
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

/**
 * A process in the group of this one, which answers each line that it gets. A signal to the whole group ends it. A signal to this process alone does not
 * reach it.
 */
class GroupSignalProbe {
  #cat = startCat();
  #lastCheck = Promise.resolve(true);

  /** Resolves false when the signal that just came has reached the whole group. One look after another: each death stands for one signal. */
  hasSurvived(): Promise<boolean> {
    this.#lastCheck = this.#lastCheck.then(() => this.#ping());
    return this.#lastCheck;
  }

  async #ping(): Promise<boolean> {
    const { process, echoes } = this.#cat;
    // Without a witness nobody can tell. A program that hears a signal twice is better off than one that never hears it.
    if (process.pid === undefined) return true;
    process.stdin.write('\n');
    const { done } = await echoes.next();
    if (done) this.#cat = startCat();
    return !done;
  }

  close(): void {
    this.#cat.process.stdin.end();
  }
}

/** Starts a witness. Its `answers` end when it dies. */
function startCat() {
  const process = spawn('cat', { cwd: '/', stdio: ['pipe', 'pipe', 'ignore'] });
  process.on('error', () => {});
  process.stdin.on('error', () => {});
  return { process, echoes: process.stdout[Symbol.asyncIterator]() };
}
