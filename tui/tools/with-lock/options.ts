/** The subcommand `concord with-lock` and its options. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { type LockMode, WAIT_MS } from '../../../protocol/client/index.js';
import { discountClockDrift } from '../../../protocol/platform/clock.js';
import { findLockMode, LOCK_MODE_RULE, LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { addGlobalOptions } from '../../config/global-options.js';
import { DURATION_MS_MAX, formatWholeDays, WAIT_MS_MAX } from '../../syntax/limits.js';
import { LOCK_MODE_HELP } from '../../syntax/locks.js';
import { NEVER, parseDuration } from '../../syntax/value.js';

const NOTE_LENGTH_MAX = LOCK_SERVICE.limits.note_length_max.value;

/** The options that are specific to `with-lock`. All times are in ms. */
export interface WithLockOptions {
  readonly mode: LockMode;
  /** How long to wait for the lock; 0 fails immediately if it is held. */
  readonly wait: number;
  /** Time after which the program is terminated; 0 for no limit. */
  readonly hold: number;
  /** How long the lock stays unavailable to other sessions after this session has ended. Default: see `toLockTimes`. */
  readonly delay?: number;
  /** How long the lock stays unavailable after its grant, even if the program exits earlier. */
  readonly minHold: number;
  /** The exit code if the lock is unavailable. */
  readonly conflictExitCode: number;
  readonly note: string;
  /** Time between SIGTERM and SIGKILL if the lock is lost. */
  readonly killAfter: number;
}

export const WITH_LOCK_DEFAULTS: WithLockOptions = {
  mode: 'x',
  wait: WAIT_MS,
  hold: 0,
  minHold: 0,
  conflictExitCode: 1,
  note: '',
  killAfter: 10_000,
};

/** Time for a late timer, and to find and kill the program's processes. */
const STOP_MARGIN_MS = 1000;

/**
 * Returns the times for the cluster, which outlast the program's SIGKILL even if the cluster's clock is faster. In a
 * partition, the program gets SIGTERM only just before the session can expire, so the lock delay must cover the grace.
 */
export function toLockTimes({ hold, delay, killAfter }: WithLockOptions): { hold_ms: number; delay_ms: number } {
  const untilKilled_ms = (sigterm_ms: number) =>
    Math.min(Math.ceil((sigterm_ms + killAfter + STOP_MARGIN_MS) / discountClockDrift(1)), DURATION_MS_MAX);
  return {
    hold_ms: hold === 0 ? Number.POSITIVE_INFINITY : untilKilled_ms(hold),
    delay_ms: delay ?? untilKilled_ms(0),
  };
}

/** Requires `--` directly before the program, so that no word of the program is read as the lock or as an option. */
class WithLockCommand extends Command {
  override parseOptions(argv: string[]): { operands: string[]; unknown: string[] } {
    const dashesIndex = argv.indexOf('--');
    const { operands, unknown } = super.parseOptions(dashesIndex === -1 ? argv : argv.slice(0, dashesIndex));
    if (unknown.includes('--help') || unknown.includes('-h')) return { operands, unknown };
    const [lock = ''] = operands;
    const usage = `usage: concord with-lock ${this.usage()}`;
    if (dashesIndex === -1 || operands.length > 1)
      this.error(`error: put -- between the lock and the program; ${usage}`);
    if (unknown.length > 0) return { operands, unknown };
    if (lock === '') this.error(`error: missing the name of the lock before --; ${usage}`);
    return { operands: [lock, ...argv.slice(dashesIndex + 1)], unknown };
  }
}

export function createWithLockCommand(): Command {
  const mode = new Option('--mode <mode>', 'the lock mode, or its letter x, u or s (default: exclusive)');
  const command = new WithLockCommand('with-lock')
    .description('run a program while holding a lock')
    .usage('[options] <lock> -- <program...>')
    .argument('<lock>', 'the name of the lock')
    .argument('<program...>', 'the program to run and its arguments, after --')
    // The choices are what help and shell completion offer. The parser also accepts their letters.
    .addOption(mode.choices(Object.keys(LOCK_MODE_HELP)).argParser(parseMode))
    .option(
      '--wait <time>',
      'how long to wait for the lock; 0 fails immediately if it is held (default: 30s)',
      parseWait,
    )
    .option(
      '--hold <time>',
      'terminate the program after this time, and release the lock once it has exited (default: never)',
      parseHold,
    )
    .option(
      '--delay <time>',
      'how long the lock stays unavailable to others if it is revoked, or with-lock dies or is cut off (default: just over --kill-after)',
      parseDurationOption,
    )
    .option(
      '--min-hold <time>',
      'keep the lock unavailable for this long after its grant, even if the program exits earlier (default: 0)',
      parseDurationOption,
    )
    .option(
      '-E, --conflict-exit-code <code>',
      'the exit code if the lock is still unavailable after --wait; 0 also suppresses the error (default: 1)',
      parseExitCode,
    )
    .option('--note <text>', 'text to show with the holder in `concord lock`', parseNote)
    .option('--kill-after <time>', 'time between SIGTERM and SIGKILL if the lock is lost (default: 10s)', parseWait)
    .addHelpText('after', `\n${WITH_LOCK_HELP}`);
  return addGlobalOptions(command);
}

const WITH_LOCK_HELP = [
  'The program receives CONCORD_FENCE (lock:token), CONCORD_LOCK and CONCORD_TOKEN',
  'in its environment. Pass CONCORD_FENCE to the resource that the lock protects:',
  'only fencing stops a holder that has lost the lock and not yet noticed.',
  'The program also inherits the cluster, in CONCORD_CONNECT and CONCORD_NODES.',
  'CONCORD_SECRET or CONCORD_SECRET_FILE stays in its environment, but the secret',
  'of --secret-file is not passed on.',
  '',
  'Signals are forwarded to the program and its descendants. The lock is released',
  'when the program exits. If the lock is lost, these processes get SIGTERM, and',
  'SIGKILL after --kill-after, or earlier if a shorter --delay is about to end.',
  'If with-lock is killed or stays stopped, a watchdog process terminates them,',
  'and sends SIGKILL before the lock can go to another holder.',
  '',
  "Exit codes: the program's own, or 128+n if signal n ended it; 1 with LOCK_LOST",
  'on stderr if the lock was lost or --hold expired; 126 if the program cannot be',
  'run; 127 if it is not found. If the program was not started: 1 lock not',
  'acquired, 2 usage error, 3 cluster unreachable, 130 interrupted.',
].join('\n');

// Commander passes an option's previous value as a second argument, which these parsers must ignore.
const parseWait = (text: string) => readDuration(text, WAIT_MS_MAX);
const parseDurationOption = (text: string) => readDuration(text, DURATION_MS_MAX);

function readDuration(text: string, max_ms: number): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new InvalidArgumentError('Expected a duration such as 200ms, 5s or 2m.');
  if (ms > max_ms) throw new InvalidArgumentError(`Expected at most ${formatWholeDays(max_ms)}.`);
  return ms;
}

function parseHold(text: string): number {
  if (text === NEVER) return 0;
  const ms = parseDurationOption(text);
  if (ms === 0) throw new InvalidArgumentError(`Expected more than 0. For no time limit, use ${NEVER}.`);
  return ms;
}

function parseExitCode(text: string): number {
  if (!/^\d{1,3}$/.test(text) || Number(text) > 255)
    throw new InvalidArgumentError('Expected an exit code from 0 to 255.');
  return Number(text);
}

function parseMode(text: string): LockMode {
  const mode = findLockMode(text);
  if (mode === undefined) throw new InvalidArgumentError(`${LOCK_MODE_RULE.replace(/^t/, 'T')}.`);
  return mode;
}

function parseNote(text: string): string {
  if (text.length > NOTE_LENGTH_MAX)
    throw new InvalidArgumentError(`A note can have at most ${NOTE_LENGTH_MAX} characters.`);
  return text;
}
