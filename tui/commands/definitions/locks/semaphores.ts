/** The commands that list, show, create, acquire and release semaphores. */

import { type CallResponse, WAIT_MS } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { ACQUIRE_PERMITS_PARAMS } from '../../../../protocol/schema/services/semaphores.js';
import { type CommandOutcome, outcomeOf } from '../../../connection/command-call.js';
import { formatRecord, formatTable, type TableRow } from '../../../format/table.js';
import { AdviceError, advice, suggest, suggestInShell } from '../../../syntax/advice.js';
import { formatName } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';
import { findSemaphore, listSemaphores } from './semaphore-pages.js';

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
          set: { help: 'store a limit of n permits, which overrides --limit; 0 deletes it', effect: 'changes' },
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
    flags: [
      { name: 'wait', kind: 'wait', help: 'how long `acquire` waits for the permits (default: 30s)' },
      {
        name: 'limit',
        kind: 'permits',
        help: 'the limit for `acquire`, if the semaphore has no stored limit (default: none)',
      },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: '{name, limit, free, held, holders, queue}',
    help: 'show, create, acquire or release a semaphore',
    details:
      'Permits are released when their session ends, so a single `concord sem <name> acquire` in a shell fails.\n`held`: after acquire and release, the permits that this session holds; otherwise the permits that all sessions hold.\n`limit`, `free`: the total number of permits, and the number that are available. Without a stored limit, `limit` is the highest that a holder has passed.\n`holders`, `queue`: only without an action. The holders, and the waiters in the order in which they are served, as {session, client, owner, permits, limit, age, host, pid}. `limit` is the one that the request has passed, and `age` is the time since the grant or request, in milliseconds. A waiter also has `left`, its remaining wait time.',
    examples: [
      'sem pool set 3',
      'sem pool acquire',
      'sem pool acquire 2 --wait 0',
      'sem pool release 2',
      'sem pool',
      'sem exports acquire --limit 2',
    ],
    format: { description: 'one line, a table of holders and a table of waiters', text: formatSemaphore },
    async run({ arguments: { name, action, n }, flags }, call): Promise<CommandOutcome<SemaphoreResult>> {
      const wait_ms = action === 'acquire' ? (flags.wait ?? WAIT_MS) : 0;
      for (const flag of ['wait', 'limit'] as const)
        if (flags[flag] !== undefined && action !== 'acquire')
          throw new ConcordError('USAGE', `--${flag} applies only to \`sem <name> acquire\``);
      if (flags.limit === 0) throw new ConcordError('USAGE', '--limit must be at least 1');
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
          const argument = ACQUIRE_PERMITS_PARAMS.toTuple({ owner, name, permits: n, wait_ms, limit: flags.limit });
          const acquiring = cluster.command('sem.acquire', argument, { ...options, onError: call.onError });
          return toSemaphoreChangeOutcome(
            await call.withWaitNotice(`waiting for permits of semaphore ${name}`, wait_ms, acquiring),
            name,
          );
        }
        case 'release':
          return toSemaphoreChangeOutcome(await cluster.command('sem.release', [owner, name, n ?? 1], options), name);
        default: {
          const { receipt, value } = await findSemaphore(cluster, name, options);
          return outcomeOf(receipt, value);
        }
      }
    },
    describeSessionEffect: ({ arguments: { action } }) =>
      action === 'acquire'
        ? advice`permits are released when their session ends. To run one program at a time, use a lock with ${suggestInShell('with-lock <lock> -- <program>')}`
        : action === 'release'
          ? 'only the session that holds permits can release them'
          : undefined,
    successText: ({ name, limit, free }) => `${free} of ${limit} permits of ${name} are free`,
    showsResultRows: true,
    canBlock: true,
  }),
  sems: defineCommand({
    section: 'locks',
    synonyms: ['semaphores'],
    arguments: [
      {
        name: 'glob',
        kind: 'glob',
        help: 'a glob for semaphore names, with * and ? (default: all semaphores)',
        optional: true,
      },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: '[{name, limit, free, held, stored, holders, queue, clients, waiting}]',
    help: 'list the semaphores that have a stored limit or holders',
    details:
      '`limit`, `free`, `held`: the total, available and held permits.\n`stored`: true if the limit is stored; otherwise `limit` is the highest that a holder has passed.\n`holders`, `queue`: the numbers of holders and of waiters.\n`clients`, `waiting`: the client names of the first few holders and waiters.',
    examples: ['sems', 'sems exports*'],
    format: 'rows',
    async run({ arguments: { glob = '*' } }, call) {
      const { receipt, value } = await listSemaphores(await call.cluster(), glob, call.callOptions(call.node));
      return outcomeOf(receipt, value);
    },
  }),
} as const;

function toSemaphoreChangeOutcome(receipt: CallResponse<ResultOf<'sem.set'>>, name: string) {
  const [limit, free, held] = receipt.value;
  return outcomeOf(receipt, { name, limit, free, held });
}

type SemaphoreResult = {
  readonly name: string;
  readonly limit: number;
  readonly free: number;
  readonly held: number;
  readonly holders?: readonly TableRow[];
  readonly queue?: readonly TableRow[];
};

/** The first line is the same for all actions, because scripts parse it. */
function formatSemaphore({ holders = [], queue = [], ...counts }: SemaphoreResult): string {
  const titledTable = (name: string, rows: readonly TableRow[]) => (rows.length === 0 ? [] : [name, formatTable(rows)]);
  return [formatRecord(counts), ...titledTable('holders', holders), ...titledTable('queue', queue)].join('\n');
}
