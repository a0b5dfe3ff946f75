/**
 * Runs golden scripts: commands for a cluster of Raft cores, each followed by its output. See
 * test/golden/raft/README.md.
 */
import {
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type NodeId,
  type PeerMessage,
  type RaftSettings,
} from '../../../../node/raft/types.js';
import { DATA_LOSS_KINDS } from '../raft-disk.js';
import { textEntry } from '../raft-harness.js';
import { type DeliveryAction, type InFlightMessage, ScriptedCluster } from './scripted-cluster.js';

const PEER_MESSAGE_KINDS: Readonly<Record<PeerMessage['kind'], true>> = {
  vote_request: true,
  vote_reply: true,
  append: true,
  append_reply: true,
  timeout_now: true,
  read_index: true,
  read_index_reply: true,
  heartbeat: true,
  heartbeat_reply: true,
};

/**
 * The commands of a golden script, by name. A command's output is the lines that it returns, or else the trace that it
 * produced.
 */
const SCRIPT_COMMANDS: Readonly<Record<string, (cluster: ScriptedCluster, args: string[]) => string[] | undefined>> = {
  /** `campaign n1`: Advance the clock of n1 until its election timeout expires. */
  campaign: (cluster, args) => forEachNode(cluster, args, (id) => cluster.campaign(id)),
  /** `elect n1`: Run `campaign n1` and then `settle quietly`. */
  elect: (cluster, args) => {
    forEachNode(cluster, args, (id) => cluster.campaign(id));
    return SCRIPT_COMMANDS['settle']?.(cluster, ['quietly']);
  },
  /** `pass 100ms [n1]`: Advance the clock of n1, or of all nodes. */
  pass: (cluster, [time = '', ...args]) =>
    forEachNode(cluster, args, (id) => cluster.advanceClock(id, parseDuration(time))),
  pause: (cluster, args) => forEachNode(cluster, args, (id) => cluster.pause(id)),
  resume: (cluster, args) => forEachNode(cluster, args, (id) => cluster.resume(id)),
  /**
   * `deliver [n1->n2] [kind] [drop, duplicate or reverse]`: Deliver the messages in flight. `drop` loses them,
   * `duplicate` delivers them and keeps a copy in flight, and `reverse` delivers them in reverse order. Either end of
   * the link can be omitted.
   */
  deliver: (cluster, args) => deliver(cluster, args),
  /**
   * `settle [n1->n2] [kind] [quietly]`: Deliver messages and complete disk writes until none are left. `quietly` prints
   * only the final state.
   */
  settle: (cluster, args) => {
    const quietly = args.at(-1) === 'quietly';
    cluster.settle(parseMessageFilter(quietly ? args.slice(0, -1) : args));
    if (!quietly) return undefined;
    cluster.takeTrace();
    return cluster.state();
  },
  /** `cut n1 [n2]`: Silently drop all messages between n1 and n2, or between n1 and all other nodes. */
  cut: (cluster, [id = '', ...peers]) =>
    forEachNode(cluster, peers.length > 0 ? peers : cluster.ids.filter((arg) => arg !== id), (peer) =>
      cluster.partition(id, peer),
    ),
  /** `mend`: Undo every `cut`. */
  mend: (cluster) => {
    cluster.heal();
    return undefined;
  },
  /** `save n1`: Complete the pending disk write of n1. */
  save: (cluster, args) => forEachNode(cluster, args, (id) => cluster.completeWrite(id)),
  /** `stall n1`, `unstall n1`: Prevent `settle` from completing the disk writes of n1, or allow it again. */
  stall: (cluster, args) => forEachNode(cluster, args, (id) => cluster.stall(id, true)),
  unstall: (cluster, args) => forEachNode(cluster, args, (id) => cluster.stall(id, false)),
  /** `crash n1 [written]`: Kill n1 and close its connections. Its pending write is lost, unless `written` is given. */
  crash: (cluster, [id = '', written]) => forEachNode(cluster, [id], () => cluster.crash(id, written === 'written')),
  start: (cluster, args) => forEachNode(cluster, args, (id) => cluster.start(id)),
  /** `propose n1 x y`: Propose two entries, `x` and `y`, at n1. */
  propose: (cluster, [id = '', ...args]) => forEachNode(cluster, [id], () => cluster.propose(id, args.map(textEntry))),
  /** `aim n1 n1 n2 [learners n4]`: Give the leader n1 a target configuration, here with the voters n1 and n2. */
  aim: (cluster, [id = '', ...args]) =>
    forEachNode(cluster, [id], () => cluster.setTarget(id, parseMembers(args).configuration)),
  /** `read n1`: Request a linearizable read at n1. */
  read: (cluster, args) => forEachNode(cluster, args, (id) => cluster.read(id)),
  /** `transfer n1 n2`: Ask n1 to transfer leadership to n2. */
  transfer: (cluster, [id = '', to = '']) => forEachNode(cluster, [id], () => cluster.transfer(id, to)),
  /**
   * `checkpoint n1 [2]`: Write an immediately durable checkpoint of the entries that n1 has applied, and compact its
   * log. The number is how many of those entries to keep (default: 0).
   */
  checkpoint: (cluster, [id = '', tail = '0']) =>
    forEachNode(cluster, [id], () => cluster.checkpoint(id, Number(tail))),
  /** `snapshot n1 n2`: Transfer the newest checkpoint of n1 to n2 in one step. */
  snapshot: (cluster, [from = '', to = '']) => forEachNode(cluster, [from], () => cluster.snapshot(from, to)),
  /**
   * `lose n1 all`: Erase the disk of n1, which must be down. Instead of `all`, `log` erases the log with term and vote,
   * `tail 4` erases the entries from index 4 on, and `checkpoint` erases the checkpoint.
   */
  lose: (cluster, [id = '', lossKind = '', from = '1']) => {
    const damage = DATA_LOSS_KINDS.find((arg) => arg === lossKind);
    if (damage === undefined) throw new Error(`the kind of disk loss must be one of ${DATA_LOSS_KINDS.join(', ')}`);
    return forEachNode(cluster, [id], () => cluster.damageDisk(id, damage, Number(from)));
  },
  /**
   * `terms n1`: Give n1, which is under repair (recovering from lost data), the current Raft terms of all other nodes.
   */
  terms: (cluster, args) => forEachNode(cluster, args, (id) => cluster.reportPeerTerms(id)),
  /** `repaired n1`: Confirm that n1 has durably recorded the end of its repair. */
  repaired: (cluster, args) => forEachNode(cluster, args, (id) => cluster.completeRepair(id)),
  state: (cluster) => cluster.state(),
  logs: (cluster) => cluster.formatLogs(),
};

/**
 * Runs a script and returns it with each command's actual output. Comments and empty lines are preserved.
 * @throws Error with the number of the failing line
 */
export function runScript(script: string): string {
  const lines: string[] = [];
  let cluster: ScriptedCluster | null = null;
  for (const [i, line] of script.split('\n').entries()) {
    if (line.startsWith('    ')) continue;
    lines.push(line);
    if (line === '' || line.startsWith('#')) continue;
    const [command = '', ...args] = line.split(' ');
    try {
      if (command === 'nodes') cluster = createCluster(args);
      if (cluster === null) throw new Error('a script must begin with the nodes command');
      const output = command === 'nodes' ? cluster.state() : findCommand(command)(cluster, args);
      const outputLines = output ?? cluster.takeTrace();
      for (const text of outputLines.length > 0 ? outputLines : ['(nothing)']) lines.push(`    ${text}`);
    } catch (cause) {
      throw new Error(`line ${i + 1}, ${line}: ${cause instanceof Error ? cause.message : cause}`, { cause });
    }
  }
  return lines.join('\n');
}

function findCommand(name: string): (typeof SCRIPT_COMMANDS)[string] {
  const command = SCRIPT_COMMANDS[name];
  if (command === undefined) throw new Error(`unknown command ${name}`);
  return command;
}

// Runs `action` for each node in `ids`, or for all nodes if `ids` is empty.
function forEachNode(cluster: ScriptedCluster, ids: readonly NodeId[], action: (id: NodeId) => void): undefined {
  for (const id of ids.length > 0 ? ids : cluster.ids) action(id);
}

function deliver(cluster: ScriptedCluster, args: readonly string[]): undefined {
  const deliveryAction = args.find((arg): arg is DeliveryAction => arg === 'drop' || arg === 'duplicate') ?? 'arrive';
  const filterArgs = args.filter((arg) => arg !== deliveryAction && arg !== 'reverse');
  cluster.deliver(parseMessageFilter(filterArgs), deliveryAction, args.includes('reverse'));
}

// Parses a message filter such as "n1-> n2->n3 append heartbeat". A filter without links matches every link, and one
// without message kinds every kind.
function parseMessageFilter(args: readonly string[]): (inFlight: InFlightMessage) => boolean {
  const links = args.filter((arg) => arg.includes('->')).map((arg) => arg.split('->'));
  const kinds = args.filter((arg) => !arg.includes('->'));
  for (const arg of kinds)
    if (!(arg in PEER_MESSAGE_KINDS)) throw new Error(`${arg} is not a link, a message kind or a delivery action`);
  return ({ from, to, message }) =>
    (kinds.length === 0 || kinds.includes(message.kind)) &&
    (links.length === 0 || links.some(([a, b]) => (a === '' || a === from) && (b === '' || b === to)));
}

/**
 * `nodes n1 n2 [outgoing n3] [learners n4] [outside n5] [setting=value]`: Start a new cluster. The nodes named first
 * are voters, `outgoing` nodes are the old voters of a joint configuration, and `outside` nodes are not yet members.
 * The settings are defined in `node/raft/types.ts`.
 */
function createCluster(args: readonly string[]): ScriptedCluster {
  const { ids, configuration, settings } = parseMembers(args);
  return new ScriptedCluster(ids, configuration, settings);
}

// Parses arguments such as "n1 n2 outgoing n3 learners n4 outside n5 append_runs_max=1". The voters come first.
function parseMembers(args: readonly string[]): {
  ids: NodeId[];
  configuration: Configuration;
  settings: Partial<RaftSettings>;
} {
  const configuration: Record<keyof Configuration, NodeId[]> = { voters: [], outgoing: [], learners: [] };
  const named = { ...configuration, outside: [] };
  const settings: Partial<Record<string, number>> = {};
  let currentList: NodeId[] = named.voters;
  for (const arg of args) {
    const [name = '', value] = arg.split('=');
    if (value !== undefined) {
      if (!(name in DEFAULT_RAFT_SETTINGS)) throw new Error(`unknown setting ${name}`);
      settings[name] = Number(value);
    } else if (arg === 'outgoing' || arg === 'learners' || arg === 'outside') currentList = named[arg];
    else currentList.push(arg);
  }
  return { ids: [...new Set(Object.values(named).flat())], configuration, settings };
}

function parseDuration(text: string): number {
  const ms = Number(text.replace(/ms$/, ''));
  if (!text.endsWith('ms') || !Number.isInteger(ms))
    throw new Error(`invalid duration ${text}; expected a value such as 100ms`);
  return ms;
}
