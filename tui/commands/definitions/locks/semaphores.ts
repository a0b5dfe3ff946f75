/** The `sem` command, which shows, creates, acquires and releases semaphores. */
import { type Receipt, WAIT_MS } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { ACQUIRE_PERMITS_PARAMS, PERMIT_HOLDER } from '../../../../protocol/schema/services/semaphores.js';
import { outcomeOf } from '../../../connection/command-call.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { formatName } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';

export const SEMAPHORE_COMMANDS = {
  sem: defineCommand({
    section: 'locks',
    synonyms: ['semaphore', 'permits'],
    arguments: [
      { name: 'name', kind: 'semaphore', help: 'the semaphore name' },
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply (default: only show the semaphore)',
        optional: true,
        choices: {
          set: { help: 'create the semaphore with n permits, or change its limit; 0 deletes it', effect: 'changes' },
          acquire: { help: 'acquire n permits of the semaphore (default: 1)', effect: 'changes' },
          release: { help: 'release n permits of the semaphore (default: 1)', effect: 'changes' },
        },
      },
      {
        name: 'n',
        kind: 'permits',
        help: 'the number of semaphore permits to set, acquire or release',
        optional: true,
      },
    ],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long `acquire` waits for the permits (default: 30s)' }],
    supportsFence: true,
    effect: 'reads',
    returns: '{name, limit, free, held}',
    help: 'show, create, acquire or release a semaphore',
    details:
      'Permits are released when their session ends.\n`held`: after acquire and release, the permits that this session holds; otherwise the permits that all sessions hold.\n`limit`, `free`: the total number of permits, and the number that are available.',
    examples: ['sem pool set 3', 'sem pool acquire', 'sem pool acquire 2 --wait 0', 'sem pool release 2', 'sem pool'],
    format: 'record',
    async run({ arguments: { name, action, n }, flags }, call) {
      const wait_ms = action === 'acquire' ? (flags.wait ?? WAIT_MS) : 0;
      if (flags.wait !== undefined && action !== 'acquire')
        throw new ConcordError('USAGE', '--wait applies only to `sem <name> acquire`');
      const cluster = await call.cluster();
      const options = call.callOptions(call.node, wait_ms);
      const { owner } = call.locks.getLockContext(cluster);
      switch (action) {
        case 'set':
          if (n === undefined)
            throw new AdviceError(
              'USAGE',
              advice`missing the number of permits, as in ${suggest(`sem ${formatName(name)} set 3`)}`,
            );
          return toSemaphoreChangeOutcome(await cluster.command('sem.set', [name, n], options), name);
        case 'acquire': {
          const argument = ACQUIRE_PERMITS_PARAMS.toTuple({ owner, name, permits: n, wait_ms });
          const acquiring = cluster.command('sem.acquire', argument, { ...options, onError: call.onError });
          return toSemaphoreChangeOutcome(
            await call.withWaitNotice(`waiting for permits of semaphore ${name}`, wait_ms, acquiring),
            name,
          );
        }
        case 'release':
          return toSemaphoreChangeOutcome(await cluster.command('sem.release', [owner, name, n ?? 1], options), name);
        default:
          return toSemaphoreLookupOutcome(await cluster.read('sem.find', [name], options), name);
      }
    },
    successText: ({ name, limit, free }) => `${free} of ${limit} permits of ${name} are free`,
    canBlock: true,
  }),
} as const;

function toSemaphoreChangeOutcome(receipt: Receipt, name: string) {
  const [limit, free, held] = receipt.value as ResultOf<'sem.set' | 'sem.acquire' | 'sem.release'>;
  return outcomeOf(receipt, { name, limit, free, held });
}

function toSemaphoreLookupOutcome(receipt: Receipt, name: string) {
  const semaphore = receipt.value as ResultOf<'sem.find'>;
  if (semaphore === null)
    throw new ConcordError('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { details: { name } });
  const [limit, free, holders] = semaphore;
  // Either count of held permits can be too low: a limit can be lowered, and the list of holders can be truncated.
  const listedPermits = holders.map(PERMIT_HOLDER.toFields).reduce((sum, { permits }) => sum + permits, 0);
  return outcomeOf(receipt, { name, limit, free, held: Math.max(listedPermits, limit - free) });
}
