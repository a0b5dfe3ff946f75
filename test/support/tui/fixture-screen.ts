/**
 * Fixture process that runs the real TUI on a fake cluster, for pseudo-terminal tests and manual inspection: `node
 * dist/test/support/tui/fixture-screen.js`. `FIXTURE_BUSY=1` simulates commits, and `FIXTURE_LEFT` names a file that
 * logs the actions.
 */
import '../../../tui/screen/env.js';
import { appendFileSync } from 'node:fs';
import type { NodeEvent, SessionInfo } from '../../../protocol/client/types.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import { Recording } from '../../../tui/screen/recording/recording.js';
import type { ScreenContext } from '../../../tui/screen/screen-context.js';
import type { LocalNode } from '../../../tui/supervisor/types.js';
import {
  downEvent,
  errorReply,
  fakeGrammar,
  groupState,
  healthyEvents,
  leaderState,
  localNode,
  okReply,
  statusEvent,
  upEvent,
} from './fake-cluster.js';

const observationListeners = new Set<(event: NodeEvent) => void>();
const processListeners = new Set<(nodes: readonly LocalNode[]) => void>();
const queuedValues: unknown[] = [];
const localNodeById = new Map(['n1', 'n2', 'n3'].map((id) => [id, localNode(id)]));
const fakeClusterState = {
  commit: 1042,
  term: 7,
  leader: 'n1',
  since: Date.now() - 252_000,
  began: Date.now() - 723_000,
};
let session: SessionInfo = { id: 0, state: 'none' };

function emit(event: NodeEvent): void {
  for (const listener of observationListeners) listener(event);
}

function logAction(line: string): void {
  const file = process.env['FIXTURE_LEFT'];
  if (file) appendFileSync(file, `${line}\n`);
}

function runningNodes(): string[] {
  return [...localNodeById.values()].filter((node) => node.state === 'running').map((node) => node.id);
}

function pushStatus(): void {
  const { commit, term, leader } = fakeClusterState;
  const s0 = { commit, applied: commit, last: commit, term, since_ms: Date.now() - fakeClusterState.since };
  const c = { commit: 17, applied: 17, term: term - 4, since_ms: Date.now() - fakeClusterState.since };
  const started_ms = Date.now() - fakeClusterState.began;
  for (const id of runningNodes()) {
    const members = [...localNodeById.values()].map((node) => ({
      ...node,
      connected: node.state === 'running',
      leaving: false,
    }));
    const groups =
      id === leader
        ? { c: leaderState(id, c), s0: leaderState(id, { ...s0, match: matchIndexes(commit) }) }
        : { c: groupState({ ...c, leader }), s0: groupState({ ...s0, leader }) };
    emit(statusEvent(id, groups, { started_ms, members }));
  }
}

function matchIndexes(commit: number): Record<string, number> {
  return Object.fromEntries([...localNodeById.keys()].map((id) => [id, runningNodes().includes(id) ? commit : 1042]));
}

function controlNode(verb: string, id: string): Reply {
  const node = localNodeById.get(id);
  if (!node) return errorReply(`${verb} ${id}`, 'UNKNOWN_NODE', `there is no node ${id}`);
  const state = verb === 'kill' ? 'killed' : verb === 'pause' ? 'paused' : 'running';
  localNodeById.set(id, localNode(id, state));
  for (const watcher of processListeners) watcher([...localNodeById.values()]);
  if (state === 'killed') setTimeout(() => emit(downEvent(id, 'connection closed')), 20);
  if (state === 'running') emit(upEvent(id));
  if (id === fakeClusterState.leader && state !== 'running') setTimeout(electLeader, 700);
  pushStatus();
  return okReply(
    `${verb} ${id}`,
    { node: id, state, pid: node.pid },
    { node: null, group: null, term: null, index: null },
  );
}

function electLeader(): void {
  const [next] = runningNodes();
  if (runningNodes().length < 2 || !next) return;
  fakeClusterState.term += 1;
  fakeClusterState.leader = next;
  fakeClusterState.since = Date.now();
  pushStatus();
}

async function execute(line: string, signal: AbortSignal): Promise<Reply> {
  logAction(`run ${line}`);
  const [command = '', ...rest] = line.split(/[\s(),]+/).filter((part) => part !== '');
  const metadata = {
    node: fakeClusterState.leader,
    term: fakeClusterState.term,
    index: fakeClusterState.commit + 1,
    ms: 2.1,
  };
  switch (command) {
    case 'enqueue':
      queuedValues.push(rest.join(' '));
      fakeClusterState.commit += 1;
      session = { id: 12, state: 'open' };
      pushStatus();
      return okReply(line, { queue: 'default', id: queuedValues.length }, metadata);
    case 'dequeue':
      if (queuedValues.length > 0) return okReply(line, queuedValues.shift(), metadata);
      return rest.includes('--wait')
        ? waitUntilCancelled(line, signal)
        : okReply(line, null, { ...metadata, found: false });
    case 'nodes':
      return okReply(line, nodeRows(), { group: null, index: null, term: null, ms: 3.4 });
    case 'log':
      return okReply(line, logRows(), metadata);
    case 'kill':
    case 'pause':
    case 'resume':
    case 'start':
      return controlNode(command, rest[0] ?? '');
    case 'evil':
      return okReply(line, 'a\u001b[31mred\u001b]0;title\u0007\u202eabc\u0000 👩‍👩‍👧 宽字', metadata);
    case 'crash':
      setTimeout(() => {
        throw new Error('a defect');
      }, 10);
      return okReply(line, null);
    case 'warn':
      process.stderr.write('a stray warning\n');
      return okReply(line, null);
    default:
      return errorReply(line, 'UNKNOWN_WORD', `there is no command ${command}`);
  }
}

function waitUntilCancelled(line: string, signal: AbortSignal): Promise<Reply> {
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(errorReply(line, 'CANCELLED')), { once: true });
  });
}

function nodeRows(): unknown[] {
  return [...localNodeById.values()].map((node) => ({
    id: node.id,
    address: node.address,
    state: node.state,
    role: node.id === fakeClusterState.leader ? 'leader' : 'follower',
    term: fakeClusterState.term,
    commit: fakeClusterState.commit,
    lag: 0,
  }));
}

function logRows(): unknown[] {
  return Array.from({ length: 8 }, (_, nth) => ({
    index: fakeClusterState.commit - 7 + nth,
    term: fakeClusterState.term,
    kind: nth === 0 ? 'noop' : 'command',
    session: nth === 0 ? null : 12,
    command: nth === 0 ? '' : `enqueue(${nth * 7})`,
    bytes: 61 + nth,
    on: ['n1', 'n2', 'n3'],
  }));
}

const context: ScreenContext = {
  title: 'demo',
  grammar: fakeGrammar,
  history: { load: async () => ['log 5', 'enqueue(1)'], add: (line) => logAction(`history ${line}`) },
  view: { use: 'auto', focus: 'auto', onChange: () => () => {} },
  options: { ascii: process.env['FIXTURE_ASCII'] === '1', readonly: false },
  recording: new Recording(),
  observe(listener) {
    observationListeners.add(listener);
    for (const event of healthyEvents()) listener(event);
    pushStatus();
    return () => observationListeners.delete(listener);
  },
  watchProcesses(listener) {
    processListeners.add(listener);
    listener([...localNodeById.values()]);
    return () => processListeners.delete(listener);
  },
  names: () => ({ nodes: [...localNodeById.keys()], groups: ['c', 's0'], heldLocks: [] }),
  heldLocks: () => [],
  onNotice: () => () => {},
  session: () => session,
  confirmationFor(line) {
    if (!line.startsWith('kill')) return null;
    return { text: `${line}: the node stops immediately without writing`, line };
  },
  nodesStoppedOnExit: () => [],
  isQuitCommand: (line) => ['exit', 'quit', '-1'].includes(line.trim()),
  execute,
  async close() {
    logAction('left');
  },
};

if (process.env['FIXTURE_BUSY'] === '1') {
  setInterval(() => {
    if (runningNodes().length >= 2 && runningNodes().includes(fakeClusterState.leader))
      fakeClusterState.commit += Math.floor(Math.random() * 9);
    pushStatus();
  }, 100).unref();
}

const { runScreen } = await import('../../../tui/screen/app.js');
const exitCode = await runScreen(context);
logAction(`code ${exitCode}`);
process.exit(exitCode);
