/** What the modules in this directory need from their node. */
import type { Message } from '../../protocol/messages.js';
import type { StateStorage } from '../checkpoints/state-keeper.js';
import type { Groups } from '../groups/groups.js';
import { allMembers } from '../raft/quorum.js';
import type { NodeId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';

export interface IntegrityHost {
  readonly self: NodeId;
  readonly groups: Groups;
  readonly storage: StateStorage;
  /** Monotonic time, ms. */
  now(): number;
  /** The node's status may have changed, or there is work for the next loop iteration. */
  notifyChanged(): void;
  /** Writes a line to the node's log. */
  logEvent(event: string, fields: Readonly<Record<string, unknown>>): void;
  /** Connected members whose release supports the messages of this directory. */
  peers(): NodeId[];
  /** True for a connected member whose release does not support them. */
  isOutdated(peer: NodeId): boolean;
  /** Sends a message to one of `peers()`. A message to any other node is dropped. */
  send(to: NodeId, message: Message): void;
  /** Stops the node because of a disk error or corruption. */
  fatal(error: Error): void;
}

/** The other voters and learners of a replica's Raft group. */
export function otherMembers({ raft }: Replica, self: NodeId): NodeId[] {
  return allMembers(raft.configuration).filter((id) => id !== self);
}
