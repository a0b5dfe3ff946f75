/** The words about the cluster: its nodes, groups, logs, metrics, members and sessions. */
import { ConcordError } from '../../protocol/errors.js';
import { COUNT_MAX } from '../grammar/limits.js';
import { escapeHidden } from '../grammar/write.js';
import { type Answer, answerOf, type Call, requireNode } from '../session/call.js';
import { groupNamed, groupShown } from '../session/focus.js';
import { reachabilityNotes } from '../session/link-problems.js';
import { problemsOf } from '../session/problems.js';
import { listSessions } from '../session/sessions.js';
import { settledSurvey } from '../session/settled-survey.js';
import { leaderIdIn, leaderIn, type Survey, survey } from '../session/survey.js';
import { groupRows, type NodeRow, nodeRows, quorumOf } from '../session/survey-rows.js';
import { type Tolerance, toleranceOf } from '../session/tolerance.js';
import { some } from '../spelling.js';
import { add, remove } from './members.js';
import { metricTable } from './metric-table.js';
import { metricsOf } from './metrics.js';
import { row } from './row.js';
import { type StatusResult, statusPage, zonesIfAny } from './status-page.js';
import { record, rowsText, type TableRow, table } from './table.js';
import { toleranceLines } from './tolerance-text.js';

const node = { name: 'node', kind: 'node', help: 'the id of a node' } as const;
const group = { name: 'group', kind: 'group', help: 'show this group instead of the focus' } as const;

export const CLUSTER_WORDS = {
  status: row({
    section: 'cluster',
    otherNames: ['info', 'state', 'overview'],
    arguments: [],
    flags: [],
    effect: 'reads',
    returns: '{cluster, quorum, groups, nodes, warnings, tolerance}',
    help: 'the cluster on one page',
    text: 'quorum is {up, needed, of}. tolerance is {replicas, node_failures, zone_failures, node_failures_left, zone_failures_left, memory_write_failures}: the failures that the present placement survives with all nodes up, and how many are left now (null without a quorum). Each node and group tells its own state: the rows are not of one instant.',
    examples: ['status', 'status --json'],
    shown: { is: 'one line, and tables of nodes and groups', text: statusText },
    async run(_, call) {
      const found = await settledSurvey(call);
      const result = {
        cluster: found.cluster,
        quorum: quorumOf(found),
        groups: groupRows(found, found.groups),
        nodes: nodeRows(found, await groupShown(undefined, call)),
        warnings: problemsOf(found),
        tolerance: toleranceOf(found),
      };
      return { result, ...notesOn(found) };
    },
    said(result) {
      const { quorum, groups } = statusPage(result);
      const led = typeof groups === 'string' ? groups : groups.length;
      return `${quorum.up} of ${some(quorum.of, 'node')} up; groups: ${led}`;
    },
    listed: true,
    screen: (result) => ({
      ...statusPage(result),
      nodes: zonesIfAny(result.nodes),
      warnings: result.warnings.map((warning) => ({ warning })),
      // A recording of release 0.2.0 has no tolerance.
      ...(result.tolerance && {
        tolerance: toleranceLines(result.tolerance, result.nodes).map((tolerance) => ({ tolerance })),
      }),
    }),
  }),
  health: row({
    section: 'cluster',
    arguments: [],
    flags: [],
    effect: 'reads',
    returns: '{healthy, problems}',
    help: 'is everything up, led and in touch?',
    text: '',
    unwell: 'something is wrong',
    examples: ['health', 'health --json'],
    shown: { is: '`healthy`, or `not healthy` and a line for each problem', text: healthText },
    async run(_, call) {
      const found = await settledSurvey(call);
      const problems = problemsOf(found);
      const healthy = problems.length === 0;
      return { result: { healthy, problems }, ...(healthy ? {} : { unwell: true }), ...notesOn(found) };
    },
    said: ({ healthy }) => (healthy ? 'everything is up, led and in touch' : ''),
    screen: (result) => (result.healthy ? result : { text: healthText(result) }),
  }),
  nodes: row({
    section: 'cluster',
    otherNames: ['members', 'peers', 'ps'],
    arguments: [],
    flags: [group],
    effect: 'reads',
    returns: '[{id, address, state, role, term, commit, applied, lag, leads, missing, since, zone}]',
    help: 'every node and its part in the group in focus',
    text: 'role: its part in that group: leader, follower, learner (gets all entries and has no vote), none without a replica of it. lag: committed entries the node has not been seen to hold. leads: groups it leads. missing: members it has no connection to. since: ms in its role.',
    examples: ['nodes', 'nodes --group c'],
    shown: { is: 'a table', text: (rows: readonly NodeRow[]) => rowsText(zonesIfAny(rows)) },
    async run({ flags }, call) {
      const group = await groupShown(flags.group, call);
      return { result: nodeRows(await survey(call), group), group };
    },
    screen: (rows: readonly NodeRow[]) => zonesIfAny(rows),
  }),
  node: row({
    section: 'cluster',
    arguments: [node],
    flags: [group],
    effect: 'reads',
    returns: '{id, address, state, role, term, commit, applied, lag, leads, missing, since, zone}',
    help: 'one node, as a row of `nodes`',
    text: '',
    examples: ['node n2'],
    shown: 'record',
    async run({ arguments: { node }, flags }, call) {
      const group = await groupShown(flags.group, call);
      const rows = nodeRows(await survey(call), group);
      requireNode(node, rows);
      return { result: rows.find((row) => row.id === node) ?? null, group };
    },
  }),
  groups: row({
    section: 'cluster',
    otherNames: ['shards', 'partitions'],
    arguments: [{ name: 'group', kind: 'group', help: 'only this one', optional: true }],
    flags: [],
    effect: 'reads',
    returns: '[{group, replicas, learners, leader, term, commit, applied, bytes, doing}]',
    help: 'the Raft groups, who leads them, and what is under way',
    text: '`c` coordinates: members, sessions, locks. `s0` and those that follow are the shards: they keep the queues. replicas vote, learners do not. doing: members that come and go, replicas that are filled. bytes is null: groups share one log.',
    examples: ['groups', 'groups s0', 'groups jobs'],
    shown: 'rows',
    async run({ arguments: { group } }, call) {
      const wanted = group === undefined ? null : [await groupNamed(group, call)];
      const found = await survey(call);
      return { result: groupRows(found, wanted ?? found.groups) };
    },
  }),
  ring: row({
    section: 'cluster',
    arguments: [{ name: 'name', kind: 'queue', help: 'why this queue lives where it does', optional: true }],
    flags: [],
    effect: 'reads',
    returns: '{nodes: [{id, share, replicas, leads}]} or {name, group, replicas, leader, epoch, why}',
    help: 'how shards lie on the nodes, or where a queue is, and why',
    text: 'share: of all replicas, 1 being all. With a name: its shard, and the nodes that shall have it since that epoch.',
    examples: ['ring', 'ring jobs'],
    shown: { is: 'a table; of a queue one line', text: ringText },
    async run({ arguments: { name = '' } }, call) {
      const cluster = await call.cluster();
      const receipt = await cluster.admin('ring', { name }, call.asking(call.node));
      const told = receipt.value as { readonly group: string } | { readonly nodes: readonly { readonly id: string }[] };
      const shards = cluster.groups.slice(1);
      const leads = (id: string) => shards.filter((group) => cluster.leaderOf(group) === id).length;
      // The map says which node shall lead; the node that leads may be another.
      const result =
        'nodes' in told
          ? { nodes: told.nodes.map((row) => ({ ...row, leads: leads(row.id) })) }
          : { ...told, leader: cluster.leaderOf(told.group) || null };
      return answerOf(receipt, result);
    },
  }),
  log: row({
    section: 'cluster',
    arguments: [
      { name: 'n', kind: 'count', help: `how many entries, ${COUNT_MAX} at most`, optional: true, default: 20 },
    ],
    flags: [{ name: 'from', kind: 'index', help: 'first index, else the newest entries' }, group],
    effect: 'reads',
    returns: '[{index, term, kind, session, command, bytes, on}]',
    help: "the log of the group's leader, or of @node",
    text: 'on: the members known to hold the entry on disk.',
    examples: ['log', 'log 5', 'log(50) --from 100 @n2'],
    shown: 'rows',
    async run({ arguments: { n }, flags }, call) {
      const group = await groupShown(flags.group, call);
      const cluster = await call.cluster();
      const leader = cluster.leaderOf(group);
      const node = call.node ?? (leader === '' ? undefined : leader);
      const receipt = await cluster.admin('log', { group, count: n, from: flags.from ?? null }, call.asking(node));
      return { ...answerOf(receipt, receipt.value), group };
    },
  }),
  metrics: row({
    section: 'cluster',
    otherNames: ['stats', 'top'],
    arguments: [
      { name: 'pattern', kind: 'metric', help: 'part of a name, or a whole one with * and ?', optional: true },
    ],
    flags: [],
    effect: 'reads',
    returns: '[{node, name, labels, value}]',
    help: 'what the nodes have counted and measured',
    text: 'Of times and sizes there are quantiles (0.5, 0.99, and 1 for the greatest), sum and count since the node was started; buckets when the pattern names them. What may not grow beyond a limit has that beside it, as name_limit. Names begin with concord_, which a pattern may leave out. A node that does not answer has the one row concord_up 0.',
    examples: ['metrics', 'metrics elections', 'metrics disk_*_seconds', 'metrics commands @n2'],
    shown: { is: 'a table with a column for each node', text: (values) => rowsText(metricTable(values)) },
    run: ({ arguments: { pattern = '' } }, call) => metricsOf(pattern, call),
    screen: metricTable,
  }),
  transfer: row({
    section: 'cluster',
    otherNames: ['stepdown', 'elect'],
    arguments: [node],
    flags: [{ name: 'all', kind: 'switch', help: 'every group, not only the one in focus' }, group],
    effect: 'changes',
    returns: '{group, from, to, term}',
    help: 'hand the leadership of a group to a node',
    text: 'The target has to be up and caught up. With --all the result is an array.',
    examples: ['transfer n2', 'transfer n1 --group c', 'transfer n3 --all'],
    shown: 'record',
    run: ({ arguments: { node }, flags }, call) => transfer(node, flags, call),
    said: (result, { arguments: { node } }) =>
      Array.isArray(result)
        ? `${node} leads ${some(result.length, 'group')} more`
        : `${result.to} leads ${result.group} now`,
  }),
  add: row({
    section: 'cluster',
    otherNames: ['join'],
    arguments: [
      {
        name: 'node',
        kind: 'newcomer',
        shown: 'n4|host:port',
        help: 'its name, or where it shall listen; the next free ones when not said',
        optional: true,
      },
    ],
    flags: [],
    effect: 'changes',
    returns: '{node, state, moved}',
    help: 'start another local node, and let it join',
    text: 'It answers when the node is a member. Its share of the shards moves to it by and by (moved: how many have): see `groups`. It is started again with the others. On another machine start `concord-node --join host:port`.',
    examples: ['add', 'add n5', 'add 127.0.0.1:7110'],
    shown: 'record',
    run: ({ arguments: { node = '' } }, call) => add(node, call),
    said: ({ node, moved }) => `${node} is a member; it has ${some(moved, 'shard')} so far`,
  }),
  remove: row({
    section: 'cluster',
    otherNames: ['leave', 'forget'],
    arguments: [node],
    flags: [{ name: 'force', kind: 'switch', help: 'although it does not answer: it is not waited for' }],
    effect: 'destroys',
    returns: '{node, state, moved}',
    help: 'take a node out of the cluster for good',
    text: 'What it has moves to the others first (moved: how many shards). A removal that cannot finish is rejected with the reason, before anything changes. Cancelling it ends only the waiting: the node keeps leaving. A local node is stopped then and not started again. Its name is never given to another one.',
    examples: ['remove n4 --yes', 'remove n4 --force --yes'],
    shown: 'record',
    run: ({ arguments: { node }, flags }, call) => remove(node, flags.force === true, call),
    said: ({ node, moved }) => `${node} has left; the others have its ${some(moved, 'shard')}`,
  }),
  sessions: row({
    section: 'cluster',
    otherNames: ['clients', 'who'],
    arguments: [],
    flags: [],
    effect: 'reads',
    returns: '[{id, client, user, address, node, ttl, age, locks, inflight}]',
    help: 'sessions of clients, and of nodes: cache:n1 is that of n1',
    text: 'A node is a client for its cache, and so is a program that keeps lines itself: near:its name. user is null for a session without a login. address is null after a leader change, until the next keepalive. ttl and age are milliseconds. locks: how many it holds. inflight: commands of it that wait for something.',
    examples: ['sessions'],
    shown: 'rows',
    run: (_, call) => listSessions(call, call.namedNode),
  }),
  session: row({
    section: 'cluster',
    arguments: [
      { name: 'id', kind: 'session', help: 'the id of a session' },
      {
        name: 'action',
        kind: 'choice',
        help: 'what to do with it',
        optional: true,
        choices: { kill: { help: 'end it and release what it holds', effect: 'destroys' } },
      },
    ],
    flags: [],
    effect: 'reads',
    returns: '{id, client, user, address, node, ttl, age, locks, inflight}',
    help: 'one session, or the end of it',
    text: 'A killed session never comes back: its client gets SESSION_EXPIRED.',
    examples: ['session 14', 'session 14 kill --yes'],
    shown: 'record',
    async run({ arguments: { id, action } }, call) {
      const listed = await listSessions(call, call.namedNode);
      const row = listed.result.find((one) => one.id === id);
      if (row === undefined) throw new ConcordError('INVALID', `there is no session ${id}`);
      if (action === undefined) return { ...listed, result: row };
      const cluster = await call.cluster();
      // The answer is the session as it was before it was ended.
      return answerOf(await cluster.command('session.close', [id], call.asking(call.node)), row);
    },
  }),
} as const;

function notesOn(found: Survey): Pick<Answer, 'notes'> {
  const notes = reachabilityNotes(found);
  return notes.length === 0 ? {} : { notes };
}

/** A group whose leadership was handed over. */
interface Transferred {
  readonly group: string;
  readonly from: string;
  readonly to: string;
  readonly term: number;
}

/** Hands over one group, or with `all` every group in which the node `to` has a vote. */
async function transfer(
  to: string,
  { group: named, all }: { readonly group?: string; readonly all?: true },
  call: Call,
): Promise<Answer<Transferred | Transferred[]>> {
  const cluster = await call.cluster();
  requireNode(to, cluster.members);
  const found = await settledSurvey(call);
  const hand = async (group: string) => {
    const leader = leaderIdIn(found, group);
    if (leader === null) throw new ConcordError('NO_LEADER', `${group} has no leader`, { details: { group } });
    const receipt = await cluster.admin('transfer', { group, to }, call.asking(leader));
    return answerOf(receipt, receipt.value as Transferred);
  };
  if (all !== true) {
    const group = await groupShown(named, call);
    return { ...(await hand(group)), group };
  }
  const results: Transferred[] = [];
  for (const group of found.groups) {
    const { id = to, state } = leaderIn(found, group) ?? {};
    if (id !== to && state?.voters.includes(to)) results.push((await hand(group)).result);
  }
  return { result: results };
}

/** What `status` answers. */
interface Status extends StatusResult {
  readonly cluster: string;
  readonly quorum: { readonly up: number; readonly needed: number; readonly of: number };
  readonly nodes: readonly NodeRow[];
  readonly warnings: readonly string[];
  readonly tolerance: Tolerance;
}

function statusText(result: Status): string {
  const { cluster, quorum, groups, nodes, warnings, odd, machines } = statusPage(result);
  const rows = typeof groups === 'string' ? [`groups ${groups}`, table(odd ?? [])] : [table(groups)];
  const head = `cluster ${escapeHidden(cluster)}  up ${quorum.up} of ${quorum.of}, ${quorum.needed} needed`;
  const places = machines === undefined ? [] : [`machines ${escapeHidden(machines)}`];
  const tolerance = toleranceLines(result.tolerance, nodes).map(escapeHidden);
  return [
    head,
    table(zonesIfAny(nodes)),
    ...places,
    ...rows,
    ...tolerance,
    ...warnings.map((warning) => `! ${escapeHidden(warning)}`),
  ]
    .filter((part) => part !== '')
    .join('\n');
}

function healthText({
  healthy,
  problems,
}: {
  readonly healthy: boolean;
  readonly problems: readonly string[];
}): string {
  return healthy ? 'healthy' : ['not healthy', ...problems.map(escapeHidden)].join('\n  ');
}

function ringText(result: { readonly nodes?: readonly TableRow[] }): string {
  return result.nodes === undefined ? record(result) : rowsText(result.nodes);
}
