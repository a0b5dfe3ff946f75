/** The node services that the integrity checks (replica comparison, stopped replicas and rebuilds) depend on. */
import type { WireMessage } from '../../../protocol/wire/messages.js';
import { allMembers } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import type { NodeEvent } from '../../stats/node-event.js';
import type { StateStorage } from '../checkpoints/state-storage.js';
import type { Groups } from '../groups/groups.js';
import type { Replica } from '../replicas/replica.js';

export interface IntegrityHost {
  readonly self: NodeId;
  readonly groups: Groups;
  readonly storage: StateStorage;
  now(): number;
  /** Signals that the node's status may have changed, or that the next loop iteration has work. */
  notifyChanged(): void;
  /** Sends the leaders of the Raft groups to all clients. */
  announceLeaders(): void;
  logEvent(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** Returns the connected members. */
  peers(): NodeId[];
  /** Sends a message to a member, or drops it if the link is down. */
  send(to: NodeId, message: WireMessage): void;
  /** Stops the node because of a disk error or corruption. */
  fatal(error: Error): void;
}

export function otherMembers({ raft }: Replica, self: NodeId): NodeId[] {
  return allMembers(raft.configuration).filter((id) => id !== self);
}
