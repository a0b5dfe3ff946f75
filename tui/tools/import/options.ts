/** The command lines of `concord import` and `concord export`. */
import { Argument, Command } from 'commander';
import { addGlobalOptions } from '../../config/global-options.js';
import type { Verb } from './queue-ends.js';

export interface CopyOptions {
  readonly prefix?: string;
  readonly queue?: readonly string[];
  readonly dryRun?: boolean;
  readonly prepare?: boolean;
  readonly replace?: boolean;
  readonly yes?: boolean;
}

export function createCopyCommand(verb: Verb): Command {
  const [source, target] = verb === 'import' ? ['Redis', 'Concord'] : ['Concord', 'Redis'];
  const details = `
Run it in the application's directory, because it uses the bullmq and ioredis
that are installed there. REDIS_PASSWORD can hold the password, and
NODE_EXTRA_CA_CERTS can name the CA file for rediss://.

Run it with --prepare, restart the application on ${target}, and run it again
without --prepare. It copies the jobs of all states with their ids, and compares
both sides. If they agree, it resumes the ${target} queues that it has paused.
It holds the jobs in memory. A repeated ${verb} copies only what is missing.`;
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
    .option(
      '--prepare',
      `reserve the job ids on ${target}, pause both sides and wait for the active jobs, without copying`,
    )
    .option('--replace', `delete the jobs that ${target} still has from before the move to ${source}`)
    .option('--yes', 'confirm --replace')
    .addHelpText('after', details);
  return addGlobalOptions(command);
}

export const redactRedisUrls = (text: string) => text.replace(/(rediss?:\/\/).*@/gi, '$1');
