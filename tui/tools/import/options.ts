/** The command line of `concord import`. */
import { Argument, Command } from 'commander';
import { addGlobalOptions } from '../../config/global-options.js';

export interface ImportOptions {
  readonly prefix?: string;
  readonly queue?: readonly string[];
  readonly dryRun?: boolean;
}

const DETAILS = `
Run it in the application's directory, because it uses the bullmq (5 or 6) and
ioredis that are installed there. REDIS_PASSWORD can hold the password, and
NODE_EXTRA_CA_CERTS can name the CA file for rediss://.

The import only reads Redis, and holds the jobs in memory. It pauses the Concord
queues, copies everything except completed jobs, and compares both sides. If
they agree, it resumes the Concord queues that it has paused. A generated id
such as 17 becomes redis-17. A repeated import copies only what is missing.`;

export function createImportCommand(): Command {
  const command = new Command('import')
    .description('copy paused BullMQ queues from Redis')
    .addArgument(new Argument('<library>', 'the library that wrote the queues').choices(['bullmq']))
    .argument('<url>', 'redis[s]://[user:password@]host[:port][/db]')
    .option('--prefix <prefix>', "BullMQ's option prefix (default: bull)")
    .option(
      '--queue <name>',
      'copy this queue; can be repeated (default: all queues of the prefix)',
      (name: string, names: string[] = []) => [...names, name],
    )
    .option('--dry-run', 'check the Redis queues, without connecting to Concord')
    .addHelpText('after', DETAILS);
  return addGlobalOptions(command);
}

export const redactRedisUrls = (text: string) => text.replace(/(rediss?:\/\/).*@/gi, '$1');
