/** The command lines of `concord import` and `concord export`. */
import { Argument, Command, Option } from 'commander';
import { addGlobalOptions, parseTimeout } from '../config/global-options.js';
import type { CommandPlace } from '../syntax/advice.js';
import { joinShellWords } from '../syntax/shell-command.js';
import type { Verb } from './queue-ends.js';

export interface CopyOptions {
  readonly prefix?: string;
  readonly queue?: readonly string[];
  readonly dryRun?: boolean;
  readonly prepare?: boolean;
  readonly replace?: boolean;
  readonly yes?: boolean;
  readonly keep?: boolean;
  readonly cancel?: boolean;
  /** In milliseconds. */
  readonly wait?: number;
  /** Ends the step even while a server does not respond. */
  readonly interruption?: AbortSignal;
  readonly place?: CommandPlace;
}

export const ACTIVE_WAIT_MS = 30_000;

export function createCopyCommand(verb: Verb): Command {
  const [source, target] = verb === 'import' ? ['Redis', 'Concord'] : ['Concord', 'Redis'];
  const details = `
Run it in the application's directory, because it uses the bullmq and ioredis
that are installed there. REDIS_PASSWORD can hold the password, and
NODE_EXTRA_CA_CERTS can name the CA file for rediss://.

Run it with --prepare, which pauses both sides and copies the jobs of all states
with their ids. Once no process uses ${source}, run it again without --prepare. That
copies what has changed, and resumes the ${target} queues if both sides agree.
Every step can be repeated. It holds the jobs of both sides in memory, without
their large data and results.`;
  const command = new Command(verb)
    .description(verb === 'import' ? 'copy paused BullMQ queues from Redis' : 'copy paused BullMQ queues to Redis')
    .addArgument(new Argument('<library>', 'the library that wrote the queues').choices(['bullmq']))
    .argument('<url>', 'redis[s]://[user:password@]host[:port][/db]')
    .option('--prefix <prefix>', "BullMQ's option prefix (default: bull)")
    .option(
      '--queue <name>',
      'copy this queue; can be repeated (default: all queues of the prefix)',
      (name: string, names: string[] = []) => [...names, name],
    )
    .option('--dry-run', `check the ${source} queues against the limits of ${target}, and change nothing`)
    .option('--prepare', 'pause both sides, wait for the active jobs and copy the jobs, without resuming a queue')
    .option(
      '--wait <duration>',
      `how long --prepare waits for the active jobs (default: ${ACTIVE_WAIT_MS / 1000}s)`,
      parseTimeout,
    )
    .addOption(
      new Option('--cancel', `undo --prepare, and resume the ${source} queues`).conflicts(['prepare', 'dryRun']),
    )
    .option(
      '--keep',
      `keep the jobs of ${target} as they are, if the ${verb} cannot determine which side is current, even with --replace`,
    )
    .option('--replace', `replace the jobs that an earlier move has left on ${target}`)
    .option('--yes', 'confirm --replace')
    .addHelpText('after', details);
  return addGlobalOptions(command);
}

export const redactRedisUrls = (text: string) => text.replace(/(rediss?:\/\/).*@/gi, '$1');

/** Returns a command line without the URL's password. `flags` selects the step (default: that of `options`). */
export function formatCopyCommand(verb: Verb, url: string, options: CopyOptions, flags?: readonly string[]): string {
  const { prefix, queue = [], dryRun, prepare, cancel, keep, replace, yes, wait } = options;
  const toFlags = (values: object) => Object.entries(values).flatMap(([name, isSet]) => (isSet ? [`--${name}`] : []));
  const isSameStep = flags === undefined || flags.includes('--prepare');
  const words = joinShellWords([
    ...(prefix === undefined ? [] : ['--prefix', prefix]),
    ...queue.flatMap((name) => ['--queue', name]),
    ...new Set([
      ...(flags ?? toFlags({ 'dry-run': dryRun, prepare, cancel })),
      ...(isSameStep ? toFlags({ keep, replace, yes }) : []),
    ]),
    ...(isSameStep && wait !== undefined && !flags?.includes('--wait') ? ['--wait', `${wait}ms`] : []),
  ]);
  const shownUrl = url === process.env['REDIS_URL'] ? '"$REDIS_URL"' : joinShellWords([withoutPassword(url)]);
  return `${verb} bullmq ${shownUrl} ${words}`.trim();
}

/** An invalid URL can have its password anywhere. */
function withoutPassword(url: string): string {
  const [, scheme, user, address] = /^(rediss?:\/\/)(?:([^:@]*)(?::.*)?@)?([^@/?#]+(?:\/\d*)?)$/.exec(url) ?? [];
  return scheme && URL.canParse(url) ? `${scheme}${user ? `${user}@` : ''}${address}` : '<url>';
}
