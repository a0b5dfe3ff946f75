/** Builders for a fake cluster in TUI tests: status events, command replies and a small grammar. */
import type { NodeEvent } from '../../../protocol/client/types.js';
import { CODES, type ErrorCode } from '../../../protocol/errors.js';
import type { GroupState, NodeState, ReplicaHistory } from '../../../protocol/schema/node-state.js';
import { type CompletionCandidate, parseCommand } from '../../../tui/commands/parser/index.js';
import { cliHint } from '../../../tui/commands/runtime/error-hints.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import type { PromptGrammar } from '../../../tui/screen/screen-context.js';
import type { LocalNode, ProcessState } from '../../../tui/supervisor/types.js';

const NODE_IDS = ['n1', 'n2', 'n3'];

/** Returns a node's address. n1 has port 7101, n2 has 7102, and so on. */
export function addressOf(id: string): string {
  return `127.0.0.1:${7100 + Number(id.slice(1))}`;
}

/** Builds a replica's state. The default is an idle follower of n1 in term 7. */
export function groupState(overrides: Partial<GroupState> = {}): GroupState {
  return {
    role: 'follower',
    term: 7,
    leader: 'n1',
    commit: 1042,
    applied: 1042,
    first: 1,
    last: 1042,
    checkpoint: 0,
    repairing: false,
    installing: false,
    installed: null,
    sending: [],
    match: {},
    since_ms: 252_000,
    voters: NODE_IDS,
    learners: [],
    aim: null,
    ...overrides,
  };
}

/** Builds the state of a leader replica whose followers are all caught up. */
export function leaderState(id: string, overrides: Partial<GroupState> = {}): GroupState {
  const commit = overrides.commit ?? 1042;
  const match = Object.fromEntries(NODE_IDS.map((item) => [item, commit]));
  return groupState({ role: 'leader', leader: id, match, ...overrides });
}

/** The history of a replica whose entries are all of term 1, and that has taken part in no election. */
const UNEVENTFUL_HISTORY: ReplicaHistory = {
  terms: [{ index: 1, term: 1 }],
  ...{ vote: '', campaign: null, pre_vote: null, ballots: [], step_down: null, discarded: null },
};

/** Builds a status event with a node's complete state. */
export function statusEvent(
  id: string,
  groups: Record<string, GroupState>,
  overrides: Partial<NodeState> = {},
): NodeEvent {
  const state: NodeState = {
    node: id,
    cluster: 'demo',
    address: addressOf(id),
    pid: 41_230 + Number(id.slice(1)),
    version: '0.1.0',
    started_ms: 723_000,
    leads: Object.values(groups).filter((item) => item.role === 'leader').length,
    members: NODE_IDS.map((item) => ({ id: item, address: addressOf(item), connected: true, leaving: false })),
    shards: 1,
    groups,
    histories: Object.fromEntries(Object.keys(groups).map((group) => [group, UNEVENTFUL_HISTORY])),
    sessions: 2,
    clients: 1,
    space: 'ok',
    bytes: { log: 1_234_567, base: 98_304 },
    repair: null,
    ...overrides,
  };
  return { kind: 'status', node: id, whole: true, state };
}

/** Builds the event for an established connection to a node. */
export function upEvent(id: string): NodeEvent {
  return { kind: 'up', node: id, address: addressOf(id) };
}
export function downEvent(id: string, reason: string): NodeEvent {
  return { kind: 'down', node: id, address: addressOf(id), reason };
}

/** Builds the events of three healthy nodes, of which n1 leads both groups and serves most requests. */
export function healthyEvents(commit = 1042): NodeEvent[] {
  const s0 = { commit, applied: commit, last: commit };
  return [
    ...NODE_IDS.map(upEvent),
    statusEvent(
      'n1',
      { c: leaderState('n1', { term: 3, commit: 17, last: 17 }), s0: leaderState('n1', s0) },
      { served: commit },
    ),
    ...['n2', 'n3'].map((id) =>
      statusEvent(
        id,
        { c: groupState({ term: 3, commit: 17, applied: 17 }), s0: groupState(s0) },
        { served: commit / 4 },
      ),
    ),
  ];
}

/** Builds a local node's state, as the supervisor reports it. */
export function localNode(id: string, state: ProcessState = 'running'): LocalNode {
  const pid = state === 'running' || state === 'paused' ? 41_230 + Number(id.slice(1)) : null;
  return { id, address: addressOf(id), data: `/tmp/${id}`, state, pid, reason: '' };
}

/** Builds a successful reply. */
export function okReply(command: string, result: unknown, overrides: Partial<Reply> = {}): Reply {
  const metadata = { node: 'n1', group: 's0', term: 7, index: 1043, ms: 2.1 };
  return { command, ok: true, result, error: null, ...metadata, ...parsedField(command), ...overrides };
}

/** Returns the `parsed` field of a reply, or an empty object if the line is not a valid command. */
export function parsedField(line: string): Pick<Reply, 'parsed'> {
  try {
    return { parsed: parseCommand(line) };
  } catch {
    return {};
  }
}

/** Builds an error reply for an error code. */
export function errorReply(command: string, code: ErrorCode, message?: string, details = {}): Reply {
  const { definite, meaning } = CODES[code];
  const hint = cliHint({ code, ...CODES[code] });
  const error = { code, message: message ?? meaning, definite, hint, details };
  const metadata = { node: null, group: null, term: null, index: null, ms: null };
  return { command, ok: false, result: null, error, ...metadata, ...parsedField(command) };
}

const COMMAND_COMPLETIONS: readonly CompletionCandidate[] = [
  { text: 'dequeue', help: 'take the first message' },
  { text: 'enqueue', help: 'put a value into the queue' },
  { text: 'exit', help: 'leave' },
  { text: 'kill', help: 'end a node without warning' },
  { text: 'log', help: 'the newest entries' },
  { text: 'nodes', help: 'all nodes with their state' },
];

const SIGNATURE_BY_COMMAND: Readonly<Record<string, string>> = {
  dequeue: 'dequeue [--wait 0]',
  enqueue: 'enqueue(value)',
  kill: 'kill node',
  log: 'log [n=20] [--from i]',
};

/** A grammar with six commands, for completion and hints. */
export const fakeGrammar: PromptGrammar = {
  complete(line, cursor, names) {
    const typed = line.slice(0, cursor);
    const from = typed.lastIndexOf(' ') + 1;
    const all = from === 0 ? COMMAND_COMPLETIONS : names.nodes.map((text) => ({ text, help: 'node' }));
    return { from, candidates: all.filter((item) => item.text.startsWith(typed.slice(from))) };
  },
  hint: (line) => SIGNATURE_BY_COMMAND[/^\w*/.exec(line)?.[0] ?? ''] ?? '',
};
