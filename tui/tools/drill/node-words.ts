/** Resolves the words with which a drill names nodes by their part in the load, unless a node has such an ID. */
import { ConcordError } from '../../../protocol/errors.js';
import type { CommandName, ParsedCommand } from '../../commands/parser/command-lookup.js';
import type { NodeWord } from '../../commands/parser/node-words.js';
import {
  isRepair,
  listFollowers,
  listNodeWords,
  listSeveralNodes,
  mapNodes,
  UNDO_COMMANDS,
} from '../../commands/runtime/node-resolver.js';
import type { CommandContext } from '../../connection/command-call.js';
import type { BatchClock } from '../batch/attempt.js';
import { type ClusterObservation, type DrillCluster, findStepGroup, listNodeIds, listStates } from './drill-cluster.js';
import { isFault } from './fault-commands.js';
import { RESOURCE_NAME } from './load.js';

const POLL_INTERVAL_MS = 20;
const REMEMBERED_FAULTS_MAX = 64;

export interface ResolvedCommand {
  /** One command, or one for each node if the step names `all` or several nodes. */
  readonly commands: readonly ParsedCommand[];
  readonly idsByWord: ReadonlyMap<string, readonly string[]>;
}

/** A fault that a step aimed at a word. Other nodes have taken the word's part since then. */
interface EarlierFault {
  readonly word: string;
  readonly ids: readonly string[];
  readonly undoneBy: CommandName | undefined;
}

export class NodeWords {
  readonly #cluster: DrillCluster;
  readonly #clock: BatchClock;
  #earlierFaults: EarlierFault[] = [];

  constructor(cluster: DrillCluster, clock: BatchClock) {
    this.#cluster = cluster;
    this.#clock = clock;
  }

  /** `nodeIds` are the IDs of the cluster's nodes. @throws ConcordError if no node has the part in time */
  async resolve(
    command: ParsedCommand,
    nodeIds: readonly string[],
    context: CommandContext,
    signal: AbortSignal,
  ): Promise<ResolvedCommand> {
    const idsByWord = new Map<string, readonly string[]>();
    let commands = [command];
    for (const word of listNodeWords(command, nodeIds)) {
      // Only faults are recorded and verified node by node.
      if (word === 'all' && !isFault(command) && !isRepair(command)) continue;
      const ids = this.#findEarlierFault(word, command)?.ids ?? (await this.#find(word, command, context, signal));
      idsByWord.set(word, ids);
      commands = commands.flatMap((each) => ids.map((id) => mapNodes(each, (node) => (node === word ? id : node))));
    }
    return { commands: isFault(command) || isRepair(command) ? commands.flatMap(splitByNode) : commands, idsByWord };
  }

  /** Call after the command has succeeded, so that `start leader` finds the node that `kill leader` has killed. */
  remember(command: ParsedCommand, { idsByWord }: ResolvedCommand): void {
    for (const [word, ids] of idsByWord) {
      const ended = this.#findEarlierFault(word, command);
      const undoneBy = UNDO_COMMANDS[command.word];
      if (ended !== undefined) this.#earlierFaults = this.#earlierFaults.filter((fault) => fault !== ended);
      else if (isFault(command) && undoneBy !== undefined)
        this.#earlierFaults = [...this.#earlierFaults, { word, ids, undoneBy }].slice(-REMEMBERED_FAULTS_MAX);
    }
  }

  #findEarlierFault(word: string, command: ParsedCommand): EarlierFault | undefined {
    if (command.node === word || !(isRepair(command) || command.word === 'remove')) return undefined;
    // `slow NODE 0` ends a fault as `heal` does.
    const repair = UNDO_COMMANDS[command.word] ?? command.word;
    return this.#earlierFaults.findLast(
      (fault) => fault.word === word && (command.word === 'remove' || fault.undoneBy === repair),
    );
  }

  async #find(word: NodeWord, command: ParsedCommand, context: CommandContext, signal: AbortSignal): Promise<string[]> {
    const cluster = this.#cluster;
    if (word === 'leader') return [await cluster.findLeader(command, context, signal)];
    const group = await findStepGroup(command, context, signal);
    const deadline = this.#clock.now() + (command.flags.timeout ?? context.options.timeout_ms);
    for (;;) {
      const observation = await cluster.observe();
      const ids =
        word === 'all'
          ? listAll(command, observation)
          : word === 'follower'
            ? listFollowers(observation.status, group).slice(0, 1)
            : await this.#findOwner(observation, signal);
      if (ids.length > 0) return ids;
      if (signal.aborted) throw new ConcordError('CANCELLED', 'the command was cancelled', { definite: true });
      if (this.#clock.now() >= deadline)
        throw new ConcordError('NOT_RUNNING', `nothing was done: no node that responds ${describePart(word, group)}`);
      await this.#clock.sleep(POLL_INTERVAL_MS, signal);
    }
  }

  async #findOwner(observation: ClusterObservation, signal: AbortSignal): Promise<string[]> {
    const owner = await this.#cluster.findOwner(signal);
    return listStates(observation).flatMap(({ node }) => (node === owner ? [node] : []));
  }
}

function splitByNode(command: ParsedCommand): ParsedCommand[] {
  return listSeveralNodes(command)?.map((node) => ({ ...command, arguments: { node } }) as ParsedCommand) ?? [command];
}

function describePart(word: NodeWord, group: string): string {
  if (word === 'all') return 'is left';
  return word === 'follower' ? `follows a leader of ${group}` : `owns the key ${RESOURCE_NAME}`;
}

/** A fault skips the nodes that are already down, and a repair the nodes that do not need it. */
function listAll(command: ParsedCommand, observation: ClusterObservation): string[] {
  const { processes } = observation;
  if (command.word === 'start') return listNodeIds(observation).filter((id) => !processes?.has(id));
  if (command.word === 'resume') return listNodeIds(observation).filter((id) => processes?.get(id)?.isPaused);
  return listStates(observation).map(({ node }) => node);
}
