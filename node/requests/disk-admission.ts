/** Decides whether the disks of a Raft group have space for a command. */
import { ConcordError } from '../../protocol/errors.js';
import type { BatchedCommand } from '../../protocol/schema/services/queues/queue-batches.js';
import { decodeEnvelope } from '../../protocol/wire/envelope.js';
import type { PressureController } from '../replication/checkpoints/pressure-controller.js';
import type { Replica } from '../replication/replicas/replica.js';
import { type Admission, KEY_PRESSURE } from '../storage/disk-reserve.js';
import { checkKeyGrowth } from './key-growth.js';
import type { PendingCommand } from './pending-command.js';
import { type SpaceUse, spaceUseOf } from './space-use.js';

export interface DiskHost {
  /** True while the Raft group lacks the disk space for commands that add data. */
  lacksSpace(replica: Replica): boolean;
  /** Returns the Raft group's `KEY_PRESSURE`. */
  keyPressureOf(replica: Replica): number;
  /** Accounts for the disk space of a command that adds data and is about to be proposed. */
  admitCommand(bytes: number): Admission;
  readonly pressure: Pick<PressureController, 'isExhausted' | 'admitFinishing'>;
}

/** Accounts for the command's disk space, or returns an error. Its effect matters only if new data would not fit. */
export function admitToDisk(host: DiskHost, { replica, bytes }: PendingCommand): ConcordError | 'backlog' | undefined {
  const lacksSpace = host.lacksSpace(replica);
  const keyPressure = host.keyPressureOf(replica);
  if (!lacksSpace && keyPressure >= KEY_PRESSURE.backlog) {
    const refusal = checkKeyGrowth(decodeEnvelope(bytes), replica, keyPressure);
    if (refusal !== undefined) return refusal;
  }
  const admission = lacksSpace ? undefined : host.admitCommand(bytes.length);
  if (admission === 'admitted') return undefined;
  const use = spaceUseOf(decodeEnvelope(bytes), replica);
  if (use === 'none') return undefined;
  if (use === 'new' && admission === 'backlog') return 'backlog';
  const refusal = checkReserve(host, use, replica);
  return refusal ?? (host.pressure.admitFinishing(replica, bytes.length) === 'admitted' ? undefined : 'backlog');
}

/** Returns the check that refuses single commands of a batch, or undefined if the Raft group has space for all. */
export function createSpaceCheck(
  host: DiskHost,
  replica: Replica,
): ((command: BatchedCommand) => ConcordError | undefined) | undefined {
  if (host.lacksSpace(replica)) return (command) => checkReserve(host, spaceUseOf(command, replica), replica);
  const keyPressure = host.keyPressureOf(replica);
  if (keyPressure <= KEY_PRESSURE.backlog) return undefined;
  return (command) => {
    const refusal = checkKeyGrowth(command, replica, keyPressure);
    return refusal === 'backlog' ? undefined : refusal;
  };
}

function checkReserve(host: DiskHost, use: SpaceUse, replica: Replica): ConcordError | undefined {
  const isRefused = use === 'new' || (use === 'finishing' && host.pressure.isExhausted(replica));
  return isRefused ? noSpaceError(replica) : undefined;
}

function noSpaceError({ raft }: Replica): ConcordError {
  return new ConcordError('NO_SPACE', `too few replicas of Raft group ${raft.id} have free disk space`);
}
