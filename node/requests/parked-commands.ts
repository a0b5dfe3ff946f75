import type { Replica } from '../replication/replicas/replica.js';
import type { PendingCommand } from './pending-command.js';

/** Maximum number of commands that wait for this node's replica of group `c` to learn of their sessions. */
export const PARKED_MAX = 16_384;
/** Maximum total size of commands that wait for this node to learn of their sessions, possibly until their deadline. */
export const PARKED_BYTES_MAX = 64 << 20;

interface ParkedCommand {
  readonly command: PendingCommand;
  /** The log index of group `c` that this node must reach before it proposes the command. */
  readonly requiredIndex: number;
}

export class ParkedCommands {
  bytes = 0;
  readonly #coordination: Replica;
  #parked: ParkedCommand[] = [];
  /** The highest log index of group `c` for which this node has requested a read index. */
  #highestRequestedIndex = 0;

  constructor(coordination: Replica) {
    this.#coordination = coordination;
  }

  get size(): number {
    return this.#parked.length;
  }

  /** The earliest deadline of a command, in monotonic ms, or Infinity. */
  get deadline(): number {
    return this.#parked.reduce(
      (earliest, { command }) => Math.min(earliest, command.deadline),
      Number.POSITIVE_INFINITY,
    );
  }

  hasRoomFor({ bytes }: PendingCommand): boolean {
    return this.size < PARKED_MAX && this.bytes + bytes.length <= PARKED_BYTES_MAX;
  }

  add(command: PendingCommand, requiredIndex: number): void {
    this.#parked.push({ command, requiredIndex });
    this.bytes += command.bytes.length;
    if (requiredIndex <= this.#highestRequestedIndex) return;
    this.#highestRequestedIndex = requiredIndex;
    // Requesting a read index gets the commit index of group `c` immediately, instead of with the next heartbeat.
    this.#coordination.confirmRead(command.deadline, () => {});
  }

  /** If any command is due, removes and returns all, because the commands of a session must keep their order. */
  takeAllIfDue(now: number): PendingCommand[] {
    const { readableIndex } = this.#coordination;
    const isDue = ({ command: { deadline, replica }, requiredIndex }: ParkedCommand) =>
      requiredIndex <= readableIndex || deadline <= now || !replica.raft.isLeader;
    if (!this.#parked.some(isDue)) return [];
    this.bytes = 0;
    return this.#parked.splice(0).map(({ command }) => command);
  }
}
