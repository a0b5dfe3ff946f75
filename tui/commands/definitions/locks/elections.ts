/** CLI commands for leader elections. They use the CLI's lock owner, so a lost leadership is reported as a lost lock. */
import { encodeCandidateValue } from '../../../../protocol/client/locks/election-value.js';
import { readLockPage } from '../../../../protocol/client/locks/lock-details.js';
import type { ElectionLeader } from '../../../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { type CommandOutcome, runAsOutcome } from '../../../connection/command-call.js';
import { formatTableOrNone } from '../../../format/table.js';
import { AdviceError, advice, suggest, suggestInShell } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { WAIT_MS_MAX } from '../../../syntax/limits.js';
import { joinShellWords } from '../../../syntax/shell-command.js';
import { defineCommand } from '../define-command.js';
import { followRows } from '../follow-rows.js';
import { describeTokens } from './fence-text.js';
import { withWaitPosition } from './lock-wait-progress.js';

const ELECTION_ARGUMENT = { name: 'election', kind: 'lock', help: 'the election name' } as const;
const LEADER_FIELDS = 'election, value, token, client';
const FIELDS_HELP =
  "`value`: the value with which the leader campaigned.\n`token`: the leader's fencing token.\n`client`: the name of the leader's client.";

type LeaderRow = ReturnType<typeof toLeaderRow>;

export const ELECTION_COMMANDS = {
  election: defineCommand({
    section: 'locks',
    arguments: [ELECTION_ARGUMENT],
    supportsFence: true,
    effect: 'reads',
    returns: `{${LEADER_FIELDS}, host, pid, age}`,
    help: "show the leader of an application's election",
    details: `If the election has no leader, the result is null and the JSON reply has "found": false. An election is the lock with the same name: \`lock\` lists the waiting candidates, and \`revoke\` deposes the leader. For the leaders of Raft groups, use \`groups\`.\n${FIELDS_HELP}\n\`host\`, \`pid\`, \`age\`: the leader's host name and process ID, and how long it has led, in milliseconds.`,
    examples: ['election scheduler'],
    format: 'record',
    async run({ arguments: { election } }, call) {
      const cluster = await call.cluster();
      const outcome = await runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (options) => {
        const leader = await cluster.election(election).leader(options);
        if (leader === undefined) return null;
        const { value: lock } = await readLockPage(
          (name, argument) => cluster.read(name, argument, options),
          [election],
        );
        // The leader can have changed between the two reads.
        const { host = null, pid = null, age = null } = (lock?.token === leader.token && lock.holders[0]) || {};
        return { ...toLeaderRow(election, leader), host, pid, age };
      });
      return outcome.result === null ? { ...outcome, found: false } : outcome;
    },
    notFoundText: ({ arguments: { election } }) => `election ${election} has no leader`,
    printsSummary: true,
  }),
  observe: defineCommand({
    section: 'locks',
    arguments: [ELECTION_ARGUMENT],
    flags: [
      { name: 'n', kind: 'count', help: 'stop after this many results (default: no limit; 20 in the TUI)' },
      { name: 'wait', kind: 'wait', help: 'stop after this time (default: no limit; 10s for one reply)' },
    ],
    effect: 'reads',
    returnsStoredData: true,
    returns: `[{${LEADER_FIELDS}}]`,
    help: "follow the leader of an application's election",
    details: `Prints the current leader and then each change as one line of JSON, until Ctrl-C. With --json, in the TUI and in a batch file, the command instead returns the leaders as one reply. While the election has no leader, all fields except the election name are null.\n${FIELDS_HELP}`,
    examples: ['observe scheduler', 'observe scheduler --n 2 --wait 1m'],
    format: {
      description: 'one line of JSON per leader, or a table for one reply',
      text: (rows: LeaderRow[] | null) => (rows === null ? '' : formatTableOrNone(rows)),
    },
    async run({ arguments: { election }, flags }, call): Promise<CommandOutcome<LeaderRow[] | null>> {
      const cluster = await call.cluster();
      const { signal } = call.callOptions(undefined);
      await using leaders = cluster.election(election).observe({ onError: call.onError, ...(signal && { signal }) });
      await leaders.ready;
      call.reportProgress(`following the leader of election ${election}`);
      const result = await followRows(leaders, (leader) => toLeaderRow(election, leader), flags, call);
      return { result, group: COORDINATION_GROUP };
    },
    canBlock: true,
  }),
  campaign: defineCommand({
    section: 'locks',
    arguments: [
      ELECTION_ARGUMENT,
      { name: 'value', kind: 'value', help: 'the value that observers see, of up to 255 characters as JSON' },
    ],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long to wait for other leaders (default: no limit)' }],
    supportsFence: true,
    effect: 'changes',
    returns: `{${LEADER_FIELDS}}`,
    help: 'wait until this session is the leader of an election',
    details: `The session leads until \`resign\`, or until it ends, so a single \`concord campaign\` in a shell fails. To lead while a program runs, use \`concord with-lock <election> --note <value> -- <program>\`.\n${FIELDS_HELP}`,
    examples: ['campaign scheduler host-1', 'campaign scheduler {port: 8080} --wait 5s'],
    format: 'record',
    async run({ arguments: { election, value }, flags: { wait: wait_ms = WAIT_MS_MAX } }, call) {
      const note = encodeCandidateValue(value);
      const cluster = await call.cluster();
      // A reentrant acquisition would succeed without changing the value.
      if (call.locks.holdCount(election) > 0)
        throw new AdviceError(
          'INVALID',
          advice`this session already holds the lock of election ${election}: run ${suggest(`resign ${formatValue(election)}`)} first`,
        );
      return runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (options) => {
        const acquiring = call.locks
          .getLockContext(cluster)
          .acquire(election, { ...options, wait_ms, note, onError: call.onError });
        const [lock] = await (wait_ms === 0 ? acquiring : withWaitPosition([election], cluster, call, acquiring));
        return toLeaderRow(election, lock && { value, token: lock.token, clientId: cluster.clientId });
      });
    },
    describeSessionEffect: ({ arguments: { election } }) =>
      advice`a leader resigns when its session ends. To lead while a program runs, use ${suggestInShell(`with-lock ${joinShellWords([election])} --note <value> -- <program>`)}`,
    successText: ({ election, token }) =>
      advice`you lead ${election} until ${suggest(`resign ${formatValue(election)}`)} or exit; ${describeTokens([{ lock: election, token }])}`,
    canBlock: true,
  }),
  resign: defineCommand({
    section: 'locks',
    arguments: [ELECTION_ARGUMENT],
    effect: 'changes',
    returns: '{election, token}',
    help: 'stop leading an election',
    details:
      'Fails with NOT_HOLDER if this session is not the leader.\n`token`: the fencing token that is now invalid.',
    examples: ['resign scheduler'],
    format: 'record',
    async run({ arguments: { election } }, call) {
      const lock = call.locks.latestHold(election);
      if (lock?.mode !== 'x')
        throw new AdviceError(
          'NOT_HOLDER',
          advice`this session does not lead election ${election}: to depose another leader, use ${suggest(`revoke ${formatValue(election)}`)}`,
        );
      return runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (options) => {
        // `acquire` can have added reentrant holds.
        while (call.locks.holdCount(election) > 0) await call.locks.latestHold(election)?.release(options);
        return { election, token: lock.token };
      });
    },
    describeSessionEffect: ({ arguments: { election } }) =>
      advice`only the session that leads can resign. To depose the leader, use ${suggest(`revoke ${formatValue(election)}`)}`,
    successText: ({ election }) => `resigned from ${election}`,
  }),
} as const;

function toLeaderRow(election: string, leader: ElectionLeader | undefined) {
  return { election, value: leader?.value ?? null, token: leader?.token ?? null, client: leader?.clientId ?? null };
}
