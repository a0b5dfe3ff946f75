/** CLI commands for the cluster: its nodes, Raft groups, logs, metrics, members and sessions. */

import { ConcordError } from '../../../../protocol/errors.js';
import { findLeader } from '../../../../protocol/schema/cluster-reports.js';
import { computeTolerance, type FailureTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import {
  type CommandCall,
  type CommandOutcome,
  outcomeOf,
  requireNode,
  resolveGroup,
  resolveGroupOrFocus,
} from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { formatRecord, formatTable, formatTableOrNone, type TableRow } from '../../../format/table.js';
import { avoidanceNotes, avoidancesOf, nameAvoidance } from '../../../health/avoided-members.js';
import { type ClusterStatus, fetchClusterStatus, findLeaderId } from '../../../health/cluster-status.js';
import { connectionNotes } from '../../../health/limit-problems.js';
import { describeProblems } from '../../../health/problems.js';
import { fetchSettledStatus } from '../../../health/settled-status.js';
import { groupRows, memberQuorum, type NodeRow, nodeRows } from '../../../health/status-rows.js';
import { advice, type CommandPlace, suggest, type Text } from '../../../syntax/advice.js';
import { escapeHidden } from '../../../syntax/format-value.js';
import { LISTED_ROWS_MAX } from '../../../syntax/limits.js';
import { ReplyRows } from '../complete-listing.js';
import { defineCommand } from '../define-command.js';
import { markPartial } from '../partial-results.js';
import { awaitHealth } from './health-check.js';
import { listSessions } from './list-sessions.js';
import { LOG_ROWS_FORMAT, type LogRow, toDisplayedLogRow } from './log-rows.js';
import { addNode, describeForcedRemoval, removeNode } from './members.js';
import { buildMetricTable, fetchMetrics } from './metric-table.js';
import { GROUP_FLAG, NODE_ARGUMENT } from './node-arguments.js';
import { describeLeaderlessCopy } from './quorum-hint.js';
import { formatAvoidedColumn, omitEmptyZones, type StatusSummaryInput, summarizeStatus } from './status-summary.js';
import { formatToleranceLines } from './tolerance-text.js';

const NEWEST_ENTRIES_DEFAULT = 20;

export const CLUSTER_COMMANDS = {
  status: defineCommand({
    section: 'cluster',
    synonyms: ['info', 'state', 'overview'],
    effect: 'reads',
    returns: '{cluster, quorum, groups, nodes, warnings, tolerance}',
    help: 'show an overview of nodes, Raft groups and fault tolerance',
    details:
      'Each node reports its own state, so the rows are not a snapshot of one instant.\n`quorum`: {up, needed, of}, the numbers of nodes that are up, that are needed for a quorum, and in total.\n`tolerance`: {replicas, node_failures, zone_failures, node_failures_left, zone_failures_left, memory_write_failures, limited_by_files}, the failures that the current placement of replicas and file copies survives with all nodes up. The _left fields count the further failures that it survives now, and are null without a quorum. They count a node as failed if it could not be checked or its certificate has expired. If any Raft group or the file storage lacks a quorum of nodes that can write, the other numbers of failures are 0, because the responding nodes may not know the current placement. `limited_by_files` is true while files have fewer copies than the Raft groups need.',
    examples: ['status', 'status --json'],
    format: { description: 'a summary line, and tables of nodes and Raft groups', text: formatStatus },
    async run(_, call) {
      const status = await fetchSettledStatus(call);
      const result = {
        cluster: status.cluster,
        quorum: memberQuorum(status),
        groups: groupRows(status, status.groups),
        nodes: nodeRows(status, await resolveGroupOrFocus(undefined, call)),
        warnings: describeProblems(status, call.place),
        tolerance: computeTolerance(status),
      };
      return { result, ...getStatusNotes(status) };
    },
    successText(result) {
      const { quorum, groups } = summarizeStatus(result);
      const groupSummary = typeof groups === 'string' ? groups : groups.length;
      return `${quorum.up} of ${pluralize(quorum.of, 'node')} up; groups: ${groupSummary}`;
    },
    showsResultRows: true,
    screenResult: (result) => ({
      ...summarizeStatus(result),
      nodes: toDisplayedNodes(result.nodes),
      warnings: result.warnings.map((warning) => ({ warning })),
      // Recordings made by release 0.2.0 have no `tolerance` field.
      ...(result.tolerance && {
        tolerance: formatToleranceLines(result.tolerance, result.nodes).map((tolerance) => ({ tolerance })),
      }),
    }),
  }),
  health: defineCommand({
    section: 'cluster',
    flags: [
      { name: 'safe', kind: 'switch', help: 'also require that the cluster survives the loss of any one node' },
      { name: 'wait', kind: 'wait', help: 'how long to wait for the check to pass (default: 0)' },
    ],
    effect: 'reads',
    returns: '{healthy, problems}',
    help: 'check that nodes are up, groups have leaders and files are safe',
    details:
      'A node that cannot be checked is a problem, even if the other nodes reach it. If a disk is nearly full, its problem names the largest queues on that node, and the shares of queues, keys and files. With --wait, the check is repeated until it passes, also while no node responds. When the time is up, the result is that of the last check.',
    failsIf: 'the cluster is not healthy or, with --safe, would not survive a node failure',
    examples: ['health', 'health --json', 'health --safe --wait 10m'],
    format: { description: '`healthy`, or `not healthy` and a line for each problem', text: formatHealth },
    async run({ flags }, call) {
      const { status, problems } = await awaitHealth(flags, call);
      const healthy = problems.length === 0;
      return { result: { healthy, problems }, ...(healthy ? {} : { unwell: true }), ...getStatusNotes(status) };
    },
    successText: ({ healthy }) => (healthy ? 'all nodes are up and connected, and every group has a leader' : ''),
    screenResult: (result) => (result.healthy ? result : { text: formatHealth(result) }),
  }),
  nodes: defineCommand({
    section: 'cluster',
    synonyms: ['members', 'peers', 'ps'],
    flags: [GROUP_FLAG],
    effect: 'reads',
    returns: '[{id, address, state, role, term, commit, applied, lag, leads, missing, since, zone, avoided}]',
    help: 'list the nodes with their state and Raft role',
    details:
      "`role`: the node's role in the selected Raft group: leader, follower, learner (receives the log but does not vote), or none if the node has no replica of the group.\n`lag`: committed entries that the node is not known to have.\n`leads`: the number of Raft groups that the node leads.\n`missing`: the members that the node has no connection to.\n`since`: time in the current role, in milliseconds.\n`commit`, `applied`: the highest committed and the highest applied index of the Raft log.\n`avoided`: why work avoids the node, as {drained, slow: {median_ms, tail_ms, others_ms}}, or null. `slow` is null, or has the round-trip times for which the node was found to be slow.",
    examples: ['nodes', 'nodes --group c'],
    format: { description: 'a table', text: (rows: readonly NodeRow[]) => formatTableOrNone(toDisplayedNodes(rows)) },
    async run({ flags }, call) {
      const group = await resolveGroupOrFocus(flags.group, call);
      const status = await fetchClusterStatus(call);
      return { result: nodeRows(status, group), group, ...toNotesField(avoidanceNotes(status)) };
    },
    screenResult: (rows: readonly NodeRow[]) => toDisplayedNodes(rows),
  }),
  node: defineCommand({
    section: 'cluster',
    arguments: [NODE_ARGUMENT],
    flags: [GROUP_FLAG],
    effect: 'reads',
    returns: '{id, address, state, role, term, commit, applied, lag, leads, missing, since, zone, avoided}',
    help: 'show the state and Raft role of one node',
    details:
      '`commit`, `applied`: the highest committed and the highest applied index of the Raft log.\n`lag`: the number of committed entries that the node is not known to have.\n`leads`: the number of Raft groups that the node leads.\n`missing`: the members that the node has no connection to.\n`since`: time in the current Raft role, in milliseconds.\n`avoided`: whether the node is drained or slow, as described for `nodes`.',
    examples: ['node n2'],
    format: { description: 'one line', text: (row: NodeRow | null) => formatRecord(toDisplayedNode(row)) },
    async run({ arguments: { node }, flags }, call) {
      const group = await resolveGroupOrFocus(flags.group, call);
      const rows = nodeRows(await fetchClusterStatus(call), group);
      requireNode(node, rows);
      return { result: rows.find((row) => row.id === node) ?? null, group };
    },
    screenResult: toDisplayedNode,
  }),
  groups: defineCommand({
    section: 'cluster',
    synonyms: ['shards', 'partitions'],
    arguments: [
      {
        name: 'group',
        kind: 'group',
        help: 'show only this Raft group; a queue name selects the shard that stores the queue (default: all groups)',
        optional: true,
      },
    ],
    effect: 'reads',
    returns: '[{group, replicas, learners, leader, term, commit, applied, bytes, doing}]',
    help: 'list the Raft groups with their replicas and leaders',
    details:
      'The coordination group `c` stores members, users, sessions, locks and file names. The shards `s0`, `s1` and so on store the queues and keys.\n`replicas`: the voting members.\n`learners`: the members that receive the log but do not vote.\n`doing`: a membership change or replica catch-up in progress.\n`bytes`: always null, because the groups share one write-ahead log.\n`commit`, `applied`: the highest committed and the highest applied index of the Raft log.',
    examples: ['groups', 'groups s0', 'groups jobs'],
    format: 'rows',
    async run({ arguments: { group } }, call) {
      const selected = group === undefined ? null : [await resolveGroup(group, call)];
      const status = await fetchClusterStatus(call);
      return { result: groupRows(status, selected ?? status.groups) };
    },
  }),
  ring: defineCommand({
    section: 'cluster',
    arguments: [
      {
        name: 'name',
        kind: 'queue',
        help: "show which shard and nodes store this queue, and why (default: show each node's share of the shards)",
        optional: true,
      },
    ],
    effect: 'reads',
    returns: '{nodes: [{id, share, replicas, leads}]} or {name, group, replicas, leader, epoch, why}',
    help: 'show how shards are placed on nodes, or locate a queue',
    details:
      "With a queue name, shows the queue's shard and the nodes that the shard is assigned to.\n`share`: the node's fraction of all replicas, from 0 to 1.\n`leads`: the number of shards that the node leads.\n`epoch`: the version of the shard's placement, which rises whenever its assigned replicas or leader change.\n`why`: an explanation of the placement.",
    examples: ['ring', 'ring jobs'],
    format: { description: 'a table; with a queue name, one line', text: formatRing },
    async run({ arguments: { name = '' } }, call) {
      const cluster = await call.cluster();
      const receipt = await cluster.admin('ring', { name }, call.callOptions(call.node));
      const placement = receipt.value as
        | { readonly group: string }
        | { readonly nodes: readonly { readonly id: string }[] };
      const shards = cluster.groups.slice(1);
      const leads = (id: string) => shards.filter((group) => cluster.leaderOf(group) === id).length;
      // The cluster map has the preferred leader, which can differ from the actual leader.
      const result =
        'nodes' in placement
          ? { nodes: placement.nodes.map((row) => ({ ...row, leads: leads(row.id) })) }
          : { ...placement, leader: cluster.leaderOf(placement.group) || null };
      return outcomeOf(receipt, result);
    },
  }),
  log: defineCommand({
    section: 'cluster',
    arguments: [
      {
        name: 'n',
        kind: 'count',
        help: `the number of log entries to show, at most ${LISTED_ROWS_MAX} (default: ${NEWEST_ENTRIES_DEFAULT}; all with --from, except in the TUI)`,
        optional: true,
      },
    ],
    flags: [
      { name: 'from', kind: 'index', help: 'start at this log index (default: show the newest entries)' },
      GROUP_FLAG,
    ],
    effect: 'reads',
    returns: '[{index, term, kind, session, command, bytes, on, summary, deduplicated}]',
    help: 'show entries of the Raft log',
    details:
      "Reads the log of the group's leader, or of the node given as @node.\n`on`: the members that are known to have the entry on disk.\n`bytes`: the size of the log entry.\n`summary`: the entry in words. Text output shows it in place of `command`, which is stable for scripts.\n`deduplicated`: true for a retry that had no second effect, if the node has applied it since it started.",
    examples: ['log', 'log 5', 'log(50) --from 100 @n2'],
    format: LOG_ROWS_FORMAT,
    async run({ arguments: { n }, flags }, call) {
      const group = await resolveGroupOrFocus(flags.group, call);
      const cluster = await call.cluster();
      const leader = cluster.leaderOf(group);
      const node = call.node ?? (leader === '' ? undefined : leader);
      const readsAll = n === undefined && flags.from !== undefined && !call.isOnScreen;
      const count = n ?? (readsAll ? LISTED_ROWS_MAX : NEWEST_ENTRIES_DEFAULT);
      const receipt = await cluster.admin('log', { group, count, from: flags.from ?? null }, call.callOptions(node));
      const reply = new ReplyRows<LogRow>('List one page at a time with the argument <n> and --from.');
      // A busy log has no end, so the listing stops at the entry that is the newest now.
      const newest = readsAll
        ? await cluster.admin('log', { group, count: 1, from: null }, call.callOptions(receipt.node))
        : undefined;
      const end = Number((newest?.value as LogRow[] | undefined)?.at(-1)?.['index'] ?? 0);
      for (let page = receipt.value as LogRow[]; page.length > 0;) {
        for (const row of page) reply.add(row);
        const from = Number(page.at(-1)?.['index']) + 1;
        if (from > end) break;
        const next = await cluster.admin('log', { group, count, from }, call.callOptions(receipt.node));
        page = (next.value as LogRow[]).filter((row) => Number(row['index']) >= from);
      }
      const notes = node === undefined ? await describeLeaderlessCopy(group, receipt.node, call) : [];
      return { ...outcomeOf(receipt, reply.rows), group, ...(notes.length > 0 && { notes }) };
    },
    screenResult: (rows) => rows.map(toDisplayedLogRow),
  }),
  metrics: defineCommand({
    section: 'cluster',
    synonyms: ['stats', 'top'],
    arguments: [
      {
        name: 'pattern',
        kind: 'metric',
        help: 'a substring of a metric name, or a glob with * and ? (default: all metrics)',
        optional: true,
      },
    ],
    effect: 'reads',
    returns: '[{node, name, labels, value}]',
    help: 'show the metrics of all nodes',
    details:
      'Histograms of times and sizes are shown as quantiles (0.5, 0.99, and 1 for the maximum), a sum and a count since the node started. Buckets are shown only if the pattern names them. A metric that has a limit is accompanied by <name>_limit. The pattern can omit the prefix concord_. A node that does not respond has the single row concord_up 0.',
    examples: ['metrics', 'metrics elections', 'metrics disk_*_seconds', 'metrics commands @n2'],
    format: {
      description: 'a table with a column for each node',
      text: (values) => formatTableOrNone(buildMetricTable(values)),
    },
    run: ({ arguments: { pattern = '' } }, call) => fetchMetrics(pattern, call),
    screenResult: buildMetricTable,
  }),
  transfer: defineCommand({
    section: 'cluster',
    synonyms: ['stepdown', 'elect'],
    arguments: [NODE_ARGUMENT],
    flags: [
      { name: 'all', kind: 'switch', help: 'make the node the leader of every Raft group in which it is a voter' },
      GROUP_FLAG,
    ],
    effect: 'changes',
    returns: '{group, from, to, term}',
    help: 'transfer the leadership of a Raft group to a node',
    details:
      'The target node must be up and caught up. If it already leads the group, the command succeeds and changes nothing. With --all, the result is an array. The cluster can move the leadership again to balance the leaders: to keep all of them off a node, use `drain`.\n`from`, `to`: the previous and the new leader.',
    failsIf: 'a Raft group has no leader, so that --all passes over it',
    examples: ['transfer n2', 'transfer n1 --group c', 'transfer n3 --all'],
    format: 'record',
    run: ({ arguments: { node }, flags }, call) => transferLeadership(node, flags, call),
    successText: (result, { arguments: { node } }) =>
      Array.isArray(result)
        ? `transferred the leadership of ${pluralize(result.length, 'group')} to ${node}`
        : `${result.to} is ${result.from === result.to ? 'already' : 'now'} the leader of ${result.group}`,
  }),
  add: defineCommand({
    section: 'cluster',
    synonyms: ['join'],
    arguments: [
      {
        name: 'node',
        kind: 'newcomer',
        placeholder: 'n4|host:port',
        help: "the new node's ID or listen address (default: the next free ID and port)",
        optional: true,
      },
    ],
    effect: 'changes',
    returns: '{node, state, moved}',
    help: 'start a new local node and add it to the cluster',
    details:
      'Returns when the node is a member. Its share of the shards then moves to it in the background, and it fetches all files; `groups` and `health` show the progress. From then on, the node starts together with the other local nodes. To add a node on another machine, run `concord-node --join host:port` there.\n`moved`: the number of shards that have moved so far.',
    examples: ['add', 'add n5', 'add 127.0.0.1:7110'],
    format: 'record',
    run: ({ arguments: { node = '' } }, call) => addNode(node, call),
    successText: ({ node, moved }) => `${node} joined the cluster and has ${pluralize(moved, 'shard')} so far`,
  }),
  remove: defineCommand({
    section: 'cluster',
    synonyms: ['leave', 'forget'],
    arguments: [NODE_ARGUMENT],
    flags: [
      {
        name: 'force',
        kind: 'switch',
        help: 'remove the node even if it does not respond; a local node is killed first',
      },
    ],
    effect: 'destroys',
    returns: '{node, state, moved, lost_files}',
    help: 'permanently remove a node from the cluster',
    details:
      "The node's data first moves to the other nodes. A removal that cannot finish is rejected with the reason, before anything changes. Cancelling the command only stops the wait: the node keeps leaving. A removed local node is stopped and is not started again. Its ID can never be reused.\n`moved`: the number of shards that moved.\n`lost_files`: the number of files whose last copy was on the node. The confirmation of --force states this number, and `lost` lists the files afterwards.",
    examples: ['remove n4 --yes', 'remove n4 --force --yes'],
    format: 'record',
    run: ({ arguments: { node }, flags }, call) => removeNode(node, flags.force === true, call),
    describeLoss: async ({ arguments: { node }, flags }, call) =>
      flags.force ? describeForcedRemoval(node, call) : null,
    successText: ({ node, moved }) => `removed ${node}; its ${pluralize(moved, 'shard')} moved to other nodes`,
  }),
  sessions: defineCommand({
    section: 'cluster',
    synonyms: ['clients', 'who'],
    effect: 'reads',
    returns: '[{id, client, user, address, node, ttl, age, locks, inflight, host, pid, secret}]',
    help: 'list the sessions of clients and node caches',
    details:
      "Each node's cache has a session, named cache:<node>. A client's near cache has one too, named near:<client name>.\n`user`: the user that logged in; null for a session without a login.\n`address`: the client's network address; null after a leader change, until the next keepalive.\n`ttl`, `age`: the session's time to live and its age, in milliseconds.\n`locks`: the number of locks that the session holds.\n`inflight`: the number of the session's commands that are waiting.\n`host`, `pid`: the host name and process ID that the client reported; null if the client or a node ran release 0.8.0 or earlier when the session was opened.\n`secret`: `old` if the client is logged in with the secret that `user <name> forget` would revoke, otherwise `current`; null if `user` or `address` is null, or if the leader runs release 0.10.0.",
    examples: ['sessions'],
    format: 'rows',
    run: (_, call) => listSessions(call, call.namedNode),
  }),
  session: defineCommand({
    section: 'cluster',
    arguments: [
      { name: 'id', kind: 'session', help: 'the session ID, as listed by `sessions`' },
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply (default: only show the session)',
        optional: true,
        choices: { kill: { help: 'end the session and release everything that it holds', effect: 'destroys' } },
      },
    ],
    effect: 'reads',
    returns: '{id, client, user, address, node, ttl, age, locks, inflight}',
    help: 'show or kill a session',
    details:
      "A killed session cannot be resumed: its client gets SESSION_EXPIRED.\n`ttl`, `age`: the session's time to live and its age, in milliseconds.\n`locks`: the number of locks that the session holds.\n`inflight`: the number of the session's commands that are waiting.",
    examples: ['session 14', 'session 14 kill --yes'],
    format: 'record',
    async run({ arguments: { id, action } }, call) {
      const listed = await listSessions(call, call.namedNode);
      const row = listed.result.find((session) => session.id === id);
      if (row === undefined) throw new ConcordError('INVALID', `session ${id} does not exist`);
      if (action === undefined) return { ...listed, result: row };
      const cluster = await call.cluster();
      // The result shows the session as it was before it was killed.
      return outcomeOf(await cluster.command('session.close', [id], call.callOptions(call.node)), row);
    },
  }),
} as const;

function getStatusNotes(status: ClusterStatus): Pick<CommandOutcome, 'notes'> {
  return toNotesField([...avoidanceNotes(status), ...connectionNotes(status)]);
}

function toNotesField(notes: readonly Text[]): Pick<CommandOutcome, 'notes'> {
  return notes.length === 0 ? {} : { notes };
}

function toDisplayedNodes(rows: readonly NodeRow[]): TableRow[] {
  return formatAvoidedColumn(omitEmptyZones(rows));
}

function toDisplayedNode(row: NodeRow | null): TableRow {
  return formatAvoidedColumn(row === null ? [] : [row])[0] ?? {};
}

interface LeaderTransferResult {
  readonly group: string;
  readonly from: string;
  readonly to: string;
  readonly term: number;
}

/** Makes node `to` the leader of one Raft group or, with `all`, of every group in which it is a voter. */
async function transferLeadership(
  to: string,
  { group: groupName, all }: { readonly group?: string; readonly all?: true },
  call: CommandCall,
): Promise<CommandOutcome<LeaderTransferResult | LeaderTransferResult[]>> {
  if (all && groupName !== undefined)
    throw new ConcordError('USAGE', '--group cannot be combined with --all, which transfers every group: omit one');
  const cluster = await call.cluster();
  requireNode(to, cluster.members);
  const status = await fetchSettledStatus(call);
  const transferGroup = async (group: string) => {
    const leader = findLeaderId(status, group);
    if (leader === null) throw new ConcordError('NO_LEADER', `${group} has no leader`, { details: { group } });
    try {
      const receipt = await cluster.admin('transfer', { group, to }, call.callOptions(leader));
      return outcomeOf(receipt, receipt.value as LeaderTransferResult);
    } catch (error) {
      // The node's own response shows that it still leads the group, which the status alone does not.
      if (!(error instanceof ConcordError) || error.code !== 'ALREADY') throw error;
      return { result: { group, from: to, to, term: findLeader(status, group)?.state.term ?? 0 }, node: to };
    }
  };
  const notes = toNotesField(getTransferNotes(status, to, all === true));
  if (all !== true) {
    const group = await resolveGroupOrFocus(groupName, call);
    return { ...(await transferGroup(group)), group, ...notes };
  }
  const results: LeaderTransferResult[] = [];
  for (const group of status.groups) {
    const { id = to, state } = findLeader(status, group) ?? {};
    if (id !== to && state?.voters.includes(to))
      results.push((await transferGroup(group).catch((error) => rethrowWithTransferred(error, results))).result);
  }
  const leaderless = status.groups.filter((group) => findLeaderId(status, group) === null);
  return markPartial({ result: results, ...notes }, { groups: leaderless, nodes: [] });
}

/** Warns if the cluster will undo the transfer. */
function getTransferNotes(status: ClusterStatus, to: string, isAll: boolean): Text[] {
  const avoidance = avoidancesOf(status).get(to);
  if (avoidance !== undefined) {
    const nextStep = suggest(avoidance.drained ? `undrain ${to}` : 'status');
    return [
      advice`${to} is ${nameAvoidance(avoidance)}, so the leadership will move away again if another node can lead: run ${nextStep}`,
    ];
  }
  if (!isAll || status.members.length === 1) return [];
  return [advice`the cluster will balance the leaders again; to keep them off a node, use ${suggest('drain <node>')}`];
}

function rethrowWithTransferred(error: unknown, transfers: readonly LeaderTransferResult[]): never {
  if (!(error instanceof ConcordError) || transfers.length === 0) throw error;
  const { code, message, definite, details } = error;
  const groups = transfers.map(({ group }) => group).join(', ');
  throw new ConcordError(code, `${message} (already transferred: ${groups})`, { definite, details });
}

interface StatusCommandResult extends StatusSummaryInput {
  readonly cluster: string;
  readonly quorum: { readonly up: number; readonly needed: number; readonly of: number };
  readonly nodes: readonly NodeRow[];
  readonly warnings: readonly string[];
  readonly tolerance: FailureTolerance;
}

function formatStatus(result: StatusCommandResult, place: CommandPlace): string {
  const { cluster, quorum, groups, nodes, warnings, odd, machines } = summarizeStatus(result);
  const rows = typeof groups === 'string' ? [`groups ${groups}`, formatTable(odd ?? [])] : [formatTable(groups)];
  const header = `cluster ${escapeHidden(cluster)}  up ${quorum.up} of ${quorum.of}, ${quorum.needed} needed`;
  const machineLines = machines === undefined ? [] : [`machines ${escapeHidden(machines)}`];
  const tolerance = formatToleranceLines(result.tolerance, nodes, place).map(escapeHidden);
  return [
    header,
    formatTable(toDisplayedNodes(nodes)),
    ...machineLines,
    ...rows,
    ...tolerance,
    ...warnings.map((warning) => `! ${escapeHidden(warning)}`),
  ]
    .filter((part) => part !== '')
    .join('\n');
}

function formatHealth({
  healthy,
  problems,
}: {
  readonly healthy: boolean;
  readonly problems: readonly string[];
}): string {
  return healthy ? 'healthy' : ['not healthy', ...problems.map(escapeHidden)].join('\n  ');
}

function formatRing(result: { readonly nodes?: readonly TableRow[] }): string {
  return result.nodes === undefined ? formatRecord(result) : formatTableOrNone(result.nodes);
}
