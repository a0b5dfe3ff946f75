/** Runs the timeline of a drill on fake nodes, which have the real fault injection of a node and elect instantly. */
import type { FaultyFiles } from '../../../node/faults/faulty-files.js';
import { type FaultCommand, FaultInjection } from '../../../node/faults/injection.js';
import { LinkFaultInjector } from '../../../node/network/link-fault-injector.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { ParsedCommand } from '../../../tui/commands/parser/command-lookup.js';
import { parseCommand } from '../../../tui/commands/parser/parse.js';
import { errorReply, executeCommand, successReply } from '../../../tui/commands/runtime/execute.js';
import { describeFaults } from '../../../tui/health/fault-text.js';
import type { StepExecutor } from '../../../tui/tools/batch/attempt.js';
import type { Batch } from '../../../tui/tools/batch/batch.js';
import type { StepResult } from '../../../tui/tools/batch/step-result.js';
import type { ClusterObservation, DrillCluster, FaultRequest } from '../../../tui/tools/drill/drill-cluster.js';
import { isFault, listTargets } from '../../../tui/tools/drill/fault-commands.js';
import { runTimeline } from '../../../tui/tools/drill/timeline.js';
import { stub } from '../stub.js';
import { InstantSleepClock } from './batch-harness.js';
import { createCommandContext, FakeCluster, groupState, nodeState, type RecordedRequest } from './command-fakes.js';

const FAULT_REQUESTS = ['partition', 'slow', 'lose', 'fill', 'throw', 'heal'] as const;
const SLOW_VERDICT = { median_ms: 200, tail_ms: 200, others_ms: 1 };

interface FakeNode {
  pid: number | null;
  isPaused: boolean;
  faults: FaultInjection;
}

export class FakeDrillCluster implements DrillCluster {
  readonly group = 's0';
  readonly interrupt = new AbortController();
  readonly forceStop = new AbortController();
  /** The commands that have run, with the IDs of their nodes. */
  readonly executed: string[] = [];
  /** `reply`: a fault's command only reports success. `listing`: the nodes also list the fault, without any effect. */
  pretends: 'nothing' | 'reply' | 'listing' = 'nothing';
  /** Called while a command is in flight. Can throw the command's error. */
  onCommand: (command: ParsedCommand) => void = () => {};
  readonly #client = new FakeCluster({
    status: ({ options }: RecordedRequest) => this.#stateOf(options?.node ?? '') ?? new ConcordError('UNREACHABLE'),
    ...Object.fromEntries(
      FAULT_REQUESTS.map((name) => [
        name,
        ({ argument, options }: RecordedRequest) => this.#request(options?.node ?? '', name, argument as object),
      ]),
    ),
  });
  readonly context = createCommandContext(this.#client);
  readonly #nodes = new Map<string, FakeNode>();
  #leader = 'n1';
  #term = 1;
  #lastPid = 100;

  constructor(size = 3) {
    const ids = Array.from({ length: size }, (_, i) => `n${i + 1}`);
    for (const id of ids) this.#start(id, ids);
    this.#client.members = ids.map((id) => ({ id, address: '', connected: true }));
  }

  /** Describes each node that is down, paused or has faults. */
  get problems(): string[] {
    return [...this.#nodes].flatMap(([id, { pid, isPaused, faults }]) =>
      (pid === null ? ['down'] : isPaused ? ['paused'] : describeFaults(faults.activeFaults())).map(
        (p) => `${id} ${p}`,
      ),
    );
  }

  get ids(): string[] {
    return [...this.#nodes.keys()];
  }

  readonly execute: StepExecutor = async (command, context, signal) => {
    this.executed.push([command.word, ...listTargets(command)].join(' '));
    try {
      this.onCommand(command);
    } catch (error) {
      return errorReply(command.line, error, 0);
    }
    const success = { ...successReply(command.line, { result: {} }, 0), parsed: command };
    if (this.pretends === 'reply' && isFault(command)) return success;
    if ((FAULT_REQUESTS as readonly string[]).includes(command.word)) return executeCommand(command, context, signal);
    if (command.word === 'node') return this.observe().then(() => executeCommand(command, context, signal));
    this.#controlNode(command);
    return success;
  };

  async observe(): Promise<ClusterObservation> {
    const successor = this.ids.find((id) => this.#canLead(id));
    if (!this.#canLead(this.#leader) && successor !== undefined)
      [this.#leader, this.#term] = [successor, this.#term + 1];
    const members = this.ids.map((id) => {
      const state = this.#stateOf(id);
      return { id, address: '', condition: state === null ? 'down' : 'up', reason: '', state };
    });
    const processes = [...this.#nodes].flatMap(([id, { pid, isPaused }]) =>
      pid === null ? [] : [[id, { pid, isPaused, holdsWrites: false }] as const],
    );
    return { status: { cluster: 'fake', groups: [this.group], members }, processes: new Map(processes) };
  }

  findLeader = async () => this.#leader;
  findOwner = async () => 'n3';

  send = async ({ node, name, argument }: FaultRequest) => {
    this.#request(node, name as FaultCommand, argument);
  };

  /** Runs commands as a user would, outside any drill. */
  async type(...lines: string[]): Promise<void> {
    for (const line of lines) await this.execute(parseCommand(line), this.context, this.forceStop.signal);
  }

  async runTimeline(batch: Batch, onStepStart: (line: string) => void = () => {}) {
    const steps: StepResult[] = [];
    const cluster = { ...this, observe: () => this.observe() };
    const result = await runTimeline(batch, cluster, async () => {}, {
      sessions: { context: () => this.context, vanish: () => {} },
      clock: new InstantSleepClock(),
      interrupt: this.interrupt.signal,
      forceStop: this.forceStop.signal,
      onStepStart,
      report: (step) => steps.push(step),
    });
    return { ...result, steps };
  }

  #controlNode(command: ParsedCommand): void {
    const [id = ''] = listTargets(command);
    const node = this.#nodes.get(id);
    if (command.word === 'add') this.#start(`n${this.#lastPid - 99}`, this.ids);
    if (node === undefined) return;
    if (command.word === 'kill' || command.word === 'stop') node.pid = null;
    if (command.word === 'start' || command.word === 'restart') this.#start(id, this.ids);
    if (command.word === 'pause' || command.word === 'resume') node.isPaused = command.word === 'pause';
    if (command.word === 'remove') this.#nodes.delete(id);
  }

  #start(id: string, ids: readonly string[]): void {
    const peers = ids.filter((peer) => peer !== id);
    const links = new LinkFaultInjector(peers);
    const disk = stub<FaultyFiles>({ isFull: false, sync_ms: 0 });
    const faults = new FaultInjection({ links, disk, files: stub(), data: '' });
    this.#nodes.set(id, { pid: ++this.#lastPid, isPaused: false, faults });
  }

  #request(id: string, name: FaultCommand, argument: object): unknown {
    const { faults } = this.#nodes.get(id) as FakeNode;
    faults.runAdminRequest(
      name,
      { ...argument },
      () => {},
      () => {},
    );
    return { faults: faults.activeFaults() };
  }

  #hasFault(id: string, kind: string): boolean {
    return (
      this.pretends === 'nothing' &&
      !!this.#nodes
        .get(id)
        ?.faults.activeFaults()
        .some(({ fault }) => fault === kind)
    );
  }

  #canLead(id: string): boolean {
    const node = this.#nodes.get(id);
    const isIsolated =
      this.#hasFault(id, 'partition') &&
      node?.faults.links.peers().every((p) => node.faults.links.faultsOf(p).dropsOutgoing);
    return node?.pid != null && !node.isPaused && !isIsolated && !this.#hasFault(id, 'fill') && !this.#isSlow(id);
  }

  #isSlow(id: string): boolean {
    const faults = this.#nodes.get(id)?.faults.activeFaults() ?? [];
    return faults.some(({ ms }) => ms === SLOW_VERDICT.tail_ms);
  }

  #stateOf(id: string): NodeState | null {
    const node = this.#nodes.get(id);
    if (node?.pid == null || node.isPaused) return null;
    const role = id === this.#leader ? 'leader' : 'follower';
    const isCut = this.#hasFault(id, 'partition') && node.faults.links.faultsOf(this.#leader).dropsIncoming;
    const leader = isCut ? '' : this.#leader;
    return nodeState(id, {
      members: [...this.#nodes].map(([peer, { pid }]) => ({
        id: peer,
        address: '',
        connected: pid !== null,
        leaving: false,
        ...(this.#isSlow(peer) && { avoided: { drained: false, slow: SLOW_VERDICT } }),
      })),
      leads: Number(role === 'leader'),
      groups: { [this.group]: groupState({ role, leader, term: this.#term, voters: this.ids }) },
      space: this.#hasFault(id, 'fill') ? 'full' : 'ok',
      faults: node.faults.activeFaults(),
    });
  }
}
