/** What a replica counts while it works: plain numbers, read when somebody asks for metrics. */
import { DurationHistogram, Histogram } from '../../protocol/histogram.js';
import type { ElectionCounts } from './leadership.js';
import type { RequestCounts } from './tally.js';

export class ReplicaCounts {
  /** Commands of all groups of the node. */
  readonly commands: RequestCounts;
  readonly elections: ElectionCounts;
  /** From the arrival of a command to its answer. */
  readonly commandLatency = new DurationHistogram();
  /** From the arrival of a read to its answer. */
  readonly readLatency = new DurationHistogram();
  /** Entries proposed together. */
  readonly proposalSizes = new Histogram();
  /** Payload of entries proposed. */
  proposedBytes = 0;
  /** Entries that were not taken. */
  rejectedProposals = 0;
  /** Commands refused for their fencing tokens: told on the leader, those that waited among them. */
  fencedCommands = 0;
  /** Entries applied since this process began. */
  appliedEntries = 0;

  constructor(commands: RequestCounts, elections: ElectionCounts) {
    this.commands = commands;
    this.elections = elections;
  }
}
