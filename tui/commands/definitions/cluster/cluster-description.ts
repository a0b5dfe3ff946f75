/** Describes a test cluster for the output of a failed test, with what the CLI's commands return. */
import { ConcordError } from '../../../../protocol/errors.js';
import { lockModeWord } from '../../../../protocol/schema/services/locks.js';
import { redactSecrets } from '../../../../protocol/secrets/secret-text.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { truncate } from '../../../format/format.js';
import { formatRoundedDuration } from '../../../format/table.js';
import { formatLogLine } from '../../../health/log-view.js';
import { readNodeLogs } from '../../../health/node-logs.js';
import { withTimeout } from '../../../platform/control-flow.js';
import type { LocalNode } from '../../../supervisor/types.js';
import { escapeHidden, formatName, formatValue } from '../../../syntax/format-value.js';
import { formatList } from '../../../syntax/names.js';
import { findLock, listLocks } from '../locks/lock-pages.js';
import { toLockRow } from '../locks/locks.js';
import { listSemaphores } from '../locks/semaphore-pages.js';
import { peekMessages } from '../queues/messages.js';
import { listQueues } from '../queues/queue-rows.js';
import { awaitHealth } from './health-check.js';
import { fetchClientNames } from './list-sessions.js';

/** A request outlasts an election, and a section the two requests that it makes in a row. */
const REQUEST_TIMEOUT_MS = 2500;
const SECTION_TIMEOUT_MS = 6000;
/** The number of problems, queues, locks, semaphores and queues with dead letters that are shown. */
const ITEMS_MAX = 8;
const DEAD_LETTERS_PER_QUEUE = 3;
const EVENTS_MAX = 10;
const LINE_LENGTH_MAX = 240;
const VALUE_LENGTH_MAX = 80;

/** Runs `read` with a client whose requests have this timeout. */
type RunCommand = <T>(read: (call: CommandCall) => Promise<T>, timeout_ms: number) => Promise<T>;
type QueueListing = Awaited<ReturnType<typeof listQueues>>;

/** Never fails because of the cluster's state: a section that cannot be read has the reason instead. */
export async function describeCluster(nodes: readonly LocalNode[], runCommand: RunCommand): Promise<string> {
  const events = readEvents(nodes);
  const read = (call: CommandCall) => {
    const queues = listQueues('*', call);
    return Promise.all([
      formatSection('health', readHealth(call)),
      formatSection(
        'queues with unfinished jobs',
        queues.then((listing) => readQueues(listing, call)),
      ),
      formatSection(
        'locks and semaphores',
        Promise.all([readLocks(call), readSemaphores(call)]).then((both) => both.flat()),
      ),
      formatSection(
        'latest dead letters',
        queues.then((listing) => readDeadLetters(listing, call)),
      ),
    ]);
  };
  const sections = await runCommand(read, REQUEST_TIMEOUT_MS).catch(async (error: unknown) => {
    if (!(error instanceof ConcordError) || error.code === 'CLOSED') throw error;
    const states = nodes.map(({ id, state, reason }) => `${id}: ${state}${reason && `, ${reason}`}`);
    return [await formatSection('health', [error.message, ...states])];
  });
  return [...sections, await formatSection('latest node events', events)].join('\n');
}

async function formatSection(title: string, reading: Promise<string[]> | string[]): Promise<string> {
  const lines = await withTimeout(Promise.resolve(reading).catch(describeFailure), SECTION_TIMEOUT_MS, () => [
    `unknown: no response within ${SECTION_TIMEOUT_MS / 1000} s`,
  ]);
  const shown = lines.map((line) => truncate(escapeHidden(redactSecrets(line)), LINE_LENGTH_MAX, '...'));
  return shown.length <= 1 ? `${title}: ${shown[0] ?? 'none'}` : [`${title}:`, ...shown].join('\n  ');
}

function describeFailure(error: unknown): string[] {
  return [`unknown: ${error instanceof Error ? error.message : error}`];
}

/** Describes the first items, and counts the others. An item that cannot be read does not hide the others. */
async function describeFirst<T>(
  items: readonly T[],
  describe: (item: T) => Promise<string[]> | string[],
): Promise<string[]> {
  const shown = items.slice(0, ITEMS_MAX).map((item) => Promise.try(describe, item).catch(describeFailure));
  return [
    ...(await Promise.all(shown)).flat(),
    ...(items.length > ITEMS_MAX ? [`and ${items.length - ITEMS_MAX} more`] : []),
  ];
}

async function readHealth(call: CommandCall): Promise<string[]> {
  const { problems } = await awaitHealth({}, call);
  return problems.length === 0 ? ['healthy'] : describeFirst(problems, (problem) => [problem]);
}

async function readQueues(listing: QueueListing, call: CommandCall): Promise<string[]> {
  const queues = listing.result
    .filter(({ ready, delayed, blocked, taken }) => ready + delayed + blocked + taken > 0)
    .toSorted((a, b) => b.ready - a.ready);
  const lines = await describeFirst(queues, async ({ queue, ready, delayed, blocked, taken, workers }) => {
    const counts = Object.entries({ ready, delayed, blocked, 'in flight': taken }).filter(([, count]) => count > 0);
    const causes = await readCauses(queue, call).catch(describeFailure);
    return [
      `${formatName(queue)}: ${counts.map(([state, count]) => `${count} ${state}`).join(', ')}; workers: ${workers}`,
      ...causes.map((cause) => `  ${cause}`),
    ];
  });
  return [...lines, ...describeMissingShards(listing)];
}

async function readCauses(queue: string, call: CommandCall): Promise<string[]> {
  const result = await (await call.cluster()).queue(queue).why(undefined, call.callOptions(undefined));
  const causes = [result, ...result.others].map(({ cause, message }) => `${cause}: ${message}`);
  if (result.worker === null) return causes;
  const client = (await fetchClientNames(call)).get(result.worker) ?? null;
  return [...causes, `worker: ${nameClient({ client, session: result.worker })}`];
}

async function readDeadLetters(listing: QueueListing, call: CommandCall): Promise<string[]> {
  const queues = listing.result.filter(({ dead }) => dead > 0);
  const lines = await describeFirst(queues, async ({ queue, dead }) => {
    const { result } = await peekMessages(queue, { state: 'dead', n: DEAD_LETTERS_PER_QUEUE, reverse: true }, call);
    const letters = (result ?? []).map(
      ({ id, body, reason }) =>
        `  job ${id} ${truncate(formatValue(body), VALUE_LENGTH_MAX, '...')}: ${reason ?? 'no reason'}`,
    );
    return [`${formatName(queue)}: ${dead} dead`, ...letters];
  });
  return [...lines, ...describeMissingShards(listing)];
}

function describeMissingShards({ unavailable }: QueueListing): string[] {
  return unavailable === undefined ? [] : [`unknown for the queues of ${formatList(unavailable.groups)}: no response`];
}

async function readLocks(call: CommandCall): Promise<string[]> {
  const cluster = await call.cluster();
  const { value } = await listLocks(cluster, '*', 0, call.callOptions(undefined));
  return describeFirst(
    value.map(toLockRow).toSorted((a, b) => b.queue - a.queue),
    async ({ lock }) => {
      const {
        holders = [],
        queue = [],
        delay_ms,
      } = (await findLock(cluster, lock, call.callOptions(undefined))).value ?? {};
      const nameParties = (parties: typeof holders | typeof queue) =>
        formatList(
          parties.map(
            (party) => `${nameClient(party)} (${lockModeWord(party.mode)}, ${formatRoundedDuration(party.age)})`,
          ),
        );
      const state = holders.length > 0 ? `held by ${nameParties(holders)}` : 'not held';
      return [
        `lock ${formatName(lock)}: ${state}${delay_ms ? `, blocked for ${formatRoundedDuration(delay_ms)}` : ''}`,
        ...(queue.length === 0 ? [] : [`  awaited by ${nameParties(queue)}`]),
      ];
    },
  );
}

async function readSemaphores(call: CommandCall): Promise<string[]> {
  const { value } = await listSemaphores(await call.cluster(), '*', call.callOptions(undefined));
  const used = value.filter(({ held, queue }) => held + queue > 0).toSorted((a, b) => b.queue - a.queue);
  return describeFirst(used, ({ name, held, limit, clients, waiting }) => [
    `semaphore ${formatName(name)}: ${held} of ${limit} permits held by ${formatList(clients.map(formatName)) || 'no client'}`,
    ...(waiting.length === 0 ? [] : [`  awaited by ${formatList(waiting.map(formatName))}`]),
  ]);
}

function nameClient({ client, session }: { readonly client: string | null; readonly session: number }): string {
  return client ? formatName(client) : `session ${session}`;
}

async function readEvents(nodes: readonly LocalNode[]): Promise<string[]> {
  // Each election is logged by every replica, so only the winner's line is shown.
  const isRoutine = (text: string) => /^(audit|role(?!.* role=leader\b)) /.test(text);
  const lines = (await readNodeLogs(nodes, null)).filter(({ text }) => !isRoutine(text));
  return lines.slice(-EVENTS_MAX).map(formatLogLine);
}
