/** The command `why`, which explains a queue or a job that is not running. */
import type { Diagnosis, Explanation } from '../../../../protocol/client/types.js';
import { runWithReceipt } from '../../../connection/command-call.js';
import type { CommandPlace } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { toShellCommand } from '../../../syntax/shell-command.js';
import { fetchClientNames } from '../cluster/list-sessions.js';
import { defineCommand } from '../define-command.js';
import { JOB_ID_ARGUMENT, JOB_SELECTION_FLAGS, toJobReference } from './job-selection.js';

type WhyResult = ReturnType<typeof toResult>;

export const WHY_COMMANDS = {
  why: defineCommand({
    section: 'queue',
    synonyms: ['stuck'],
    arguments: [
      { name: 'queue', kind: 'queue', help: 'the queue name' },
      { ...JOB_ID_ARGUMENT, help: 'the ID of the job to explain (default: explain the queue)', optional: true },
    ],
    flags: JOB_SELECTION_FLAGS,
    effect: 'reads',
    returns: '{queue, id, cause, scope, message, command, shellCommand, until, blocker, worker, others}',
    help: 'explain why a queue or a job is not running',
    details:
      '`id`: the job that was selected, or that represents the queue, or null.\n`cause`: restoring, paused, rate, concurrency, disk-full, no-workers, busy, delayed, retry, sleeping, quarantined, group, unique, children, ready, running (in flight, possibly prefetched), stalled, dead, completed, empty or unknown.\n`scope`: what the cause applies to: queue, group, partition or job.\n`message`: the cause as a sentence.\n`command`, `shellCommand`: the command that removes the cause, for the prompt and for a shell, or null if none is advisable. Only a selected job gets a command that ends a timed wait.\n`until`: milliseconds until the cause ends without intervention, or null.\n`blocker`: the {queue, id} of the job that must end first, or null.\n`worker`: the {session, client} that received the job, or null.\n`others`: the further causes that hold, in an order in which they can be removed.',
    examples: ['why jobs', 'why jobs 17', 'why jobs --key order-7'],
    format: {
      description: 'one line per cause, each followed by its advised command, if any',
      text: (result: WhyResult, place: CommandPlace) =>
        formatResult(result, (command) => toShellCommand(command, place.clusterOptions)),
    },
    async run({ arguments: { queue, id }, flags }, call) {
      const job = toJobReference(id, flags);
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.queue(queue).why(job, options),
      );
      const client = entry.worker === null ? undefined : (await fetchClientNames(call)).get(entry.worker);
      return toOutcome(toResult(entry, client ?? null));
    },
    screenResult: (result) => ({ text: formatResult(result, (command) => command) }),
  }),
} as const;

function toResult(diagnosis: Diagnosis, client: string | null) {
  const { queue, id, worker: session, others } = diagnosis;
  const worker = session === null ? null : { session, client };
  return { queue, id, ...toCauseFields(diagnosis), worker, others: others.map(toCauseFields) };
}

function toCauseFields({ cause, scope, message, command, until_ms, blocker }: Explanation) {
  return { cause, scope, message, command, shellCommand: command && toShellCommand(command), until: until_ms, blocker };
}

function formatResult(result: WhyResult, formatCommand: (command: string) => string): string {
  const { worker, others } = result;
  const lines = [result, ...others].flatMap(({ cause, message, command }) => [
    `${cause}: ${message}`,
    ...(command === null ? [] : [`  ${formatCommand(command)}`]),
  ]);
  if (worker !== null)
    lines.push(`worker: session ${worker.session}${worker.client === null ? '' : ` (${formatValue(worker.client)})`}`);
  return lines.join('\n');
}
