/** CLI commands that inject and remove faults in nodes and network links. */
import { randomUUID } from 'node:crypto';
import { checkClientId } from '../../../../protocol/client/client-id.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { Fault } from '../../../../protocol/schema/node-state.js';
import { type CommandCall, type CommandOutcome, requireNode } from '../../../connection/command-call.js';
import { CONNECTION_WAIT_MS, waitForConnection } from '../../../connection/connection-wait.js';
import { pluralize } from '../../../format/format.js';
import { formatTable } from '../../../format/table.js';
import { type ClusterStatus, fetchClusterStatus, type MemberStatus } from '../../../health/cluster-status.js';
import { AdviceError, advice, suggest, type Text } from '../../../syntax/advice.js';
import { formatName } from '../../../syntax/format-value.js';
import { formatList } from '../../../syntax/names.js';
import type { PartitionSides } from '../../../syntax/partition-sides.js';
import { defineCommand } from '../define-command.js';
import { FURTHER_NODES_ARGUMENT, NODE_ARGUMENT } from './node-arguments.js';

const FAULTS_FORMAT = { description: 'a table, or `no faults`', text: formatFaults } as const;
const NEEDS_FAULTS_HELP =
  'Requires nodes started with --faults, which --temp implies. The fault lasts until `heal`, or until the node exits.';

export const FAULT_COMMANDS = {
  partition: defineCommand({
    section: 'nodes',
    synonyms: ['cut', 'isolate', 'disconnect', 'split'],
    arguments: [
      {
        name: 'sides',
        kind: 'sides',
        placeholder: 'n1 | n2 n3',
        help: 'the two sides of the network partition: two lists of node IDs, separated by |; or one node, to isolate it from all others',
        replacedByFlag: 'client',
      },
    ],
    flags: [
      {
        name: 'one-way',
        kind: 'switch',
        help: 'drop only the messages from the nodes left of the | to the nodes right of it',
      },
      {
        name: 'client',
        kind: 'text',
        placeholder: 'id',
        help: 'instead of nodes, cut off the connected clients with this client ID from all nodes',
      },
    ],
    effect: 'changes',
    returns: '{faults}',
    help: 'simulate a network partition between nodes, or cut off a client',
    details: `Drops all traffic between the two sides, including that of caches and files. Clients can still reach every node. In a shell, quote the |.\n--client cuts all connections of a client, including those of its keepalives, near cache and file transfers. It fails with NO_SUCH_CLIENT if no such client is connected. A node that restarts or joins takes that partition over from the other nodes. For the client \`bob\` of the prompt or batch, write \`partition bob\`.\n${NEEDS_FAULTS_HELP}`,
    examples: [
      'partition leader',
      'partition n1 | n2 n3',
      'partition n1 n2 | n3 --one-way',
      'partition --client worker-1',
    ],
    format: FAULTS_FORMAT,
    run({ arguments: { sides }, flags }, call) {
      if (sides !== undefined) return injectPartition(sides, flags['one-way'] === true, call);
      if (flags['one-way']) throw new ConcordError('USAGE', '--one-way applies only to nodes: omit it with --client');
      return partitionClient(checkClientId('the client ID', flags.client), call);
    },
    successText(_, { arguments: { sides }, flags }) {
      if (sides === undefined)
        return advice`client ${formatName(flags.client ?? '')} partitioned from all nodes until ${suggest('heal')}`;
      const [left, right] = [formatList(sides.left), formatList(sides.right) || 'all other nodes'];
      const summary = flags['one-way']
        ? `messages from ${left} to ${right} are dropped`
        : `${left} partitioned from ${right}`;
      return advice`${summary} until ${suggest('heal')}`;
    },
  }),
  slow: defineCommand({
    section: 'nodes',
    synonyms: ['lag', 'latency'],
    arguments: [
      NODE_ARGUMENT,
      { name: 'time', kind: 'duration', help: 'the latency to add; 0 removes the added latency' },
    ],
    flags: [
      {
        name: 'disk',
        kind: 'switch',
        help: 'slow the disk instead of the network: every fsync takes at least this long',
      },
    ],
    effect: 'changes',
    returns: '{faults}',
    help: "add latency to a node's network or disk",
    details: `Delays every message that the node sends to other nodes. The order of messages is preserved.\n${NEEDS_FAULTS_HELP}`,
    examples: ['slow n2 200ms', 'slow n2 10ms --disk', 'slow n2 0'],
    format: FAULTS_FORMAT,
    run({ arguments: { node, time }, flags }, call) {
      const argument = { ms: time, disk: flags.disk === true, peers: null };
      return injectFault('slow', [node], call, [{ node, argument }]);
    },
    successText: summarizeFaults,
  }),
  lose: defineCommand({
    section: 'nodes',
    arguments: [
      NODE_ARGUMENT,
      {
        name: 'part',
        kind: 'percent',
        placeholder: 'percent',
        help: 'the percentage of packets to drop, 0% to 100%; 0% removes the fault',
      },
    ],
    effect: 'changes',
    returns: '{faults}',
    help: 'drop some of the packets that a node sends to its peers',
    details: NEEDS_FAULTS_HELP,
    examples: ['lose n2 10%'],
    format: FAULTS_FORMAT,
    run: ({ arguments: { node, part } }, call) =>
      injectFault('lose', [node], call, [{ node, argument: { percent: part, peers: null } }]),
    successText: summarizeFaults,
  }),
  fill: defineCommand({
    section: 'nodes',
    arguments: [NODE_ARGUMENT, FURTHER_NODES_ARGUMENT],
    effect: 'changes',
    returns: '{faults}',
    help: 'simulate a full disk on a node',
    details: `The node's files can no longer grow. The node transfers its leaderships to other nodes. Commands that need space fail with NO_SPACE only if no majority of the replicas has space.\n${NEEDS_FAULTS_HELP}`,
    examples: ['fill n2'],
    format: FAULTS_FORMAT,
    run: ({ arguments: { node } }, call) => injectFault('fill', [node], call, [{ node, argument: {} }]),
    successText: summarizeFaults,
  }),
  throw: defineCommand({
    section: 'nodes',
    arguments: [
      { name: 'operation', kind: 'text', help: 'the name of a wire protocol operation, such as queue.produce' },
      {
        ...NODE_ARGUMENT,
        help: 'the node on which the operation throws (default: all nodes that are up)',
        optional: true,
      },
    ],
    effect: 'changes',
    returns: '{faults}',
    help: 'make an operation throw an exception, as a bug would',
    details: `If the operation is a read, it then fails with INTERNAL. If it is a write, it stops the replica that applies it: see \`health\` and \`skip\`.\n${NEEDS_FAULTS_HELP}`,
    examples: ['throw queue.produce', 'throw lock.acquire n2'],
    format: FAULTS_FORMAT,
    async run({ arguments: { operation, node } }, call) {
      const nodes =
        node === undefined ? getFaultableMembers(await fetchClusterStatus(call)).map(({ id }) => id) : [node];
      const requests = nodes.map((id) => ({ node: id, argument: { operation } }));
      return injectFault('throw', nodes, call, requests);
    },
    successText: summarizeFaults,
  }),
  heal: defineCommand({
    section: 'nodes',
    synonyms: ['reconnect', 'unpartition', 'mend'],
    arguments: [
      {
        ...NODE_ARGUMENT,
        help: 'remove only the faults of this node and of the links to it (default: all nodes)',
        optional: true,
      },
      FURTHER_NODES_ARGUMENT,
    ],
    flags: [
      { name: 'client', kind: 'text', placeholder: 'id', help: 'end only the partition of the client with this ID' },
    ],
    effect: 'changes',
    returns: '{faults}',
    help: 'remove injected faults',
    details:
      'The result lists the faults that are still active. After a command such as `partition leader`, `heal leader` means the same node.',
    examples: ['heal', 'heal n2', 'heal --client worker-1'],
    format: FAULTS_FORMAT,
    run: ({ arguments: { node }, flags }, call) => healFaults(node, flags.client, call),
    successText: summarizeFaults,
  }),
  faults: defineCommand({
    section: 'nodes',
    arguments: [{ ...NODE_ARGUMENT, help: 'list only the faults of this node (default: all nodes)', optional: true }],
    effect: 'reads',
    returns: '{faults}',
    help: 'list the active injected faults',
    details:
      'Each row is {node, fault, peer, way, ms, percent}, plus `operation` if any fault is a throw, and `client` if any is the partition of a client. A slow fault without a peer affects the disk.\n`way`: the direction of the affected messages: in, out or both.\n`peer`: the node at the other end of the affected network link.\n`ms`: the latency that `slow` adds, in milliseconds.\n`percent`: the percentage of packets that `lose` drops.',
    examples: ['faults', 'faults n2'],
    format: FAULTS_FORMAT,
    async run({ arguments: { node } }, call) {
      const status = await fetchClusterStatus(call);
      if (node === undefined) return { result: { faults: toFaultRows(getFaultableMembers(status)) } };
      requireNode(node, status.members);
      const selected = status.members.filter(({ id }) => id === node);
      for (const member of selected) requireFaultsEnabled(member);
      return { result: { faults: toFaultRows(selected) } };
    },
    successText: (result) => (result.faults.length === 0 ? summarizeFaults(result) : ''),
  }),
} as const;

interface FaultRow extends Omit<Fault, 'operation' | 'client'> {
  readonly node: string;
  /** If any listed fault is a `throw`, every row has this field. */
  readonly operation?: string | null;
  /** If any listed fault is the partition of a client, every row has this field. */
  readonly client?: string | null;
}

interface FaultRequest {
  readonly node: string;
  readonly argument: Readonly<Record<string, unknown>>;
}

interface ActiveFaults {
  readonly faults: readonly FaultRow[];
}

function formatFaults({ faults }: ActiveFaults): string {
  return faults.length === 0 ? 'no faults' : formatTable(faults);
}

function summarizeFaults({ faults }: ActiveFaults): Text {
  return faults.length === 0
    ? 'no active faults'
    : advice`${pluralize(faults.length, 'fault')} active: ${suggest('heal')} removes ${faults.length === 1 ? 'it' : 'them'}`;
}

/** Returns the remaining faults. A node that is down has none, but an unresponsive node keeps its faults. */
async function healFaults(
  node: string | undefined,
  client: string | undefined,
  call: CommandCall,
): Promise<CommandOutcome<ActiveFaults>> {
  const status = await fetchClusterStatus(call);
  if (node !== undefined) requireNode(node, status.members);
  const isSelected = (id: string) => node === undefined || node === id;
  const members = getFaultableMembers(status, node).filter(({ id }) => client === undefined || isSelected(id));
  const requestFor = (id: string) => ({
    node: id,
    // A node of 0.10.0 ignores `client`, and would end all its faults without `peers`.
    argument: client === undefined ? { peers: isSelected(id) ? null : [node] } : { client, peers: [] },
  });
  const result = await sendFaultRequests(
    'heal',
    members.map(({ id }) => requestFor(id)),
    status,
    call,
  );
  // If another node proxies this client, the fault itself can have delayed the status beyond its short timeout.
  const healLate = async ({ id, condition }: MemberStatus) =>
    condition === 'paused'
      ? [id]
      : sendFaultRequests('heal', [requestFor(id)], status, call).then(
          () => [],
          () => [id],
        );
  const unresponsive = (await findUnresponsiveNodes(status, call)).filter(({ id }) => isSelected(id));
  const unhealed = (await Promise.all(unresponsive.map(healLate))).flat();
  if (unhealed.length === 0) return { result };
  throw new AdviceError(
    'UNREACHABLE',
    `no response from ${unhealed.join(', ')}, so any faults there are still active; the other nodes are healed`,
    {
      details: { nodes: unhealed },
      hint: advice`If a node is paused, run ${suggest('resume all')}. Then repeat this command.`,
    },
  );
}

async function findUnresponsiveNodes(status: ClusterStatus, call: CommandCall): Promise<MemberStatus[]> {
  const { members } = await call.cluster();
  const connected = new Set(members.filter((member) => member.connected).map(({ id }) => id));
  return status.members.filter(
    ({ id, condition, state }) => state === null && (condition === 'paused' || connected.has(id)),
  );
}

async function injectPartition(
  { left, right }: PartitionSides,
  isOneWay: boolean,
  call: CommandCall,
): Promise<CommandOutcome<ActiveFaults>> {
  const named = [...left, ...right];
  // The parser cannot detect this if one of the two is `leader`.
  const repeated = named.find((node, i) => named.indexOf(node) !== i);
  if (repeated !== undefined)
    throw new AdviceError(
      'INVALID',
      advice`node ${repeated} is listed twice: to isolate it, run ${suggest(`partition ${repeated}`)}`,
    );
  const status = await fetchClusterStatus(call);
  const others = status.members.filter(({ id }) => (right.length === 0 ? !left.includes(id) : right.includes(id)));
  if (others.length === 0 && right.length === 0)
    throw new ConcordError('INVALID', 'the partition has no second side, because the cluster has no other node');
  const otherIds = right.length === 0 ? others.map(({ id }) => id) : right;
  // The first side also drops the messages of a node that is down now.
  const reporters = right.length === 0 ? others.filter(({ state }) => state !== null).map(({ id }) => id) : right;
  // Send the partition request to both sides, so that the nodes on each side report the fault.
  const requests = [
    ...left.map((node) => ({ node, argument: { peers: otherIds, way: isOneWay ? 'out' : 'both' } })),
    ...reporters.map((node) => ({ node, argument: { peers: left, way: isOneWay ? 'in' : 'both' } })),
  ];
  return injectFault('partition', [...left, ...reporters], call, requests, status);
}

/** Only the nodes enforce the partition, so every running node must take part. */
async function partitionClient(client: string, call: CommandCall): Promise<CommandOutcome<ActiveFaults>> {
  const cluster = await call.cluster();
  const name = formatName(client);
  if (client === cluster.clientId)
    throw new ConcordError(
      'INVALID',
      `cannot cut off client ${name}: it is this session, which could then not run \`heal\`; choose another --client-id`,
    );
  const status = await fetchClusterStatus(call);
  const running = status.members.filter(({ state }) => state !== null);
  for (const member of [...(await findUnresponsiveNodes(status, call)), ...running]) requireFaultsEnabled(member);
  const isKnownTo = async ({ id }: MemberStatus) => {
    const { value } = await cluster.admin('faults', { client }, call.callOptions(id));
    const { connected, faults } = value as { readonly connected?: boolean; readonly faults: readonly Fault[] };
    if (connected === undefined)
      throw new ConcordError('VERSION', `cannot cut off a client from ${id}: first upgrade that node to 0.11.0`);
    return connected || faults.some((fault) => fault.client === client);
  };
  if (running.length === 0) throw new ConcordError('UNREACHABLE');
  if (!(await Promise.all(running.map(isKnownTo))).includes(true))
    throw new AdviceError('NO_SUCH_CLIENT', `nothing was cut off, because no client with the ID ${name} is connected`, {
      hint: advice`Wait until the client has connected, or find its ID with ${suggest('sessions')}.`,
    });
  const requests = running.map(({ id }) => ({ node: id, argument: { client } }));
  return { result: await sendFaultRequests('partition', requests, status, call) };
}

export async function injectFault(
  command: string,
  targets: readonly string[],
  call: CommandCall,
  requests: readonly FaultRequest[],
  knownStatus?: ClusterStatus,
): Promise<CommandOutcome<ActiveFaults>> {
  const status = knownStatus ?? (await fetchClusterStatus(call));
  for (const node of targets) requireNode(node, status.members);
  for (const member of status.members) if (targets.includes(member.id)) requireFaultsEnabled(member);
  return { result: await sendFaultRequests(command, requests, status, call) };
}

/** Sends the fault requests and returns the faults that are then active on all nodes. */
async function sendFaultRequests(
  command: string,
  requests: readonly FaultRequest[],
  status: ClusterStatus,
  call: CommandCall,
): Promise<ActiveFaults> {
  const cluster = await call.cluster();
  const faultsByNode = new Map<string, readonly Fault[]>();
  const send = async ({ node, argument }: FaultRequest) => {
    // A partition cuts this client's connection to a node if another node proxies it, and the client then connects
    // directly. The proxy can still deliver the first copy after `heal`, which the node recognizes by its ID.
    const identified = { ...argument, request_id: randomUUID() };
    const request = () => cluster.admin(command, identified, call.callOptions(node));
    const { value } = await request().catch(async (error: unknown) => {
      if (!(error instanceof ConcordError) || error.code !== 'UNREACHABLE') throw error;
      await waitForConnection(cluster, node, CONNECTION_WAIT_MS);
      return request();
    });
    faultsByNode.set(node, (value as { readonly faults: readonly Fault[] }).faults);
  };
  await Promise.all(requests.map(send));
  return { faults: toFaultRows(status.members, (member) => faultsByNode.get(member.id) ?? activeFaultsOf(member)) };
}

/** @throws ConcordError FAULTS_OFF if fault injection is disabled on all responding members, or on `node` */
function getFaultableMembers(status: ClusterStatus, node?: string): readonly MemberStatus[] {
  const members = status.members.filter(({ state }) => state?.faults !== undefined);
  const target = status.members.find(({ id }) => id === node);
  const memberToCheck = target?.state != null ? target : status.members.find(({ state }) => state !== null);
  if (members.length === 0 || target?.state != null) requireFaultsEnabled(memberToCheck);
  return members;
}

function requireFaultsEnabled(member: MemberStatus | undefined): void {
  if (member === undefined) throw new ConcordError('UNREACHABLE');
  const { id, condition, state } = member;
  const details = { node: id };
  if (state === null)
    throw new ConcordError('UNREACHABLE', `cannot inject or list faults on ${id}: the node is ${condition}`, {
      details,
    });
  if (state.faults === undefined)
    throw new ConcordError('FAULTS_OFF', `${id} was started without --faults`, { details });
}

function toFaultRows(members: readonly MemberStatus[], faultsOf = activeFaultsOf): FaultRow[] {
  const rows = members.flatMap((member) => faultsOf(member).map((fault) => ({ node: member.id, ...fault })));
  const hasThrow = rows.some(({ operation }) => operation !== undefined);
  const hasClient = rows.some(({ client }) => client !== undefined);
  return rows.map(({ node, fault, peer, way, ms, percent, operation = null, client = null }) => {
    return { node, fault, peer, way, ms, percent, ...(hasThrow && { operation }), ...(hasClient && { client }) };
  });
}

function activeFaultsOf({ state }: MemberStatus): readonly Fault[] {
  return state?.faults ?? [];
}
