/** CLI commands for software bugs: comparing replicas, and skipping a log entry that stops them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError, isUnavailable } from '../../../../protocol/errors.js';
import { replicasOf } from '../../../../protocol/schema/cluster-reports.js';
import type { ComparisonResult } from '../../../../protocol/schema/node-state.js';
import { type CommandCall, type CommandOutcome, outcomeOf, resolveGroup } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { formatTable } from '../../../format/table.js';
import { fetchClusterStatus } from '../../../health/cluster-status.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { markPartial } from '../partial-results.js';

/** Default timeout for comparing one Raft group. It is long because a node hashes at most 16 MB/s. */
const COMPARE_TIMEOUT_MS = 600_000;
const POLL_INTERVAL_MS = 100;

export const INTEGRITY_COMMANDS = {
  compare: defineCommand({
    section: 'cluster',
    arguments: [
      {
        name: 'group',
        kind: 'group',
        help: 'compare only this Raft group; a queue name selects the shard that stores the queue (default: all groups)',
        optional: true,
      },
    ],
    effect: 'changes',
    returns: '[{group, result, index, compared, absent, differ, tables}]',
    help: 'check that the replicas of each Raft group are equal',
    details:
      'A follower whose state differs in two comparisons is rebuilt automatically; `health` shows the remaining differences.\n`result`: equal, differs, or unknown if fewer than two replicas were compared.\n`absent`: replicas that were down, stopped or busy.\n`differ`: replicas that disagree with the majority, or all replicas if there is no majority.\n`index`: the log index at which the replicas were compared.\n`tables`: the names of the state tables that differ.',
    failsIf: 'replicas differ, or a Raft group is unavailable',
    examples: ['compare', 'compare s0'],
    format: { description: 'a table of the groups that need attention, and a summary', text: formatComparison },
    async run({ arguments: { group } }, call) {
      const groups = group === undefined ? (await call.cluster()).groups : [await resolveGroup(group, call)];
      const result: ReplicaComparison[] = [];
      const unavailable: string[] = [];
      for (const item of groups) {
        try {
          // Wait the full timeout for a leader only once: other groups' elections have had the same time.
          result.push(await compareReplicas(item, unavailable.length === 0 ? call.timeout_ms : 0, call));
        } catch (error) {
          if (!isUnavailable(error) || unavailable.push(item) === groups.length) throw error;
          result.push({ group: item, result: 'unknown', index: 0, compared: [], absent: [], differ: [], tables: [] });
        }
      }
      const outcome: CommandOutcome<ReplicaComparison[]> = {
        result,
        ...(result.some((item) => item.result === 'differs') && { unwell: true }),
      };
      return markPartial(outcome, { groups: unavailable, nodes: [] });
    },
    successText: (result) => (result.every(isEqualAndComplete) ? formatComparison(result) : ''),
    screenResult: (result) => (result.every(isEqualAndComplete) ? result : { text: formatComparison(result) }),
  }),
  skip: defineCommand({
    section: 'cluster',
    arguments: [
      { name: 'group', kind: 'group', help: 'the Raft group that `health` reports as stopped' },
      { name: 'index', kind: 'index', help: 'the index of the log entry that threw an exception' },
    ],
    flags: [
      {
        name: 'force',
        kind: 'switch',
        help: 'skip the log entry even if a replica is down and may already have applied it',
      },
    ],
    effect: 'destroys',
    returns: '{group, index, term, operation, resumed}',
    help: 'skip a log entry that has stopped every replica',
    details:
      'Every replica durably records the entry as skipped and applies it as an INTERNAL error, so the entry has no effect. `skip` is rejected if a replica has already applied the entry.\n`resumed`: the replicas that have moved past the entry.\n`operation`: the operation in the skipped log entry.',
    failsIf: 'a replica has not resumed within --timeout',
    examples: ['skip s3 1042 --yes'],
    format: 'record',
    run: ({ arguments: { group, index }, flags }, call) => skipLogEntry(group, index, flags.force === true, call),
    successText: ({ group, index, operation, resumed }) =>
      advice`skipped entry ${index} (${operation}) of ${group}${resumed.length > 0 ? ` on ${formatList(resumed)}` : ''}: check ${suggest('health')}`,
  }),
} as const;

interface ReplicaComparison extends Pick<ComparisonResult, 'index' | 'compared' | 'absent' | 'tables'> {
  readonly group: string;
  readonly result: 'equal' | 'differs' | 'unknown';
  /** The nodes whose replicas disagree with the majority, or all compared nodes if there is no majority. */
  readonly differ: readonly string[];
}

async function compareReplicas(group: string, leaderWait_ms: number, call: CommandCall): Promise<ReplicaComparison> {
  const cluster = await call.cluster();
  const deadline = performance.now() + leaderWait_ms;
  for (;;) {
    const leader = cluster.leaderOf(group);
    const options = call.callOptions(leader, call.explicit_timeout_ms === undefined ? COMPARE_TIMEOUT_MS : 0);
    try {
      // Fail early, because the request would otherwise wait for a leader for the whole comparison timeout.
      if (!cluster.members.some(({ id, connected }) => id === leader && connected))
        throw new ConcordError('NO_LEADER', `${group} has no reachable leader`, { details: { group } });
      const { value } = await cluster.admin('compare', { group }, options);
      const { index, compared, absent, nodes: differ, tables } = value as ComparisonResult;
      const result = differ.length > 0 ? 'differs' : compared.length > 1 ? 'equal' : 'unknown';
      return { group, result, index, compared, absent, differ, tables };
    } catch (error) {
      const isElection = error instanceof ConcordError && ['NOT_LEADER', 'NO_LEADER'].includes(error.code);
      if (!isElection || performance.now() > deadline) throw error;
      await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
    }
  }
}

function isEqualAndComplete({ result, absent }: ReplicaComparison): boolean {
  return result === 'equal' && absent.length === 0;
}

function formatComparison(results: readonly ReplicaComparison[]): string {
  const equal = results.filter(({ result }) => result === 'equal').length;
  const absent = [...new Set(results.flatMap((item) => (item.result === 'equal' ? item.absent : [])))];
  const [only] = results;
  const scope = equal === 1 && results.length === 1 ? only?.group : `${equal} of ${pluralize(results.length, 'group')}`;
  const summary = `replicas are equal in ${scope}${absent.length > 0 ? `, not counting ${formatList(absent)}` : ''}`;
  return results.every(isEqualAndComplete)
    ? summary
    : `${formatTable(results.filter((item) => !isEqualAndComplete(item)))}\n${summary}`;
}

interface SkipResult {
  readonly group: string;
  readonly index: number;
  readonly term: number;
  readonly operation: string;
  readonly resumed: readonly string[];
}

async function skipLogEntry(
  group: string,
  index: number,
  force: boolean,
  call: CommandCall,
): Promise<CommandOutcome<SkipResult>> {
  // Do not accept a queue name for its shard here, because a typo must not skip an entry of the wrong group.
  const { groups } = await call.groups();
  if (!groups.includes(group))
    throw new AdviceError(
      'NO_SUCH_GROUP',
      advice`there is no Raft group ${group}: ${suggest('health')} names the stopped groups`,
      {
        details: { group },
      },
    );
  const stopped = replicasOf(await fetchClusterStatus(call), group).filter(
    ({ state }) => state.stopped?.cause === 'entry',
  );
  const node = stopped.find(({ state }) => state.stopped?.index === index)?.id;
  if (node === undefined) {
    const stoppedIndex = stopped[0]?.state.stopped?.index;
    const reason =
      stoppedIndex === undefined
        ? 'no log entry is blocking this Raft group (the entry may already have been skipped)'
        : `the group is stopped at entry ${stoppedIndex}`;
    throw new AdviceError(
      'INVALID',
      advice`cannot skip entry ${index} of ${group}: ${reason}; see ${suggest('health')}`,
    );
  }
  const receipt = await (await call.cluster()).admin('skip', { group, index, force }, call.callOptions(node));
  const deadline = performance.now() + call.timeout_ms;
  for (;;) {
    const replicas = replicasOf(await fetchClusterStatus(call), group);
    const resumed = replicas.filter(({ state }) => state.applied >= index).map(({ id }) => id);
    const outcome = outcomeOf(receipt, { ...(receipt.value as Omit<SkipResult, 'resumed'>), resumed });
    const waiting = replicas.map(({ id }) => id).filter((id) => !resumed.includes(id));
    if (waiting.length === 0) return outcome;
    if (performance.now() > deadline)
      return {
        ...outcome,
        unwell: true,
        notes: [`the skip is recorded, but ${formatList(waiting)} did not resume in time`],
      };
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}
