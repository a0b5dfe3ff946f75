/** The subcommand `concord with-lock` and its options. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { type LockMode, WAIT_MS } from '../../protocol/client/index.js';
import { LOCKS } from '../../protocol/services/locks.js';
import { DURATION_MS_MAX } from '../grammar/limits.js';
import { MODES } from '../grammar/locks.js';
import { durationOf, waitOf } from '../grammar/value.js';
import { addOptions } from '../options.js';

const NOTE_LENGTH_MAX = LOCKS.limits.note_length_max.value;

/** The options of `with-lock` besides those of all subcommands. Times in ms. */
export interface WithLockOptions {
  readonly mode: LockMode;
  /** How long to wait for the lock; 0: not at all. */
  readonly wait: number;
  /** The lock is lost after this time; 0: it is held until the program ends. */
  readonly hold: number;
  /** Time for which nobody else gets the lock after this process has died. */
  readonly delay: number;
  readonly note: string;
  /** Time between SIGTERM and SIGKILL when the lock is lost. */
  readonly killAfter: number;
}

/** The options when none is given. */
export const WITH_LOCK_DEFAULTS: WithLockOptions = {
  mode: 'x',
  wait: WAIT_MS,
  hold: 0,
  delay: 0,
  note: '',
  killAfter: 10_000,
};

/** The subcommand: `concord with-lock build -- make`. */
export function withLockCommand(): Command {
  const time = (flags: string, help: string, parse = duration) => new Option(`${flags} <time>`, help).argParser(parse);
  const command = new Command('with-lock')
    .description('run a program while holding a lock')
    .usage('[options] <lock> -- <program...>')
    .argument('<lock>', 'the name of the lock')
    .argument('<program...>', 'the program and its arguments, behind --')
    .addOption(new Option('--mode <mode>', 'x (when not said), u or s').choices(Object.keys(MODES)))
    .addOption(time('--wait', 'how long to wait for the lock, 30s when not said; 0: not at all', waiting))
    .addOption(time('--hold', 'the lock is lost after so long, even to a program that goes on'))
    .addOption(time('--delay', 'if this process dies, others get the lock only so long after'))
    .addOption(new Option('--note <text>', 'shown to whoever asks who holds it').argParser(note))
    .addOption(time('--kill-after', 'when the lock is lost: from SIGTERM to SIGKILL, 10s when not said', waiting))
    .addHelpText('after', `\n${HELP}`);
  return addOptions(command);
}

const HELP = [
  'The program finds CONCORD_FENCE (lock:token), CONCORD_LOCK and CONCORD_TOKEN',
  'in its environment. Give CONCORD_FENCE on with whatever the lock guards: only',
  'that keeps out a holder that was too slow to notice that it is one no more.',
  '',
  'Signals are passed on to the program and to all that it has started; the lock',
  'is given back when it has ended. When the lock is lost all of them get SIGTERM,',
  'after --kill-after SIGKILL. If with-lock is killed or stays stopped, a watchdog',
  'process does the same, and sends SIGKILL before the lock can expire.',
  '',
  "Exit codes: the program's own, 128+n if signal n ended it; 1 with LOCK_LOST",
  'on stderr when the lock was lost meanwhile; 126 or 127 if the program cannot be',
  'run or is not there; and without starting it: 1 the lock was not to be had,',
  '2 wrong usage, 3 the cluster cannot be reached, 130 interrupted.',
].join('\n');

const waiting = (text: string) => duration(text, waitOf(text));

function duration(text: string, ms = durationOf(text)): number {
  if (ms === undefined || ms > DURATION_MS_MAX) throw new InvalidArgumentError('Expected a time like 200ms, 5s or 2m.');
  return ms;
}

function note(text: string): string {
  if (text.length > NOTE_LENGTH_MAX)
    throw new InvalidArgumentError(`A note has at most ${NOTE_LENGTH_MAX} characters.`);
  return text;
}
