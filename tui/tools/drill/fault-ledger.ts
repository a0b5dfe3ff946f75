/** Remembers what a drill has done to the cluster, and derives the actions that undo that and nothing else. */
import { isDeepStrictEqual } from 'node:util';
import { isLeaving } from '../../../protocol/schema/cluster-reports.js';
import type { Fault } from '../../../protocol/schema/node-state.js';
import { isInjectedStop } from '../../../protocol/wire/released-texts.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { formatName } from '../../syntax/format-value.js';
import { type ClusterObservation, type FaultRequest, listNodeIds, listStates, stateOf } from './drill-cluster.js';
import { findListedFault, isFault, listExpectedFaults, listTargets, type NodeFault } from './fault-commands.js';

export interface UndoAction {
  /** The command with which a user can take the action. */
  readonly command: string;
  /** What is wrong until the action is taken. */
  readonly problem: string;
  /** What the action has done. */
  readonly outcome: string;
  /** If present, these requests replace the command, because `heal` would also end faults that are not the drill's. */
  readonly requests?: readonly FaultRequest[];
}

interface InjectedFault extends NodeFault {
  /** The node that the command named. `heal` with this node ends the fault on both sides of a link. */
  readonly target: string;
  /** The user's fault that this one has overwritten. */
  readonly previous: Fault | undefined;
}

export class FaultLedger {
  /** The nodes whose process the drill has ended or paused, and not yet started or resumed. */
  readonly #haltedNodes = new Set<string>();
  readonly #throwingNodes = new Set<string>();
  readonly #removedNodes = new Set<string>();
  #injected: InjectedFault[] = [];
  /** Their partitions outlive the process of a node, and reach nodes that start later. */
  readonly #cutClients = new Set<string>();
  /** The members before the drill's first `add` or `remove`. */
  #originalNodes: readonly string[] | undefined;
  #addedCount = 0;

  /** Call before the command is sent, because it can take effect without ever returning. */
  begin(command: ParsedCommand, before: ClusterObservation): void {
    if (!isFault(command)) return;
    const targets = listTargets(command);
    const [node = ''] = targets;
    const process = before.processes?.get(node);
    if (command.word === 'add' || command.word === 'remove') this.#originalNodes ??= listNodeIds(before);
    if (command.word === 'add') this.#addedCount++;
    if (command.word === 'remove' && listNodeIds(before).includes(node)) this.#removedNodes.add(node);
    if (['kill', 'stop', 'restart', 'remove'].includes(command.word) && process !== undefined)
      this.#haltedNodes.add(node);
    if (command.word === 'pause' && process?.isPaused === false) this.#haltedNodes.add(node);
    if (command.word === 'partition' && command.flags.client !== undefined) {
      if (listCuttingNodes(before, command.flags.client).length === 0) this.#cutClients.add(command.flags.client);
      return;
    }
    for (const expected of listExpectedFaults(command, before)) {
      if (command.word === 'throw') this.#throwingNodes.add(expected.node);
      if (this.#injected.some((known) => isSamePlace(known, expected))) continue;
      const target = targets.find((id) => id === expected.fault.peer) ?? expected.node;
      this.#injected.push({ ...expected, target, previous: findListedFault(before, expected) });
    }
  }

  /** Forgets the faults that the command has ended, because the user can inject the same ones later. */
  end(command: ParsedCommand, { error }: Reply): void {
    if (command.word === 'add' && error?.definite) this.#addedCount--;
    if (error !== null) return;
    const [node] = listTargets(command);
    if (node !== undefined && ['start', 'resume', 'restart'].includes(command.word)) this.#haltedNodes.delete(node);
    if (['kill', 'stop', 'restart'].includes(command.word))
      this.#injected = this.#injected.filter((each) => each.node !== node);
    // A paused node misses a `heal`, and keeps its faults.
    if (command.word === 'heal' && command.flags.client === undefined)
      this.#injected = this.#injected.filter(
        (each) =>
          this.#haltedNodes.has(each.node) || (node !== undefined && each.node !== node && each.fault.peer !== node),
      );
  }

  /**
   * Returns the actions that remain, in the order in which to take them. If the drill `isUnfinished`, they also restore
   * the number of members.
   */
  plan(now: ClusterObservation, isUnfinished: boolean): UndoAction[] {
    const leaving = listNodeIds(now).filter((id) => this.#removedNodes.has(id) && isOnItsWayOut(now, id));
    const halted = listNodeIds(now).filter((id) => this.#haltedNodes.has(id) && !leaving.includes(id));
    return [
      ...halted.filter((id) => now.processes?.get(id)?.isPaused).map((id) => act('resume', id, 'is paused', 'resumed')),
      ...this.#planHealing(now),
      ...[...this.#cutClients].filter((id) => listCuttingNodes(now, id).length > 0).map(reconnect),
      ...halted.filter((id) => now.processes?.has(id) === false).map((id) => act('start', id, 'is down', 'started')),
      ...[...this.#throwingNodes]
        .filter((id) => hasThrown(now, id))
        .map((id) => act('restart', id, 'has stopped a replica after an injected exception', 'restarted')),
      ...(isUnfinished ? this.#planMembership(now, leaving) : []),
    ];
  }

  #planHealing(now: ClusterObservation): UndoAction[] {
    const active = this.#injected.filter((each) => {
      // The faults of a node end with its process, but an unresponsive node keeps them.
      if (stateOf(now, each.node) === null)
        return listNodeIds(now).includes(each.node) && now.processes?.has(each.node) !== false;
      const listed = findListedFault(now, each);
      return listed !== undefined && !isDeepStrictEqual(listed, each.previous);
    });
    return [...new Set(active.map(({ target }) => target))].map((target) => {
      const faults = active.filter((each) => each.target === target);
      const kinds = [...new Set(faults.map(({ fault }) => `\`${fault.fault}\``))].join(' and ');
      return {
        command: `heal ${target}`,
        problem: `${kinds} is still active on ${target}`,
        outcome: `ended ${kinds} on ${target}`,
        requests: listStates(now).flatMap(({ node, faults: listed = [] }) =>
          buildHealRequests(
            node,
            listed,
            faults.filter((each) => each.node === node),
          ),
        ),
      };
    });
  }

  /** A removal cannot be reversed, so a replacement is finished if its removal has begun, and otherwise rolled back. */
  #planMembership(now: ClusterObservation, leaving: readonly string[]): UndoAction[] {
    const remove = (id: string, problem: string): UndoAction => ({
      command: `remove ${id}${stateOf(now, id) === null ? ' --force' : ''} --yes`,
      problem: `${id} ${problem}`,
      outcome: `removed ${id}`,
    });
    const ids = listNodeIds(now);
    const original = this.#originalNodes ?? ids;
    const isGone = (id: string) => this.#removedNodes.has(id) && (!ids.includes(id) || leaving.includes(id));
    const added = ids.filter((id) => !original.includes(id) && !isGone(id)).slice(0, this.#addedCount);
    const lostCount = original.filter(isGone).length;
    return [
      ...leaving.map((id) => remove(id, 'is still leaving')),
      ...added.slice(lostCount).map((id) => remove(id, 'was added by the drill')),
      ...(added.length < lostCount
        ? [{ command: 'add', problem: 'a removed member has no replacement', outcome: 'added a replacement node' }]
        : []),
    ];
  }
}

function act(verb: string, node: string, problem: string, outcome: string): UndoAction {
  return { command: `${verb} ${node}`, problem: `${node} ${problem}`, outcome: `${outcome} ${node}` };
}

function reconnect(client: string): UndoAction {
  const name = formatName(client);
  return {
    command: `heal --client ${name}`,
    problem: `client ${name} is cut off`,
    outcome: `reconnected client ${name}`,
  };
}

function listCuttingNodes(now: ClusterObservation, client: string): string[] {
  return listStates(now).flatMap(({ node, faults }) => (faults?.some((fault) => fault.client === client) ? node : []));
}

function isSamePlace(a: NodeFault, b: NodeFault): boolean {
  return a.node === b.node && a.fault.fault === b.fault.fault && a.fault.peer === b.fault.peer;
}

/** True if the node is marked as leaving, or has left while its supervisor still has it. */
function isOnItsWayOut(now: ClusterObservation, node: string): boolean {
  return isLeaving(now.status, node) || listStates(now).some(({ members }) => !members.some(({ id }) => id === node));
}

/** A replica stays stopped after `heal`, and applies the entry when its node starts again. */
function hasThrown(now: ClusterObservation, node: string): boolean {
  const state = stateOf(now, node);
  if (state === null || state.faults?.some(({ fault }) => fault === 'throw')) return false;
  return Object.values(state.groups).some(({ stopped }) => stopped != null && isInjectedStop(stopped));
}

/** A node heals either whole links or everything, so the faults that must stay are injected again. */
function buildHealRequests(node: string, listed: readonly Fault[], ended: readonly InjectedFault[]): FaultRequest[] {
  if (ended.length === 0) return [];
  const linkPeers = ended.flatMap(({ fault }) => fault.peer ?? []);
  const peers = linkPeers.length === ended.length ? [...new Set(linkPeers)] : null;
  const kept = [
    ...listed.filter((fault) => !ended.some((each) => isSamePlace(each, { node, fault }))),
    ...ended.flatMap(({ previous }) => previous ?? []),
  ].filter(({ peer }) => peers === null || (peer !== null && peers.includes(peer)));
  return [
    { node, name: 'heal', argument: { peers } },
    ...kept.map(({ fault: name, peer, ...parameters }) => ({
      node,
      name,
      argument: { ...parameters, peers: peer === null ? null : [peer], disk: peer === null },
    })),
  ];
}
